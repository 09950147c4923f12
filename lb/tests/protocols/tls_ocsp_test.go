package protocols

import (
	"crypto/tls"
	"encoding/base64"
	"net/http"
	"net/http/httptest"
	"net/url"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"

	"github.com/weir-lb/weir/internal/testing/fixture"
	"github.com/weir-lb/weir/internal/testing/loopback"
	"github.com/weir-lb/weir/internal/testing/program"
	"github.com/weir-lb/weir/internal/testing/testtier"
	"github.com/weir-lb/weir/lb/lbtest"
)

// answerOCSP has OpenSSL answer an OCSP request for the certificates in certs/, of which "revoked" is revoked.
func answerOCSP(t *testing.T, b *lbtest.Balancer, query []byte) []byte {
	t.Helper()
	openssl := program.Require(t, "openssl")
	certs := filepath.Join(b.Dir, "certs")
	index := ""
	for _, name := range []string{"server", "client", "revoked"} {
		out, err := exec.Command(openssl, "x509", "-in", filepath.Join(certs, name+".crt"), "-noout", "-serial").Output()
		if err != nil {
			t.Error(err)
		}
		state := "V\t301231000000Z\t"
		if name == "revoked" {
			state = "R\t301231000000Z\t200101000000Z"
		}
		index += state + "\t" + strings.TrimSpace(strings.TrimPrefix(string(out), "serial=")) + "\tunknown\t/CN=" + name + "\n"
	}
	dir := t.TempDir()
	files := [3]string{filepath.Join(dir, "index"), filepath.Join(dir, "question"), filepath.Join(dir, "answer")}
	for i, text := range []string{index, string(query)} {
		if err := os.WriteFile(files[i], []byte(text), 0o644); err != nil {
			t.Error(err)
		}
	}
	ca := filepath.Join(certs, "ca")
	out, err := exec.Command(openssl, "ocsp", "-index", files[0], "-CA", ca+".crt", "-rsigner", ca+".crt", "-rkey", ca+".key",
		"-reqin", files[1], "-respout", files[2], "-nmin", "60").CombinedOutput()
	if err != nil {
		t.Errorf("%v: %s", err, out)
	}
	answer, err := os.ReadFile(files[2])
	if err != nil {
		t.Error(err)
	}
	return answer
}

// startResponder starts an OCSP responder and returns its URL.
func startResponder(t *testing.T, b *lbtest.Balancer) string {
	s := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		path, err := url.PathUnescape(r.URL.EscapedPath())
		query, err2 := base64.StdEncoding.DecodeString(strings.TrimPrefix(path, "/"))
		if err != nil || err2 != nil {
			t.Error(path, err, err2)
			return
		}
		w.Header().Set("Content-Type", "application/ocsp-response")
		w.Write(answerOCSP(t, b, query))
	}))
	t.Cleanup(s.Close)
	return s.URL
}

// TestStapling checks that handshakes do not wait for the OCSP response, and include it once available.
// The test is not parallel: until its exec, a child process would keep open the sockets that other tests close.
func TestStapling(t *testing.T) {
	b := lbtest.New(t)
	fixture.WritePKI(t, b)
	const server = "events {} http { server { listen 127.0.0.1:8443 ssl; ssl_certificate certs/server.crt; ssl_certificate_key certs/server.key;" +
		"ssl_stapling on; ssl_stapling_verify on; ssl_trusted_certificate certs/ca.crt; "
	if _, err := b.Reload(server + "ssl_stapling_responder " + startResponder(t, b) + "/; } }"); err != nil {
		t.Fatal(err)
	}
	stapled := func() []byte {
		c, err := b.Dial("127.0.0.1:8443").TLS(&tls.Config{InsecureSkipVerify: true})
		if err != nil {
			t.Fatal(err)
		}
		return c.Conn.(*tls.Conn).ConnectionState().OCSPResponse
	}
	var response []byte
	lbtest.Await(t, func() bool { response = stapled(); return response != nil }, func() string { return "nothing is stapled: " + b.Errors.String() })
	file := b.Write("staple.der", string(response))
	output, err := exec.Command("openssl", "ocsp", "-respin", file, "-noverify", "-resp_text").Output()
	if err != nil || !strings.Contains(string(output), "Cert Status: good") {
		t.Errorf("%s %v", output, err)
	}
	for _, c := range []struct{ more, log string }{
		{"ssl_stapling_file staple.der; } }", ""},
		{"} }", "\"ssl_stapling\" ignored, no OCSP responder URL in the certificate"},
	} {
		if _, err := b.Reload(server + c.more); err != nil {
			t.Fatal(err)
		}
		if got := stapled(); (string(got) == string(response)) != (c.log == "") {
			t.Errorf("%s: %d bytes stapled", c.more, len(got))
		}
		if !strings.Contains(b.Errors.String(), c.log) {
			t.Errorf("%s: %s", c.more, b.Errors)
		}
	}
	b.Write("wrong.der", "wrong")
	if _, err := b.Reload(server + "ssl_stapling_file wrong.der; } }"); err == nil || !strings.Contains(err.Error(), "wrong.der\": ") {
		t.Error(err)
	}
}

// TestOCSPOfClients checks that a client is rejected, as in nginx, unless the responder reports its certificate as
// good.
// The test is not parallel: until its exec, a child process would keep open the sockets that other tests close.
func TestOCSPOfClients(t *testing.T) {
	testtier.Slow(t)
	program.Require(t, "nginx")
	b := lbtest.New(t)
	other := lbtest.New(t)
	fixture.WritePKI(t, b)
	if err := os.CopyFS(filepath.Join(other.Dir, "certs"), os.DirFS(filepath.Join(b.Dir, "certs"))); err != nil {
		t.Fatal(err)
	}
	unreachable := "http://" + loopback.FreeAddr(t).String()
	for _, c := range []struct{ responder, settings string }{
		{startResponder(t, b), "ssl_ocsp on; ssl_ocsp_cache shared:a:1m;"},
		{startResponder(t, b), "ssl_ocsp leaf;"},
		{unreachable, "ssl_ocsp on;"},
		{unreachable, "ssl_ocsp off;"},
	} {
		conf := "events {}\nhttp {\nserver { listen 127.0.0.1:8080; } server { listen 127.0.0.1:8443 ssl; " +
			"ssl_certificate certs/server.crt; ssl_certificate_key certs/server.key;" +
			"ssl_protocols TLSv1.2; ssl_client_certificate certs/ca.crt; ssl_verify_client on; ssl_ocsp_responder " + c.responder + "; " + c.settings +
			"error_page 495 =200 /told; location / { return 200 \"$ssl_client_verify\"; } } }"
		if _, err := b.Reload(conf); err != nil {
			t.Fatal(err)
		}
		theirs := fixture.StartNginx(t, other.Dir, conf)
		for _, name := range []string{"client", "revoked", "revoked", "other"} {
			pair, err := tls.LoadX509KeyPair(filepath.Join(b.Dir, "certs", name+".crt"), filepath.Join(b.Dir, "certs", name+".key"))
			if err != nil {
				t.Fatal(err)
			}
			send := func(s fixture.Proxy) string {
				c, err := s.Dial("127.0.0.1:8443").TLS(&tls.Config{
					InsecureSkipVerify: true,
					Certificates:       []tls.Certificate{pair},
					MaxVersion:         tls.VersionTLS12,
				})
				if err != nil {
					return err.Error()
				}
				r := c.Do("GET / HTTP/1.1\nHost: a")
				return r.Line + " " + r.Body
			}
			if got, want := send(fixture.Weir{Balancer: b}), send(theirs); got != want || len(got) < 20 {
				t.Errorf("%s, %s %s: %q, nginx %q", name, c.settings, c.responder, got, want)
			}
		}
	}
}
