package oidc_test

import (
	"crypto/tls"
	"fmt"
	"net/http"
	"path/filepath"
	"strings"
	"testing"

	"github.com/weir-lb/weir/examples/selfsigned"
	"github.com/weir-lb/weir/internal/testing/oidctest"
	"github.com/weir-lb/weir/lb/lbtest"
)

// withTLS sends a Browser's requests by HTTP/2 over TLS.
type withTLS struct{ *http.Transport }

func (w withTLS) RoundTrip(r *http.Request) (*http.Response, error) {
	r = r.Clone(r.Context())
	r.URL.Scheme = "https"
	return w.Transport.RoundTrip(r)
}

func TestHTTP2AndHTTP3(t *testing.T) {
	t.Parallel()
	s := newSite(t, 1)
	n := s.nodes[0]
	pair, err := selfsigned.Generate(selfsigned.ECDSA, oidctest.Host)
	s.must(err)
	s.must(pair.Write(n.Dir, "site"))
	const addr = "127.0.0.1:443"
	s.configure(s.provider.Block("idp", logoutPaths),
		defaultServer+"listen "+addr+" ssl; listen "+addr+" quic; http2 on; ssl_certificate site.crt; ssl_certificate_key site.key;")
	transport := &http.Transport{TLSClientConfig: &tls.Config{InsecureSkipVerify: true}, Protocols: new(http.Protocols)}
	transport.Protocols.SetHTTP2(true)
	defer transport.CloseIdleConnections()
	b := &oidctest.Browser{User: "ann", Provider: s.provider.Provider, Transport: withTLS{transport}}
	_, err = b.LogIn(n.Addr(addr), n.Addr(addr), "/")
	s.must(err)
	if got := b.Get(n.Addr(addr), "/").String(); got != "200 ann 0" || !b.Cookies()[0].Secure {
		t.Errorf("HTTP/2: got %q with %v", got, b.Cookies())
	}

	h3 := n.DialHTTP3(addr)
	get := func() *lbtest.Response {
		return h3.Do(lbtest.HTTP3Headers(":method: GET", ":scheme: https", ":path: /", ":authority: "+oidctest.Host,
			"cookie: a=b", "cookie: "+sessionCookie+"="+cookieValue(b, sessionCookie)))
	}
	if got := get(); got.Body != "ann 0" {
		t.Errorf("HTTP/3: got %v", got)
	}
	b.Do(http.MethodPost, n.Addr(addr), "/bye", "logout_token="+s.provider.Sign(s.provider.LogoutClaims("ann")))
	if got := get(); got.Status != http.StatusFound || !strings.Contains(got.Header("location"), "redirect_uri=https%3A") {
		t.Errorf("HTTP/3 after a logout: got %v", got)
	}
}

func TestRevocationListApplies(t *testing.T) {
	t.Parallel()
	otherIssuersList, err := filepath.Abs("../tlsconfig/testdata/version1.crl")
	if err != nil {
		t.Fatal(err)
	}
	s := startSite(t, 1, "ssl_crl "+otherIssuersList+";", defaultServer)
	s.expect(s.browser(""), "502")
	s.nodes[0].Errors.Await(t, "unable to get certificate CRL")
}

func TestDebugLogHasNoTokens(t *testing.T) {
	t.Parallel()
	backend := lbtest.StartBackend(t, lbtest.EchoRequest)
	s := startSite(t, 1, logoutPaths+"logout_token_hint on;", fmt.Sprintf(`auth_oidc idp; error_log stderr debug;
		location / { proxy_pass http://%s; proxy_set_header Authorization "Bearer $oidc_access_token"; proxy_set_header X-ID $oidc_id_token; }`,
		backend.Addr()))
	b := s.logIn("ann")
	cookie := cookieValue(b, sessionCookie)
	s.age(b, tokenLifetime)
	s.expect(b, "200")
	b.Get(s.addr(), "/logout")
	n := s.nodes[0]
	n.Errors.Await(t, "content: logout_uri of oidc_provider idp")
	for _, secret := range []string{"eyJ", "access-", "refresh-", cookie} {
		if strings.Contains(withoutRandomParameters(n.Errors.String()+n.Access.String()), secret) {
			t.Errorf("a log has %q", secret)
		}
	}
}
