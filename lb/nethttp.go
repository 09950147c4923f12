package lb

import (
	"context"
	"io"
	"net"
	"net/http"
	"net/url"
	"slices"
	"strconv"
	"sync/atomic"

	"github.com/weir-lb/weir/config"
	"github.com/weir-lb/weir/lb/request"
)

// admin makes what serves a location that tells of weir itself.
func (c *compiler) admin(conf *config.Location) request.Handler {
	a := c.b.options.Admin
	switch {
	case a == nil:
		return netHTTP{Handler: http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) { w.WriteHeader(http.StatusServiceUnavailable) }), served: &c.b.watching}
	case conf.Metrics:
		return netHTTP{Handler: a.Metrics(), served: &c.b.watching}
	case conf.Dashboard:
		return c.dashboard(conf)
	}
	h := netHTTP{Handler: a.API(c.scope.block.Pattern, conf.API == config.APIWrite), served: &c.b.watching}
	if conf.API == config.APIWrite {
		h.client = c.adminClient()
	}
	return h
}

// dashboard makes the page of the server's API.
func (c *compiler) dashboard(conf *config.Location) request.Handler {
	if c.api == "" {
		c.fault(conf.Pos.Errorf(`"dashboard" needs a location with "api" in the same server, which its page asks`))
	}
	return netHTTP{Handler: c.b.options.Admin.Dashboard(c.api), served: &c.b.watching}
}

// pageOfAPI serves where a configuration made for NGINX Plus expects the file of its dashboard, and there is none; nil: not here.
func (c *compiler) pageOfAPI(conf *config.Location) request.Handler {
	if block := c.scope.block; c.api == "" || c.b.options.Admin == nil || block.Kind != config.MatchExact || block.Pattern != "/dashboard.html" {
		return nil
	}
	return c.dashboard(conf)
}

// apiOf finds the path of the first API of a server; none: "".
func apiOf(list []*config.Location) string {
	for _, l := range list {
		if l.API != config.APIOff && (l.Kind == config.MatchPrefix || l.Kind == config.MatchNoRegex) {
			return l.Pattern
		}
		if path := apiOf(l.Locations); path != "" {
			return path
		}
	}
	return ""
}

// netHTTP makes the content of a location by a handler of package net/http. It is for the few requests about weir itself,
// for which it may cost more than others.
type netHTTP struct {
	http.Handler
	served *atomic.Int64                      // counts them
	client func(*request.Request) AdminClient // nil: the handler changes nothing
}

// Serve implements request.Handler.
func (h netHTTP) Serve(r *request.Request) request.Verdict {
	if r.Explanation != nil { // a dry run must not change anything through the API
		r.Explainf("reply: from weir itself, not run")
		return request.Done
	}
	h.served.Add(1)
	ctx, cancel := context.WithCancel(context.WithValue(context.Background(), http.LocalAddrContextKey, net.TCPAddrFromAddrPort(r.Conn.Local)))
	defer cancel()
	if h.client != nil {
		ctx = WithAdminClient(ctx, h.client(r))
	}
	w := &httpWriter{r: r, header: http.Header{}, gone: cancel}
	h.ServeHTTP(w, toHTTP(ctx, r))
	w.end()
	return request.Done
}

// toHTTP makes a request of package net/http of another.
func toHTTP(ctx context.Context, r *request.Request) *http.Request {
	q := &http.Request{
		Method: string(r.MethodName()), Host: string(r.Head.Bytes(r.HostRaw)), RequestURI: string(r.URI()),
		URL: &url.URL{Path: string(r.Path), RawQuery: string(r.Args)}, Header: http.Header{}, ContentLength: r.Body.Length,
		Proto: "HTTP/" + strconv.Itoa(int(r.Version/10)) + "." + strconv.Itoa(int(r.Version%10)), ProtoMajor: int(r.Version / 10), ProtoMinor: int(r.Version % 10),
		RemoteAddr: net.JoinHostPort(string(r.ClientText), strconv.Itoa(int(r.ClientPort))), Body: io.NopCloser(&httpBody{body: &r.Body}),
	}
	for i := range r.Head.Fields {
		f := &r.Head.Fields[i]
		q.Header.Add(string(r.Head.Name(f)), string(r.Head.Value(f)))
	}
	if r.Body.Framing == request.FramingNone {
		q.Body, q.ContentLength = http.NoBody, 0
	}
	return q.WithContext(ctx)
}

// httpBody reads the body of a request.
type httpBody struct {
	body *request.Body
	left []byte
}

// Read implements io.Reader.
func (b *httpBody) Read(p []byte) (n int, err error) {
	for len(b.left) == 0 {
		if b.left, err = b.body.Next(); err != nil {
			return 0, err
		}
	}
	n = copy(p, b.left)
	b.left = b.left[n:]
	return n, nil
}

// httpWriter passes a reply on. It implements http.ResponseWriter and http.Flusher.
type httpWriter struct {
	r       *request.Request
	header  http.Header
	gone    func() // the client has left
	begun   bool
	watched bool
	err     error
}

// Header implements http.ResponseWriter.
func (w *httpWriter) Header() http.Header { return w.header }

// WriteHeader implements http.ResponseWriter.
func (w *httpWriter) WriteHeader(status int) {
	if w.begun {
		return
	}
	w.begun = true
	p := &w.r.Reply
	p.Status, p.Local, p.Length = status, true, -1
	if n, err := strconv.ParseInt(w.header.Get("Content-Length"), 10, 64); err == nil {
		p.Length = n
	}
	p.ContentType = []byte(w.header.Get("Content-Type"))
	var names []string
	for name := range w.header {
		names = append(names, name)
	}
	slices.Sort(names)
	for _, name := range names {
		switch name {
		case "Content-Length", "Content-Type", "Date":
			continue
		}
		for _, v := range w.header[name] {
			p.Add(name, []byte(v))
		}
	}
	w.note(w.r.Out.Begin())
}

// Write implements http.ResponseWriter.
func (w *httpWriter) Write(p []byte) (int, error) {
	w.WriteHeader(http.StatusOK)
	if w.err == nil {
		w.note(w.r.Out.Write(p))
	}
	if w.err != nil {
		return 0, w.err
	}
	return len(p), nil
}

// Flush implements http.Flusher. Whoever flushes has more to say later, and is told if the client leaves meanwhile.
func (w *httpWriter) Flush() {
	w.WriteHeader(http.StatusOK)
	if w.err != nil {
		return
	}
	if w.note(w.r.Out.Flush()); w.err == nil && !w.watched {
		w.watched = true
		w.r.Out.Watch(w.gone)
	}
}

func (w *httpWriter) note(err error) {
	if err != nil && w.err == nil {
		w.err = err
		w.gone()
	}
}

// end completes the reply.
func (w *httpWriter) end() {
	if w.watched {
		w.r.Out.Unwatch()
	}
	if !w.begun {
		w.header.Set("Content-Length", "0")
		w.WriteHeader(http.StatusOK)
	}
	if w.err == nil {
		w.err = w.r.Out.End(nil)
	}
	if w.err != nil {
		w.r.Reply.Broken = true
	}
}
