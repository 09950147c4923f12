package lb

import (
	"context"
	"io"
	"maps"
	"net"
	"net/http"
	"net/url"
	"slices"
	"strconv"
	"sync/atomic"

	"github.com/weir-lb/weir/config"
	"github.com/weir-lb/weir/lb/request"
)

// adminHandler returns the handler for an api, metrics or dashboard location.
func (c *compiler) adminHandler(conf *config.Location) request.Handler {
	a := c.b.options.Admin
	switch {
	case a == nil:
		return httpAdapter{
			Handler:           http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) { w.WriteHeader(http.StatusServiceUnavailable) }),
			adminRequestCount: &c.b.adminRequests,
		}
	case conf.Metrics:
		return httpAdapter{Handler: a.Metrics(), adminRequestCount: &c.b.adminRequests}
	case conf.Dashboard:
		return c.dashboardHandler(conf)
	}
	h := httpAdapter{Handler: a.API(c.locationScope.location.Pattern, conf.API == config.APIWrite), adminRequestCount: &c.b.adminRequests}
	if isPrivilegedAPI(conf) {
		h.adminClientInfo = c.adminClientInfoFunc(conf)
	} else if login := c.locationScope.oidcAuth; login != nil { // so that a logout ends its event streams
		h.adminClientInfo = func(r *request.Request) AdminClient { return AdminClient{Session: login.SessionKey(r)} }
	}
	return h
}

func (c *compiler) dashboardHandler(conf *config.Location) request.Handler {
	if c.apiPath == "" {
		c.addError(conf.Pos.Errorf(`"dashboard" requires a location with "api" in the same server`))
	}
	return httpAdapter{Handler: c.b.options.Admin.Dashboard(c.apiPath), adminRequestCount: &c.b.adminRequests}
}

// missingDashboardFileHandler returns the handler for a missing /dashboard.html, where an NGINX Plus configuration expects its
// dashboard file. It returns nil for other locations.
func (c *compiler) missingDashboardFileHandler(conf *config.Location) request.Handler {
	if block := c.locationScope.location; c.apiPath == "" || c.b.options.Admin == nil || block.Kind != config.MatchExact || block.Pattern != "/dashboard.html" {
		return nil
	}
	return c.dashboardHandler(conf)
}

// findAPIPath returns the path of a server's first API location, or "".
func findAPIPath(list []*config.Location) string {
	for _, l := range list {
		if l.API != config.APIOff && (l.Kind == config.MatchPrefix || l.Kind == config.MatchPrefixSkipRegex) {
			return l.Pattern
		}
		if path := findAPIPath(l.Locations); path != "" {
			return path
		}
	}
	return ""
}

// httpAdapter serves a location with an http.Handler. It is meant for the few admin requests, where the extra cost is
// acceptable.
type httpAdapter struct {
	http.Handler
	adminRequestCount *atomic.Int64
	adminClientInfo   func(*request.Request) AdminClient // if nil, the handler sees a zero AdminClient
}

// Serve implements request.Handler.
func (h httpAdapter) Serve(r *request.Request) request.Action {
	if r.Explanation != nil { // a dry run must not change anything through the API
		r.Explainf("response: from the built-in API, metrics or dashboard handler (skipped in a dry run)")
		return request.Done
	}
	h.adminRequestCount.Add(1)
	ctx, cancel := context.WithCancel(context.WithValue(context.Background(), http.LocalAddrContextKey, net.TCPAddrFromAddrPort(r.Conn.Local)))
	defer cancel()
	if h.adminClientInfo != nil {
		ctx = WithAdminClient(ctx, h.adminClientInfo(r))
	}
	w := &httpWriter{r: r, header: http.Header{}, cancel: cancel}
	h.ServeHTTP(w, toHTTPRequest(ctx, r))
	w.finish()
	return request.Done
}

func toHTTPRequest(ctx context.Context, r *request.Request) *http.Request {
	q := &http.Request{
		Method:        string(r.MethodName()),
		Host:          string(r.Header.Bytes(r.HostRaw)),
		RequestURI:    string(r.URI()),
		URL:           &url.URL{Path: string(r.Path), RawQuery: string(r.Args)},
		Header:        http.Header{},
		ContentLength: r.Body.DeclaredLength,
		Proto:         "HTTP/" + strconv.Itoa(int(r.Version/10)) + "." + strconv.Itoa(int(r.Version%10)),
		ProtoMajor:    int(r.Version / 10),
		ProtoMinor:    int(r.Version % 10),
		RemoteAddr:    net.JoinHostPort(string(r.ClientAddrText), strconv.Itoa(int(r.ClientPort))),
		Body:          io.NopCloser(&httpBody{body: &r.Body}),
	}
	for i := range r.Header.Fields {
		f := &r.Header.Fields[i]
		q.Header.Add(string(r.Header.Name(f)), string(r.Header.Value(f)))
	}
	if r.Body.Framing == request.FramingNone {
		q.Body = http.NoBody
		q.ContentLength = 0
	}
	return q.WithContext(ctx)
}

// httpBody adapts a request body to io.Reader.
type httpBody struct {
	body   *request.Body
	unread []byte
}

func (b *httpBody) Read(p []byte) (n int, err error) {
	for len(b.unread) == 0 {
		b.unread, err = b.body.Next()
		if err != nil {
			return 0, err
		}
	}
	n = copy(p, b.unread)
	b.unread = b.unread[n:]
	return n, nil
}

// httpWriter adapts a request's response to http.ResponseWriter and http.Flusher.
type httpWriter struct {
	r                   *request.Request
	header              http.Header
	cancel              func() // called when the client disconnects
	wroteHeader         bool
	watchingClientClose bool
	err                 error
}

func (w *httpWriter) Header() http.Header { return w.header }

func (w *httpWriter) WriteHeader(status int) {
	if w.wroteHeader {
		return
	}
	w.wroteHeader = true
	p := &w.r.Response
	p.Status = status
	p.GeneratedLocally = true
	p.Length = -1
	if n, err := strconv.ParseInt(w.header.Get("Content-Length"), 10, 64); err == nil {
		p.Length = n
	}
	p.ContentType = []byte(w.header.Get("Content-Type"))
	for _, name := range slices.Sorted(maps.Keys(w.header)) {
		switch name {
		case "Content-Length", "Content-Type", "Date":
			continue
		}
		for _, v := range w.header[name] {
			p.Add(name, []byte(v))
		}
	}
	w.setError(w.r.Out.WriteHeader())
}

func (w *httpWriter) Write(p []byte) (int, error) {
	w.WriteHeader(http.StatusOK)
	if w.err == nil {
		w.setError(w.r.Out.Write(p))
	}
	if w.err != nil {
		return 0, w.err
	}
	return len(p), nil
}

// Flush implements http.Flusher. A handler that flushes is streaming, so from then on a client disconnect cancels its
// context.
func (w *httpWriter) Flush() {
	w.WriteHeader(http.StatusOK)
	if w.err != nil {
		return
	}
	w.setError(w.r.Out.Flush())
	if w.err == nil && !w.watchingClientClose {
		w.watchingClientClose = true
		w.r.Out.Watch(w.cancel)
	}
}

func (w *httpWriter) setError(err error) {
	if err != nil && w.err == nil {
		w.err = err
		w.cancel()
	}
}

func (w *httpWriter) finish() {
	if w.watchingClientClose {
		w.r.Out.Unwatch()
	}
	if !w.wroteHeader {
		w.header.Set("Content-Length", "0")
		w.WriteHeader(http.StatusOK)
	}
	if w.err == nil {
		w.err = w.r.Out.End(nil)
	}
	if w.err != nil {
		w.r.Response.Aborted = true
	}
}
