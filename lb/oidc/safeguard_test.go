package oidc_test

import (
	"fmt"
	"net/http"
	"net/http/httptest"
	"net/url"
	"strings"
	"testing"
	"time"

	"github.com/weir-lb/weir/internal/testing/oidctest"
	"github.com/weir-lb/weir/lb/lbtest"
)

func TestLoginResponsesStayUncacheable(t *testing.T) {
	t.Parallel()
	for _, directive := range []string{"expires 1h;", `more_set_headers "Cache-Control: max-age=60";`, "more_clear_headers Cache-*;"} {
		s := startSite(t, 1, logoutPaths, defaultServer+directive)
		b := s.browser("ann")
		redirect := b.Get(s.addr(), "/")
		callback, err := b.Authorize(redirect)
		s.must(err)
		for i, got := range []oidctest.Response{redirect, b.Get(s.addr(), callback), b.Get(s.addr(), "/logout"), b.Get(s.addr(), "/front")} {
			if got.Header.Get("Cache-Control") != "no-store" || got.Header.Get("Expires") != "" {
				t.Errorf("%s response %d: %v", directive, i, got.Header)
			}
		}
	}
}

func TestSessionIsValidOnlyWhereItBegan(t *testing.T) {
	t.Parallel()
	s := newSite(t, 1)
	s.configure(s.provider.Block("idp", "")+"server { listen 127.0.0.1:81; "+defaultServer+" }", defaultServer)
	b := s.logIn("ann")
	other := s.nodes[0].Addr("127.0.0.1:81")
	for _, c := range []struct {
		addr, host string
		want       int
	}{
		{s.addr(), "APP.test", 200}, {s.addr(), "app.test:80", 200},
		{s.addr(), "admin.test", 302}, {s.addr(), "app.test:81", 302}, {other, "app.test", 302},
	} {
		if got := b.Clone().Get(c.addr, "/", "Host", c.host); got.Status != c.want {
			t.Errorf("%+v: got %v", c, got)
		}
	}
	s.configure(s.provider.Block("idp", ""), "server_name renamed.test;"+defaultServer)
	s.expect(b, "200 ann")

	s.must(s.nodes[0].OIDC().Unbind(cookieValue(b, sessionCookie)))
	if got := b.Get(s.addr(), "/", "Host", "admin.test"); got.Status != 200 {
		t.Errorf("a session of an earlier release has got %v", got)
	}
}

func TestBackendsGetNoLoginCookie(t *testing.T) {
	t.Parallel()
	s := newSite(t, 1)
	pass := "proxy_pass http://" + lbtest.StartBackend(t, lbtest.EchoRequest).Addr() + ";"
	s.configure(s.provider.Block("idp", "")+"server { listen 127.0.0.1:80; server_name other.test; location / { "+pass+" } }",
		`server_name app.test; auth_oidc idp;
		location / { `+pass+` add_header X-Seen $cookie_`+sessionCookie+`; }
		location /open { auth_oidc off; `+pass+` }
		location /copied { `+pass+` proxy_set_header Cookie "x=y; $http_cookie"; }`)
	b := s.browser("ann")
	b.Get(s.addr(), "/abandoned?"+strings.Repeat("x", 500))
	_, err := b.LogIn(s.addr(), s.addr(), "/")
	s.must(err)
	if got := b.Get(s.addr(), "/"); strings.Contains(got.Body, "Cookie") || got.Header.Get("X-Seen") == "" {
		t.Errorf("without other cookies: %v", got)
	}
	for path, want := range map[string]string{"/": "Cookie: a=b\n", "/open": "Cookie: a=b\n", "/copied": "Cookie: x=y; a=b\n"} {
		if got := b.Get(s.addr(), path, "Cookie", "a=b").Body; !strings.Contains(got, want) || strings.Contains(got, sessionCookie) {
			t.Errorf("%s: the backend has got:\n%s", path, got)
		}
	}
	// A wildcard or a default server on another port also gets the cookies of app.test.
	if got := b.Get(s.addr(), "/", "Host", "other.test").Body; strings.Contains(got, cookieValue(b, sessionCookie)) {
		t.Errorf("the backend of another server has got the session:\n%s", got)
	}
	foreign := sessionCookie + "=" + strings.Repeat("x", len(cookieValue(b, sessionCookie)))
	if got := s.browser("bob").Get(s.addr(), "/", "Host", "other.test", "Cookie", foreign).Body; !strings.Contains(got, sessionCookie) {
		t.Errorf("the backend of a host without auth_oidc has lost its cookie:\n%s", got)
	}
}

func TestBackendsOfOtherProtocolsGetNoLoginCookie(t *testing.T) {
	t.Parallel()
	s := newSite(t, 1)
	h2c := httptest.NewUnstartedServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		fmt.Fprint(w, r.Header.Get("Cookie"))
	}))
	h2c.Config.Protocols = &http.Protocols{}
	h2c.Config.Protocols.SetUnencryptedHTTP2(true)
	h2c.Start()
	t.Cleanup(h2c.Close)
	locations := "location /grpc { grpc_pass " + h2c.Listener.Addr().String() + "; }"
	for _, protocol := range lbtest.CGIProtocols() {
		backend := lbtest.StartCGIBackend(t, protocol, func(c *lbtest.Call) { c.Exit("Status: 200\r\n\r\n" + c.Param("HTTP_COOKIE")) })
		locations += fmt.Sprintf("location /%[1]s { %[1]s_pass %[2]s; }", protocol, backend.Addr())
	}
	s.configure(s.provider.Block("idp", ""), "auth_oidc idp; "+locations)
	b := s.browser("ann")
	_, err := b.LogIn(s.addr(), s.addr(), "/grpc")
	s.must(err)
	for _, protocol := range append(lbtest.CGIProtocols(), "grpc") {
		if got := b.Get(s.addr(), "/"+protocol, "Cookie", "a=b").String(); got != "200 a=b" {
			t.Errorf("%s: %s", protocol, got)
		}
	}
}

func TestCallbackEndsTheSessionThatItReplaces(t *testing.T) {
	t.Parallel()
	s := startSite(t, 2, "", defaultServer)
	b := s.browser("ann")
	first, err := b.Authorize(b.Get(s.addr(), "/1"))
	s.must(err)
	second, err := b.Authorize(b.Get(s.addr(), "/2"))
	s.must(err)
	b.Get(s.addr(), first)
	replaced := b.Clone()
	b.Get(s.addr(), second)
	s.expect(replaced, "302")
	s.expect(b, "200 ann")
}

func TestSessionLifetime(t *testing.T) {
	t.Parallel()
	s := startSite(t, 1, "session_lifetime 3h;", defaultServer)
	b := s.logIn("ann")
	s.age(b, 2*time.Hour)
	s.expect(b, "200 ann 1")
	s.age(b, 61*time.Minute)
	s.expect(b, "302")
}

func TestOperatorEndsSessionsOfOneUser(t *testing.T) {
	t.Parallel()
	s := startSite(t, 2, "", defaultServer)
	bob := s.logIn("bob")
	for _, name := range []string{"ann", "Ann@example.com"} {
		browsers := []*oidctest.Browser{s.logIn("ann"), s.logIn("ann")}
		if count, err := s.nodes[1].OIDC().EndSessionsOf(t.Context(), name); count != 2 || err != nil {
			t.Errorf("%s: %d sessions have ended: %v", name, count, err)
		}
		s.expect(browsers[0], "302")
		s.expect(browsers[1], "302")
		s.expect(bob, "200 bob")
	}
}

func TestFrontChannelLogoutWithIncompleteParameters(t *testing.T) {
	t.Parallel()
	s := startSite(t, 1, logoutPaths, defaultServer)
	entra := s.logInWithSID("ann", "laptop")
	s.browser("").Get(s.addr(), "/front?sid=laptop")
	s.expect(entra, "302")
	lemon := s.logInWithSID("ann", "phone")
	lemon.Clone().Get(s.addr(), "/front?sid=unknown&iss="+url.QueryEscape(s.provider.Issuer))
	s.expect(lemon, "302")
	withoutSID := s.logIn("ann")
	withoutSID.Clone().Get(s.addr(), "/front?iss="+url.QueryEscape(s.provider.Issuer))
	s.expect(withoutSID, "302")
}

func TestRecoveryWarnsOfSessions(t *testing.T) {
	t.Parallel()
	s := startSite(t, 1, "", defaultServer)
	if warning := s.nodes[0].logins.RecoveryWarning(); warning != "" {
		t.Errorf("without sessions: %s", warning)
	}
	s.logIn("ann")
	if warning := s.nodes[0].logins.RecoveryWarning(); !strings.Contains(warning, "weir oidc logout") {
		t.Errorf("with a session: %q", warning)
	}
}
