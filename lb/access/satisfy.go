package access

import (
	"net/http"
	"time"

	"github.com/weir-lb/weir/config"
	"github.com/weir-lb/weir/lb/errorlog"
	"github.com/weir-lb/weir/lb/request"
)

// Checker is one access control method.
type Checker interface {
	// Check returns 0 if the check does not apply, 200 to allow the request, and 401, 403 or 407 to deny it. Any other
	// status means that the check itself failed, and ends the request. Response headers that it adds are removed if
	// another check allows the request.
	Check(r *request.Request) int
}

// Satisfy is the handler that allows a request if all checks pass (`satisfy all`) or at least one does (`satisfy any`).
// If no check applies, the request is allowed.
type Satisfy struct {
	checks []Checker
	any    bool
	delay  time.Duration // delay before a 401 or 407 (`auth_delay`)
}

// NewSatisfy combines checks, which run in the given order.
func NewSatisfy(conf *config.Settings, checks ...Checker) *Satisfy {
	return &Satisfy{checks: checks, any: conf.SatisfyAny, delay: conf.AuthDelay}
}

// Serve implements request.Handler. Subrequests are allowed because their parent has been.
func (s *Satisfy) Serve(r *request.Request) request.Action {
	if r.Parent != nil {
		return request.Next
	}
	denied, added := 0, len(r.Response.AddedHeaders)
	for _, c := range s.checks {
		status := c.Check(r)
		switch {
		case status == 0:
		case status == http.StatusOK:
			if s.any {
				r.Response.AddedHeaders = r.Response.AddedHeaders[:added]
				return request.Next
			}
		case s.any && (status == http.StatusForbidden || isChallenge(status)):
			// Prefer a challenge to 403: the client could still send credentials.
			if !isChallenge(denied) {
				denied = status
			}
		default:
			_, byRule := c.(*Rules)
			return s.deny(r, status, byRule)
		}
	}
	if denied != 0 {
		return s.deny(r, denied, denied == http.StatusForbidden)
	}
	return request.Next
}

func (s *Satisfy) deny(r *request.Request, status int, byRule bool) request.Action {
	if byRule {
		r.LogError(errorlog.Error, "access forbidden by rule")
	}
	if isChallenge(status) && s.delay > 0 {
		r.LogError(errorlog.Info, "delaying unauthorized request")
		if err := r.Out.Pause(s.delay); err != nil {
			r.Response.Status, r.Response.Aborted = 499, true
			return request.Done
		}
	}
	return r.Reject(status)
}

// isChallenge reports whether a status requests credentials.
func isChallenge(status int) bool {
	return status == http.StatusUnauthorized || status == http.StatusProxyAuthRequired
}
