package front

import (
	"os"
	"time"

	"github.com/weir-lb/weir/lb/errorlog"
	"github.com/weir-lb/weir/lb/request"
	"github.com/weir-lb/weir/lb/wire"
)

// maxSubrequestDepth limits the nesting of subrequests, as in nginx.
const maxSubrequestDepth = 51

// subExchange is the exchange of a subrequest. Its response goes to the caller instead of the client.
type subExchange struct {
	exchange
	bodyOut request.ResponseWriter // receives the body; nil if only the header is needed
}

// Subrequest implements request.Chain.
func (x *exchange) Subrequest(path, args []byte, out request.ResponseWriter) *request.Request {
	r := &x.r
	if r.Failed() {
		return nil
	}
	if r.Depth == maxSubrequestDepth {
		r.LogError(errorlog.Error, "subrequests cycle while processing \""+string(path)+"\"")
		return nil
	}
	s := x.c.front.subrequests.Get().(*subExchange)
	r.Attach(s)
	s.begin(x, path, args)
	if s.bodyOut = out; out != nil {
		s.r.HiddenHeaders |= request.RepresentationHeaders
	}
	s.serve()
	return &s.r
}

// begin prepares s for a subrequest of x.
func (s *subExchange) begin(x *exchange, path, args []byte) {
	s.initState(x.c, x.gen, x.address, x.sni)
	s.srv = x.srv
	x.r.InitSubrequest(&s.r, path, args)
	s.r.Out, s.r.Chain = s, &s.exchange
}

// serve runs the subrequest through the phases and logs it if log_subrequest is on.
func (s *subExchange) serve() {
	s.enterServer()
	s.runPhases(request.Reroute)
	if s.loc.Conf.LogSubrequest {
		s.logRequest()
		s.r.Budget().ClearFailure() // a logging failure must not fail the parent
	}
}

// Request returns the subrequest, for request.ReleaseSubrequest.
func (s *subExchange) Request() *request.Request { return &s.r }

// Release implements request.Resource.
func (s *subExchange) Release() {
	f := s.c.front
	s.r.Release()
	s.r.EndSubrequest()
	s.clearRefs()
	s.bodyOut = nil
	f.subrequests.Put(s)
}

// WriteHeader implements request.ResponseWriter.
func (s *subExchange) WriteHeader() error {
	s.finalizeHeader()
	out := s.loc.Filters.Body(&s.r, s)
	if s.mustAbort() {
		return request.ErrEvaluation
	}
	s.r.Out, s.r.Response.HeadersSent = out, true
	return nil
}

// maxDiscardBytes is how much of an unwanted body is read so that the upstream connection can be reused.
const maxDiscardBytes = 64 << 10

// shouldForward counts n body bytes and reports whether to forward them.
func (s *subExchange) shouldForward(n int64) (bool, error) {
	p := &s.r.Response
	if p.NoBody || n == 0 {
		return false, nil
	}
	if p.BodySent += n; s.bodyOut == nil && p.BodySent > maxDiscardBytes {
		return false, request.ErrClientClosed
	}
	return s.bodyOut != nil, nil
}

// Write implements request.ResponseWriter.
func (s *subExchange) Write(p []byte) error {
	if forward, err := s.shouldForward(int64(len(p))); !forward {
		return err
	}
	return s.bodyOut.Write(p)
}

// TryWrite implements request.ResponseWriter.
func (s *subExchange) TryWrite(p []byte) (behind bool, err error) {
	if forward, err := s.shouldForward(int64(len(p))); !forward {
		return false, err
	}
	return s.bodyOut.TryWrite(p)
}

// SendFile implements request.ResponseWriter.
func (s *subExchange) SendFile(f *os.File, offset, n int64) error {
	if forward, err := s.shouldForward(n); !forward {
		return err
	}
	return s.bodyOut.SendFile(f, offset, n)
}

// Splice implements request.ResponseWriter. It moves nothing, because the body becomes part of another response.
func (*subExchange) Splice(*wire.Socket, int64, time.Duration) (res wire.SpliceResult) { return res }

// Flush implements request.ResponseWriter. For an unwanted body it returns an error, so that the caller does not wait for the
// rest.
func (s *subExchange) Flush() error {
	if s.bodyOut == nil {
		return request.ErrClientClosed
	}
	return s.bodyOut.Flush()
}

// TryFlush implements request.ResponseWriter.
func (s *subExchange) TryFlush() (rest bool, err error) {
	if s.bodyOut == nil {
		return false, request.ErrClientClosed
	}
	return s.bodyOut.TryFlush()
}

// Pause implements request.ResponseWriter.
func (s *subExchange) Pause(d time.Duration) error { return s.r.Parent.Out.Pause(d) }

// End implements request.ResponseWriter. The parent's response continues.
func (s *subExchange) End(*request.Header) error {
	s.r.Response.Completed = true
	return nil
}

// WriteInterim implements request.ResponseWriter. 1xx responses to subrequests are dropped.
func (*subExchange) WriteInterim(int, *request.Header) error { return nil }

// Watch implements request.ResponseWriter by watching the parent's client.
func (s *subExchange) Watch(onClose func()) { s.r.Parent.Out.Watch(onClose) }

// Unwatch implements request.ResponseWriter.
func (s *subExchange) Unwatch() { s.r.Parent.Out.Unwatch() }

// Tunnel implements request.ResponseWriter. A subrequest cannot switch protocols.
func (*subExchange) Tunnel() (request.Tunnel, bool) { return nil, false }
