package proxy

import (
	"context"
	"errors"
	"fmt"
	"slices"

	"github.com/weir-lb/weir/config/ascii"
	"github.com/weir-lb/weir/lb/connect"
	"github.com/weir-lb/weir/lb/request"
	"github.com/weir-lb/weir/lb/upstream"
	"github.com/weir-lb/weir/lb/wire"
)

// Probe is the question of a health check: it is asked as a request of the
// location would be, with the same fields, over the same kind of connections.
type Probe struct {
	// Head is the question in the form of HTTP/1.1.
	Head []byte

	way     Fetcher // of the location, less what concerns clients
	profile *connect.Profile
	o       ProbeOptions
}

// ProbeOptions tell what is asked.
type ProbeOptions struct {
	Request *request.Request // as a client of the location would send it, with a Host
	Fields  [][2]string      // unless the location sets fields of these names
	Body    []byte           // of the question
	Looks   bool             // at the reply's body
	Keep    bool             // the connection is to serve the next probe, too
}

// mostBody is how much of a reply's body is read at most, and looked at.
const mostBody = 256 << 10

// Probe makes the question of a health check. Fields are made of Request's
// variables, and left out where these are empty, as they are about a client;
// but for Host, which is always sent. The error is about the certificate that
// variables name.
func (h *Fetcher) Probe(o ProbeOptions) (*Probe, error) {
	x := &fetch{h: h, r: o.Request}
	if status := x.findTarget(); status != 0 {
		return nil, fmt.Errorf("no certificate for health checks of upstream %q", h.target.Name)
	}
	head := append([]byte(nil), o.Request.Head.Bytes(o.Request.Method)...)
	head = append(append(append(head, ' '), o.Request.URI()...), h.versionLine...)
	head = x.appendSet(head, o.Request.Host)
	for _, f := range o.Fields {
		if !slices.ContainsFunc(h.set, func(s setField) bool { return ascii.EqualFold(s.name, f[0]) }) {
			head = append(head, f[0]+": "+f[1]+"\r\n"...)
		}
	}
	p := &Probe{Head: append(head, "\r\n"...), way: *h, profile: x.profile, o: o}
	p.way.Method, p.way.IgnoreClientAbort, p.way.earlyHints, p.way.plainOld = nil, false, nil, false
	return p, nil
}

// Key tells how it is asked, apart from the head, in which variables may have
// had a part.
func (p *Probe) Key() string {
	h := &p.way
	return fmt.Sprintf("%T %q %v %v %v %+v", h.via, p.profile.Key, h.ConnectTimeout, h.SendTimeout, h.ReadTimeout, h.limits)
}

// Ask asks a peer. The reply's head goes into r and its body behind body; all of
// it has to come within the time of one read.
func (p *Probe) Ask(ctx context.Context, at *connect.Target, peer *upstream.Peer, r *request.Request, body []byte) ([]byte, error) {
	x := fetches.Get().(*fetch)
	defer x.free()
	x.h, x.r, x.via, x.profile, x.asked = &p.way, r, p.way.via, p.profile, p.Head
	x.Target, x.queued, x.base = at, -1, 0
	x.body = bodyOf(r, p.o.Body)
	r.Verb, r.Out = p.o.Request.Verb, &checker{ctx: ctx}
	x.Begin(connect.Limits{}, r)
	x.Begun = x.Now
	f := x.attempt(peer)
	if x.line.Status == 101 { // nobody has asked for it: a reply like others
		return body, nil
	}
	if f != nil {
		return body, f.cause
	}
	if !p.o.Looks && !p.o.Keep {
		return body, nil
	}
	return x.readProbe(body)
}

// readProbe reads the body and, if it has come to its end, keeps the connection.
func (x *fetch) readProbe(body []byte) ([]byte, error) {
	for {
		piece, err := x.via.piece(x)
		if bad, ok := errors.AsType[*framingError](err); ok {
			return body, &request.Error{Source: request.Upstream, Reason: bad.Error()}
		}
		if err != nil {
			return body, err
		}
		body = append(body, piece[:min(len(piece), mostBody-len(body))]...)
		switch {
		case x.via.done(x):
			x.Now = wire.Now()
			x.keep()
			return body, nil
		case len(body) == mostBody:
			return body, nil
		case len(piece) == 0:
			if err := x.via.fill(x); err != nil {
				return body, err
			}
		}
	}
}

// checker is the client of a health check, which leaves when its context ends.
type checker struct {
	request.Out // nothing is ever sent to it
	ctx         context.Context
	stop        func() bool
	gone        chan struct{}
}

// Watch implements request.Out.
func (p *checker) Watch(gone func()) {
	done := make(chan struct{})
	p.gone = done
	p.stop = context.AfterFunc(p.ctx, func() { gone(); close(done) })
}

// Unwatch implements request.Out.
func (p *checker) Unwatch() {
	if !p.stop() {
		<-p.gone
	}
}
