package httpserver

import (
	"strconv"

	"github.com/weir-lb/weir/lb/http1"
	"github.com/weir-lb/weir/lb/request"
	"github.com/weir-lb/weir/lb/route"
)

func itoa(n int64) string { return strconv.FormatInt(n, 10) }

// respondWithStatus responds with r.Response.Status, using error_page or the built-in page.
func (x *exchange) respondWithStatus() request.Action {
	r := &x.r
	status := r.Response.Status
	r.ErrorPageStatusOverride = 0 // if serving an error_page fails too, send the status of that failure instead of the original one
	if x.requestTruncated && !r.Response.HeadersSent {
		r.Response.Aborted = true
	}
	if r.Response.Aborted {
		return request.Done // the client is gone; the status is only logged
	}
	if status == 444 || (closesWithoutResponse(status) && !x.loc.HasErrorPage(status)) {
		return x.closeWithoutResponse(status)
	}
	if statusClosesConn(status) {
		r.Response.CloseConn = true
	}
	if page, ok := x.findErrorPage(status); ok {
		if r.ExplainEnabled() {
			r.Explainf("error_page: status %d is handled by %s", status, page.Target)
		}
		return x.redirectToErrorPage(status, page)
	}
	return x.sendBuiltinPage(status)
}

// closeWithoutResponse ends the request without a response; status is only logged.
func (x *exchange) closeWithoutResponse(status int) request.Action {
	x.markForRSTIfConfigured()
	x.r.Response.Status = status
	x.r.Response.Aborted = true
	x.r.ErrorPageStatusOverride = 0
	return request.Done
}

// findErrorPage returns the error_page for status. Within an error page, another applies only if recursive_error_pages
// was on for the first.
func (x *exchange) findErrorPage(status int) (route.ResolvedErrorPage, bool) {
	if status < 300 || x.loc.ErrorPages == nil || x.noFurtherErrorPages ||
		x.r.NumInternalRedirects > route.MaxInternalRedirects {
		return route.ResolvedErrorPage{}, false
	}
	return x.loc.ErrorPages.Find(status, &x.r)
}

// redirectToErrorPage redirects the request to its error page, internally or externally.
func (x *exchange) redirectToErrorPage(status int, page route.ResolvedErrorPage) request.Action {
	r := &x.r
	x.attributeStatsToLocation()
	x.noFurtherErrorPages = x.noFurtherErrorPages || !x.loc.Conf.RecursiveErrorPages
	r.ErrorPageStatusOverride = page.Status
	location := r.Response.Location
	added := r.Response.AddedHeaders
	r.Response.Clear()
	r.Response.AddedHeaders = added // keep headers such as Content-Range and WWW-Authenticate, which belong to the original status
	if page.Kind == route.PageRedirect {
		r.ErrorPageStatusOverride = 0
		r.Response.Location = page.Target
		status = page.Status
		if !route.IsRedirect(status) {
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
	r.NumInternalRedirects++
	return r.InternalRedirect(page.Target, page.Args)
}

// failWithBuiltinPage discards the pending response and sends the built-in page, bypassing error_page.
func (x *exchange) failWithBuiltinPage(status int) request.Action {
	x.r.Response.Clear()
	x.r.ErrorPageStatusOverride = 0
	return x.sendBuiltinPage(status)
}

// sendBuiltinPage responds with weir's built-in page for status.
func (x *exchange) sendBuiltinPage(status int) request.Action {
	r := &x.r
	p := &r.Response
	clientStatus := status
	if status >= 494 && status <= 497 { // nginx's internal status codes 494 to 497 are sent as 400
		clientStatus = 400
	}
	p.Status = clientStatus
	if r.ErrorPageStatusOverride != 0 {
		clientStatus = r.ErrorPageStatusOverride
	}
	p.Header = nil
	p.ReasonPhrase = nil
	p.GeneratedLocally = true
	if statusClosesConn(status) {
		p.CloseConn = true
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
	x.r.Response.GeneratedLocally = true
	return x.r.SendBody(body)
}

// builtinPage returns the cached HTML body for a status.
func (f *Front) builtinPage(status, clientStatus int, withVersion bool) []byte {
	key := builtinPageKey{status, clientStatus, withVersion}
	if p, ok := f.builtinPages.Load(key); ok {
		return p.([]byte)
	}
	heading := itoa(int64(clientStatus)) + " " + http1.StatusText(clientStatus)
	switch clientStatus { // these page headings differ from the status line's reason phrase
	case 302:
		heading = "302 Found"
	case 401:
		heading = "401 Authorization Required"
	}
	title := heading
	detail := internalStatusReasons[status]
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

// internalStatusReasons describes the internal status codes that clients see as 400.
var internalStatusReasons = map[int]string{
	494: "Request Header Or Cookie Too Large",
	495: "The SSL certificate error",
	496: "No required SSL certificate was sent",
	497: "The plain HTTP request was sent to HTTPS port",
}

type builtinPageKey struct {
	status, clientStatus int
	withVersion          bool
}
