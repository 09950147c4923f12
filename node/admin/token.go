package admin

import (
	"context"
	"net"
	"net/http"
	"strings"
	"time"
)

// TokenPrefix starts every API token. It tells them from other bearer tokens, such as those of auth_jwt.
const TokenPrefix = "weir_"

// AuthenticationToken is the Caller.Authentication of an API token.
const AuthenticationToken = "token"

// TokenOf returns the API token in the Authorization header of a request, or "".
func TokenOf(h http.Header) string {
	scheme, token, _ := strings.Cut(h.Get("Authorization"), " ")
	token = strings.TrimSpace(token)
	if !strings.EqualFold(scheme, "Bearer") || !strings.HasPrefix(token, TokenPrefix) {
		return ""
	}
	return token
}

// Authenticator is the Feature that verifies API tokens.
type Authenticator interface {
	// Authenticate returns the name and the role of a token. With an error, name is set if the token has expired or was revoked.
	Authenticate(ctx context.Context, token string) (name string, role Role, err error)
}

// Authenticate verifies a token; see Authenticator.
func (env *Env) Authenticate(ctx context.Context, token string) (name string, role Role, err error) {
	authenticators := FeaturesOf[Authenticator](env)
	if len(authenticators) == 0 {
		return "", "", Errorf(NotReady, "the node is still starting; retry the request")
	}
	return authenticators[0].Authenticate(ctx, token)
}

// AuthenticateRequest verifies the token of r, and sets r.Actor and the name and the role or rejection of r.Caller.
func (env *Env) AuthenticateRequest(r *Request) {
	caller := &r.Caller
	caller.Name, caller.Role, caller.Rejection = env.Authenticate(r.Context(), TokenOf(r.Header))
	caller.Authentication = AuthenticationToken
	r.Actor = TokenActor(caller.Name, r.RemoteAddr)
}

// TokenActor returns the Request.Actor of a token. It cannot be taken for a login name, which has no colon.
func TokenActor(name, remoteAddr string) string { return "token:" + name + " at " + remoteAddr }

// NetworkCaller returns the source and the address of a request that did not come from the control socket.
func NetworkCaller(r *http.Request) Caller {
	caller := Caller{Source: SourceAPI}
	caller.Address, _, _ = net.SplitHostPort(r.RemoteAddr) // an in-process request has none
	isBrowser := strings.HasPrefix(r.UserAgent(), "Mozilla/") && r.Header["Accept-Language"] != nil
	switch {
	case strings.HasPrefix(r.UserAgent(), "weir/"):
		caller.Source = SourceCLI
	case isBrowser || r.Header["Origin"] != nil || r.Header["Sec-Fetch-Site"] != nil:
		caller.Source = SourceDashboard
	}
	return caller
}

// TokenConfirmer is an Authenticator whose copy of the tokens may be stale.
type TokenConfirmer interface {
	Authenticator
	// ConfirmToken returns an error unless a quorum has confirmed that a token is valid. It waits for an election.
	ConfirmToken(ctx context.Context, token string) error
}

// SessionConfirmer is the Feature that stores the sessions of auth_oidc. Like a token, a session may have ended elsewhere.
type SessionConfirmer interface {
	// HasSession reports whether a session is valid as far as this node knows.
	HasSession(key string) bool
	// ConfirmSession is like TokenConfirmer.ConfirmToken.
	ConfirmSession(ctx context.Context, key string) error
}

// Admit is Request.Permit for a whole operation. If that needs more than RoleViewer, it also confirms the caller's token and session.
func (t *Table) Admit(r *Request, role Role, right Right) error {
	if r.Caller.Source != SourceSocket && TokenOf(r.Header) != "" {
		r.tokens = t.tokens
	}
	if r.Caller.Session != "" {
		r.sessions = t.sessions
	}
	return r.Admit(role, right)
}

// Admit is Table.Admit for a handler that finds that the request needs more than its route does.
func (r *Request) Admit(role Role, right Right) error {
	return r.admit(r.Context(), role, right)
}

// partConfirmTimeout is how long PermitPart waits for the confirmation of a token.
const partConfirmTimeout = 500 * time.Millisecond

// PermitPart is Admit for a part of a response that the handler can leave out. It does not wait for an election.
func (r *Request) PermitPart(role Role, right Right) error {
	ctx, cancel := context.WithTimeout(r.Context(), partConfirmTimeout)
	defer cancel()
	return r.admit(ctx, role, right)
}

func (r *Request) admit(ctx context.Context, role Role, right Right) error {
	err := r.Permit(role, right)
	if err != nil || role == RoleViewer {
		return err
	}
	if r.tokens != nil {
		err = r.tokens.ConfirmToken(ctx, TokenOf(r.Header))
	}
	if err == nil && r.sessions != nil {
		err = r.sessions.ConfirmSession(ctx, r.Caller.Session)
	}
	return err
}

// hasValidCredentials verifies the caller's token and session again.
func (r *Request) hasValidCredentials() bool {
	if r.sessions != nil && !r.sessions.HasSession(r.Caller.Session) {
		return false
	}
	if r.tokens == nil {
		return true
	}
	_, _, err := r.tokens.Authenticate(r.Context(), TokenOf(r.Header))
	return err == nil
}

// SetChallenge adds the header that a response with status 401 needs.
func SetChallenge(h http.Header, status int) {
	if status == http.StatusUnauthorized {
		h.Set("WWW-Authenticate", `Bearer realm="weir"`)
	}
}
