package lb

import (
	"fmt"

	"github.com/weir-lb/weir/lb/front"
	"github.com/weir-lb/weir/lb/request"
)

// stubStatus implements the `stub_status` directive, nginx's plain-text counters.
type stubStatus struct{ front *front.Front }

// Serve implements request.Handler.
func (s *stubStatus) Serve(r *request.Request) request.Action {
	if r.MethodID != request.MethodGet && r.MethodID != request.MethodHead {
		return r.Reject(405)
	}
	active, reading, writing, waiting := s.front.ConnCounts()
	accepted, requests := s.front.Totals()
	return sendText(r, 200, fmt.Sprintf("Active connections: %d \nserver accepts handled requests\n %d %d %d \nReading: %d Writing: %d Waiting: %d \n",
		active, accepted, accepted, requests, reading, writing, waiting))
}

// probeHandler implements the `live` and `ready` directives, which orchestrators and other load balancers poll.
type probeHandler struct {
	b     *Balancer
	ready bool
}

// Serve implements request.Handler.
func (p *probeHandler) Serve(r *request.Request) request.Action {
	if r.MethodID != request.MethodGet && r.MethodID != request.MethodHead {
		return r.Reject(405)
	}
	status, word := 200, "alive"
	if p.ready {
		now := p.b.Readiness()
		if word = now.String(); now != Ready {
			status = 503
		}
	}
	r.Response.Add("Cache-Control", []byte("no-store"))
	return sendText(r, status, word+"\n")
}

// sendText sends a short text/plain response.
func sendText(r *request.Request, status int, text string) request.Action {
	r.Response.Status, r.Response.ContentType = status, []byte("text/plain")
	r.Response.Length = int64(len(text))
	for _, step := range []func() error{
		r.Out.WriteHeader, func() error { return r.Out.Write([]byte(text)) }, func() error { return r.Out.End(nil) },
	} {
		if err := step(); err != nil {
			r.Response.Aborted = true
			break
		}
	}
	return request.Done
}
