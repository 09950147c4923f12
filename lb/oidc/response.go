package oidc

import (
	"fmt"
	"html"
	"net/http"
	"net/url"
	"strconv"
	"strings"
	"time"

	"github.com/weir-lb/weir/lb/request"
)

// usesHTTPS reports whether the browser reaches the site with HTTPS, perhaps through a proxy that ends TLS. The header need not be
// trustworthy, because it can only make the URLs and cookies of its own sender stricter.
func (p *Provider) usesHTTPS(r *request.Request) bool {
	forwarded, _ := r.Header.Find([]byte("X-Forwarded-Proto"))
	return r.Conn.TLS != nil || request.EqualFold(forwarded, "https") || !strings.HasPrefix(p.conf.RedirectURI, "/")
}

// absoluteURL returns a URL unchanged, and puts the site's origin before a path: that of redirect_uri, or else that of the request.
func (p *Provider) absoluteURL(r *request.Request, uri string) string {
	if !strings.HasPrefix(uri, "/") {
		return uri
	}
	if callback, err := url.Parse(p.conf.RedirectURI); err == nil && callback.Host != "" {
		return callback.Scheme + "://" + callback.Host + uri
	}
	host := r.Header.Bytes(r.HostRaw)
	if len(host) == 0 {
		host = r.Host
	}
	if p.usesHTTPS(r) {
		return "https://" + string(host) + uri
	}
	return "http://" + string(host) + uri
}

// setCookie sets a cookie. With a maxAge of 0, it lasts until the browser is closed.
func (p *Provider) setCookie(r *request.Request, name, value string, maxAge time.Duration) {
	cookie := name + "=" + value + "; Path=/; HttpOnly; SameSite=Lax"
	if p.usesHTTPS(r) {
		cookie += "; Secure"
	}
	if maxAge != 0 {
		cookie += "; Max-Age=" + strconv.Itoa(int(max(maxAge, 0).Seconds()))
	}
	r.Response.Add("Set-Cookie", []byte(cookie))
}

func (p *Provider) deleteCookie(r *request.Request, name string) { p.setCookie(r, name, "", -1) }

func redirect(r *request.Request, target string) request.Action {
	r.Response.Location = []byte(target)
	return r.Reject(http.StatusFound)
}

const pageFormat = `<!DOCTYPE html>
<html lang="en">
<head><meta charset="utf-8"><meta name="viewport" content="width=device-width"><meta name="color-scheme" content="light dark">
<title>%[1]s</title></head>
<body style="font-family: system-ui, sans-serif; max-width: 36em; margin: 4em auto; padding: 0 1em">
<h1>%[1]s</h1>
<p>%[2]s</p>
<p><a href="%[3]s">%[4]s</a></p>
</body>
</html>
`

// page is a response for a person.
type page struct {
	status         int
	title, text    string
	link, linkText string
}

// send sends the page, or the location's error_page for its status.
func (p page) send(r *request.Request) request.Action {
	if p.status != http.StatusOK && r.Location.HasErrorPage(p.status) {
		return r.Reject(p.status)
	}
	r.Response.Add("Referrer-Policy", []byte("no-referrer")) // the URL of a callback has the authorization code
	body := fmt.Appendf(nil, pageFormat, p.title, html.EscapeString(p.text), html.EscapeString(p.link), p.linkText)
	return respond(r, p.status, "text/html; charset=utf-8", body)
}

func respond(r *request.Request, status int, contentType string, body []byte) request.Action {
	r.Response.Status = status
	r.Response.ContentType = []byte(contentType)
	r.Response.GeneratedLocally = true
	return r.SendBody(body)
}
