package front

import (
	"os"
	"time"

	"github.com/weir-lb/weir/lb/errorlog"
	"github.com/weir-lb/weir/lb/request"
	"github.com/weir-lb/weir/lb/wire"
)

// maxDepth is how many subrequests may be on their way, one for the other, as in
// nginx.
const maxDepth = 51

// subExchange is that of a subrequest. Its reply goes to whoever asked for it.
type subExchange struct {
	exchange
	to request.Out // of the body; nil: only the head counts
}

// Subrequest implements request.Chain.
func (x *exchange) Subrequest(path, args []byte, out request.Out) *request.Request {
	r := &x.r
	if r.Failed() {
		return nil
	}
	if r.Depth == maxDepth {
		r.LogError(errorlog.Error, "subrequests cycle while processing \""+string(path)+"\"")
		return nil
	}
	s := x.c.front.subrequests.Get().(*subExchange)
	r.Lend(s)
	s.begin(x, path, args)
	if s.to = out; out != nil {
		s.r.Withheld |= request.RepresentationFields
	}
	s.serve()
	return &s.r
}

// begin makes s ready for a subrequest of x.
func (s *subExchange) begin(x *exchange, path, args []byte) {
	s.place(x.c, x.gen, x.address, x.sni)
	s.srv = x.srv
	x.r.Begin(&s.r, path, args)
	s.r.Out, s.r.Chain = s, &s.exchange
}

// serve takes it through the phases and, where it is wished, to the log.
func (s *subExchange) serve() {
	s.enterServer()
	s.follow(request.Reroute)
	if s.loc.Conf.LogSubrequest {
		s.log()
		s.r.Budget().ClearFailure() // a log line does not fail the parent
	}
}

// Request returns the subrequest, for request.ReleaseSubrequest.
func (s *subExchange) Request() *request.Request { return &s.r }

// GiveBack implements request.Lent.
func (s *subExchange) GiveBack() {
	f := s.c.front
	s.r.GiveBack()
	s.r.End()
	s.forget()
	s.to = nil
	f.subrequests.Put(s)
}

// Begin implements request.Out.
func (s *subExchange) Begin() error {
	s.finalize()
	out := s.loc.Filters.Body(&s.r, s)
	if s.mustAbort() {
		return request.ErrEvaluation
	}
	s.r.Out, s.r.Reply.HeadSent = out, true
	return nil
}

// mostUnwanted is how much of a body that nobody wants is read to its end, so that
// the upstream's connection can be used again.
const mostUnwanted = 64 << 10

// passes counts n bytes of the body; false where they go no further.
func (s *subExchange) passes(n int64) (bool, error) {
	p := &s.r.Reply
	if p.NoBody || n == 0 {
		return false, nil
	}
	if p.BodySent += n; s.to == nil && p.BodySent > mostUnwanted {
		return false, request.ErrLeft
	}
	return s.to != nil, nil
}

// Write implements request.Out.
func (s *subExchange) Write(p []byte) error {
	if on, err := s.passes(int64(len(p))); !on {
		return err
	}
	return s.to.Write(p)
}

// Offer implements request.Out.
func (s *subExchange) Offer(p []byte) (behind bool, err error) {
	if on, err := s.passes(int64(len(p))); !on {
		return false, err
	}
	return s.to.Offer(p)
}

// SendFile implements request.Out.
func (s *subExchange) SendFile(f *os.File, offset, n int64) error {
	if on, err := s.passes(n); !on {
		return err
	}
	return s.to.SendFile(f, offset, n)
}

// Splice implements request.Out: the body becomes a part of another one.
func (*subExchange) Splice(*wire.Socket, int64, time.Duration) (done wire.Splicing) { return done }

// Flush implements request.Out. What is not here yet of a body that nobody wants is
// not waited for.
func (s *subExchange) Flush() error {
	if s.to == nil {
		return request.ErrLeft
	}
	return s.to.Flush()
}

// Push implements request.Out.
func (s *subExchange) Push() (rest bool, err error) {
	if s.to == nil {
		return false, request.ErrLeft
	}
	return s.to.Push()
}

// Pause implements request.Out.
func (s *subExchange) Pause(d time.Duration) error { return s.r.Parent.Out.Pause(d) }

// End implements request.Out: what the body is a part of goes on.
func (s *subExchange) End(*request.Head) error {
	s.r.Reply.Completed = true
	return nil
}

// Interim implements request.Out: such replies are for clients.
func (*subExchange) Interim(int, *request.Head) error { return nil }

// Watch implements request.Out: the client is the parent's.
func (s *subExchange) Watch(gone func()) { s.r.Parent.Out.Watch(gone) }

// Unwatch implements request.Out.
func (s *subExchange) Unwatch() { s.r.Parent.Out.Unwatch() }

// Tunnel implements request.Out: no part of a reply can leave HTTP.
func (*subExchange) Tunnel() (request.Tunnel, bool) { return nil, false }
