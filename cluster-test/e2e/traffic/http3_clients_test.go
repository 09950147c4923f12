package traffic

import (
	"bytes"
	"context"
	"crypto/sha256"
	"crypto/x509"
	"encoding/base64"
	"encoding/pem"
	"fmt"
	"io"
	"net"
	"net/http"
	"net/http/httptest"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"

	"github.com/weir-lb/weir/cluster-test/harness"
	"github.com/weir-lb/weir/examples/selfsigned"
	"github.com/weir-lb/weir/internal/testing/program"
	"github.com/weir-lb/weir/internal/testing/testtier"
)

// http3Site is weir with HTTP/2, HTTP/3 and an Alt-Svc header, in front of a small application.
type http3Site struct {
	*backendSet
	port    string
	keyHash string // of the certificate's public key, as Chromium wants it
}

func startHTTP3Site(t *testing.T) *http3Site {
	t.Helper()
	backend := httptest.NewServer(http3Application())
	t.Cleanup(backend.Close)
	s := &http3Site{backendSet: &backendSet{WeirProcess: &harness.WeirProcess{Dir: t.TempDir(), Addr: harness.FreeAddress(t)}, t: t}}
	_, s.port, _ = net.SplitHostPort(s.Addr)
	pair, err := selfsigned.Generate(selfsigned.ECDSA, "localhost")
	if err == nil {
		err = pair.Write(s.Dir, "localhost")
	}
	if err != nil {
		t.Fatal(err)
	}
	block, _ := pem.Decode(pair.Certificate)
	leaf, err := x509.ParseCertificate(block.Bytes)
	if err != nil {
		t.Fatal(err)
	}
	hash := sha256.Sum256(leaf.RawSubjectPublicKeyInfo)
	s.keyHash = base64.StdEncoding.EncodeToString(hash[:])
	s.ReplaceConf(t, program.KeepRoot()+fmt.Sprintf(`error_log error.log info; pid weir.pid; events {}
		http { log_format protocol '$request $status'; access_log access.log protocol;
			server { listen %[1]s ssl; listen %[1]s quic; http2 on; ssl_early_data on;
				ssl_certificate localhost.crt; ssl_certificate_key localhost.key;
				add_header Alt-Svc 'h3=":%[2]s"; ma=86400'; client_max_body_size 4m;
				location / { proxy_pass %[3]s; }
				location /refused { client_max_body_size 1k; proxy_pass %[3]s; } } }`, s.Addr, s.port, backend.URL))
	s.Start(t)
	return s
}

func http3Application() http.Handler {
	mux := http.NewServeMux()
	next := make(chan struct{}, 1)
	mux.HandleFunc("/{$}", func(w http.ResponseWriter, _ *http.Request) {
		fmt.Fprint(w, `<!doctype html><title>page</title><script src="/script.js"></script>`)
	})
	mux.HandleFunc("/script.js", func(w http.ResponseWriter, _ *http.Request) { fmt.Fprint(w, `document.title += ' with script';`) })
	mux.HandleFunc("/large", func(w http.ResponseWriter, _ *http.Request) { _, _ = w.Write(harness.LargePage) })
	mux.HandleFunc("/upload", func(w http.ResponseWriter, r *http.Request) {
		body, _ := io.ReadAll(r.Body) // an incomplete body gives the wrong result
		fmt.Fprintf(w, "%s %d", r.Method, bytes.Count(body, []byte("x")))
	})
	mux.HandleFunc("/next", func(http.ResponseWriter, *http.Request) { next <- struct{}{} })
	mux.HandleFunc("/events", func(w http.ResponseWriter, r *http.Request) { // sends one event, and another for each /next
		w.Header().Set("Content-Type", "text/event-stream")
		for i := 1; ; i++ {
			fmt.Fprintf(w, "data: %d\n\n", i)
			w.(http.Flusher).Flush()
			select {
			case <-next:
			case <-r.Context().Done():
				return
			}
		}
	})
	return mux
}

// TestBrowserHTTP3 checks that Chromium finds HTTP/3 through Alt-Svc alone, and then uses it for everything.
func TestBrowserHTTP3(t *testing.T) {
	testtier.Slow(t)
	t.Parallel()
	program.Require(t, "chromium")
	s := startHTTP3Site(t)
	b := s.upgradeBrowser(t)
	got := b.eval(`(async () => {
		const post = (path) => fetch(path, { method: 'POST', body: 'x'.repeat(3000000) });
		const results = [await (await post('/upload')).text(), (await post('/refused')).status, (await (await fetch('/large')).text()).length];
		const events = new EventSource('/events');
		await new Promise((resolve, reject) => {
			events.onerror = reject;
			events.onmessage = (event) => {
				results.push(event.data);
				event.data === '3' ? resolve() : fetch('/next');
			};
		});
		events.close();
		return results.join();
	})()`)
	if want := "POST 3000000,413,1048576,1,2,3"; got != want {
		t.Errorf("got %q, want %q", got, want)
	}
	for _, line := range []string{"POST /upload HTTP/3.0 200", "POST /refused HTTP/3.0 413", "GET /large HTTP/3.0 200", "GET /events HTTP/3.0 200"} {
		awaitLogLine(t, s.backendSet, "access.log", line)
	}
}

// upgradeBrowser returns a browser that has loaded the page over HTTP/2 and then over HTTP/3. After a handshake that was
// too slow, Chromium avoids QUIC for minutes, so a busy machine may need another browser.
func (s *http3Site) upgradeBrowser(t *testing.T) *browser {
	t.Helper()
	for range 3 {
		// Chromium refuses QUIC with a private CA, except for hosts in origin-to-force-quic-on. The port differs, so that
		// this origin is not forced.
		b := startBrowser(t, "--ignore-certificate-errors-spki-list="+s.keyHash, "--origin-to-force-quic-on=localhost:1",
			"--host-resolver-rules=MAP localhost 127.0.0.1, MAP * ~NOTFOUND")
		for visit := range 30 {
			b.open("https://localhost:" + s.port + "/")
			got := b.eval(`performance.getEntriesByType('navigation')[0].nextHopProtocol + ' ' + document.title`)
			if visit > 0 && got == "h3 page with script" {
				return b
			}
			if got != "h2 page with script" {
				t.Fatalf("visit %d: %s", visit, got)
			}
		}
	}
	t.Fatal("Chromium stays on HTTP/2")
	return nil
}

// TestNgtcp2Client sends each kind of request with ngtcp2's example client.
func TestNgtcp2Client(t *testing.T) {
	testtier.Slow(t)
	t.Parallel()
	client := program.Require(t, "gtlsclient")
	s := startHTTP3Site(t)
	upload := filepath.Join(s.Dir, "upload")
	if err := os.WriteFile(upload, harness.LargePage, 0o600); err != nil {
		t.Fatal(err)
	}
	session := fmt.Sprintf("--session-file=%[1]s/session --tp-file=%[1]s/parameters", s.Dir)
	for i, c := range []struct{ options, path, logged, body string }{
		{"", "script.js", "GET 200", "document.title += ' with script';"},
		{"", "large", "GET 200", string(harness.LargePage)},
		{"", "missing", "GET 404", "404 page not found\n"},
		{"-m HEAD", "large", "HEAD 200", ""},
		{"-m POST -d " + upload, "upload", "POST 200", "POST 1048576"},
		{"-m PUT -d " + upload, "upload", "PUT 200", "PUT 1048576"},
		{"-m POST -d " + upload, "refused", "POST 413", "<html>"},
		{"-n 300", "upload", "GET 200", "GET 0"},
		{"--max-stream-data-bidi-local=4K --max-stream-window=4K", "large", "GET 200", string(harness.LargePage)},
		{session, "large", "GET 200", string(harness.LargePage)},
		{session, "large", "GET 200", string(harness.LargePage)}, // resumed, with early data
	} {
		downloads := t.TempDir()
		target := fmt.Sprintf("/%s?case=%d", c.path, i)
		ctx, cancel := context.WithTimeout(t.Context(), harness.Timeout)
		args := append(strings.Fields(c.options), "--quiet", "--exit-on-all-streams-close", "--handshake-timeout=30s", "--download="+downloads,
			"127.0.0.1", s.port, "https://localhost"+target)
		output, err := exec.CommandContext(ctx, client, args...).CombinedOutput()
		cancel()
		files, _ := filepath.Glob(filepath.Join(downloads, "*")) // fails only for an invalid pattern
		if err != nil || len(files) != 1 {
			t.Fatalf("%s %s: %v, %d files\n%s", c.options, target, err, len(files), output)
		}
		if body, err := os.ReadFile(files[0]); err != nil ||
			(string(body) != c.body && (c.body != "<html>" || !bytes.HasPrefix(body, []byte(c.body)))) {
			t.Errorf("%s %s: %d bytes, %.100q, %v\n%s", c.options, target, len(body), body, err, output)
		}
		method, status, _ := strings.Cut(c.logged, " ")
		awaitLogLine(t, s.backendSet, "access.log", method+" "+target+" HTTP/3.0 "+status)
	}
}
