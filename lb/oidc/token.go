package oidc

import (
	"bytes"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"net/http"
	"net/url"
	"slices"
	"strings"
	"time"
)

// tokenResponse is the response of the token endpoint (RFC 6749, sections 5.1 and 5.2).
type tokenResponse struct {
	IDToken      string      `json:"id_token"`
	AccessToken  string      `json:"access_token"`
	RefreshToken string      `json:"refresh_token"`
	ExpiresIn    json.Number `json:"expires_in"` // some providers send a string

	Error            string `json:"error"`
	ErrorDescription string `json:"error_description"`
}

// accessTokenLifetime returns 0 if the provider has not stated one.
func (t *tokenResponse) accessTokenLifetime() time.Duration {
	seconds, _ := t.ExpiresIn.Float64()
	return time.Duration(min(max(seconds, 0), maxTokenLifetime.Seconds()) * float64(time.Second))
}

// requestTokens sends a grant to the token endpoint.
func (p *Provider) requestTokens(ctx context.Context, m *metadata, form url.Values) (*tokenResponse, error) {
	req := http.Request{Header: http.Header{"Content-Type": {"application/x-www-form-urlencoded"}}}
	switch {
	case p.conf.ClientSecret == "":
		form.Set("client_id", p.conf.ClientID)
	case len(m.ClientAuthMethods) == 0 || slices.Contains(m.ClientAuthMethods, "client_secret_basic"):
		req.SetBasicAuth(url.QueryEscape(p.conf.ClientID), url.QueryEscape(p.conf.ClientSecret)) // RFC 6749, section 2.3.1
	default:
		form.Set("client_id", p.conf.ClientID)
		form.Set("client_secret", p.conf.ClientSecret)
	}
	resp, err := p.send(ctx, http.MethodPost, m.TokenEndpoint, req.Header, strings.NewReader(form.Encode()))
	if err != nil {
		return nil, err
	}
	tokens := &tokenResponse{}
	isJSON := json.Unmarshal(resp.body, tokens) == nil
	if resp.status == http.StatusOK && isJSON && tokens.Error == "" {
		p.failure.Store(nil)
		p.isSuspected.Store(false)
		return tokens, tokens.validate()
	}
	cause := "no OAuth response"
	if tokens.Error != "" {
		secrets := []string{p.conf.ClientSecret, form.Get("code"), form.Get("code_verifier"), form.Get("refresh_token")}
		cause = describeError(tokens.Error, tokens.ErrorDescription, secrets...)
	}
	err = fmt.Errorf("POST %s: status %d, %s", m.TokenEndpoint, resp.status, cause)
	return nil, classifyTokenError(&resp, tokens.Error, err)
}

// refusalError means that the provider has refused a code or a refresh token.
type refusalError struct{ error }

// classifyTokenError returns err as a refusalError or an *unavailableError. code is the OAuth error, if the response has one.
func classifyTokenError(resp *response, code string, err error) error {
	failure := resp.unavailable(err)
	switch status := resp.status; {
	case status == http.StatusServiceUnavailable, status == http.StatusTooManyRequests, code == "temporarily_unavailable":
	case status >= 500, status < 300 && code == "":
		failure.mayBeProcessed = true
	case code == "invalid_client", code == "unauthorized_client" && status == http.StatusUnauthorized: // the second is Keycloak's
		failure.err = fmt.Errorf(`%w; check "client_id" and "client_secret", which may have expired`, err)
	case code != "", status == http.StatusBadRequest, status == http.StatusUnauthorized: // not all providers send a body
		return refusalError{err}
	default: // from something in front of the provider
	}
	return failure
}

// validate keeps line breaks out of the variables, which are used in headers.
func (t *tokenResponse) validate() error {
	if t.AccessToken == "" {
		return errors.New("the token endpoint has returned no access token")
	}
	if !isVisibleASCII(t.AccessToken) || !isVisibleASCII(t.IDToken) {
		return errors.New("the token endpoint has returned a token with invalid characters")
	}
	return nil
}

func isVisibleASCII(text string) bool {
	return !strings.ContainsFunc(text, func(c rune) bool { return c <= ' ' || c > '~' })
}

// describeError returns an OAuth error as one line of limited length. Some providers quote what they have received.
func describeError(code, description string, secrets ...string) string {
	text := code
	if description != "" {
		text += ": " + description
	}
	for _, s := range secrets {
		if s != "" {
			text = strings.ReplaceAll(text, s, "(hidden)")
		}
	}
	return fmt.Sprintf("error %.400q", text)
}

// fetchUserInfo returns the user's claims as JSON on one line.
func (p *Provider) fetchUserInfo(ctx context.Context, m *metadata, accessToken, subject string) ([]byte, error) {
	if m.UserInfoEndpoint == "" {
		return nil, errors.New(`"userinfo" is on, but the metadata has no "userinfo_endpoint"`)
	}
	resp, err := p.send(ctx, http.MethodGet, m.UserInfoEndpoint, http.Header{"Authorization": {"Bearer " + accessToken}}, nil)
	if err != nil {
		return nil, err
	}
	if resp.status != http.StatusOK {
		err := fmt.Errorf("GET %s: status %d", m.UserInfoEndpoint, resp.status)
		if resp.status == http.StatusUnauthorized || resp.status == http.StatusForbidden {
			return nil, err
		}
		return nil, resp.unavailable(err)
	}
	claims, err := parseClaims(resp.body)
	switch {
	case err != nil:
		return nil, fmt.Errorf("invalid UserInfo response, which must be JSON and not a JWT: %w", err)
	case claims.Subject != subject:
		return nil, errors.New(`the "sub" of the UserInfo response differs from that of the ID token`)
	}
	var compact bytes.Buffer
	err = json.Compact(&compact, resp.body)
	return compact.Bytes(), err
}
