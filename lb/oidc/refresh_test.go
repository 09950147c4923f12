package oidc_test

import (
	"fmt"
	"net/http"
	"net/http/httptest"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/weir-lb/weir/internal/testing/oidctest"
	"github.com/weir-lb/weir/internal/testing/testtier"
)

const tokenLifetime = time.Hour // of the fake provider

func (s *site) expectRefreshes(want int) {
	s.t.Helper()
	if got := s.provider.Stats(); got.Refreshes != want || got.ReusedRefreshTokens != 0 {
		s.t.Fatalf("the provider has seen %+v, want %d refreshes", got, want)
	}
}

func TestRefreshHappensOnceForAllNodes(t *testing.T) {
	t.Parallel()
	s := startSite(t, 3, "", defaultServer)
	b := s.logIn("ann")
	for round := 1; round <= 5; round++ {
		s.age(b, tokenLifetime)
		var requests sync.WaitGroup
		for i := range 24 {
			requests.Go(func() {
				if got := b.Get(s.nodes[i%3].addr, "/").String(); got != fmt.Sprint("200 ann ", round) {
					t.Errorf("round %d: got %q", round, got)
				}
			})
		}
		requests.Wait()
		s.expectRefreshes(round)
	}
}

// holdTokenRequests makes the provider wait before it handles a token request, until release is called.
func (s *site) holdTokenRequests() (arrived <-chan struct{}, release func()) {
	arrivals := make(chan struct{}, 10)
	released := make(chan struct{})
	s.provider.Behave(oidctest.Behavior{Intercept: func(w http.ResponseWriter, r *http.Request, serve http.HandlerFunc) {
		if r.URL.Path == "/token" {
			arrivals <- struct{}{}
			<-released
		}
		serve(w, r)
	}})
	return arrivals, func() { close(released) }
}

func TestValidTokensAreRefreshedInTheBackground(t *testing.T) {
	t.Parallel()
	s := startSite(t, 2, "", defaultServer)
	b := s.logIn("ann")
	s.age(b, tokenLifetime-29*time.Second)
	arrived, release := s.holdTokenRequests()
	s.expect(b, "200 ann 0")
	<-arrived
	release()
	s.nodes[0].OIDC().Stop(time.Minute) // a stopping process finishes its refreshes
	s.nodes[1].OIDC().Stop(time.Minute)
	s.expect(b, "200 ann 1")
	s.expectRefreshes(1)
}

func TestRefreshOutlastsALostQuorum(t *testing.T) {
	t.Parallel()
	s := startSite(t, 2, "", defaultServer)
	b := s.logIn("ann")
	s.age(b, tokenLifetime-29*time.Second)
	arrived, release := s.holdTokenRequests()
	s.expect(b, "200 ann 0")
	<-arrived
	s.log.NoQuorum.Store(true)
	release()
	s.await("the provider's response", func() bool {
		return s.nodes[0].OIDC().Status()[0].Refreshes+s.nodes[1].OIDC().Status()[0].Refreshes == 1
	})
	s.expect(b, "200 ann 0")
	s.log.NoQuorum.Store(false)
	s.await("the new tokens", func() bool { return b.Get(s.nodes[1].addr, "/").Body == "ann 1" })
	s.expectRefreshes(1)
}

func TestRefreshResponses(t *testing.T) {
	t.Parallel()
	s := startSite(t, 1, "", defaultServer)
	for name, c := range map[string]struct {
		behavior oidctest.Behavior
		want     string
	}{
		"no ID token":        {oidctest.Behavior{EditTokens: set("id_token", nil)}, "200 ann 0"},
		"no nonce":           {withClaim("nonce", nil), "200 ann 1"},
		"no rotation":        {oidctest.Behavior{NoRefreshToken: true}, "200 ann 1"},
		"lifetime as a text": {oidctest.Behavior{EditTokens: set("expires_in", "3599")}, "200 ann 1"},
		"another user":       {withClaim("sub", "root"), "302"},
		"another nonce":      {withClaim("nonce", "other"), "302"},
		"another audience":   {withClaim("aud", "other"), "302"},
	} {
		t.Log(name)
		s.provider.Behave(oidctest.Behavior{})
		b := s.logIn("ann")
		s.provider.Behave(c.behavior)
		s.age(b, tokenLifetime)
		s.expect(b, c.want)
		if c.want != "302" { // the next refresh has the right token
			s.provider.Behave(oidctest.Behavior{})
			s.age(b, tokenLifetime)
			s.expect(b, "200 ann 2")
		}
	}
}

func TestRefusedRefreshEndsTheSession(t *testing.T) {
	t.Parallel()
	s := startSite(t, 2, "", defaultServer)
	b := s.logIn("ann")
	s.provider.Revoke("ann")
	s.age(b, tokenLifetime)
	s.expect(b, "302")
	if log := s.nodes[0].Errors.String(); !strings.Contains(log, "invalid_grant: the token (hidden) is revoked") || s.numSessions() != 0 {
		t.Errorf("%d sessions; log:\n%s", s.numSessions(), log)
	}
}

func TestSessionOutlastsAnOutageOfTheProvider(t *testing.T) {
	t.Parallel()
	for path, want := range map[string]string{"/token": "200 ann 0", "/userinfo": "200 ann 1"} {
		s := startSite(t, 1, "userinfo on;", defaultServer)
		b := s.logIn("ann")
		s.provider.Behave(oidctest.Behavior{Intercept: respondAt(path, 503, "")})
		s.age(b, tokenLifetime)
		s.expect(b, want)
		s.nodes[0].Errors.Await(t, path+": status 503")
		s.provider.Behave(oidctest.Behavior{})
		s.age(b, time.Minute)
		if got := b.Get(s.addr(), "/").Body; got != fmt.Sprint("ann ", s.provider.Stats().Refreshes) || got == "ann 0" {
			t.Errorf("after the outage of %s: %q", path, got)
		}
	}
}

func TestRefreshTokenOfUnknownFateIsNotSentAgain(t *testing.T) {
	testtier.Slow(t)
	t.Parallel()
	s := startSite(t, 2, "", defaultServer)
	b := s.logIn("ann")
	s.provider.Behave(oidctest.Behavior{Intercept: func(_ http.ResponseWriter, r *http.Request, serve http.HandlerFunc) {
		serve(httptest.NewRecorder(), r)
		panic(http.ErrAbortHandler)
	}})
	s.age(b, tokenLifetime)
	s.expect(b, "200 ann 0")
	s.age(b, 2*time.Minute)
	s.expect(b, "200 ann 0") // a login would fail
	s.provider.Behave(oidctest.Behavior{})
	s.age(b, time.Minute)
	s.expect(b, "302")
	s.expectRefreshes(1)
}

func TestSessionWithoutRefreshTokenEndsWithItsTokens(t *testing.T) {
	t.Parallel()
	s := startSite(t, 1, "", defaultServer)
	s.provider.Behave(oidctest.Behavior{NoRefreshToken: true})
	b := s.logIn("ann")
	s.age(b, tokenLifetime-20*time.Second)
	s.expect(b, "200 ann 0")
	s.provider.Behave(oidctest.Behavior{Intercept: respondAt("/", 502, "")})
	s.age(b, time.Minute)
	s.expect(b, "200 ann 0")
	s.provider.Behave(oidctest.Behavior{})
	s.age(b, time.Minute)
	s.expect(b, "302")
}

func TestSessionTimeout(t *testing.T) {
	t.Parallel()
	s := startSite(t, 1, "session_timeout 2h;", defaultServer)
	b := s.logIn("ann")
	for round := range 2 { // each refresh extends the session
		s.age(b, 110*time.Minute)
		s.expect(b, fmt.Sprint("200 ann ", round+1))
	}
	s.age(b, 30*time.Minute)
	s.configure(s.provider.Block("idp", "session_timeout 20m;"), defaultServer)
	s.expect(b, "302")
	s.configure(s.provider.Block("idp", "session_timeout 9h;"), defaultServer)
	s.age(b, 91*time.Minute)
	s.expect(b, "302")
}

func TestWithoutQuorum(t *testing.T) {
	testtier.Slow(t)
	t.Parallel()
	s := startSite(t, 1, "", defaultServer)
	b := s.logIn("ann")
	s.age(b, tokenLifetime)
	s.log.NoQuorum.Store(true)
	s.expect(b, "200 ann 0")
	s.expectRefreshes(0)
	if got, _ := s.browser("bob").LogIn(s.addr(), s.addr(), "/"); got.Status != http.StatusServiceUnavailable {
		t.Errorf("a login has got %v", got)
	}
	unknown := s.browser("unknown")
	unknown.SetCookie(&http.Cookie{Name: sessionCookie, Value: strings.Repeat("a", 43)})
	s.expect(unknown, "503")
	s.log.NoQuorum.Store(false)
	s.await("the refresh", func() bool { return b.Get(s.addr(), "/").Body == "ann 1" })
}
