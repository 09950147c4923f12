package otel

import (
	"cmp"
	"net"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/weir-lb/weir/config"
	"github.com/weir-lb/weir/lb/request"
	"github.com/weir-lb/weir/lb/variable"
)

// LocationSettings holds a location's compiled otel_* directives.
type LocationSettings struct {
	sampleCondition *variable.Template // nil if otel_trace is off
	overridesServer bool               // the location has an otel_trace of its own
	propagation     config.TraceContextMode
	locationName    string
	spanName        *variable.Template
	attrs           []variable.NamedTemplate
}

// Compile compiles the settings of the location named route, in a server with the settings server.
func Compile(conf, server *config.OTelTracing, route string, t *variable.Table) (l *LocationSettings, err error) {
	l = &LocationSettings{propagation: conf.Context, locationName: route, overridesServer: conf.Trace != server.Trace}
	if !conf.Trace.IsZero() {
		l.sampleCondition, err = variable.CompileConfig(t, conf.Trace)
		if err != nil {
			return nil, err
		}
	}
	l.spanName, err = variable.CompileConfig(t, conf.SpanName)
	if err != nil {
		return nil, err
	}
	l.attrs, err = variable.CompileNamed(t, conf.Attrs)
	return l, err
}

// TracedLocation is a request.Location with tracing settings.
type TracedLocation interface {
	// OTel may return nil if no otel_* directive affects the location.
	OTel() *LocationSettings
}

func locationSettingsOf(r *request.Request) *LocationSettings {
	if l, ok := r.Location.(TracedLocation); ok {
		return cmp.Or(l.OTel(), defaultLocationSettings)
	}
	return defaultLocationSettings
}

// defaultLocationSettings holds the default settings. It is read-only.
var defaultLocationSettings = new(LocationSettings)

// Tracer is the request.Observer of a configuration that uses tracing.
type Tracer struct {
	Exporter *Exporter // may be nil if otel_trace is off everywhere
}

// RequestStarted implements request.Observer.
func (t *Tracer) RequestStarted(r *request.Request) {
	l := locationSettingsOf(r)
	if r.Trace.SamplingDecided {
		t.enterLaterLocation(r, l)
		return
	}
	t.sample(r, l)
	if l.propagation&config.TraceInject != 0 {
		injectTraceparent(r, r.Observer != nil)
	}
}

// enterLaterLocation applies the settings of a location that a request reaches by a rewrite or an internal redirect. They
// can turn tracing and propagation on, but not off. An inherited otel_trace does not override an earlier location's.
func (t *Tracer) enterLaterLocation(r *request.Request, l *LocationSettings) {
	c := &r.Trace
	wasInjected := c.InjectedTraceparent.Len() > 0
	wasSampled := r.Observer != nil
	mayExtract := c.HasIDs && !hasParent(c) && !wasInjected // once injected, the header is no longer the client's
	if mayExtract && l.propagation&config.TraceExtract != 0 {
		extractParent(r)
	}
	if !wasSampled && l.overridesServer {
		t.sample(r, l)
	}
	isSampled := r.Observer != nil
	mustInject := l.propagation&config.TraceInject != 0
	if wasInjected {
		mustInject = isSampled != wasSampled
	}
	if mustInject {
		injectTraceparent(r, isSampled)
	}
}

// sample evaluates otel_trace to decide whether the request is traced.
func (t *Tracer) sample(r *request.Request, l *LocationSettings) {
	r.Trace.SamplingDecided = true
	if l.sampleCondition == nil && l.propagation == 0 {
		return
	}
	if !r.Trace.HasIDs {
		assignIDs(r, l)
	}
	if v := l.sampleCondition.Value(r); string(v) == "on" || string(v) == "1" {
		r.Observer = t
	}
}

// RequestEnded implements request.Observer. It records the server span with the settings of the last location.
func (t *Tracer) RequestEnded(r *request.Request) {
	if !r.Trace.SamplingDecided {
		t.sample(r, locationSettingsOf(r))
	}
	if r.Observer == nil {
		return
	}
	l := locationSettingsOf(r)
	c := &r.Trace
	s := newSpan(r, spanKindServer, c.SpanID, c.ParentID, 0)
	if name := l.spanName.Value(r); len(name) > 0 {
		setSpanName(s, name)
	} else if l.locationName != "" {
		setSpanName(s, l.locationName)
	} else {
		setSpanName(s, "HTTP") // fallback span name for a request that reached no location
	}
	for _, a := range l.attrs {
		// The semantic conventions define header attributes as arrays.
		isArray := strings.HasPrefix(a.Name, "http.request.header.") || strings.HasPrefix(a.Name, "http.response.header.")
		s.encoded = appendStringAttr(s.encoded, fieldSpanAttributes, a.Name, a.Value.Value(r), isArray)
	}
	s.customAttrs = l.attrs
	status := r.Response.Status
	if r.ErrorPageStatusOverride != 0 {
		status = r.ErrorPageStatusOverride
	}
	addRequestAttrs(s, r, l.locationName)
	s.addIntAttr("http.status_code", int64(status))
	if status >= 500 {
		s.setError("")
	}
	t.recordSpan(r, s)
}

// addRequestAttrs adds the same span attributes as nginx's OpenTelemetry module, which uses the names of older semantic
// conventions.
func addRequestAttrs(s *spanBuilder, r *request.Request, route string) {
	scheme := "http"
	defaultPort := uint16(80)
	if r.Conn.TLS != nil {
		scheme = "https"
		defaultPort = 443
	}
	agent, _ := r.Header.Get(request.HeaderUserAgent)
	host := r.ServerName
	if len(host) == 0 {
		host = r.Host
	}
	addStringAttr(s, "http.method", r.Header.Bytes(r.Method))
	addStringAttr(s, "http.target", r.URI())
	addStringAttr(s, "http.route", route)
	addStringAttr(s, "http.scheme", scheme)
	if r.Version != 0 {
		addStringAttr(s, "http.flavor", []byte{'0' + byte(r.Version/10), '.', '0' + byte(r.Version%10)})
	}
	addStringAttr(s, "http.user_agent", agent)
	s.addIntAttr("http.request_content_length", max(r.Body.DeclaredLength, r.Body.BytesReceived, 0))
	s.addIntAttr("http.response_content_length", r.Response.BodyBytesSent)
	addStringAttr(s, "net.host.name", host)
	if port := r.Conn.Local.Port(); port != defaultPort && port != 0 {
		s.addIntAttr("net.host.port", int64(port))
	}
	addStringAttr(s, "net.sock.peer.addr", r.ClientAddrText)
	if r.ClientPort != 0 {
		s.addIntAttr("net.sock.peer.port", int64(r.ClientPort))
	}
}

// AttemptStarted implements request.Observer. It starts a span for the upstream attempt and puts its ID in the
// traceparent header sent to the backend.
func (t *Tracer) AttemptStarted(r *request.Request) {
	c := &r.Trace
	c.AttemptSpanID = newID()
	c.AttemptStart = time.Since(r.Start)
	if c.InjectedTraceparent.Len() > 0 {
		putHex(r.Header.Bytes(c.InjectedTraceparent)[spanIDOffset:], c.AttemptSpanID[:])
	}
}

// AttemptEnded implements request.Observer. It records a client span.
func (t *Tracer) AttemptEnded(r *request.Request, method []byte, upstream, problem string) {
	c := &r.Trace
	last := len(r.Attempts) - 1
	a := &r.Attempts[last]
	s := newSpan(r, spanKindClient, c.AttemptSpanID, c.SpanID, c.AttemptStart)
	setSpanName(s, upstream)
	addStringAttr(s, "http.method", method)
	addStringAttr(s, "net.peer.name", peerName(upstream))
	if host, port, err := net.SplitHostPort(a.Addr); err == nil && host != "unix" {
		n, _ := strconv.Atoi(port) // a peer's port is numeric
		addStringAttr(s, "net.sock.peer.addr", host)
		s.addIntAttr("net.sock.peer.port", int64(n))
	} else {
		addStringAttr(s, "net.sock.peer.addr", a.Addr)
	}
	if last > 0 {
		s.addIntAttr("http.resend_count", int64(last))
	}
	if a.HeaderTime >= 0 { // record the status only if the upstream sent a response header; otherwise weir generated it
		s.addIntAttr("http.status_code", int64(a.Status))
	}
	if problem != "" || a.Status >= 500 {
		s.setError(problem)
	}
	t.recordSpan(r, s)
}

// peerName returns the name of an upstream without the port, which one that proxy_pass defines may have.
func peerName(upstream string) string {
	if strings.HasPrefix(upstream, "unix:") || !strings.Contains(upstream, ":") {
		return upstream
	}
	if host, _, err := net.SplitHostPort(upstream); err == nil {
		return host
	}
	return upstream
}

func (t *Tracer) recordSpan(r *request.Request, s *spanBuilder) {
	t.Exporter.addSpan(r.Conn.Number, s.encoded)
	s.customAttrs = nil
	spanPool.Put(s)
}

// hasCustomAttr reports whether otel_span_attr replaces the default attribute with this name.
func (s *spanBuilder) hasCustomAttr(name string) bool {
	return slices.ContainsFunc(s.customAttrs, func(a variable.NamedTemplate) bool { return a.Name == name })
}
