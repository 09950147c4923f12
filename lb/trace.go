package lb

import (
	"strings"
	"sync"
	"time"

	"github.com/weir-lb/weir/config"
	"github.com/weir-lb/weir/lb/request"
	"github.com/weir-lb/weir/lb/variable"
	"github.com/weir-lb/weir/lb/wire"
)

// Traced records a request that failed, was retried or was slow, or that matched the condition of trace_requests.
type Traced struct {
	ID         string           `json:"id"`
	Time       time.Time        `json:"time"`
	Method     string           `json:"method"`
	Host       string           `json:"host"`
	URI        string           `json:"uri"` // see RedactURI
	Status     int              `json:"status"`
	DurationMS int64            `json:"duration_ms"`
	Upstream   string           `json:"upstream"`
	Attempts   []TracedAttempt  `json:"attempts"`
	LeftOut    []ExcludedServer `json:"left_out"` // servers that were unavailable when it ended
}

// TracedAttempt records one upstream attempt. The time of a phase that was not reached is -1.
type TracedAttempt struct {
	Server     string `json:"server"`
	ConnectMS  int64  `json:"connect_ms"`
	HeaderMS   int64  `json:"header_ms"`
	ResponseMS int64  `json:"response_ms"`
	Status     int    `json:"status"`
	Error      string `json:"error,omitempty"`
}

// ExcludedServer is a server that could not be picked, with the reason.
type ExcludedServer struct {
	Server string `json:"server"`
	Reason string `json:"reason"`
}

// Limits that bound the cost of tracing however many requests fail.
const (
	maxTracesPerSecond = 100
	maxTraceURI        = 1024
	maxTraceName       = 255 // method and host
	maxTraceServers    = 20
)

// traceBuffer holds the most recent traces. It survives reloads.
type traceBuffer struct {
	mu     sync.Mutex
	list   []*Traced // ring buffer
	next   int
	second int64 // the second that count refers to
	count  int
}

// tracer applies one configuration's trace_requests settings.
type tracer struct {
	*traceBuffer
	g    *generation
	conf config.Trace
	id   *variable.Template
	when *variable.Template // extra trace condition, or nil
}

// compileTracer compiles trace_requests.
func (c *compiler) compileTracer(conf config.Trace) (err error) {
	t := &tracer{traceBuffer: &c.b.traces, g: c.g, conf: conf}
	if conf.Number == 0 {
		return nil
	}
	if t.id, err = variable.Compile(c.g.table, "$request_id"); err == nil && conf.If.Value != "" {
		t.when, err = variable.Compile(c.g.table, conf.If.Value)
	}
	c.g.Tracer = t
	return err
}

// Ended implements site.Tracer. For a normal request it costs one clock read.
func (t *tracer) Ended(r *request.Request) {
	elapsed := time.Since(r.Start)
	if r.Response.Status < 500 && len(r.Attempts) < 2 && (t.conf.Slow == 0 || elapsed < t.conf.Slow) && (t.when == nil || !variable.IsTrue(t.when.Value(r))) {
		return
	}
	t.mu.Lock()
	defer t.mu.Unlock()
	if now := wire.Now() / int64(time.Second); now != t.second {
		t.second, t.count = now, 0
	}
	if t.count++; t.count > maxTracesPerSecond {
		return
	}
	if len(t.list) != t.conf.Number {
		t.list, t.next = make([]*Traced, t.conf.Number), 0
	}
	t.list[t.next] = t.newTrace(r, elapsed)
	t.next = (t.next + 1) % len(t.list)
}

// newTrace copies the traced data out of r.
func (t *tracer) newTrace(r *request.Request, elapsed time.Duration) *Traced {
	uri, method, host := RedactURI(string(r.URI())), r.MethodName(), r.Host
	o := &Traced{
		ID: string(t.id.Value(r)), Time: r.Start.UTC().Truncate(time.Millisecond),
		Method: string(method[:min(len(method), maxTraceName)]), Host: string(host[:min(len(host), maxTraceName)]), URI: strings.Clone(uri[:min(len(uri), maxTraceURI)]),
		Status: r.Response.Status, DurationMS: elapsed.Milliseconds(), Attempts: []TracedAttempt{}, LeftOut: []ExcludedServer{},
	}
	for i := range r.Attempts[:min(len(r.Attempts), maxTraceServers)] {
		a := &r.Attempts[i]
		attempt := TracedAttempt{Server: a.Addr, ConnectMS: traceMillis(a.Connect), HeaderMS: traceMillis(a.Header), ResponseMS: traceMillis(a.Response), Status: a.Status}
		switch {
		case a.Status == 504:
			attempt.Error = "timed out"
		case a.Connect < 0:
			attempt.Error = "no connection"
		case a.Header < 0:
			attempt.Error = "no reply"
		}
		o.Attempts = append(o.Attempts, attempt)
	}
	if u := t.g.upstreams[config.KeyOf(config.InHTTP, string(r.ProxyHost))]; u != nil && len(r.Attempts) > 0 {
		o.Upstream = string(r.ProxyHost)
		for _, p := range u.upstream.Pool().UnavailablePeers(wire.Now(), maxTraceServers) {
			o.LeftOut = append(o.LeftOut, ExcludedServer{p.Text, p.State.String()})
		}
	}
	return o
}

// redacted replaces a value that a trace must not show.
const redacted = "…"

// RedactURI removes the values of query parameters, of path parameters such as ";jsessionid=", and the fragment. They
// often hold credentials, and traces are visible through the read-only API.
func RedactURI(uri string) string {
	uri, _, _ = strings.Cut(uri, "#")
	path, query, hasQuery := strings.Cut(uri, "?")
	segments := strings.Split(path, "/")
	for i, segment := range segments {
		if name, params, ok := strings.Cut(segment, ";"); ok {
			segments[i] = name + ";" + redactParams(params, ";")
		}
	}
	if path = strings.Join(segments, "/"); hasQuery {
		return path + "?" + redactParams(query, "&")
	}
	return path
}

// redactParams keeps the names of parameters. A token may also stand alone, or end in the "=" of Base64, so a name
// without a value is kept only if it is a short word.
func redactParams(text, separator string) string {
	params := strings.Split(text, separator)
	for i, param := range params {
		switch name, value, _ := strings.Cut(param, "="); {
		case strings.Trim(value, "=") != "":
			params[i] = name + "=" + redacted
		case len(name) > 12 || strings.Trim(name, "abcdefghijklmnopqrstuvwxyz_-") != "":
			params[i] = redacted
		}
	}
	return strings.Join(params, separator)
}

func traceMillis(d time.Duration) int64 {
	if d < 0 {
		return -1
	}
	return d.Milliseconds()
}

// Traces returns the recorded traces, newest first. If id is not empty it returns only that request's trace.
func (b *Balancer) Traces(id string) (out []*Traced) {
	t := &b.traces
	t.mu.Lock()
	defer t.mu.Unlock()
	for i := range t.list {
		if o := t.list[(t.next-1-i+len(t.list))%len(t.list)]; o != nil && (id == "" || o.ID == id) {
			out = append(out, o)
		}
	}
	return out
}
