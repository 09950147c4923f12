package oidc_test

import (
	"fmt"
	"net/http"
	"net/url"
	"strings"
	"testing"
	"time"

	"github.com/weir-lb/weir/internal/testing/oidctest"
)

// failing returns a behavior in which the provider's token requests for one user fail in some way.
func (s *site) failing(user string, fail oidctest.Failure) oidctest.Behavior {
	return oidctest.Behavior{Intercept: s.provider.FailFor(user, fail)}
}

// TestFailureOfOneUserChangesNothingForOthers runs each way in which the provider can fail for one user, or for one made-up code.
func TestFailureOfOneUserChangesNothingForOthers(t *testing.T) {
	t.Parallel()
	for name, failure := range map[string]oidctest.Failure{
		"500": oidctest.Respond(500, ""), "503": oidctest.Respond(503, ""), "firewall": oidctest.Respond(403, "<html>"),
		"garbage": oidctest.Respond(200, "<html>"), "reset": oidctest.Reset, "slow": oidctest.Hang,
		"invalid_client": oidctest.Respond(401, `{"error":"invalid_client"}`), "throttled": oidctest.Throttle,
	} {
		for _, victim := range []string{"victim", "visitor"} {
			t.Run(name+"/"+victim, func(t *testing.T) {
				t.Parallel()
				s := startSite(t, 1, "", defaultServer)
				users := map[string]*oidctest.Browser{}
				for _, user := range []string{"victim", "ann", "disabled"} {
					users[user] = s.logIn(user)
					s.age(users[user], tokenLifetime)
				}
				s.provider.Revoke("disabled")
				s.provider.Behave(s.failing(victim, failure))
				before := s.provider.Requests()["/token"]
				done := make(chan struct{})
				go func() {
					defer close(done)
					if victim == "visitor" {
						got, _ := s.browser(victim).LogIn(s.addr(), s.addr(), "/")
						if name != "slow" && got.Status != http.StatusBadRequest { // a 5xx status could roll back a version
							t.Errorf("the visitor has got status %d", got.Status)
						}
						return
					}
					users[victim].Get(s.addr(), "/")
				}()
				s.await("the failing request", func() bool { return s.provider.Requests()["/token"] > before })
				if name != "slow" {
					<-done
				}
				s.expect(users["ann"], "200 ann 1")
				s.expect(users["disabled"], "302")
				s.logIn("bob")
				if problems := s.nodes[0].logins.Problems(); len(problems) > 0 {
					t.Errorf("problems: %+v", problems)
				}
				s.provider.Close()
				<-done
			})
		}
	}
}

func TestRefusalWithoutBodyEndsTheSession(t *testing.T) {
	t.Parallel()
	for _, status := range []int{400, 401} {
		s := startSite(t, 1, "", defaultServer)
		b := s.logIn("ann")
		s.provider.Behave(oidctest.Behavior{Intercept: respondAt("/token", status, "")})
		s.age(b, tokenLifetime)
		s.expect(b, "302")
	}
}

func TestSessionWhoseRefreshAloneKeepsFailingEnds(t *testing.T) {
	t.Parallel()
	s := startSite(t, 1, "", defaultServer)
	b := s.logIn("ann")
	s.provider.Behave(s.failing("ann", oidctest.Respond(503, "")))
	s.age(b, tokenLifetime)
	s.expect(b, "200 ann 0") // the failure may be brief
	s.age(b, 2*time.Minute)
	s.expect(b, "302")
}

func TestExpiredClientSecretIsAnOutage(t *testing.T) {
	t.Parallel()
	s := startSite(t, 1, "", defaultServer)
	b := s.logIn("ann")
	s.provider.Behave(oidctest.Behavior{Intercept: respondAt("/token", 401, `{"error":"invalid_client"}`)})
	s.age(b, tokenLifetime)
	s.expect(b, "200 ann 0")
	s.await("the problem", func() bool {
		problems := s.nodes[0].logins.Problems()
		return len(problems) == 1 && strings.Contains(problems[0].Cause, `"client_secret"`)
	})
	s.age(b, 2*time.Minute)
	s.expect(b, "200 ann 0")
	s.provider.Behave(oidctest.Behavior{})
	s.age(b, time.Minute)
	s.expect(b, "200 ann 1")
}

func TestThrottledEndpointIsLeftAlone(t *testing.T) {
	t.Parallel()
	for path, want := range map[string]string{"/token": "200 %s 0", "/userinfo": "200 %s 1"} {
		s := startSite(t, 1, "userinfo on;", defaultServer)
		browsers := []*oidctest.Browser{s.logIn("ann"), s.logIn("bob"), s.logIn("cy")}
		for _, b := range browsers {
			s.age(b, tokenLifetime)
		}
		before := s.provider.Requests()[path]
		s.provider.Behave(oidctest.Behavior{Intercept: oidctest.FailAt(path, oidctest.Throttle)})
		for _, b := range browsers {
			s.expect(b, fmt.Sprintf(want, b.User))
		}
		wantCalls := map[string]int{"/token": 2, "/userinfo": 1}[path] // a probe confirms that the limit is not for one user
		if calls := s.provider.Requests()[path] - before; calls != wantCalls || len(s.nodes[0].logins.Problems()) != 1 {
			t.Errorf("%s: %d calls; problems: %+v", path, calls, s.nodes[0].logins.Problems())
		}
	}
}

func TestKeyIsReplacedUnderItsID(t *testing.T) {
	t.Parallel()
	s := startSite(t, 1, "", defaultServer)
	b := s.logIn("ann")
	s.provider.ReplaceKey()
	s.age(b, tokenLifetime)
	s.expect(b, "200 ann 1")
}

func TestSessionOutlastsKeyThatCannotBeFetched(t *testing.T) {
	t.Parallel()
	s := startSite(t, 1, "", defaultServer)
	b := s.logIn("ann")
	s.provider.ReplaceKey()
	s.provider.Behave(oidctest.Behavior{Intercept: respondAt("/keys", 503, "")})
	for i := range 6 { // more than may cause a fetch
		s.age(b, tokenLifetime)
		s.expect(b, "200 ann")
		if refreshes := s.provider.Stats().Refreshes; refreshes != i+1 {
			t.Fatalf("%d refreshes, want %d", refreshes, i+1)
		}
	}
}

func TestCallbackWithValidSessionReturnsToSite(t *testing.T) {
	t.Parallel()
	s := startSite(t, 1, "", defaultServer)
	got := s.logIn("ann").Get(s.addr(), "/oidc_callback?code=a&state="+strings.Repeat("a", 43))
	if got.Header.Get("Location") != "http://app.test/" {
		t.Errorf("got %v", got)
	}
}

func TestRedirectsUseOriginOfRedirectURI(t *testing.T) {
	t.Parallel()
	s := startSite(t, 1, "redirect_uri https://public.test:8443/oidc_callback; logout_uri /logout; post_logout_uri /gone;", defaultServer)
	b := s.browser("ann")
	resp, err := b.LogIn(s.addr(), s.addr(), "/a?b")
	s.must(err)
	logout := authArgs(t, b.Get(s.addr(), "/logout")).Get("post_logout_redirect_uri")
	if got := resp.Header.Get("Location"); got != "https://public.test:8443/a?b" || logout != "https://public.test:8443/gone" {
		t.Errorf("the login returns to %q, and the logout to %q", got, logout)
	}
}

func TestSimultaneousLoginsLeaveRoomInHeader(t *testing.T) {
	t.Parallel()
	s := startSite(t, 1, "", defaultServer)
	b := s.browser("ann")
	var callbacks []string
	for i := range 12 {
		tab := s.browser("ann") // it has sent its request before any cookie was set
		callback, err := tab.Authorize(tab.Get(s.addr(), fmt.Sprint("/tab", i, "?", strings.Repeat("x", 500*(i%5)))))
		s.must(err)
		callbacks = append(callbacks, callback)
		for _, c := range tab.Cookies() {
			b.SetCookie(c)
		}
	}
	for i, callback := range callbacks {
		got := b.Get(s.addr(), callback)
		if target, _ := url.Parse(got.Header.Get("Location")); got.Status != http.StatusFound || target.Path != fmt.Sprint("/tab", i) {
			t.Fatalf("tab %d: got %v", i, got)
		}
	}
}

func TestBurstOfLoginsLocksNobodyOut(t *testing.T) {
	t.Parallel()
	s := startSite(t, 1, "", defaultServer)
	b := s.browser("ann")
	var callbacks []string
	for range 100 {
		tab := s.browser("ann") // it has sent its request before any cookie was set
		callback, err := tab.Authorize(tab.Get(s.addr(), "/"+strings.Repeat("p", 127)+"?"+strings.Repeat("q", 1900)))
		s.must(err)
		callbacks = append(callbacks, callback)
		for _, c := range tab.Cookies() {
			b.SetCookie(c)
		}
	}
	got, err := s.browser("bob").LogIn(s.addr(), s.addr(), "/report")
	if err != nil || !strings.HasSuffix(got.Header.Get("Location"), "/report") {
		t.Errorf("another user at the same address: got %v, %v", got, err)
	}
	for i, callback := range callbacks {
		if got := b.Get(s.addr(), callback); got.Status != http.StatusFound {
			t.Fatalf("tab %d: got %v", i, got)
		}
	}
	if cookies := b.Cookies(); len(cookies) != 1 {
		t.Errorf("want only the cookie of the session, got %v", cookies)
	}
}
