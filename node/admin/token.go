package admin

import (
	"context"
	"net/http"
	"strings"
)

// TokenPrefix starts every API token. It tells them from other bearer tokens, such as those of auth_jwt.
const TokenPrefix = "weir_"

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
