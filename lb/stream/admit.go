package stream

import (
	"strings"

	"github.com/weir-lb/weir/internal/ascii"
	"github.com/weir-lb/weir/lb/request"
	"github.com/weir-lb/weir/lb/variable"
)

// admit runs realip, set, limit_conn and the access rules of the current server, in nginx's order. A nonzero status
// ends the session.
func (x *session) admit() (status int) {
	s, r := x.server, &x.r
	if s.RealIP != nil {
		s.RealIP.Serve(r)
	}
	s.Script.Run(r, nil)
	if s.Limit != nil && s.Limit.Count(r) != request.Next || s.Access != nil && s.Access.Serve(r) != request.Next {
		status = r.Response.Status
	}
	return x.statusOrEvalError(status)
}

// statusOrEvalError returns status, or 500 if a variable or regular expression could not be evaluated. The session must
// then end.
func (x *session) statusOrEvalError(status int) int {
	if x.r.Failed() {
		x.r.Budget().ClearFailure() // for the access log
		return 500
	}
	return status
}

// readmit repeats admit with what the TLS handshake or preread has revealed. The default server has admitted the session
// already; now the server selected by name must, too.
func (x *session) readmit() (status int) {
	if !x.address.TLS && x.preread == nil {
		return 0
	}
	x.selectServer()
	if x.preread != nil {
		x.site.Preread.assign(&x.r, x.preread)
	}
	return x.admit()
}

// selectServer switches to the server for the client's SNI name. It clears cached variable values, which may have been
// computed from an empty name.
func (x *session) selectServer() {
	for slot := range x.site.Slots {
		*x.r.Memo(slot) = variable.Memo{}
	}
	if x.sni != "" {
		x.setServer(x.address.Hosts.Find([]byte(strings.TrimSuffix(ascii.ToLower(x.sni), ".")), &x.r))
	}
}
