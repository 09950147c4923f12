package oidc

import (
	"cmp"
	"context"
	"errors"
	"io"
	"net/http"
	"net/url"
	"regexp"
	"slices"

	"github.com/weir-lb/weir/internal/errorlog"
	"github.com/weir-lb/weir/lb/jwt"
	"github.com/weir-lb/weir/lb/request"
)

// maxLogoutRequestSize limits the body of a back-channel logout, in bytes.
const maxLogoutRequestSize = 64 << 10

// EndSessionsOf ends the sessions, with all providers, of the user who has the given subject or name. It returns their number.
func (s *Service) EndSessionsOf(ctx context.Context, user string) (total int, err error) {
	for _, p := range s.activeProviders() {
		for _, selector := range []Selector{{Provider: p.keyPrefix, User: hashText(user)}, {Provider: p.keyPrefix, Name: hashUserName(user)}} {
			count, endErr := p.end(ctx, selector)
			p.logouts.Add(uint64(count))
			total += count
			err = cmp.Or(err, endErr)
			if errors.Is(endErr, ErrEndPending) {
				err = endErr
			}
		}
	}
	return total, err
}

// logOut ends sessions, returns their number, and logs an error. One that is ErrEndPending needs no retry.
func (p *Provider) logOut(r *request.Request, selector Selector) (int, error) {
	count, err := p.end(p.service.ctx, selector)
	p.logouts.Add(uint64(count))
	switch {
	case errors.Is(err, ErrEndPending):
		p.logRequestf(r, errorlog.Warn, "%v; it holds on the reachable nodes", err)
		return count, nil
	case err != nil:
		p.logRequestf(r, errorlog.Error, "logout failed: %v", err)
	}
	return count, err
}

// endOwnSession ends the session of the request's cookie, and deletes the cookie. Without a session, it returns nil and the first
// provider.
func (e *Endpoint) endOwnSession(r *request.Request) (*Provider, *session, error) {
	var lookupErr error
	for _, p := range e.providers {
		cookie, ok := p.sessionCookie(r)
		if !ok {
			continue
		}
		s, err := p.read(p.service.ctx, cookie)
		if err != nil {
			p.logRequestf(r, errorlog.Error, "logout failed: %v", err)
			lookupErr = err
		}
		if s == nil {
			continue
		}
		if _, err := p.logOut(r, Selector{Key: p.sessionKey(cookie)}); err != nil {
			return p, nil, err
		}
		p.deleteCookie(r, p.conf.CookieName)
		return p, s, nil
	}
	first := e.providers[0]
	if _, hasCookie := first.sessionCookie(r); hasCookie && lookupErr == nil {
		first.deleteCookie(r, first.conf.CookieName)
	}
	return first, nil, lookupErr
}

// serveLogout ends the session here, and then at the provider (OpenID Connect RP-Initiated Logout).
func (e *Endpoint) serveLogout(r *request.Request) request.Action {
	p, s, err := e.endOwnSession(r)
	failure := page{status: http.StatusServiceUnavailable, title: "Logout failed", link: localURI(string(r.URI())), linkText: "Try again"}
	if err != nil {
		failure.text = "This site cannot end your session at the moment."
		return failure.send(r)
	}
	m, err := p.getMetadata(p.service.ctx)
	if err != nil {
		p.logRequestf(r, errorlog.Error, "cannot log out at the provider: %v", err)
		failure.status = http.StatusBadGateway
		failure.text = "You are logged out of this site, but not of the identity provider, which is unavailable."
		return failure.send(r)
	}
	switch {
	case m.EndSessionEndpoint != "":
		return redirect(r, p.endSessionURL(r, m, s))
	case p.conf.PostLogoutURI != "":
		return redirect(r, p.absoluteURL(r, p.conf.PostLogoutURI))
	}
	return loggedOutPage().send(r)
}

// endSessionURL returns the URL of the provider's logout page. s may be nil.
func (p *Provider) endSessionURL(r *request.Request, m *metadata, s *session) string {
	args := url.Values{"client_id": {p.conf.ClientID}}
	if p.conf.PostLogoutURI != "" {
		args.Set(postLogoutParameter(p.conf.Issuer), p.absoluteURL(r, p.conf.PostLogoutURI))
	}
	if p.conf.LogoutTokenHint && s != nil {
		args.Set("id_token_hint", s.IDToken)
	}
	return appendQuery(appendQuery(m.EndSessionEndpoint, args.Encode()), p.conf.ExtraLogoutArgs)
}

var cognitoIssuer = regexp.MustCompile(`^https://(issuer-)?cognito-idp\.[a-z0-9-]+\.amazonaws\.com/`)

// postLogoutParameter returns the parameter that tells a provider where to send the browser after a logout.
func postLogoutParameter(issuer string) string {
	if cognitoIssuer.MatchString(issuer) {
		return "logout_uri"
	}
	return "post_logout_redirect_uri"
}

func loggedOutPage() page {
	return page{status: http.StatusOK, title: "Logged out", text: "Your session on this site has ended.", link: "/", linkText: "Log in again"}
}

// serveFrontChannelLogout serves the frame that a provider's logout page loads (OpenID Connect Front-Channel Logout).
func (e *Endpoint) serveFrontChannelLogout(r *request.Request) request.Action {
	args, _ := url.ParseQuery(string(r.Args)) // a malformed parameter counts as missing
	var providers []*Provider
	_, hasCookie := e.providers[0].sessionCookie(r)
	if args.Has("sid") || (args.Has("iss") && !hasCookie) {
		providers = e.providersWithIssuer(cmp.Or(args.Get("iss"), e.providers[0].conf.Issuer))
		isAmbiguous := args.Get("iss") == "" && len(providers) < len(e.providers)
		if len(providers) == 0 || isAmbiguous || args.Get("sid") == "" {
			e.providers[0].logRequestf(r, errorlog.Error, `a front-channel logout with parameters needs a "sid", and the provider's "iss" or only one issuer`)
			return r.Reject(http.StatusBadRequest)
		}
	}
	var err error
	ended := 0
	for _, p := range providers {
		count, endErr := p.logOut(r, Selector{Provider: p.keyPrefix, SID: hashText(args.Get("sid"))})
		ended += count
		err = errors.Join(err, endErr)
	}
	if ended == 0 { // some providers send another "sid" than that of their ID tokens
		_, _, ownErr := e.endOwnSession(r)
		err = errors.Join(err, ownErr)
	}
	if err != nil {
		return r.Reject(http.StatusServiceUnavailable)
	}
	return loggedOutPage().send(r)
}

func (e *Endpoint) providersWithIssuer(issuer string) []*Provider {
	return slices.DeleteFunc(slices.Clone(e.providers), func(p *Provider) bool { return p.conf.Issuer != issuer })
}

// serveBackChannelLogout serves a provider's own request (OpenID Connect Back-Channel Logout).
func (e *Endpoint) serveBackChannelLogout(r *request.Request) request.Action {
	if r.MethodID != request.MethodPost {
		r.Response.Add("Allow", []byte(http.MethodPost))
		return r.Reject(http.StatusMethodNotAllowed)
	}
	token, err := readLogoutToken(r)
	providers := e.providersOfToken(token)
	var c *claims
	for _, p := range providers {
		var m *metadata
		if err == nil {
			m, err = p.getMetadata(p.service.ctx)
		}
		if err == nil {
			c, err = p.verifyLogoutToken(p.service.ctx, m, token)
		}
		if err != nil {
			p.logRequestf(r, errorlog.Error, "back-channel logout failed: %v", err)
			return respond(r, http.StatusBadRequest, "application/json", []byte(`{"error":"invalid_request"}`))
		}
		selector := Selector{Provider: p.keyPrefix, User: hashText(c.Subject), SID: hashText(c.SID), LoginUntil: int64(c.IssuedAt)}
		if _, err := p.logOut(r, selector); err != nil {
			return r.Reject(http.StatusServiceUnavailable)
		}
	}
	return respond(r, http.StatusOK, "text/plain", nil)
}

// providersOfToken returns the providers to which a token claims to be addressed, or else the first one, which will reject it.
func (e *Endpoint) providersOfToken(token string) []*Provider {
	if c, err := parseClaims(jwt.DecodeTokenSegment([]byte(token), 1)); err == nil {
		isOtherClient := func(p *Provider) bool { return !slices.Contains(c.Audience, p.conf.ClientID) }
		if list := slices.DeleteFunc(e.providersWithIssuer(c.Issuer), isOtherClient); len(list) > 0 {
			return list
		}
	}
	return e.providers[:1]
}

func readLogoutToken(r *request.Request) (string, error) {
	var body []byte
	for r.Body.Framing != request.FramingNone {
		chunk, err := r.Body.Next()
		body = append(body, chunk...)
		if len(body) > maxLogoutRequestSize {
			return "", errors.New("the request body is too large")
		}
		if errors.Is(err, io.EOF) {
			break
		}
		if err != nil {
			return "", err
		}
	}
	form, _ := url.ParseQuery(string(body)) // a malformed parameter counts as missing
	if !form.Has("logout_token") {
		return "", errors.New(`the request has no "logout_token"`)
	}
	return form.Get("logout_token"), nil
}
