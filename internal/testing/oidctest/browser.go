package oidctest

import (
	"cmp"
	"fmt"
	"io"
	"net/http"
	"net/http/httptest"
	"net/url"
	"slices"
	"strings"
	"sync"
	"time"
)

// Host is the name of the site, whichever address a Browser connects to.
const Host = "app.test"

// Browser is a user's client. It keeps the site's cookies, follows no redirect by itself, and is safe for concurrent use.
type Browser struct {
	User      string
	Provider  *Provider
	Transport http.RoundTripper // nil for the default

	mu      sync.Mutex
	cookies []*http.Cookie // oldest first
}

// Response is a response of the site. If the request has failed, Status is 0 and Body has the error.
type Response struct {
	Status int
	Header http.Header
	Body   string
}

// String returns the status and the body.
func (r Response) String() string { return fmt.Sprint(r.Status, " ", r.Body) }

// Get sends a GET request to the site at addr. header has pairs of names and values.
func (b *Browser) Get(addr, target string, header ...string) Response {
	return b.Do(http.MethodGet, addr, target, "", header...)
}

// Do is like Get, for any request.
func (b *Browser) Do(method, addr, target, body string, header ...string) Response {
	req, err := http.NewRequest(method, "http://"+addr+target, strings.NewReader(body))
	if err != nil {
		return Response{Body: err.Error()}
	}
	for pair := range slices.Chunk(header, 2) {
		req.Header.Set(pair[0], pair[1])
	}
	req.Host = cmp.Or(req.Header.Get("Host"), Host)
	for _, c := range b.Cookies() {
		req.AddCookie(c)
	}
	client := http.Client{Transport: b.Transport, Timeout: 30 * time.Second}
	client.CheckRedirect = func(*http.Request, []*http.Request) error { return http.ErrUseLastResponse }
	resp, err := client.Do(req)
	if err != nil {
		return Response{Body: err.Error()}
	}
	defer resp.Body.Close()
	text, err := io.ReadAll(resp.Body)
	if err != nil {
		return Response{Body: err.Error()}
	}
	for _, c := range resp.Cookies() {
		b.SetCookie(c)
	}
	return Response{Status: resp.StatusCode, Header: resp.Header, Body: string(text)}
}

// Cookies returns the cookies, oldest first.
func (b *Browser) Cookies() []*http.Cookie {
	b.mu.Lock()
	defer b.mu.Unlock()
	return slices.Clone(b.cookies)
}

// SetCookie stores or deletes a cookie.
func (b *Browser) SetCookie(c *http.Cookie) {
	b.mu.Lock()
	defer b.mu.Unlock()
	b.cookies = slices.DeleteFunc(b.cookies, func(old *http.Cookie) bool { return old.Name == c.Name })
	if c.MaxAge >= 0 {
		b.cookies = append(b.cookies, c)
	}
}

// Clone returns a browser with a copy of the cookies, as a thief would have.
func (b *Browser) Clone() *Browser {
	return &Browser{User: b.User, Provider: b.Provider, Transport: b.Transport, cookies: b.Cookies()}
}

// Authorize follows the site's redirect to the provider, and returns the path and query of the callback.
func (b *Browser) Authorize(redirect Response) (callback string, err error) {
	location := redirect.Header.Get("Location")
	if redirect.Status != http.StatusFound || !strings.HasPrefix(location, b.Provider.Issuer+"/authorize?") {
		return "", fmt.Errorf("no redirect to the provider, but %v", redirect)
	}
	recorder := httptest.NewRecorder()
	b.Provider.serve(recorder, httptest.NewRequest(http.MethodGet, location+"&login_hint="+url.QueryEscape(b.User), nil))
	target, err := url.Parse(recorder.Header().Get("Location"))
	if err != nil {
		return "", err
	}
	return target.RequestURI(), nil
}

// LogIn requests target at one address and sends the callback to another. It returns the response to the callback.
func (b *Browser) LogIn(startAddr, callbackAddr, target string) (Response, error) {
	callback, err := b.Authorize(b.Get(startAddr, target))
	if err != nil {
		return Response{}, err
	}
	resp := b.Get(callbackAddr, callback)
	if resp.Status != http.StatusFound {
		return resp, fmt.Errorf("the callback has got %v", resp)
	}
	return resp, nil
}
