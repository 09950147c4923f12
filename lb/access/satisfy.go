package access

import (
	"net/http"
	"time"

	"github.com/weir-lb/weir/config"
	"github.com/weir-lb/weir/lb/errorlog"
	"github.com/weir-lb/weir/lb/request"
)

// Check is one way to judge a request.
type Check interface {
	// Check returns 0 where it has nothing to say, 200 to let the request in,
	// 401, 403 or 407 to keep it out, and any other status where the check itself
	// failed and the request ends with that status. Fields it adds to r.Reply
	// are taken back when another check lets the request in.
	Check(r *request.Request) int
}

// Satisfy is the handler that lets a request in where all of its checks do
// (`satisfy all`), or one of them (`satisfy any`). Where none has anything to
// say, the request goes in.
type Satisfy struct {
	checks []Check
	any    bool
	delay  time.Duration // of replies with 401 or 407 (`auth_delay`)
}

// NewSatisfy combines checks in the order in which they are asked.
func NewSatisfy(conf *config.Settings, checks ...Check) *Satisfy {
	return &Satisfy{checks: checks, any: conf.SatisfyAny, delay: conf.AuthDelay}
}

// Serve implements request.Handler. Subrequests are let in: their parent was.
func (s *Satisfy) Serve(r *request.Request) request.Verdict {
	if r.Parent != nil {
		return request.Next
	}
	refused, added := 0, len(r.Reply.Added)
	for _, c := range s.checks {
		status := c.Check(r)
		switch {
		case status == 0:
		case status == http.StatusOK:
			if s.any {
				r.Reply.Added = r.Reply.Added[:added]
				return request.Next
			}
		case s.any && (status == http.StatusForbidden || isChallenge(status)):
			// A client that could still present a password is told so.
			if !isChallenge(refused) {
				refused = status
			}
		default:
			_, ruled := c.(*Rules)
			return s.refuse(r, status, ruled)
		}
	}
	if refused != 0 {
		return s.refuse(r, refused, refused == http.StatusForbidden)
	}
	return request.Next
}

func (s *Satisfy) refuse(r *request.Request, status int, ruled bool) request.Verdict {
	if ruled {
		r.LogError(errorlog.Error, "access forbidden by rule")
	}
	if isChallenge(status) && s.delay > 0 {
		r.LogError(errorlog.Info, "delaying unauthorized request")
		if err := r.Out.Pause(s.delay); err != nil {
			r.Reply.Status, r.Reply.Broken = 499, true
			return request.Done
		}
	}
	return r.Reject(status)
}

// isChallenge reports whether a status requests credentials.
func isChallenge(status int) bool {
	return status == http.StatusUnauthorized || status == http.StatusProxyAuthRequired
}
