// Package oidctest provides a fake OpenID Connect provider, which can be made to misbehave, and a client that logs in with it.
package oidctest

import (
	"cmp"
	"crypto/ecdsa"
	"crypto/elliptic"
	"crypto/rand"
	"crypto/sha256"
	"encoding/base64"
	"encoding/json"
	"fmt"
	"maps"
	"net/http"
	"net/url"
	"sync"
	"time"

	"github.com/go-jose/go-jose/v4"
)

// The registration of the only client. The secret needs escaping.
const (
	ClientID     = "weir"
	ClientSecret = "s3cret+of:the/client"
)

// Object is a JSON object.
type Object = map[string]any

// Behavior says how a Provider responds. The zero value is a correct provider that rotates refresh tokens.
type Behavior struct {
	TokenLifetime  time.Duration // an hour by default
	NoRefreshToken bool

	// These functions may change what the provider is about to send.
	EditMetadata func(Object)
	EditCallback func(url.Values)
	EditIDToken  func(Object)
	EditTokens   func(Object)
	EditUserInfo func(Object)
	// Intercept, if set, gets each request. It calls serve for the normal response.
	Intercept func(w http.ResponseWriter, r *http.Request, serve http.HandlerFunc)
}

// Provider is an http.Handler. It logs in whomever the parameter login_hint names, without a page. As real providers do, it
// revokes a login whose refresh token is used twice.
type Provider struct {
	Issuer string

	mu       sync.Mutex
	behavior Behavior
	key      jose.JSONWebKey
	codes    map[string]*grant
	tokens   map[string]*grant // by access or refresh token
	requests map[string]int    // by path
	stats    Stats
}

// Stats counts what a Provider has seen.
type Stats struct{ Logins, Refreshes, ReusedRefreshTokens int }

// grant is one login.
type grant struct {
	user, sid    string
	request      url.Values
	refreshToken string // the valid one; empty once the login is revoked
	generation   int    // the number of refreshes
}

// NewProvider returns a provider for an issuer without a path.
func NewProvider(issuer string) *Provider {
	p := &Provider{Issuer: issuer, codes: map[string]*grant{}, tokens: map[string]*grant{}, requests: map[string]int{}}
	p.RotateKey()
	return p
}

// Behave replaces the behavior.
func (p *Provider) Behave(b Behavior) {
	p.mu.Lock()
	defer p.mu.Unlock()
	p.behavior = b
}

// RotateKey replaces the signing key.
func (p *Provider) RotateKey() { p.setKey(rand.Text()) }

// ReplaceKey replaces the signing key, and keeps its ID.
func (p *Provider) ReplaceKey() { p.setKey("") }

func (p *Provider) setKey(id string) {
	key, _ := ecdsa.GenerateKey(elliptic.P256(), rand.Reader) // fails only if the random source does
	p.mu.Lock()
	defer p.mu.Unlock()
	p.key = jose.JSONWebKey{Key: key, KeyID: cmp.Or(id, p.key.KeyID), Algorithm: string(jose.ES256), Use: "sig"}
}

// Stats returns the counts so far.
func (p *Provider) Stats() Stats {
	p.mu.Lock()
	defer p.mu.Unlock()
	return p.stats
}

// Requests returns the number of requests by path.
func (p *Provider) Requests() map[string]int {
	p.mu.Lock()
	defer p.mu.Unlock()
	return maps.Clone(p.requests)
}

// UserOf returns the user to whom a token or a code was issued, or "".
func (p *Provider) UserOf(token string) string {
	p.mu.Lock()
	defer p.mu.Unlock()
	if g := cmp.Or(p.tokens[token], p.codes[token]); g != nil {
		return g.user
	}
	return ""
}

// Revoke makes the provider refuse the refresh tokens of a user.
func (p *Provider) Revoke(user string) {
	p.mu.Lock()
	defer p.mu.Unlock()
	for _, g := range p.tokens {
		if g.user == user {
			g.refreshToken = ""
		}
	}
}

// Sign returns a JWT with the provider's signature.
func (p *Provider) Sign(claims Object) string {
	p.mu.Lock()
	defer p.mu.Unlock()
	return SignWith(p.key, claims)
}

// SignWith returns a JWT that is signed with the key's algorithm.
func SignWith(key jose.JSONWebKey, claims Object) string {
	payload, _ := json.Marshal(claims) // tests pass only JSON values
	signer, err := jose.NewSigner(jose.SigningKey{Algorithm: jose.SignatureAlgorithm(key.Algorithm), Key: key}, nil)
	if err != nil {
		panic(err)
	}
	signed, err := signer.Sign(payload)
	if err != nil {
		panic(err)
	}
	token, _ := signed.CompactSerialize() // fails only for several signatures
	return token
}

// LogoutClaims returns the claims of a valid logout token for all sessions of a user.
func (p *Provider) LogoutClaims(user string) Object {
	now := time.Now().Unix()
	events := Object{"http://schemas.openid.net/event/backchannel-logout": Object{}}
	return Object{"iss": p.Issuer, "aud": ClientID, "sub": user, "iat": now, "exp": now + 120, "jti": rand.Text(), "events": events}
}

// ServeHTTP implements http.Handler.
func (p *Provider) ServeHTTP(w http.ResponseWriter, r *http.Request) {
	p.mu.Lock()
	p.requests[r.URL.Path]++
	intercept := p.behavior.Intercept
	p.mu.Unlock()
	if intercept == nil {
		p.serve(w, r)
		return
	}
	intercept(w, r, p.serve)
}

func (p *Provider) serve(w http.ResponseWriter, r *http.Request) {
	_ = r.ParseForm() // a malformed parameter counts as missing
	p.mu.Lock()
	defer p.mu.Unlock()
	switch r.URL.Path {
	case "/.well-known/openid-configuration":
		sendJSON(w, http.StatusOK, edited(p.metadata(), p.behavior.EditMetadata))
	case "/keys":
		sendJSON(w, http.StatusOK, jose.JSONWebKeySet{Keys: []jose.JSONWebKey{p.key.Public()}})
	case "/authorize":
		p.authorize(w, r)
	case "/token":
		p.serveTokens(w, r)
	case "/userinfo":
		var token string
		_, _ = fmt.Sscanf(r.Header.Get("Authorization"), "Bearer %s", &token) // it stays empty
		if g := p.tokens[token]; g != nil {
			sendJSON(w, http.StatusOK, edited(Object{"sub": g.user, "department": "sales"}, p.behavior.EditUserInfo))
			return
		}
		w.WriteHeader(http.StatusUnauthorized)
	default:
		http.NotFound(w, r)
	}
}

func edited[T any](v T, edit func(T)) T {
	if edit != nil {
		edit(v)
	}
	return v
}

func sendJSON(w http.ResponseWriter, status int, v any) {
	w.Header().Set("Content-Type", "application/json")
	w.WriteHeader(status)
	_ = json.NewEncoder(w).Encode(v) // the client reports a lost response
}

func (p *Provider) metadata() Object {
	return Object{
		"issuer":                                p.Issuer,
		"authorization_endpoint":                p.Issuer + "/authorize",
		"token_endpoint":                        p.Issuer + "/token",
		"userinfo_endpoint":                     p.Issuer + "/userinfo",
		"end_session_endpoint":                  p.Issuer + "/logout",
		"jwks_uri":                              p.Issuer + "/keys",
		"code_challenge_methods_supported":      []string{"S256"},
		"id_token_signing_alg_values_supported": []string{"ES256"},

		"authorization_response_iss_parameter_supported": true,
	}
}

func (p *Provider) authorize(w http.ResponseWriter, r *http.Request) {
	code := "code-" + rand.Text()
	p.codes[code] = &grant{user: cmp.Or(r.Form.Get("login_hint"), "ann"), sid: rand.Text(), request: r.Form}
	args := edited(url.Values{"code": {code}, "state": {r.Form.Get("state")}, "iss": {p.Issuer}}, p.behavior.EditCallback)
	http.Redirect(w, r, r.Form.Get("redirect_uri")+"?"+args.Encode(), http.StatusFound)
}

func (p *Provider) serveTokens(w http.ResponseWriter, r *http.Request) {
	id, secret, isBasic := r.BasicAuth()
	secret, _ = url.QueryUnescape(secret) // an invalid one does not match
	if !isBasic {
		id = r.Form.Get("client_id")
		secret = r.Form.Get("client_secret")
	}
	isPublicClient := secret == "" && (r.Form.Has("code_verifier") || r.Form.Has("refresh_token"))
	if id != ClientID || (secret != ClientSecret && !isPublicClient) {
		sendJSON(w, http.StatusUnauthorized, Object{"error": "invalid_client"})
		return
	}
	g, problem := p.redeem(r.Form)
	if problem != "" {
		sendJSON(w, http.StatusBadRequest, Object{"error": "invalid_grant", "error_description": problem})
		return
	}
	now := time.Now()
	lifetime := cmp.Or(p.behavior.TokenLifetime, time.Hour)
	claims := Object{
		"iss": p.Issuer, "aud": ClientID, "sub": g.user, "sid": g.sid, "email": g.user + "@example.com", "generation": g.generation,
		"iat": now.Unix(), "exp": float64(now.Add(lifetime).UnixMilli()) / 1000, "nonce": g.request.Get("nonce"),
	}
	accessToken := "access-" + rand.Text()
	p.tokens[accessToken] = g
	tokens := Object{
		"token_type": "Bearer", "access_token": accessToken, "expires_in": lifetime.Seconds(),
		"id_token": SignWith(p.key, edited(claims, p.behavior.EditIDToken)),
	}
	if !p.behavior.NoRefreshToken {
		g.refreshToken = "refresh-" + rand.Text()
		p.tokens[g.refreshToken] = g
		tokens["refresh_token"] = g.refreshToken
	}
	sendJSON(w, http.StatusOK, edited(tokens, p.behavior.EditTokens))
}

// redeem checks and uses up an authorization code or a refresh token.
func (p *Provider) redeem(form url.Values) (g *grant, problem string) {
	if form.Get("grant_type") == "refresh_token" {
		token := form.Get("refresh_token")
		g = p.tokens[token]
		switch {
		case g == nil || g.refreshToken == "":
			return nil, "the token " + token + " is revoked"
		case g.refreshToken != token:
			p.stats.ReusedRefreshTokens++
			g.refreshToken = ""
			return nil, "the token was used before"
		}
		p.stats.Refreshes++
		g.generation++
		return g, ""
	}
	g = p.codes[form.Get("code")]
	delete(p.codes, form.Get("code"))
	challenge := sha256.Sum256([]byte(form.Get("code_verifier")))
	switch {
	case g == nil:
		return nil, "unknown code"
	case form.Get("redirect_uri") != g.request.Get("redirect_uri"):
		return nil, "another redirect_uri"
	case g.request.Has("code_challenge") != form.Has("code_verifier"):
		return nil, "PKCE in only one request"
	case form.Has("code_verifier") && g.request.Get("code_challenge") != base64.RawURLEncoding.EncodeToString(challenge[:]):
		return nil, "wrong code_verifier"
	}
	p.stats.Logins++
	return g, ""
}
