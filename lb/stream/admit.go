package stream

import (
	"strings"

	"github.com/weir-lb/weir/internal/ascii"
	"github.com/weir-lb/weir/lb/request"
	"github.com/weir-lb/weir/lb/variable"
)

// checkAccess runs realip, set, limit_conn and the access rules of the current server, in nginx's order. A nonzero status
// ends the session.
func (x *session) checkAccess() (status int) {
	s := x.server
	r := &x.r
	if s.RealIP != nil {
		s.RealIP.Serve(r)
	}
	s.Script.Run(r, nil)
	if (s.ConnLimit != nil && s.ConnLimit.ApplyLimits(r) != request.Next) || (s.Access != nil && s.Access.Serve(r) != request.Next) {
		status = r.Response.Status
	}
	return x.statusOrEvalError(status)
}

// statusOrEvalError returns status, or 500 if a variable or regular expression could not be evaluated. In that case the
// session must end.
func (x *session) statusOrEvalError(status int) int {
	if x.r.EvalFailed() {
		x.r.EvalBudget().ClearFailure() // clear the failure so that the access log can evaluate its variables
		return 500
	}
	return status
}

// recheckAccess repeats checkAccess once the TLS handshake or preread has supplied the SNI name and other variables.
// The default server has admitted the session already; now the server selected by name must admit it too.
func (x *session) recheckAccess() (status int) {
	if !x.listenAddress.TLS && x.preread == nil {
		return 0
	}
	x.selectServer()
	if x.preread != nil {
		x.site.PrereadVars.assign(&x.r, x.preread)
	}
	return x.checkAccess()
}

// selectServer switches to the server for the client's SNI name. It clears cached variable values, which may have been
// computed from an empty name.
func (x *session) selectServer() {
	for slot := range x.site.NumVariableSlots {
		*x.r.CachedVar(slot) = variable.CachedValue{}
	}
	if x.sni != "" {
		x.setServer(x.listenAddress.Hosts.Find([]byte(strings.TrimSuffix(ascii.ToLower(x.sni), ".")), &x.r))
	}
}
