package guides

import (
	"bytes"
	"crypto/tls"
	"crypto/x509"
	"errors"
	"io"
	"net/http"
	"net/http/httptest"
	"os"
	"os/exec"
	"path/filepath"
	"strconv"
	"strings"
	"syscall"
	"testing"

	"github.com/weir-lb/weir/cluster-test/harness"
	"github.com/weir-lb/weir/examples/selfsigned"
	"github.com/weir-lb/weir/internal/testing/process"
	"github.com/weir-lb/weir/internal/testing/program"
	"github.com/weir-lb/weir/internal/testing/testbuild"
	"github.com/weir-lb/weir/internal/testing/testtier"
)

// TestTLSGuide runs the first example of docs/guides/tls.md: started as root with a user directive, a root-only key, a
// 20 MB upload and a certificate renewal.
func TestTLSGuide(t *testing.T) {
	testtier.Slow(t)
	t.Parallel()
	program.RequireRoot(t)
	application := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		n, _ := io.Copy(io.Discard, r.Body)
		io.WriteString(w, strconv.FormatInt(n, 10)) //nolint:errcheck // the client sees it
	}))
	t.Cleanup(application.Close)
	page, err := os.ReadFile(filepath.Join(harness.RepoRoot, "docs", "guides", "tls.md"))
	if err != nil {
		t.Fatal(err)
	}
	_, site, _ := strings.Cut(string(page), "```nginx\n")
	site, _, _ = strings.Cut(site, "```")
	dir := t.TempDir()
	conf := filepath.Join(t.TempDir(), "weir.conf")
	address := harness.FreeAddress(t)
	site = "pid weir.pid;\nerror_log error.log;\n" + strings.NewReplacer(
		"127.0.0.1:3000", strings.TrimPrefix(application.URL, "http://"), "listen 80;", "listen "+harness.FreeAddress(t)+";",
		"listen 443 ssl;", "listen "+address+" ssl;", "/etc/weir/ssl", dir,
		"http {", "http { access_log off; client_body_temp_path body; proxy_temp_path proxy;").Replace(site)
	if err := errors.Join(os.WriteFile(conf, []byte(site), 0o644), os.Chmod(filepath.Dir(dir), 0o755)); err != nil {
		t.Fatal(err) // the user must be able to reach the temporary files
	}
	renew := func() *http.Client {
		pair, err := selfsigned.Generate(selfsigned.ECDSA, "example.com")
		if err == nil {
			err = errors.Join(pair.Write(dir, "new"), os.Chmod(filepath.Join(dir, "new.key"), 0o600),
				os.Rename(filepath.Join(dir, "new.key"), filepath.Join(dir, "privkey.pem")),
				os.Rename(filepath.Join(dir, "new.crt"), filepath.Join(dir, "fullchain.pem")))
		}
		if err != nil {
			t.Fatal(err)
		}
		return clientTrusting(t, filepath.Join(dir, "fullchain.pem"))
	}
	client := renew()
	weir, err := process.Start(process.Options{Name: "weir", Program: testbuild.Weir(t), Args: []string{"-c", conf}, LogFile: filepath.Join(dir, "output")})
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { weir.Stop(syscall.SIGTERM, harness.Timeout) })
	if err := weir.AwaitReady(t.Context(), harness.Timeout, func() error { return harness.ProbeTCP(address) }); err != nil {
		t.Fatal(err)
	}
	const size = 20_000_000
	for range 2 {
		response, err := client.Post("https://"+address, "image/png", bytes.NewReader(make([]byte, size)))
		if err != nil {
			t.Fatal(err)
		}
		if got, err := io.ReadAll(response.Body); string(got) != strconv.Itoa(size) || err != nil {
			t.Errorf("an upload: %s, %.100q, %v", response.Status, got, err)
		}
		response.Body.Close()
		client = renew()
		if out, err := exec.Command(testbuild.Weir(t), "-c", conf, "-s", "reload").CombinedOutput(); err != nil {
			t.Fatalf("%v: %s", err, out)
		}
	}
}

// clientTrusting returns a client that trusts only the given certificate.
func clientTrusting(t *testing.T, name string) *http.Client {
	t.Helper()
	pem, err := os.ReadFile(name)
	roots := x509.NewCertPool()
	if err != nil || !roots.AppendCertsFromPEM(pem) {
		t.Fatalf("%s: %v", name, err)
	}
	transport := &http.Transport{TLSClientConfig: &tls.Config{RootCAs: roots, ServerName: "example.com"}, ForceAttemptHTTP2: true}
	t.Cleanup(transport.CloseIdleConnections)
	return &http.Client{Transport: transport, Timeout: harness.Timeout}
}
