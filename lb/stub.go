package lb

import (
	"fmt"

	"github.com/weir-lb/weir/lb/httpserver"
	"github.com/weir-lb/weir/lb/request"
)

// stubStatus implements the `stub_status` directive, nginx's plain-text counters.
type stubStatus struct{ front *httpserver.Front }

// Serve implements request.Handler.
func (s *stubStatus) Serve(r *request.Request) request.Action {
	if r.MethodID != request.MethodGet && r.MethodID != request.MethodHead {
		return r.Reject(405)
	}
	active, reading, writing, waiting := s.front.ConnCounts()
	accepted, requests := s.front.TotalConnsAndRequests()
	return sendText(r, 200, fmt.Sprintf("Active connections: %d \nserver accepts handled requests\n %d %d %d \nReading: %d Writing: %d Waiting: %d \n",
		active, accepted, accepted, requests, reading, writing, waiting))
}

// livenessReadinessHandler implements the `live` and `ready` directives, which orchestrators and other load balancers poll.
type livenessReadinessHandler struct {
	b               *Balancer
	checksReadiness bool
}

// Serve implements request.Handler.
func (p *livenessReadinessHandler) Serve(r *request.Request) request.Action {
	if r.MethodID != request.MethodGet && r.MethodID != request.MethodHead {
		return r.Reject(405)
	}
	status := 200
	word := "alive"
	if p.checksReadiness {
		now := p.b.Readiness()
		word = now.String()
		if now != Ready {
			status = 503
		}
	}
	r.Response.Add("Cache-Control", []byte("no-store"))
	return sendText(r, status, word+"\n")
}

// sendText sends a short text/plain response.
func sendText(r *request.Request, status int, text string) request.Action {
	r.Response.Status = status
	r.Response.ContentType = []byte("text/plain")
	return r.SendBody([]byte(text))
}
