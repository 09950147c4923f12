package oidc_test

import (
	"fmt"
	"net/http"
	"strings"
	"testing"
	"time"

	"github.com/weir-lb/weir/internal/testing/oidctest"
	"github.com/weir-lb/weir/internal/testing/testtier"
)

// problems returns the causes of the first node's problems.
func (s *site) problems() string {
	var causes []string
	for _, p := range s.nodes[0].logins.Problems() {
		causes = append(causes, p.Cause)
	}
	return strings.Join(causes, "; ")
}

func (s *site) expectProblem(want string) {
	s.t.Helper()
	if got := s.problems(); !strings.Contains(got, want) || (want == "") != (got == "") {
		s.t.Fatalf("the problems are %q, want %q", got, want)
	}
}

func TestClaimsThatCannotBeRenewedEndWithTheSessionTimeout(t *testing.T) {
	t.Parallel()
	for name, c := range map[string]struct {
		path string
		fail oidctest.Failure
	}{
		"error":     {"/userinfo", oidctest.Respond(500, "")},
		"reset":     {"/userinfo", oidctest.Reset},
		"throttled": {"/userinfo", oidctest.Throttle},
		"keys":      {"/keys", oidctest.Respond(500, "")},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			s := startSite(t, 1, "userinfo on; session_timeout 150m;", defaultServer)
			b := s.logIn("ann")
			s.provider.RotateKey()
			s.provider.Behave(oidctest.Behavior{Intercept: oidctest.FailAt(c.path, c.fail)})
			for range 2 {
				s.age(b, tokenLifetime)
				s.expect(b, "200 ann")
			}
			s.expectRefreshes(2)
			s.age(b, 31*time.Minute)
			s.expect(b, "302")
		})
	}
}

func TestShorterTimeoutAppliesToOldClaims(t *testing.T) {
	t.Parallel()
	s := startSite(t, 1, "userinfo on;", defaultServer)
	b := s.logIn("ann")
	s.provider.Behave(oidctest.Behavior{Intercept: respondAt("/userinfo", 500, "")})
	s.age(b, tokenLifetime)
	s.expect(b, "200 ann 1")
	s.configure(s.provider.Block("idp", "userinfo on; session_timeout 50m;"), defaultServer)
	s.expect(b, "302")
}

func TestSessionOutlastsOneFailureOfTheUserInfo(t *testing.T) {
	t.Parallel()
	s := startSite(t, 1, "userinfo on; session_timeout 90m;", defaultServer)
	b := s.logIn("ann")
	s.provider.Behave(oidctest.Behavior{Intercept: respondAt("/userinfo", 500, "")})
	s.age(b, tokenLifetime)
	s.expect(b, "200 ann 1")
	s.provider.Behave(oidctest.Behavior{})
	s.age(b, 20*time.Minute) // the tokens are still valid
	s.await("another refresh", func() bool { return b.Get(s.addr(), "/").Body == "ann 2" })
	s.age(b, 20*time.Minute)
	s.expect(b, "200 ann 2")
}

func TestFailingUserInfoIsAProblem(t *testing.T) {
	t.Parallel()
	for _, status := range []int{500, 403} {
		s := startSite(t, 1, "userinfo on;", defaultServer)
		b := s.logIn("ann")
		s.provider.Behave(oidctest.Behavior{Intercept: respondAt("/userinfo", status, "")})
		s.age(b, tokenLifetime)
		b.Get(s.addr(), "/")
		s.expectProblem(fmt.Sprint("/userinfo: status ", status))
		s.provider.Behave(oidctest.Behavior{})
		s.logIn("ann")
		s.expectProblem("")
	}
}

func TestUserInfoThatFailsForOneUserIsNoProblem(t *testing.T) {
	t.Parallel()
	s := startSite(t, 1, "userinfo on;", defaultServer)
	b := s.logIn("ann")
	s.provider.Behave(oidctest.Behavior{Intercept: func(w http.ResponseWriter, r *http.Request, serve http.HandlerFunc) {
		if s.provider.UserOf(strings.TrimPrefix(r.Header.Get("Authorization"), "Bearer ")) == "ann" {
			serve = oidctest.Respond(500, "")
		}
		serve(w, r)
	}})
	s.age(b, tokenLifetime)
	s.expect(b, "200 ann 1")
	s.logIn("bob")
	s.age(b, tokenLifetime)
	s.expect(b, "200 ann 2")
	s.expectProblem("")
}

func TestRefusedRefreshesOfSeveralUsersAreAProblem(t *testing.T) {
	t.Parallel()
	for cause, behavior := range map[string]oidctest.Behavior{
		"/token: status 400": {Intercept: respondAt("/token", 400, "")},
		`audience ("aud")`:   withClaim("aud", "other"),
	} {
		s := startSite(t, 1, "", defaultServer)
		var browsers []*oidctest.Browser
		for _, user := range []string{"ann", "ann", "ann", "bob", "cy"} {
			browsers = append(browsers, s.logIn(user))
		}
		s.provider.Behave(behavior)
		for _, b := range browsers {
			s.expectProblem("")
			s.age(b, tokenLifetime)
			s.expect(b, "302")
		}
		s.expectProblem(cause)
		s.provider.Behave(oidctest.Behavior{})
		s.logIn("ann")
		s.expectProblem("")
	}
}

func TestSuccessAtAnotherNodeEndsTheProblemOfRefreshes(t *testing.T) {
	t.Parallel()
	s := startSite(t, 2, "", defaultServer)
	for _, b := range []*oidctest.Browser{s.logIn("ann"), s.logIn("bob"), s.logIn("cy")} {
		s.provider.Revoke(b.User)
		s.age(b, tokenLifetime)
		s.expect(b, "302")
	}
	s.expectProblem("invalid_grant")
	b := s.logIn("dan")      // at the second node
	s.age(b, -2*time.Second) // the store has the times of sessions in seconds
	s.expectProblem("")
}

func TestMadeUpCodesAreNoProblem(t *testing.T) {
	t.Parallel()
	s := startSite(t, 1, "", defaultServer)
	s.provider.Behave(withCallback("code", "made-up"))
	for i := range 5 {
		if got, _ := s.browser(fmt.Sprint("visitor", i)).LogIn(s.addr(), s.addr(), "/"); got.Status != http.StatusBadRequest {
			t.Fatalf("got %v", got)
		}
	}
	s.expectProblem("")
}

// startHeldSite returns a site that shows the access token and a claim of the UserInfo, and a user whose next request needs a refresh.
// The provider then holds its responses for a path until release is called.
func startHeldSite(t *testing.T, path string, late oidctest.Behavior) (s *site, b *oidctest.Browser, release func()) {
	s = startSite(t, 2, "userinfo on;", `auth_oidc idp;
		location / { try_files /none @show; }
		location @show { return 200 "$oidc_claim_department $oidc_access_token"; }`)
	b = s.logIn("ann")
	s.provider.RotateKey()
	released := make(chan struct{})
	late.Intercept = func(w http.ResponseWriter, r *http.Request, serve http.HandlerFunc) {
		if r.URL.Path == path {
			select {
			case <-released:
			case <-r.Context().Done():
			}
		}
		serve(w, r)
	}
	s.provider.Behave(late)
	return s, b, func() { close(released) }
}

func TestNewTokensDoNotWaitForAHangingEndpoint(t *testing.T) {
	testtier.Slow(t)
	t.Parallel()
	for _, path := range []string{"/userinfo", "/keys"} {
		t.Run(path, func(t *testing.T) {
			t.Parallel()
			s, b, release := startHeldSite(t, path, oidctest.Behavior{})
			defer release()
			old := b.Get(s.addr(), "/").Body
			s.age(b, tokenLifetime)
			for _, n := range s.nodes {
				if got := b.Get(n.addr, "/"); got.Status != http.StatusOK || got.Body == old {
					t.Fatalf("got %v, which was %q before the refresh", got, old)
				}
			}
		})
	}
}

func TestLateUserInfoCounts(t *testing.T) {
	testtier.Slow(t)
	t.Parallel()
	for want, edit := range map[string]func(oidctest.Object){"200 legal": set("department", "legal"), "302": set("sub", "root")} {
		t.Run(want, func(t *testing.T) {
			t.Parallel()
			s, b, release := startHeldSite(t, "/userinfo", oidctest.Behavior{EditUserInfo: edit})
			s.age(b, tokenLifetime)
			s.expect(b, "200 sales")
			release()
			s.await("the late UserInfo", func() bool { return strings.HasPrefix(b.Clone().Get(s.addr(), "/").String(), want) })
		})
	}
}
