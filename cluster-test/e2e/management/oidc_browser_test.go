package management

import (
	"context"
	"crypto/tls"
	"encoding/json"
	"fmt"
	"io"
	"log"
	"net"
	"net/http"
	"net/http/httptest"
	"net/http/httputil"
	"os"
	"path/filepath"
	"strings"
	"sync/atomic"
	"syscall"
	"testing"
	"time"

	"github.com/chromedp/chromedp"
	"github.com/zitadel/oidc/v3/example/server/exampleop"
	"github.com/zitadel/oidc/v3/example/server/storage"
	"github.com/zitadel/oidc/v3/pkg/op"

	"github.com/weir-lb/weir/cluster-test/harness"
	"github.com/weir-lb/weir/examples/selfsigned"
	"github.com/weir-lb/weir/internal/testing/oidctest"
	"github.com/weir-lb/weir/internal/testing/process"
	"github.com/weir-lb/weir/internal/testing/program"
	"github.com/weir-lb/weir/internal/testing/testtier"
)

// browserSite is a cluster that a browser reaches as app.test, which is another site than the provider's 127.0.0.1.
type browserSite struct {
	*harness.Cluster
	keyPair  selfsigned.KeyPair
	certPath string   // without the extension
	tlsAddrs []string // by node
	port     int      // of the front proxy
}

func newBrowserSite(t *testing.T) *browserSite {
	t.Helper()
	dir := t.TempDir()
	s := &browserSite{Cluster: harness.NewCluster(t, 3), certPath: filepath.Join(dir, "tls")}
	var err error
	s.keyPair, err = selfsigned.Generate(selfsigned.ECDSA, "127.0.0.1")
	if err == nil {
		err = s.keyPair.Write(dir, "tls")
	}
	if err != nil {
		t.Fatal(err)
	}
	for range s.Nodes {
		s.tlsAddrs = append(s.tlsAddrs, harness.FreeAddress(t))
	}
	s.startFrontProxy()
	return s
}

// startFrontProxy gives the nodes one address, because a session is valid at only one. It sends each request to the next node.
func (s *browserSite) startFrontProxy() {
	var turn atomic.Int64
	front := httptest.NewUnstartedServer(&httputil.ReverseProxy{
		Rewrite: func(r *httputil.ProxyRequest) {
			r.Out.URL.Scheme = "https"
			r.Out.URL.Host = s.tlsAddrs[int(turn.Add(1))%len(s.tlsAddrs)]
		},
		Transport: &http.Transport{TLSClientConfig: &tls.Config{InsecureSkipVerify: true}, ForceAttemptHTTP2: true},
		ErrorLog:  log.New(io.Discard, "", 0), // the browser cancels requests
	})
	front.EnableHTTP2 = true
	front.StartTLS()
	s.T.Cleanup(func() {
		front.CloseClientConnections()
		front.Close()
	})
	s.port = front.Listener.Addr().(*net.TCPAddr).Port
}

func (s *browserSite) url(path string) string { return fmt.Sprint("https://app.test:", s.port, path) }

func (s *browserSite) start(issuer, directives string) {
	for i, n := range s.Nodes {
		n.HTTP = fmt.Sprintf(`oidc_provider idp { issuer %s; client_id %s; client_secret %q; ssl_trusted_certificate %s.crt;
				redirect_uri %s; logout_uri /logout; backchannel_logout_uri /backchannel; userinfo on; %s }
			map $oidc_claim_groups $role { ~(^|,)oncall(,|$) operator; }
			upstream app { zone app 64k; server 127.0.0.1:9; }
			server { listen %s; listen %s ssl; http2 on; ssl_certificate %[4]s.crt; ssl_certificate_key %[4]s.key;
				auth_oidc idp; default_type text/html;
				location / { try_files /none @show; }
				location @show { return 200 "<p id=user>$oidc_claim_email at $request_uri</p><p id=token>$oidc_access_token</p>"; }
				location = /bye { return 200 goodbye; }
				location = /dashboard { dashboard; }
				location /api { api role=$role; } }`,
			issuer, oidctest.ClientID, oidctest.ClientSecret, s.certPath, s.url("/oidc_callback"), directives, n.Addr, s.tlsAddrs[i])
		n.WriteConf()
	}
	s.Start()
}

func (w window) navigate(url string) {
	w.t.Helper()
	if err := chromedp.Do(w.ctx, chromedp.Navigate(url)); err != nil {
		w.t.Fatal(err)
	}
}

// checkSession checks that the page's requests stay logged in on all nodes through two refreshes.
func (s *browserSite) checkSession(w window, email string) {
	s.T.Helper()
	w.awaitText("#user", email+" at /start?a=1")
	w.awaitTrue("document.cookie === ''") // HttpOnly
	tokens := map[string]bool{}
	s.Await("two refreshes", func() error {
		w.navigate(s.url("/page"))
		w.awaitText("#user", email+" at /page")
		token, err := chromedp.Run(w.ctx, chromedp.Evaluate[string]("document.querySelector('#token').innerText"))
		tokens[token] = true
		if len(tokens) < 3 {
			return fmt.Errorf("%d tokens (%v)", len(tokens), err)
		}
		return err
	})
}

// awaitFetchStatus waits until a script's request to the site gets a status.
func (w window) awaitFetchStatus(status int) {
	w.t.Helper()
	w.awaitTrue(fmt.Sprintf("(fetch('/data').then((r) => { window.lastStatus = r.status; }), window.lastStatus === %d)", status))
}

func startNodeProvider(t *testing.T, s *browserSite) (issuer string, output func() string) {
	t.Helper()
	dir := filepath.Join(harness.RepoRoot, "cluster-test/provider")
	program.RequireNodeModules(t, dir)
	addr := harness.FreeAddress(t)
	client, err := json.Marshal(map[string]any{
		"client_id": oidctest.ClientID, "client_secret": oidctest.ClientSecret, "redirect_uris": []string{s.url("/oidc_callback")},
		"post_logout_redirect_uris": []string{s.url("/bye")}, "backchannel_logout_uri": "http://" + s.Nodes[0].Addr + "/backchannel",
		"backchannel_logout_session_required": true,
	})
	if err != nil {
		t.Fatal(err)
	}
	logFile := filepath.Join(t.TempDir(), "output")
	p, err := process.Start(process.Options{
		Name: "oidc-provider", Program: program.Require(t, "node"), LogFile: logFile,
		Args: []string{filepath.Join(dir, "server.js"), "https://" + addr, s.certPath, string(client)},
	})
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { p.Stop(syscall.SIGKILL, harness.Timeout) })
	if err := p.AwaitReady(t.Context(), harness.Timeout, func() error { return harness.ProbeTCP(addr) }); err != nil {
		t.Fatal(err)
	}
	return "https://" + addr, func() string {
		text, _ := os.ReadFile(logFile) // the checks of an empty text fail
		return string(text)
	}
}

func logInAtNodeProvider(w window) {
	w.t.Helper()
	w.fill("[name=login]", "ann")
	w.fill("[name=password]", "any")
	w.click("button", "Sign-in")
	w.click("button", "Continue")
}

func TestOIDCWithNodeProvider(t *testing.T) {
	testtier.Slow(t)
	t.Parallel()
	open := openBrowser(t)
	s := newBrowserSite(t)
	issuer, output := startNodeProvider(t, s)
	s.start(issuer, "scope email profile; post_logout_uri /bye; logout_token_hint on;")

	w := open(s.url("/start?a=1"), 1440, 900)
	w.click("a", "[ Cancel ]")
	w.awaitText("body", "access_denied")
	w.checkPage("login-failed")
	w.click("a", "Try again")
	logInAtNodeProvider(w)
	s.checkSession(w, "ann@example.com")

	dashboard := open(s.url("/dashboard"), 1440, 900)
	dashboard.awaitText("#account", "ann@example.com")
	dashboard.follow("Upstreams", "app")
	dashboard.click("main button", "Edit")
	dashboard.choose("down")
	dashboard.click("dialog button", "Save")
	dashboard.awaitText(".toast", "down")
	dashboard.checkPage("oidc-account")
	s.Nodes[0].AwaitOutput(`ann@example.com.*server\.`, "audit")
	dashboard.click("#account button", "Sign out")
	dashboard.click("button", "Yes, sign me out")
	dashboard.awaitText("body", "goodbye")
	w.awaitFetchStatus(http.StatusUnauthorized)

	dashboard.navigate(s.url("/dashboard"))
	logInAtNodeProvider(dashboard)
	dashboard.awaitText("#account", "operator")
	w.navigate(issuer + "/session/end") // only the back channel tells weir
	w.click("button", "Yes, sign me out")
	dashboard.awaitText("h2", "Your session has ended")
	dashboard.checkPage("oidc-ended")
	if text := output(); !strings.Contains(text, "granted refresh_token") || strings.Contains(text, "logout failed") || strings.Contains(text, "already used") {
		t.Errorf("the provider's output:\n%s", text)
	}
}

// zitadelStorage makes the access tokens of zitadel's example provider seem short-lived, and counts the ended sessions.
type zitadelStorage struct {
	*storage.Storage
	logouts atomic.Int64
}

func (s *zitadelStorage) CreateAccessAndRefreshTokens(ctx context.Context, r op.TokenRequest, current string) (access, refresh string, _ time.Time, err error) {
	access, refresh, _, err = s.Storage.CreateAccessAndRefreshTokens(ctx, r, current)
	return access, refresh, time.Now().Add(3 * time.Second), err
}

func (s *zitadelStorage) TerminateSession(ctx context.Context, user, client string) error {
	if user != "" {
		s.logouts.Add(1)
	}
	return s.Storage.TerminateSession(ctx, user, client)
}

func TestOIDCWithZitadel(t *testing.T) {
	testtier.Slow(t)
	t.Parallel()
	open := openBrowser(t)
	s := newBrowserSite(t)
	certificate, err := tls.X509KeyPair(s.keyPair.Certificate, s.keyPair.Key)
	if err != nil {
		t.Fatal(err)
	}
	server := httptest.NewUnstartedServer(nil)
	issuer := "https://" + server.Listener.Addr().String()
	clients := map[string]*storage.Client{oidctest.ClientID: storage.WebClient(oidctest.ClientID, oidctest.ClientSecret, s.url("/oidc_callback"))}
	users := &zitadelStorage{Storage: storage.NewStorageWithClients(storage.NewUserStore(issuer), clients)}
	server.Config.Handler = exampleop.SetupServer(issuer, users, nil, false)
	server.TLS = &tls.Config{Certificates: []tls.Certificate{certificate}}
	server.StartTLS()
	t.Cleanup(server.Close)
	s.start(issuer, "scope email offline_access; logout_token_hint on;")

	w := open(s.url("/start?a=1"), 1440, 900)
	w.fill("[name=username]", "test-user2")
	w.fill("[name=password]", "verysecure")
	w.click("button", "Login")
	s.checkSession(w, "test-user2@zitadel.ch")
	w.navigate(s.url("/dashboard"))
	w.awaitText("h1", "Access denied") // the user has no role
	w.navigate(s.url("/logout"))
	w.awaitText("body", "signed out successfully")
	w.navigate(s.url("/"))
	w.awaitText("label", "Username")
	if n := users.logouts.Load(); n != 1 {
		t.Errorf("the provider has ended %d sessions", n)
	}
}
