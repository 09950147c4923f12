package oidc_test

import (
	"net/http"
	"net/url"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/weir-lb/weir/internal/testing/oidctest"
	"github.com/weir-lb/weir/internal/testing/testtier"
	"github.com/weir-lb/weir/lb/oidc"
)

const logoutPaths = "logout_uri /logout; frontchannel_logout_uri /front; backchannel_logout_uri /bye;"

func (s *site) sendLogoutToken(token string) oidctest.Response {
	return s.browser("").Do(http.MethodPost, s.addr(), "/bye", "logout_token="+token, "Content-Type", "application/x-www-form-urlencoded")
}

func (s *site) logInWithSID(user, sid string) *oidctest.Browser {
	s.t.Helper()
	s.provider.Behave(withClaim("sid", sid))
	return s.logIn(user)
}

func TestLogout(t *testing.T) {
	t.Parallel()
	noEndpoint := oidctest.Behavior{EditMetadata: set("end_session_endpoint", nil)}
	for _, c := range []struct {
		behavior   oidctest.Behavior
		directives string
		want       string
	}{
		{want: "/logout?client_id=weir"},
		{directives: "logout_token_hint on;", want: "/logout?client_id=weir&id_token_hint=eyJ"},
		{directives: "post_logout_uri /gone;", want: "/logout?client_id=weir&post_logout_redirect_uri=http%3A%2F%2Fapp.test%2Fgone"},
		{directives: `extra_logout_args "a=b c";`, want: "/logout?client_id=weir&a=b+c"},
		{behavior: noEndpoint, directives: "post_logout_uri https://www.test/;", want: "https://www.test/"},
		{behavior: noEndpoint, want: "Logged out"},
	} {
		s := startSite(t, 2, logoutPaths+c.directives, defaultServer)
		s.provider.Behave(c.behavior)
		b := s.logIn("ann")
		thief := b.Clone()
		s.expect(thief, "200")
		resp := b.Get(s.addr(), "/logout")
		if got := resp.Header.Get("Location") + resp.Body; !strings.Contains(got, c.want) || len(b.Cookies()) > 0 {
			t.Errorf("%s: got %q, and the cookies %v", c.want, got, b.Cookies())
		}
		s.expect(thief, "302")
		if again := b.Get(s.addr(), "/logout"); again.Status != resp.Status || s.numSessions() != 0 {
			t.Errorf("%s: a second logout has got %v; %d sessions", c.want, again, s.numSessions())
		}
	}
}

func TestFrontChannelLogout(t *testing.T) {
	t.Parallel()
	s := startSite(t, 2, logoutPaths, defaultServer)
	laptop := s.logInWithSID("ann", "laptop")
	phone := s.logInWithSID("ann", "phone")
	issuer := "iss=" + url.QueryEscape(s.provider.Issuer)
	index := s.log.State().Index()
	for query, want := range map[string]int{"sid=other": 200, issuer: 400, "iss=other&sid=laptop": 400, issuer + "&sid=other": 200, "": 200} {
		if got := s.browser("").Get(s.addr(), "/front?"+query); got.Status != want || s.log.State().Index() != index {
			t.Errorf("%q: got %v, want %d and no change", query, got, want)
		}
	}
	s.browser("").Get(s.addr(), "/front?sid=laptop&"+issuer)
	s.expect(laptop, "302")
	s.expect(phone, "200")
	phone.Clone().Get(s.addr(), "/front")
	s.expect(phone, "302")
}

func TestBackChannelLogout(t *testing.T) {
	t.Parallel()
	s := startSite(t, 2, logoutPaths, defaultServer)
	laptop := s.logInWithSID("ann", "laptop")
	phone := s.logInWithSID("ann", "phone")
	tablet := s.logInWithSID("ann", "tablet")
	bob := s.logIn("bob")
	send := func(edits ...func(oidctest.Object)) int {
		claims := s.provider.LogoutClaims("ann")
		for _, edit := range edits {
			edit(claims)
		}
		return s.sendLogoutToken(s.provider.Sign(claims)).Status
	}
	now := time.Now().Unix()
	for i, status := range []int{
		send(set("iss", "https://other.test")), send(set("aud", "other")), send(set("exp", now-1)), send(set("iat", nil)), send(set("iat", now-3600)),
		send(set("events", nil)), send(set("events", oidctest.Object{"other": oidctest.Object{}})), send(set("nonce", "n")), send(set("sub", nil)),
		s.sendLogoutToken(oidctest.NewProvider("").Sign(s.provider.LogoutClaims("ann"))).Status, s.sendLogoutToken("").Status,
		s.sendLogoutToken(strings.Repeat("a", 70_000)).Status,
	} {
		if status != http.StatusBadRequest || s.numSessions() != 4 {
			t.Errorf("invalid token %d: status %d, %d sessions", i, status, s.numSessions())
		}
	}
	if status := send(set("iat", now-60)); status != http.StatusOK || s.numSessions() != 4 {
		t.Errorf("a replayed token: status %d, %d sessions", status, s.numSessions())
	}
	send(set("sub", nil), set("sid", "laptop"))
	s.expect(laptop, "302")
	s.expect(phone, "200")
	send()
	s.expect(phone, "302")
	s.expect(tablet, "302")
	s.expect(bob, "200")
}

func TestAddressRulesApplyToEndpoints(t *testing.T) {
	t.Parallel()
	s := startSite(t, 1, logoutPaths, defaultServer+"auth_basic x; auth_basic_user_file users; location = /bye { deny all; }")
	if denied, open := s.sendLogoutToken("").Status, s.browser("").Get(s.addr(), "/front").Status; denied != 403 || open != 200 {
		t.Errorf("got %d and %d", denied, open)
	}
}

func TestNodeThatMissesTheLogAsksAnother(t *testing.T) {
	t.Parallel()
	s := startSite(t, 2, logoutPaths, defaultServer)
	behind := s.nodes[1]
	behind.isBehind.Store(true)
	old := s.logIn("old")
	s.log.CutOff(1)
	b := s.logIn("ann")
	s.age(b, tokenLifetime)
	if got := b.Get(behind.addr, "/").String(); got != "200 ann 1" {
		t.Errorf("got %q", got)
	}
	b.Clone().Get(behind.addr, "/logout")
	s.expect(b, "302")

	behind.isUnreachable.Store(true)
	s.expect(old, "200 old") // from its own copy
	old.Clone().Get(s.addr(), "/logout")
	behind.isUnreachable.Store(false)
	s.await("the logout to reach the node", func() bool { return old.Clone().Get(behind.addr, "/").Status == http.StatusFound })
}

func TestLogoutWithoutQuorumSurvivesARestart(t *testing.T) {
	testtier.Slow(t)
	t.Parallel()
	s := startSite(t, 2, logoutPaths, defaultServer)
	b := s.logIn("ann")
	s.log.NoQuorum.Store(true)
	if got := b.Clone().Get(s.addr(), "/logout"); got.Status != http.StatusFound {
		t.Errorf("got %v", got)
	}
	s.expect(b, "302")
	n := s.nodes[1]
	stop := n.runCleanup()
	s.await("the file", func() bool { return exists(filepath.Join(n.Dir, "oidc-logouts.json")) })
	s.await("the problem", func() bool { return len(n.logins.Problems()) == 1 })
	stop()
	n.startLogins()
	s.expect(b, "302")
	defer n.runCleanup()()
	s.log.NoQuorum.Store(false)
	s.await("the commit", func() bool { return s.numSessions() == 0 })
	s.await("the empty file", func() bool {
		text, _ := os.ReadFile(filepath.Join(n.Dir, "oidc-logouts.json"))
		return string(text) == `{"version":1,"keys":null}`
	})
}

func exists(path string) bool {
	_, err := os.Stat(path)
	return err == nil
}

func TestExpiredSessionsAreDeleted(t *testing.T) {
	testtier.Slow(t)
	t.Parallel()
	s := startSite(t, 1, "", defaultServer)
	expired := s.logIn("ann")
	current := s.logIn("bob")
	s.age(expired, 9*time.Hour)
	defer s.nodes[0].runCleanup()()
	s.await("the cleanup", func() bool { return s.numSessions() == 1 })
	s.expect(current, "200 bob")
}

func TestCognitoGetsItsOwnLogoutParameter(t *testing.T) {
	t.Parallel()
	if got := oidc.PostLogoutParameter("https://cognito-idp.eu-west-1.amazonaws.com/eu-west-1_AbC"); got != "logout_uri" {
		t.Errorf("got %q", got)
	}
}
