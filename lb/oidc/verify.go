package oidc

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/weir-lb/weir/config"
	"github.com/weir-lb/weir/lb/jwt"
)

const (
	// maxClockSkew is how far in the future a token may have been issued.
	maxClockSkew = 5 * time.Minute
	// maxLogoutTokenAge applies because not all providers put an expiry into logout tokens.
	maxLogoutTokenAge = 10 * time.Minute
	maxTokenLifetime  = 366 * 24 * time.Hour

	backChannelLogoutEvent = "http://schemas.openid.net/event/backchannel-logout"
)

// claims holds the claims that weir checks. Times are in Unix seconds, and 0 if they are absent.
type claims struct {
	Issuer          string
	Subject         string
	Audience        audience
	AuthorizedParty string
	Expires         float64
	NotBefore       float64
	IssuedAt        float64
	Nonce           *string
	SID             string
	Events          map[string]json.RawMessage
}

// audience is one string or a list.
type audience []string

func (a *audience) UnmarshalJSON(text []byte) error {
	var one string
	if json.Unmarshal(text, &one) == nil {
		*a = audience{one}
		return nil
	}
	return json.Unmarshal(text, (*[]string)(a))
}

// parseClaims does not decode into a struct, because encoding/json would then take a claim such as "SUB" for "sub".
func parseClaims(text []byte) (*claims, error) {
	var all map[string]json.RawMessage
	if json.Unmarshal(text, &all) != nil {
		return nil, errors.New("the claims are not a JSON object")
	}
	c := &claims{}
	for name, field := range map[string]any{
		"iss": &c.Issuer, "sub": &c.Subject, "aud": &c.Audience, "azp": &c.AuthorizedParty, "exp": &c.Expires, "nbf": &c.NotBefore,
		"iat": &c.IssuedAt, "nonce": &c.Nonce, "sid": &c.SID, "events": &c.Events,
	} {
		if value, ok := all[name]; ok && json.Unmarshal(value, field) != nil {
			return nil, fmt.Errorf("the claim %q has the wrong type", name)
		}
	}
	return c, nil
}

// verifySignature returns the claims of a token that the provider has signed.
func (p *Provider) verifySignature(ctx context.Context, m *metadata, token string) (*claims, error) {
	header := jwt.DecodeTokenSegment([]byte(token), 0)
	algorithm, _ := jwt.LookupJSON(header, "alg")
	keyID, _ := jwt.LookupJSON(header, "kid")
	switch name := string(algorithm); {
	case strings.Count(token, ".") != 2 || name == "":
		return nil, errors.New("it is not a signed JWT")
	case name == "none", strings.HasPrefix(name, "HS"): // a published HMAC key would let anyone sign
		return nil, fmt.Errorf("its algorithm %.20q is not accepted; let the provider sign with a private key, such as with RS256", name)
	case len(m.SigningAlgorithms) > 0 && !slices.Contains(m.SigningAlgorithms, name):
		return nil, fmt.Errorf("its algorithm %.20q is not in the provider's metadata", name)
	}
	keys, err := p.getKeys(ctx, m, func(keys *jwt.KeySet) bool {
		_, err := keys.Verify([]byte(token), config.JWTSigned) // a known key ID is not enough: a provider may give it to a new key
		return err == nil
	})
	if err != nil {
		return nil, err
	}
	verified, err := keys.Verify([]byte(token), config.JWTSigned)
	if err != nil {
		return nil, fmt.Errorf("its signature cannot be verified with the key ID %.100q: %w", keyID, err)
	}
	return parseClaims(verified.Claims)
}

// verifyToken makes the checks that ID tokens and logout tokens share (OpenID Connect Core, section 3.1.3.7).
func (p *Provider) verifyToken(ctx context.Context, m *metadata, token string) (*claims, error) {
	c, err := p.verifySignature(ctx, m, token)
	if err != nil {
		return nil, err
	}
	now := float64(time.Now().UnixMilli()) / 1000
	switch {
	case c.Issuer != p.conf.Issuer:
		return nil, fmt.Errorf(`its issuer ("iss") is %.200q`, c.Issuer)
	case !slices.Contains(c.Audience, p.conf.ClientID):
		return nil, fmt.Errorf(`its audience ("aud") %.200q lacks the client ID`, strings.Join(c.Audience, " "))
	case c.AuthorizedParty != "" && c.AuthorizedParty != p.conf.ClientID:
		return nil, fmt.Errorf(`it was issued to another client ("azp"), %.200q`, c.AuthorizedParty)
	case c.Expires != 0 && c.Expires <= now:
		return nil, fmt.Errorf(`it has expired ("exp") %.0f s ago; check the clocks`, now-c.Expires)
	case c.IssuedAt <= 0:
		return nil, errors.New(`it has no "iat"`)
	case max(c.IssuedAt, c.NotBefore) > now+maxClockSkew.Seconds():
		return nil, errors.New(`it is not valid yet ("iat" or "nbf"); check the clocks`)
	}
	return c, nil
}

// verifyIDToken verifies an ID token for s, which has a Subject if it is being refreshed.
func (p *Provider) verifyIDToken(ctx context.Context, m *metadata, token string, s *session) (*claims, error) {
	c, err := p.verifyToken(ctx, m, token)
	isRefresh := s.Subject != ""
	switch {
	case isUnavailable(err):
		return nil, err
	case err != nil:
	case c.Subject == "":
		err = errors.New(`it has no "sub"`)
	case c.Expires == 0:
		err = errors.New(`it has no "exp"`)
	case len(c.Audience) > 1 && c.AuthorizedParty == "":
		err = errors.New(`it has several audiences ("aud") and no "azp"`)
	case c.Nonce == nil && !isRefresh:
		err = errors.New(`it has no "nonce"`)
	case c.Nonce != nil && *c.Nonce != s.Nonce && (!isRefresh || *c.Nonce != ""):
		err = errors.New(`its "nonce" belongs to another login`)
	case isRefresh && c.Subject != s.Subject:
		err = errors.New(`its "sub" is another user`)
	}
	if err != nil {
		return nil, fmt.Errorf("invalid ID token: %w", err)
	}
	return c, nil
}

// verifyLogoutToken follows OpenID Connect Back-Channel Logout, section 2.6.
func (p *Provider) verifyLogoutToken(ctx context.Context, m *metadata, token string) (*claims, error) {
	c, err := p.verifyToken(ctx, m, token)
	switch {
	case isUnavailable(err):
		return nil, err
	case err != nil:
	case !strings.HasPrefix(string(c.Events[backChannelLogoutEvent]), "{"):
		err = errors.New(`its "events" lack the logout`)
	case c.Nonce != nil:
		err = errors.New(`it has a "nonce"`)
	case c.Subject == "" && c.SID == "":
		err = errors.New(`it has neither "sub" nor "sid"`)
	case time.Since(time.Unix(int64(c.IssuedAt), 0)) > maxLogoutTokenAge:
		err = errors.New(`it is too old ("iat")`)
	}
	if err != nil {
		return nil, fmt.Errorf("invalid logout token: %w", err)
	}
	return c, nil
}
