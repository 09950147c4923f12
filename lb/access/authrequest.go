package access

import (
	"net/http"

	"github.com/weir-lb/weir/config"
	"github.com/weir-lb/weir/internal/errorlog"
	"github.com/weir-lb/weir/lb/request"
	"github.com/weir-lb/weir/lb/variable"
)

// AuthRequest authorizes a request with a subrequest to an authentication server (`auth_request`).
type AuthRequest struct {
	path        []byte
	assignments []varAssignment
}

// varAssignment is one auth_request_set directive.
type varAssignment struct {
	target *variable.Variable
	value  *variable.Template
}

// NewAuthRequest compiles a location's auth_request, or returns nil if there is none.
func NewAuthRequest(conf *config.SubrequestSettings, table *variable.Table) (*AuthRequest, error) {
	if conf.AuthRequest == "" {
		return nil, nil
	}
	a := &AuthRequest{path: []byte(conf.AuthRequest)}
	for _, set := range conf.AuthRequestSet {
		to, err := table.AddAssignable(set.Name)
		if err != nil {
			return nil, set.Pos.Errorf("%v", err)
		}
		value, err := variable.CompileConfig(table, set.Value)
		if err != nil {
			return nil, err
		}
		a.assignments = append(a.assignments, varAssignment{to, value})
	}
	return a, nil
}

// Check implements Checker.
func (a *AuthRequest) Check(r *request.Request) int {
	s := r.Subrequest(a.path, nil, nil)
	if s == nil {
		return http.StatusInternalServerError
	}
	if s.Response.Aborted && !s.Response.HeadersSent { // the client disconnected
		r.Response.Aborted = true
		return s.Response.Status
	}
	if r.Explanation != nil && s.Response.Status == 0 {
		r.Explainf("auth_request: assumed to allow the request (no subrequest in a dry run)")
		return http.StatusOK
	}
	for i := range a.assignments {
		a.assignments[i].target.Set(r, a.assignments[i].value.Value(s))
	}
	switch status := s.Response.Status; {
	case status >= 200 && status < 300:
		return http.StatusOK
	case status == http.StatusForbidden:
		return status
	case status == http.StatusUnauthorized:
		copyAuthChallenge(r, s, request.HeaderWWWAuthenticate)
		return status
	case status == http.StatusProxyAuthRequired && r.MethodID == request.MethodConnect:
		copyAuthChallenge(r, s, request.HeaderProxyAuthenticate)
		return status
	default:
		r.Logf(errorlog.Error, "auth request unexpected status: %d", status)
		return http.StatusInternalServerError
	}
}

// copyAuthChallenge copies the authentication challenge headers of subrequest s to r's response.
func copyAuthChallenge(r, s *request.Request, id request.HeaderID) {
	name := id.String()
	for _, f := range s.Response.AddedHeaders {
		if f.Name == name {
			r.Response.Add(name, f.Value)
		}
	}
	for i := range s.UpstreamHeader.Fields {
		if f := &s.UpstreamHeader.Fields[i]; f.ID == id {
			r.Response.Add(name, s.UpstreamHeader.Value(f))
		}
	}
}
