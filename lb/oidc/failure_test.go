package oidc_test

import (
	"encoding/base64"
	"net/http"
	"net/url"
	"regexp"
	"strings"
	"testing"
	"time"

	"github.com/weir-lb/weir/internal/testing/oidctest"
	"github.com/weir-lb/weir/lb/jwt"
)

// set returns an edit of a JSON object. A nil value deletes the field.
func set(name string, value any) func(oidctest.Object) {
	return func(o oidctest.Object) {
		o[name] = value
		if value == nil {
			delete(o, name)
		}
	}
}

func withClaim(name string, value any) oidctest.Behavior {
	return oidctest.Behavior{EditIDToken: set(name, value)}
}

func withCallback(name string, values ...string) oidctest.Behavior {
	return oidctest.Behavior{EditCallback: func(args url.Values) { args[name] = values }}
}

// withIDToken replaces the ID token by one that is made from its three parts.
func withIDToken(forge func(parts []string) string) oidctest.Behavior {
	return oidctest.Behavior{EditTokens: func(o oidctest.Object) { o["id_token"] = forge(strings.Split(o["id_token"].(string), ".")) }}
}

func withHeader(header string) oidctest.Behavior {
	return withIDToken(func(parts []string) string {
		return base64.RawURLEncoding.EncodeToString([]byte(header)) + "." + parts[1] + "." + parts[2]
	})
}

type failedLogin struct {
	behavior oidctest.Behavior
	status   int
	logged   string
}

func failedLogins() []failedLogin {
	now := time.Now().Unix()
	otherUser := func(parts []string) string {
		claims := strings.Replace(string(jwt.DecodeTokenSegment([]byte(parts[1]), 0)), `"ann"`, `"root"`, 1)
		return parts[0] + "." + base64.RawURLEncoding.EncodeToString([]byte(claims)) + "." + parts[2]
	}
	otherKey := func([]string) string { return oidctest.NewProvider("").Sign(oidctest.Object{}) }
	return []failedLogin{
		{withIDToken(otherUser), 502, "signature cannot be verified"},
		{withIDToken(otherKey), 502, "signature cannot be verified"},
		{withIDToken(func(parts []string) string { return parts[0] + "." + parts[1] + "." }), 502, "signature cannot be verified"},
		{withIDToken(func(parts []string) string { return parts[1] }), 502, "not a signed JWT"},
		{withHeader(`{"alg":"none"}`), 502, `algorithm "none" is not accepted`},
		{withHeader(`{"alg":"HS256"}`), 502, `algorithm "HS256" is not accepted`},
		{withHeader(`{"alg":"RS256"}`), 502, "not in the provider's metadata"},
		{withClaim("iss", "https://other.test"), 502, `issuer ("iss")`},
		{withClaim("aud", "other"), 502, `audience ("aud")`},
		{withClaim("aud", nil), 502, `audience ("aud")`},
		{withClaim("aud", []string{"weir", "other"}), 502, `no "azp"`},
		{withClaim("azp", "other"), 502, `another client ("azp")`},
		{withClaim("exp", now-1), 502, "has expired"},
		{withClaim("exp", nil), 502, `no "exp"`},
		{withClaim("iat", nil), 502, `no "iat"`},
		{withClaim("iat", now+3600), 502, "not valid yet"},
		{withClaim("nbf", now+3600), 502, "not valid yet"},
		{withClaim("nonce", nil), 502, `no "nonce"`},
		{withClaim("nonce", ""), 502, "another login"},
		{withClaim("nonce", "other"), 502, "another login"},
		{withClaim("sub", nil), 502, `no "sub"`},
		{withClaim("sub", 1), 502, `"sub" has the wrong type`},
		{withClaim("groups", strings.Repeat("x", 70_000)), 502, "exceeds the limit"},
		{oidctest.Behavior{EditTokens: set("id_token", nil)}, 502, "no ID token"},
		{oidctest.Behavior{EditTokens: set("access_token", nil)}, 502, "no access token"},
		{oidctest.Behavior{EditTokens: set("access_token", "a\r\nX-Admin: 1")}, 502, "invalid characters"},
		{oidctest.Behavior{EditUserInfo: set("sub", "root")}, 502, `"sub" of the UserInfo`},
		{oidctest.Behavior{Intercept: respondAt("/userinfo", 500, "")}, 502, "/userinfo: status 500"},
		{oidctest.Behavior{Intercept: respondAt("/token", 401, `{"error":"invalid_client"}`)}, 502, `error "invalid_client"`},
		{oidctest.Behavior{Intercept: respondAt("/token", 200, "<html>")}, 502, "no OAuth response"},
		{oidctest.Behavior{Intercept: respondAt("/token", 200, strings.Repeat(" ", 2<<20))}, 502, "response exceeds"},
		{withCallback("code", "other"), 400, "unknown code"},
		{oidctest.Behavior{Intercept: respondAt("/token", 403, "<html>")}, 502, "status 403"},
		{withCallback("code"), 400, `no "code"`},
		{withCallback("code", "a", "b"), 400, `repeats "code"`},
		{withCallback("iss", "https://other.test"), 400, "another issuer"},
		{withCallback("iss"), 400, `lacks "iss"`},
		{withCallback("state"), 400, "no login cookie matches"},
		{withCallback("state", strings.Repeat("a", 43)), 400, "no login cookie matches"},
		{withCallback("error", "access_denied"), 403, `error "access_denied"`},
		{withCallback("error", "<blink>\n"), 400, `error "<blink>\n"`},
	}
}

// randomParameter matches the parameters of a login that are 32 random bytes in base64. By chance, one may contain the beginning of a JWT.
var randomParameter = regexp.MustCompile(`\b(state|nonce|code_challenge)=[\w-]{43}([^\w.-])`)

func withoutRandomParameters(log string) string { return randomParameter.ReplaceAllString(log, "$2") }

func TestInvalidTokensAndCallbacks(t *testing.T) {
	t.Parallel()
	s := startSite(t, 1, "userinfo on;", defaultServer)
	log := s.nodes[0].Errors
	for _, c := range failedLogins() {
		s.provider.Behave(c.behavior)
		logged := len(log.String())
		b := s.browser("ann")
		resp, _ := b.LogIn(s.addr(), s.addr(), "/")
		if resp.Status != c.status || !strings.Contains(resp.Body, "Login failed") || strings.Contains(resp.Body, "<blink>") {
			t.Errorf("%s: got %v, want %d", c.logged, resp, c.status)
		}
		if line := log.String()[logged:]; !strings.Contains(line, c.logged) || strings.Count(line, "\n") != 1 {
			t.Errorf("%s: logged %q", c.logged, line)
		}
		if cookieValue(b, sessionCookie) != "" || s.numSessions() > 0 {
			t.Fatalf("%s: there is a session", c.logged)
		}
	}
	for _, secret := range []string{"eyJ", "access-", "refresh-", oidctest.ClientSecret} {
		if strings.Contains(withoutRandomParameters(log.String()), secret) {
			t.Errorf("the log has %q", secret)
		}
	}
}

func TestCallbackNeedsTheCookieOfItsLogin(t *testing.T) {
	t.Parallel()
	s := startSite(t, 1, "", defaultServer)
	b := s.browser("ann")
	callback, err := b.Authorize(b.Get(s.addr(), "/"))
	s.must(err)
	attempt := b.Cookies()[0]

	victim := s.browser("victim")
	victim.Get(s.addr(), "/")
	changed := s.browser("ann")
	changed.SetCookie(&http.Cookie{Name: attempt.Name, Value: attempt.Value[4:]})
	replay := b.Clone()
	for i, c := range []struct {
		b    *oidctest.Browser
		want int
	}{{s.browser(""), 400}, {victim, 400}, {changed, 400}, {b, 302}, {b, 302}, {replay, 400}} {
		if got := c.b.Get(s.addr(), callback); got.Status != c.want {
			t.Errorf("callback %d: got %v, want %d", i, got, c.want)
		}
	}
}

func TestUnusableProviderGivesAnError(t *testing.T) {
	t.Parallel()
	for logged, behavior := range map[string]oidctest.Behavior{
		"differs from":      {EditMetadata: set("issuer", "https://other.test")},
		"not an HTTPS URL":  {EditMetadata: set("token_endpoint", "http://other.test")},
		"invalid metadata":  {Intercept: respondAt("/", 200, "<html>")},
		"status 404":        {Intercept: respondAt("/", 404, "")},
		"unknown authority": {},
	} {
		s := newSite(t, 1)
		if logged == "unknown authority" {
			s.provider.CAFile = oidctest.Start(t).CAFile
		}
		s.configure(s.provider.Block("idp", ""), defaultServer)
		s.provider.Behave(behavior)
		for range 3 {
			s.expect(s.browser(""), "502")
		}
		s.nodes[0].Errors.Await(t, logged)
		problems := s.nodes[0].logins.Problems()
		if len(problems) != 1 || !strings.Contains(problems[0].Cause, logged) {
			t.Errorf("%s: problems: %+v", logged, problems)
		}
	}
}

func TestErrorPagesAndRewritesCauseNoLoop(t *testing.T) {
	t.Parallel()
	for server, want := range map[string]string{
		"error_page 502 /error;": "502 <html>",
		"error_page 502 /error; location = /error { return 200 own; }": "502 own",
		"rewrite ^ /app;": "500",
	} {
		s := startSite(t, 1, "", defaultServer+server)
		s.provider.Behave(withClaim("aud", "other"))
		if got, _ := s.browser("ann").LogIn(s.addr(), s.addr(), "/"); !strings.HasPrefix(got.String(), want) {
			t.Errorf("%s: got %v", server, got)
		}
	}
}
