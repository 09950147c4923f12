package access

import (
	"net/http"

	"github.com/weir-lb/weir/config"
	"github.com/weir-lb/weir/lb/errorlog"
	"github.com/weir-lb/weir/lb/request"
	"github.com/weir-lb/weir/lb/variable"
)

// AuthRequest is the check that asks another path, behind which an authentication
// server stands, whether a request may go in (`auth_request`).
type AuthRequest struct {
	path []byte
	set  []assignment
}

// assignment is one auth_request_set.
type assignment struct {
	to    *variable.Variable
	value *variable.Text
}

// NewAuthRequest compiles the check of a location; nil without one.
func NewAuthRequest(conf *config.SubrequestSettings, table *variable.Table) (*AuthRequest, error) {
	if conf.AuthRequest == "" {
		return nil, nil
	}
	a := &AuthRequest{path: []byte(conf.AuthRequest)}
	for _, set := range conf.AuthRequestSet {
		to, err := table.AddAssigned(set.Name)
		if err != nil {
			return nil, set.Pos.Errorf("%v", err)
		}
		value, err := variable.CompileConfig(table, set.Value)
		if err != nil {
			return nil, err
		}
		a.set = append(a.set, assignment{to, value})
	}
	return a, nil
}

// Check implements Check.
func (a *AuthRequest) Check(r *request.Request) int {
	s := r.Subrequest(a.path, nil, nil)
	if s == nil {
		return http.StatusInternalServerError
	}
	if s.Reply.Broken && !s.Reply.HeadSent { // the client has left
		r.Reply.Broken = true
		return s.Reply.Status
	}
	if r.Explanation != nil && s.Reply.Status == 0 {
		r.Explainf("auth_request: taken as let in")
		return http.StatusOK
	}
	for i := range a.set {
		a.set[i].to.Set(r, a.set[i].value.Value(s))
	}
	switch status := s.Reply.Status; {
	case status >= 200 && status < 300:
		return http.StatusOK
	case status == http.StatusForbidden:
		return status
	case status == http.StatusUnauthorized:
		challenge(r, s, request.FieldWWWAuthenticate)
		return status
	case status == http.StatusProxyAuthRequired && r.Verb == request.VerbConnect:
		challenge(r, s, request.FieldProxyAuthenticate)
		return status
	default:
		r.Logf(errorlog.Error, "auth request unexpected status: %d", status)
		return http.StatusInternalServerError
	}
}

// challenge passes on what the client is to prove itself by.
func challenge(r, s *request.Request, id request.FieldID) {
	field := id.String()
	for _, f := range s.Reply.Added {
		if f.Name == field {
			r.Reply.Add(field, f.Value)
		}
	}
	for i := range s.Upstream.Fields {
		if f := &s.Upstream.Fields[i]; f.ID == id {
			r.Reply.Add(field, s.Upstream.Value(f))
		}
	}
}
