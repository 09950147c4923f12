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

// Traced is the way of a request that failed, was sent to several servers or took long, or that trace_requests asks for.
type Traced struct {
	ID         string          `json:"id"`
	Time       time.Time       `json:"time"`
	Method     string          `json:"method"`
	Host       string          `json:"host"`
	URI        string          `json:"uri"` // see RedactURI
	Status     int             `json:"status"`
	DurationMS int64           `json:"duration_ms"`
	Upstream   string          `json:"upstream"`
	Attempts   []TracedAttempt `json:"attempts"`
	LeftOut    []LeftOut       `json:"left_out"` // servers that took no requests when it ended
}

// TracedAttempt is one server that it was sent to. Times that were not reached are -1.
type TracedAttempt struct {
	Server     string `json:"server"`
	ConnectMS  int64  `json:"connect_ms"`
	HeaderMS   int64  `json:"header_ms"`
	ResponseMS int64  `json:"response_ms"`
	Status     int    `json:"status"`
	Error      string `json:"error,omitempty"`
}

// LeftOut is a server that was no candidate.
type LeftOut struct {
	Server string `json:"server"`
	Reason string `json:"reason"`
}

// Bounds of what is traced, however much fails: so many a second, of each so much of what the client sent and so many servers.
const (
	tracedASecond = 100
	tracedURI     = 1024
	tracedName    = 255 // of the method and the host
	tracedServers = 20
)

// traces keeps the last ones, over reloads.
type traces struct {
	mu     sync.Mutex
	list   []*Traced // a ring
	next   int
	second int64 // of the clock, in which count were kept
	count  int
}

// tracer is what a configuration says of it.
type tracer struct {
	*traces
	g    *generation
	conf config.Trace
	id   *variable.Text
	when *variable.Text // nil: no request is asked for
}

// trace readies trace_requests.
func (c *compiler) trace(conf config.Trace) (err error) {
	t := &tracer{traces: &c.b.traces, g: c.g, conf: conf}
	if conf.Number == 0 {
		return nil
	}
	if t.id, err = variable.Compile(c.g.table, "$request_id"); err == nil && conf.If.Value != "" {
		t.when, err = variable.Compile(c.g.table, conf.If.Value)
	}
	c.g.Tracer = t
	return err
}

// Ended implements site.Tracer. It costs a look at the clock where a request went well.
func (t *tracer) Ended(r *request.Request) {
	took := time.Since(r.Start)
	if r.Reply.Status < 500 && len(r.Attempts) < 2 && (t.conf.Slow == 0 || took < t.conf.Slow) && (t.when == nil || !variable.True(t.when.Value(r))) {
		return
	}
	t.mu.Lock()
	defer t.mu.Unlock()
	if now := wire.Now() / int64(time.Second); now != t.second {
		t.second, t.count = now, 0
	}
	if t.count++; t.count > tracedASecond {
		return
	}
	if len(t.list) != t.conf.Number {
		t.list, t.next = make([]*Traced, t.conf.Number), 0
	}
	t.list[t.next] = t.traced(r, took)
	t.next = (t.next + 1) % len(t.list)
}

// traced copies what is told of a request.
func (t *tracer) traced(r *request.Request, took time.Duration) *Traced {
	uri, method, host := RedactURI(string(r.URI())), r.MethodName(), r.Host
	o := &Traced{
		ID: string(t.id.Value(r)), Time: r.Start.UTC().Truncate(time.Millisecond),
		Method: string(method[:min(len(method), tracedName)]), Host: string(host[:min(len(host), tracedName)]), URI: strings.Clone(uri[:min(len(uri), tracedURI)]),
		Status: r.Reply.Status, DurationMS: took.Milliseconds(), Attempts: []TracedAttempt{}, LeftOut: []LeftOut{},
	}
	for i := range r.Attempts[:min(len(r.Attempts), tracedServers)] {
		a := &r.Attempts[i]
		way := TracedAttempt{Server: a.Addr, ConnectMS: tracedTime(a.Connect), HeaderMS: tracedTime(a.Header), ResponseMS: tracedTime(a.Response), Status: a.Status}
		switch {
		case a.Status == 504:
			way.Error = "timed out"
		case a.Connect < 0:
			way.Error = "no connection"
		case a.Header < 0:
			way.Error = "no reply"
		}
		o.Attempts = append(o.Attempts, way)
	}
	if u := t.g.upstreams[config.KeyOf(config.InHTTP, string(r.ProxyHost))]; u != nil && len(r.Attempts) > 0 {
		o.Upstream = string(r.ProxyHost)
		for _, p := range u.upstream.Pool().Shut(wire.Now(), tracedServers) {
			o.LeftOut = append(o.LeftOut, LeftOut{p.Text, p.State.String()})
		}
	}
	return o
}

// redacted stands for a value that a trace does not show.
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

func tracedTime(d time.Duration) int64 {
	if d < 0 {
		return -1
	}
	return d.Milliseconds()
}

// Traced returns the requests that were traced, the newest first; with an id only that one, if it was.
func (b *Balancer) Traced(id string) (out []*Traced) {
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
