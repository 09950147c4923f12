package management

import (
	"bytes"
	"crypto/rsa"
	"crypto/tls"
	"crypto/x509"
	"encoding/base64"
	"encoding/pem"
	"fmt"
	"net/http"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"sync/atomic"
	"syscall"
	"testing"
	"time"

	"github.com/weir-lb/weir/cluster-test/harness"
	"github.com/weir-lb/weir/config"
	"github.com/weir-lb/weir/examples/selfsigned"
	"github.com/weir-lb/weir/internal/testing/loopback"
	"github.com/weir-lb/weir/internal/testing/process"
	"github.com/weir-lb/weir/internal/testing/program"
	"github.com/weir-lb/weir/internal/testing/testbuild"
	"github.com/weir-lb/weir/internal/testing/testtier"
)

const plainServer = "server { listen LISTEN; if ($arg_a) { return 204; } return 200 plain; } "

// startACMENode starts a single node, and reloads it with conf once the CA validates at its ports.
func startACMENode(t *testing.T, ca *testCA, tlsAddr, conf string) *harness.Weir {
	t.Helper()
	w := harness.StartWeir(t, plainServer)
	ca.httpTargets.set(w.Addr)
	ca.tlsTargets.set(tlsAddr)
	w.Reload(conf)
	return w
}

// TestACMEIssuerSettings runs a configuration for nginx's ACME module, with every setting of an issuer.
func TestACMEIssuerSettings(t *testing.T) {
	testtier.Slow(t)
	t.Parallel()
	macKey := base64.RawURLEncoding.EncodeToString([]byte("a MAC key of 256 bits or more, for HS256"))
	ca := startCA(t, map[string]any{
		"externalAccountBindingRequired": true, "externalAccountMACKeys": map[string]string{"kid": macKey},
		"profiles": map[string]any{"default": map[string]any{}, "day": map[string]any{"validityPeriod": 86400, "promoteCN": true}},
	})
	e := ca.newEndpoint(t)
	addr := harness.FreeAddress(t)
	streamAddr := harness.FreeAddress(t)
	alternate := ca.root(1)
	ca.roots.AddCert(alternate)
	eab := "external_account_key kid " + ca.writeFile("eab", []byte("\ufeff"+macKey+"\r\n")) + "; "
	const variables = "ssl_certificate $acme_certificate; ssl_certificate_key $acme_certificate_key; ssl_certificate_cache max=2;"
	w := startACMENode(t, ca, addr, plainServer+"acme_shared_zone zone=acme:1M; "+
		e.issuer("full", eab+"contact admin@example.com; account_key ecdsa:384; profile day require; common_name_in_csr on; "+
			"preferred_chain '"+alternate.Subject.CommonName+"';")+
		e.issuer("alpn", eab+"challenge tls-alpn; profile unknown; account_key "+ca.writeFile("account.key", harness.NewKeyPair(t).Key)+";")+
		e.issuer("unbound", "")+e.issuer("strict", eab+"account_key rsa; profile unknown require;")+
		"map $acme_certificate $indirect { default $acme_certificate; } "+
		"server { listen "+addr+" ssl; server_name .full.test; acme_certificate full key=rsa; "+variables+" } "+
		"server { listen "+addr+" ssl; server_name map.test; acme_certificate full; ssl_certificate $indirect; ssl_certificate_key $acme_certificate_key; } "+
		autoServer(addr, "unbound.test", "unbound")+autoServer(addr, "strict.test", "strict")+
		"} stream { server { listen "+streamAddr+" ssl; acme_certificate alpn stream.test 127.0.0.1; ssl_certificate auto; return ok; }")

	leaf := ca.awaitCertificate(w, addr, "www.full.test", nil)
	if _, isRSA := leaf.PublicKey.(*rsa.PublicKey); !isRSA || leaf.NotAfter.Sub(leaf.NotBefore) > 24*time.Hour {
		t.Errorf("got a %v key, valid until %v; want RSA and one day", leaf.PublicKeyAlgorithm, leaf.NotAfter)
	}
	if chain, err := ca.handshake(addr, "full.test"); err != nil || !chain[len(chain)-1].Equal(alternate) {
		t.Errorf("the preferred chain is not served: %v", err)
	}
	ca.awaitCertificate(w, addr, "map.test", nil)
	ca.awaitCertificate(w, streamAddr, "stream.test", nil)
	ca.awaitCertificate(w, streamAddr, "127.0.0.1", nil)
	w.AwaitLog(`alpn does not offer the profile "unknown"; using the CA's default profile`)
	w.AwaitLog(`strict: the CA does not offer the profile "unknown"; change "profile"`)
	w.AwaitLog(`unbound: the CA requires external account binding; add "external_account_key"`)
	if got := w.Get("/.well-known/acme-challenge/other") + w.Get("/?a=1"); got != "plain204" {
		t.Errorf("other requests are routed differently: %s", got)
	}
}

// TestACMESingleNode runs the binary without a data directive, and as another user if possible. Only an operator's
// request may cause a second order.
func TestACMESingleNode(t *testing.T) {
	testtier.Slow(t)
	t.Parallel()
	ca := startCA(t, nil)
	addr := harness.FreeAddress(t)
	e := ca.newEndpoint(t)
	b := &harness.WeirProcess{Dir: program.PublicTempDir(t), Addr: harness.FreeAddress(t)}
	main := "error_log error.log notice; pid weir.pid; "
	accountKey := filepath.Join(b.Dir, "account.key")
	if err := os.WriteFile(accountKey, harness.NewKeyPair(t).Key, 0o600); err != nil {
		t.Fatal(err)
	}
	ca.tlsTargets.set(addr)
	b.ReplaceConf(t, main+"http { access_log off; client_body_temp_path temp; proxy_temp_path temp; "+
		e.issuer("ca", "challenge tls-alpn; account_key account.key;")+
		"server { listen "+b.Addr+"; } "+autoServer(addr, "single.test", "")+"}")
	var leaf *x509.Certificate
	awaitCertificate := func(isNew bool) {
		t.Helper()
		if err := harness.WaitFor(t.Context(), func() error {
			chain, err := ca.handshake(addr, "single.test")
			if err == nil && chain[0].Equal(leaf) == isNew {
				return fmt.Errorf("want a new certificate: %v", isNew)
			} else if err == nil {
				leaf = chain[0]
			}
			return err
		}); err != nil {
			t.Fatalf("%v%s", err, process.LastLines(filepath.Join(b.Dir, "error.log"), 20))
		}
	}
	b.Start(t)
	awaitCertificate(true)
	b.Stop(syscall.SIGQUIT, harness.Timeout)
	b.Start(t)
	awaitCertificate(false)
	if err := harness.WaitFor(t.Context(), func() error { // the control socket opens after the ports
		if out, err := exec.Command(testbuild.Weir(t), "cert", "renew", "single.test", "-p", b.Dir, "-c", b.ConfPath()).CombinedOutput(); err != nil {
			return fmt.Errorf("weir cert renew: %w: %s", err, out)
		}
		return nil
	}); err != nil {
		t.Fatal(err)
	}
	awaitCertificate(true)
	e.checkOrders(t, 2)
}

// respondWithProblem returns a fault that answers a path with a problem document.
func respondWithProblem(path string, status int, problemType string, requests *atomic.Int32) caFault {
	return func(w http.ResponseWriter, r *http.Request, ca http.Handler) {
		if r.URL.Path != path {
			ca.ServeHTTP(w, r)
			return
		}
		requests.Add(1)
		w.Header().Set("Content-Type", "application/problem+json")
		w.Header().Set("Retry-After", "7200")
		w.WriteHeader(status)
		fmt.Fprintf(w, `{"type": "urn:ietf:params:acme:error:%s", "detail": "line one\nline two"}`, problemType)
	}
}

// replaceCertificate returns a fault that delivers a self-signed certificate for name.
func replaceCertificate(t *testing.T, name string) caFault {
	pair, err := selfsigned.Generate(selfsigned.ECDSA, name)
	if err != nil {
		t.Fatal(err)
	}
	return editResponse("/", func(h http.Header, body []byte) []byte {
		h.Del("Link")
		if strings.HasPrefix(h.Get("Content-Type"), "application/pem") {
			return pair.Certificate
		}
		return bytes.Replace(body, []byte("renewalInfo"), []byte("noRenewalInfo"), 1)
	})
}

// TestACMEFailures gives each server another problem. Each must be explained, and none may affect the healthy server.
func TestACMEFailures(t *testing.T) {
	testtier.Slow(t)
	t.Parallel()
	ca := startCA(t, map[string]any{"domainBlocklist": []string{"blocked.test"}})
	addr := harness.FreeAddress(t)
	closedCA := startCA(t, nil)
	healthy := ca.newEndpoint(t)
	down := loopback.RefusingAddr(t).String()
	var limited atomic.Int32
	withFault := func(name string, f caFault) string {
		e := ca.newEndpoint(t)
		e.setFault(f)
		return e.issuer(name, "challenge http;")
	}
	hang := func(_ http.ResponseWriter, r *http.Request, _ http.Handler) { <-r.Context().Done() }
	wrongClock := editResponse("/", func(h http.Header, body []byte) []byte {
		h.Set("Date", time.Now().Add(-72*time.Hour).UTC().Format(http.TimeFormat))
		return body
	})
	cases := []struct{ name, issuer, want string }{
		{"down", "acme_issuer down { uri https://" + down + "/dir; } ", "down: cannot reach the CA: "},
		{"slow", withFault("slow", hang), ""},
		{"broken", withFault("broken", respondWithProblem(directoryPath, 503, "serverInternal", new(atomic.Int32))), "broken: the CA is unavailable: "},
		{"limited", withFault("limited", respondWithProblem(newOrderPath, 429, "rateLimited", &limited)),
			"limited: the CA's rate limit is exceeded: line one line two"},
		{"names", withFault("names", replaceCertificate(t, "other.test")),
			"names: the CA returned an unusable certificate: the certificate is for other names than those ordered: other.test"},
		{"key", withFault("key", replaceCertificate(t, "key.test")), "key: the CA returned an unusable certificate: the certificate is for another key"},
		{"clock", withFault("clock", wrongClock), "clock: this node's clock differs from the CA's by 72h0m0s; synchronize it"},
		{"closed", closedCA.newEndpoint(t).issuer("closed", "challenge http;"), "check that closed.test points to weir and that port 80 is open"},
		{"nowhere", withFault("nowhere", nil), "http-01 validation of nowhere.test failed: "},
		{"blocked", withFault("blocked", nil), `(rejectedIdentifier); remove that name from "server_name"`},
		{"untrusted", "acme_issuer untrusted { uri " + healthy.URL + "/dir; } ", "untrusted: cannot verify the CA's TLS certificate: "},
		{"terms", strings.Replace(withFault("terms", nil), "accept_terms_of_service;", "", 1), `and add "accept_terms_of_service" to the issuer`},
	}
	conf := plainServer + healthy.issuer("healthy", "challenge http;") + "acme_issuer primary { uri https://" + down + "/dir; fallback healthy; } " +
		autoServer(addr, "fallback.test", "primary")
	for _, c := range cases {
		conf += c.issuer + autoServer(addr, c.name+".test", c.name)
	}
	w := startACMENode(t, ca, addr, conf+autoServer(addr, "healthy.test", ""))
	ca.awaitCertificate(w, addr, "healthy.test", nil)
	ca.awaitCertificate(w, addr, "fallback.test", nil)
	for _, c := range cases {
		w.AwaitLog(c.want)
	}

	// A reload retries only the issuer whose settings have changed. An added name that fails leaves the others working.
	conf = strings.Replace(conf, "acme_issuer terms {", "acme_issuer terms { accept_terms_of_service;", 1)
	w.Reload(conf + autoServer(addr, "healthy.test nowhere2.test", ""))
	ca.awaitCertificate(w, addr, "terms.test", nil)
	w.AwaitLog("validation of nowhere2.test failed")
	if _, err := ca.handshake(addr, "healthy.test"); err != nil {
		t.Error(err)
	}
	if n := limited.Load(); n != 1 {
		t.Errorf("%d orders were sent to a CA that has asked to wait, want 1", n)
	}
}

// TestACMERenewal checks that a short-lived certificate is renewed with a reference to the one it replaces, and that it
// stays in use while the CA fails.
func TestACMERenewal(t *testing.T) {
	testtier.Slow(t)
	t.Parallel()
	ca := startCA(t, map[string]any{"profiles": map[string]any{"default": map[string]any{"validityPeriod": 10}}})
	addr := harness.FreeAddress(t)
	e := ca.newEndpoint(t)
	var replacing atomic.Int32
	e.setFault(func(w http.ResponseWriter, r *http.Request, ca http.Handler) {
		if _, payload := signedRequest(r); strings.Contains(payload, `"replaces"`) && replacing.Add(1) == 1 {
			w.WriteHeader(http.StatusTooManyRequests)
			return
		}
		ca.ServeHTTP(w, r)
	})
	w := startACMENode(t, ca, addr, plainServer+e.issuer("ca", "")+autoServer(addr, "short.test", ""))
	first := ca.awaitCertificate(w, addr, "short.test", nil)
	w.AwaitLog("the CA's rate limit is exceeded")
	conn, err := tls.Dial("tcp", addr, &tls.Config{ServerName: "short.test", InsecureSkipVerify: true}) //nolint:gosec // it may expire on a busy machine
	if err != nil {
		t.Fatalf("no certificate after a failed renewal: %v", err)
	}
	conn.Close()
	ca.awaitCertificate(w, addr, "short.test", first)
	if n := replacing.Load(); n < 2 {
		t.Errorf(`%d orders had "replaces", want the failed one and its retry`, n)
	}
}

// TestACMEDocumentedSites runs the sites of the README and of the certificates guide. An issuer is added, which takes
// the place of Let's Encrypt.
func TestACMEDocumentedSites(t *testing.T) {
	testtier.Slow(t)
	t.Parallel()
	ca := startCA(t, nil)
	backend, _ := harness.StartGuideBackend(t, "app")
	for _, page := range []string{"README.md", "docs/guides/certificates.md"} {
		var conf string
		for _, b := range harness.CodeBlocks(t, page, "") {
			if _, block, _ := strings.Cut(b.Text, "http {"); conf == "" && strings.Contains(block, "ssl_certificate auto;") {
				conf = strings.TrimSuffix(strings.TrimSpace(block), "}")
			}
		}
		e := ca.newEndpoint(t)
		addr := harness.FreeAddress(t)
		conf = e.issuer("pebble", "") + strings.NewReplacer("listen 80;", "listen LISTEN;", "listen 443 ssl;", "listen "+addr+" ssl;",
			"127.0.0.1:8099", harness.FreeAddress(t),
			"192.168.33.11:8080", backend, "192.168.33.12:8080", backend, "127.0.0.1:3000", backend).Replace(conf)
		cfg, err := harness.LoadConfig(strings.ReplaceAll(conf, "LISTEN", "80"))
		if err != nil || strings.Contains(conf, "192.168.") || len(cfg.ACMEIssuers()) != 1 || cfg.ACMEIssuers()[0].URI == config.LetsEncryptURI {
			t.Fatalf("%s: the site must use only the test's CA and backend: %v\n%s", page, err, conf)
		}
		w := startACMENode(t, ca, addr, conf)
		ca.awaitCertificate(w, addr, "example.com", nil)
		if status, h, _ := w.RoundTrip("/a?b"); status != http.StatusMovedPermanently || h.Get("Location") != "https://example.com/a?b" {
			t.Errorf("%s: HTTP responds with %d and %v, want a redirect to HTTPS", page, status, h)
		}
		out, err := exec.Command(program.Require(t, "curl"), "-sS", "--noproxy", "*", "--cacert", ca.writeFile("root.crt", encodeCertificate(ca.root(0))),
			"--connect-to", "example.com:443:"+addr, "https://example.com/headers").CombinedOutput()
		if want := "example.com [127.0.0.1] [https] "; err != nil || !strings.HasPrefix(string(out), want) {
			t.Errorf("%s: the backend received %q, want %q; %v", page, out, want, err)
		}
	}
}

func encodeCertificate(c *x509.Certificate) []byte {
	return pem.EncodeToMemory(&pem.Block{Type: "CERTIFICATE", Bytes: c.Raw})
}
