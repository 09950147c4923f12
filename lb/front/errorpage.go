package front

import (
	"strconv"

	"github.com/weir-lb/weir/lb/http1"
	"github.com/weir-lb/weir/lb/request"
	"github.com/weir-lb/weir/lb/route"
)

func itoa(n int64) string { return strconv.FormatInt(n, 10) }

// respond responds with r.Reply.Status, using error_page or the built-in page.
func (x *exchange) respond() request.Action {
	r := &x.r
	status := r.Response.Status
	r.StatusOverride = 0 // an error in an error page replaces the original status
	if x.requestTruncated && !r.Response.HeadersSent {
		r.Response.Aborted = true
	}
	if r.Response.Aborted {
		return request.Done // the client is gone; the status is only logged
	}
	if status == 444 || closesWithoutResponse(status) && !x.loc.HasErrorPage(status) {
		return x.closeWithoutResponse(status)
	}
	if statusClosesConn(status) {
		r.Response.Close = true
	}
	if page, ok := x.findErrorPage(status); ok {
		if r.ExplainEnabled() {
			r.Explainf("error_page: status %d is answered by %s", status, page.Target)
		}
		return x.redirectToErrorPage(status, page)
	}
	return x.sendBuiltinPage(status)
}

// closeWithoutResponse ends the request without a response; status is only logged.
func (x *exchange) closeWithoutResponse(status int) request.Action {
	x.markTimedOut()
	x.r.Response.Status, x.r.Response.Aborted, x.r.StatusOverride = status, true, 0
	return request.Done
}

// findErrorPage returns the error_page for status. Within an error page, another applies only if recursive_error_pages
// was on for the first.
func (x *exchange) findErrorPage(status int) (route.ResolvedPage, bool) {
	if status < 300 || x.loc.ErrorPages == nil || x.inErrorPage ||
		x.r.Redirects > route.MaxRedirects {
		return route.ResolvedPage{}, false
	}
	return x.loc.ErrorPages.Find(status, &x.r)
}

// redirectToErrorPage redirects the request to its error page, internally or externally.
func (x *exchange) redirectToErrorPage(status int, page route.ResolvedPage) request.Action {
	r := &x.r
	x.inErrorPage = x.inErrorPage || !x.loc.Conf.RecursiveErrorPages
	r.StatusOverride = page.Status
	location, added := r.Response.Location, r.Response.AddedHeaders
	r.Response.Clear()
	r.Response.AddedHeaders = added // Content-Range, WWW-Authenticate: they belong to the status
	if page.Kind == route.PageRedirect {
		r.StatusOverride = 0
		r.Response.Location = page.Target
		if status = page.Status; !route.IsRedirect(status) {
			status = 302
		}
		return x.sendBuiltinPage(status)
	}
	if location != nil && status < 400 {
		r.Response.Location = location
	}
	if r.MethodID != request.MethodHead && page.Kind == route.PagePath {
		r.MethodID = request.MethodGet
	}
	r.Redirects++
	return r.InternalRedirect(page.Target, page.Args)
}

// failWithBuiltinPage discards the pending response and sends the built-in page, bypassing error_page.
func (x *exchange) failWithBuiltinPage(status int) request.Action {
	x.r.Response.Clear()
	x.r.StatusOverride = 0
	return x.sendBuiltinPage(status)
}

// sendBuiltinPage responds with weir's built-in page for status.
func (x *exchange) sendBuiltinPage(status int) request.Action {
	r := &x.r
	p := &r.Response
	clientStatus := status
	if status >= 494 && status <= 497 { // internal status codes are sent as 400
		clientStatus = 400
	}
	p.Status = clientStatus
	if r.StatusOverride != 0 {
		clientStatus = r.StatusOverride
	}
	p.Header, p.Reason, p.Local = nil, nil, true
	if statusClosesConn(status) {
		p.Close = true
	}
	if clientStatus == 204 || clientStatus == 304 || http1.StatusText(clientStatus) == "" || clientStatus < 200 {
		p.ContentType = nil
		return x.sendBody(nil)
	}
	p.ContentType = []byte("text/html")
	return x.sendBody(x.c.front.builtinPage(status, clientStatus, string(x.loc.ServerTokens.Value(r)) != "off"))
}

// statusClosesConn reports whether a response with this status closes the connection, because the rest of the request
// is untrusted or unwanted.
func statusClosesConn(status int) bool {
	switch status {
	case 400, 413, 414, 494, 495, 496, 497, 500, 501, 505:
		return true
	}
	return false
}

// sendBody sends a response whose whole body is in memory.
func (x *exchange) sendBody(body []byte) request.Action {
	r := &x.r
	p := &r.Response
	p.Length = int64(len(body))
	p.Local = true
	if err := r.Out.WriteHeader(); err != nil {
		p.Aborted = true
		return request.Done
	}
	if err := r.Out.Write(body); err != nil {
		p.Aborted = true
		return request.Done
	}
	if err := r.Out.End(nil); err != nil {
		p.Aborted = true
	}
	return request.Done
}

// builtinPage returns the cached HTML body for a status.
func (f *Front) builtinPage(status, clientStatus int, withVersion bool) []byte {
	key := pageKey{status, clientStatus, withVersion}
	if p, ok := f.builtinPages.Load(key); ok {
		return p.([]byte)
	}
	heading := itoa(int64(clientStatus)) + " " + http1.StatusText(clientStatus)
	switch clientStatus { // these differ from the status line
	case 302:
		heading = "302 Found"
	case 401:
		heading = "401 Authorization Required"
	}
	title, detail := heading, internalReason(status)
	if detail != "" {
		title = itoa(int64(clientStatus)) + " " + detail
		detail = "<center>" + detail + "</center>\r\n"
	}
	server := "weir"
	if withVersion {
		server = string(f.serverToken)
	}
	body := []byte("<html>\r\n<head><title>" + title + "</title></head>\r\n<body>\r\n<center><h1>" + heading +
		"</h1></center>\r\n" + detail + "<hr><center>" + server + "</center>\r\n</body>\r\n</html>\r\n")
	f.builtinPages.Store(key, body)
	return body
}

// internalReason returns the description of an internal status code that clients see as 400.
func internalReason(status int) string {
	switch status {
	case 494:
		return "Request Header Or Cookie Too Large"
	case 495:
		return "The SSL certificate error"
	case 496:
		return "No required SSL certificate was sent"
	case 497:
		return "The plain HTTP request was sent to HTTPS port"
	}
	return ""
}

type pageKey struct {
	status, clientStatus int
	withVersion          bool
}
