package protocols

import (
	"crypto/rand"
	"crypto/rsa"
	"crypto/tls"
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"syscall"
	"testing"

	"github.com/weir-lb/weir/internal/testing/fixture"
	"github.com/weir-lb/weir/lb/lbtest"
)

func commonName(s tls.ConnectionState) string {
	if len(s.PeerCertificates) == 0 {
		return ""
	}
	return s.PeerCertificates[0].Subject.CommonName
}

// With several certificates, each client gets one that it can verify.
func TestSeveralCertificates(t *testing.T) {
	t.Parallel()
	b := lbtest.New(t)
	key, err := rsa.GenerateKey(rand.Reader, 2048)
	if err != nil {
		t.Fatal(err)
	}
	fixture.WriteKeyPair(t, b, "rsa", key)
	fixture.WriteKeyPair(t, b, "ec", fixture.ECKey(t))
	fixture.Load(t, b, fixture.TLSSite("ssl_certificate rsa.crt; ssl_certificate_key rsa.key; ssl_certificate ec.crt; ssl_certificate_key ec.key;"))
	for _, c := range []struct {
		name, want string
		client     *tls.Config
	}{
		{"TLS 1.3", "ec", &tls.Config{}},
		{"RSA only", "rsa", &tls.Config{MaxVersion: tls.VersionTLS12, CipherSuites: []uint16{tls.TLS_ECDHE_RSA_WITH_AES_128_GCM_SHA256}}},
		{"ECDSA only", "ec", &tls.Config{MaxVersion: tls.VersionTLS12, CipherSuites: []uint16{tls.TLS_ECDHE_ECDSA_WITH_AES_128_GCM_SHA256}}},
	} {
		if state, _, err := fixture.TLSGet(t, b.Addr(fixture.TLSAddr), c.client); commonName(state) != c.want {
			t.Errorf("%s: got the certificate of %q, %v", c.name, commonName(state), err)
		}
	}
}

func TestCertificateByName(t *testing.T) {
	t.Parallel()
	b := lbtest.New(t)
	fixture.WriteKeyPair(t, b, "one", fixture.ECKey(t))
	fixture.WriteKeyPair(t, b, "two", fixture.ECKey(t))
	fixture.Load(t, b, fixture.TLSSite("ssl_certificate $ssl_server_name.crt; ssl_certificate_key "+b.Dir+"/$ssl_server_name.key;"))
	send := func(name string) string {
		t.Helper()
		state, body, err := fixture.TLSGet(t, b.Addr(fixture.TLSAddr), &tls.Config{ServerName: name})
		if err != nil {
			return err.Error()
		}
		if body != name {
			t.Errorf("%s: the request has the server name %q", name, body)
		}
		return commonName(state)
	}
	for _, name := range []string{"one", "two", "one"} {
		if got := send(name); got != name {
			t.Errorf("%s: got the certificate of %q", name, got)
		}
	}
	if got := send("three"); !strings.Contains(got, "internal error") {
		t.Errorf("without a certificate: %q", got)
	}
	b.Errors.Await(t, `[error] 1#1: *4 cannot load certificate "`+b.Dir+
		`/three.crt": BIO_new_file() failed (SSL: error:system library::No such file or directory`)
	// A new certificate is used without a reload.
	fixture.WriteKeyPair(t, b, "three", fixture.ECKey(t))
	if got := send("three"); got != "three" {
		t.Errorf("three: got the certificate of %q", got)
	}
}

func TestCertificateInline(t *testing.T) {
	t.Parallel()
	b := lbtest.New(t)
	certificate, private := fixture.SelfSigned(t, "inline", fixture.ECKey(t))
	fixture.Load(t, b, `events {} http {
		map $ssl_server_name $certificate { inline "`+certificate+`"; }
		map $ssl_server_name $key { inline "`+private+`"; }
		server { listen 127.0.0.1:8443 ssl; ssl_certificate data:$certificate; ssl_certificate_key data:$key; return 200 ok; }
	}`)
	for range 2 {
		if state, body, err := fixture.TLSGet(t, b.Addr(fixture.TLSAddr), &tls.Config{ServerName: "inline"}); commonName(state) != "inline" || body != "ok" {
			t.Errorf("%q, %q, %v", commonName(state), body, err)
		}
	}
	if state, _, err := fixture.TLSGet(t, b.Addr(fixture.TLSAddr), &tls.Config{ServerName: "other"}); err == nil {
		t.Errorf("a name without a certificate got that of %q", commonName(state))
	}
	if strings.Contains(b.Errors.String(), "PRIVATE KEY") {
		t.Error("a key is in the log")
	}
}

// Most variables are unset before the first request; using any of them must be safe.
func TestCertificateOfAnyVariable(t *testing.T) {
	t.Parallel()
	b := lbtest.New(t)
	variables := strings.Fields(`args arg_a body_bytes_sent bytes_sent connection connection_requests connection_time
		content_length content_type cookie_a document_root document_uri host hostname http_a https is_args limit_rate msec pid
		pipe proxy_host proxy_port proxy_add_x_forwarded_for proxy_protocol_addr query_string realpath_root remote_addr
		remote_port remote_user request request_body request_body_file request_completion request_filename request_id
		request_length request_method request_port request_time request_uri scheme sent_http_a sent_trailer_a server_addr
		server_name server_port server_protocol ssl_cipher ssl_client_s_dn ssl_client_verify ssl_protocol ssl_session_id
		status time_iso8601 time_local upstream_addr upstream_http_a upstream_response_time uri 1`)
	conf := "events {} http { ssl_certificate_key a.key;"
	for _, name := range variables {
		conf += " server { listen 127.0.0.1:8443 ssl; server_name " + strings.ReplaceAll(name, "_", "-") + "; ssl_certificate /none/$" + name + "; }"
	}
	fixture.Load(t, b, conf+" }")
	for _, name := range variables {
		_, _, err := fixture.TLSGet(t, b.Addr(fixture.TLSAddr), &tls.Config{ServerName: strings.ReplaceAll(name, "_", "-")})
		if err == nil || !strings.Contains(err.Error(), "internal error") {
			t.Errorf("$%s: %v", name, err)
		}
	}
	b.Errors.Await(t, `cannot load certificate "/none/127.0.0.1": BIO_new_file() failed`)
}

func TestCertificateOfUnknownVariable(t *testing.T) {
	t.Parallel()
	b := lbtest.New(t)
	_, err := b.Reload(fixture.TLSSite("ssl_certificate $nothing.crt; ssl_certificate_key x.key;"))
	if err == nil || !strings.Contains(err.Error(), `unknown "nothing" variable in `+b.Dir+`/weir.conf:1`) {
		t.Error(err)
	}
}

// A ticket is valid on every server that has its key.
func TestTicketKeys(t *testing.T) {
	t.Parallel()
	start := func(body string) *lbtest.Balancer {
		b := lbtest.New(t)
		fixture.WriteKeyPair(t, b, "a", fixture.ECKey(t))
		b.Write("one.key", strings.Repeat("1", 48))
		b.Write("two.key", strings.Repeat("2", 80))
		fixture.Load(t, b, fixture.TLSSite("ssl_certificate a.crt; ssl_certificate_key a.key; "+body))
		return b
	}
	const one, two = "ssl_session_ticket_key one.key;", "ssl_session_ticket_key two.key;"
	for _, c := range []struct {
		name, first, second string
		want                bool
	}{
		{"same key", one, one, true},
		{"other key", one, two, false},
		{"key that only opens", one, two + one, true},
		{"first one encrypts", one + two, two, false},
		{"keys of their own", "", "", false},
		{"tickets off", one, one + "ssl_session_tickets off;", false},
	} {
		t.Run(c.name, func(t *testing.T) {
			a := start(c.first)
			b := start(c.second)
			if got := fixture.Resumes(t, a.Addr(fixture.TLSAddr), b.Addr(fixture.TLSAddr)); got != c.want {
				t.Errorf("resumed: %v", got)
			}
		})
	}
	b := start("")
	if a := b.Addr(fixture.TLSAddr); !fixture.Resumes(t, a, a) {
		t.Error("the server does not resume its own tickets")
	}
	b.Write("short.key", "1")
	_, err := b.Reload(fixture.TLSSite("ssl_certificate a.crt; ssl_certificate_key a.key; ssl_session_ticket_key short.key;"))
	if err == nil || !strings.Contains(err.Error(), `/short.key" must be 48 or 80 bytes in `+b.Dir+`/weir.conf:1`) {
		t.Error(err)
	}
}

// Servers without their own keys inherit those of the http block.
func TestTicketKeysAreInherited(t *testing.T) {
	t.Parallel()
	b := lbtest.New(t)
	fixture.WriteKeyPair(t, b, "a", fixture.ECKey(t))
	b.Write("one.key", strings.Repeat("1", 48))
	b.Write("two.key", strings.Repeat("2", 80))
	fixture.Load(t, b, `events {} http {
		ssl_certificate a.crt; ssl_certificate_key a.key; ssl_session_ticket_key one.key;
		server { listen 127.0.0.1:8443 ssl; return 200 a; }
		server { listen 127.0.0.1:8444 ssl; return 200 b; }
		server { listen 127.0.0.1:8445 ssl; return 200 c; ssl_session_ticket_key two.key; }
	}`)
	if a := b.Addr(fixture.TLSAddr); !fixture.Resumes(t, a, b.Addr("127.0.0.1:8444")) || fixture.Resumes(t, a, b.Addr("127.0.0.1:8445")) {
		t.Error("tickets of one.key must resume on exactly the servers that have it")
	}
	// Keys reloaded by another generation still decrypt.
	cfg := &tls.Config{ServerName: "a", ClientSessionCache: tls.NewLRUClientSessionCache(4)}
	if _, _, err := fixture.TLSGet(t, b.Addr(fixture.TLSAddr), cfg); err != nil {
		t.Fatal(err)
	}
	fixture.Load(t, b, fixture.TLSSite("ssl_certificate a.crt; ssl_certificate_key a.key; ssl_session_ticket_key two.key; ssl_session_ticket_key one.key;"))
	if state, _, err := fixture.TLSGet(t, b.Addr(fixture.TLSAddr), cfg); err != nil || !state.DidResume {
		t.Errorf("resumed after a change of keys: %v, %v", state.DidResume, err)
	}
}

// A password file may be a pipe, so it is read only once, however many servers and locations name it.
func TestPasswordsAreReadOnce(t *testing.T) {
	t.Parallel()
	b := lbtest.New(t)
	pipe := filepath.Join(b.Dir, "pipe")
	if err := syscall.Mkfifo(pipe, 0o600); err != nil {
		t.Fatal(err)
	}
	passwords, err := os.ReadFile("../../tlsconfig/testdata/passwords")
	if err != nil {
		t.Fatal(err)
	}
	written := make(chan error, 1)
	go func() { written <- os.WriteFile(pipe, passwords, 0) }()
	here, err := filepath.Abs("../../tlsconfig/testdata")
	if err != nil {
		t.Fatal(err)
	}
	fixture.Load(t, b, fmt.Sprintf(`events {} http {
		ssl_password_file %[1]s; ssl_certificate %[2]s/rsa.crt; ssl_certificate_key %[2]s/rsa-traditional-des3.key;
		server { listen 127.0.0.1:8443 ssl; server_name a; return 200 a; }
		server { listen 127.0.0.1:8443 ssl; server_name b; return 200 b; }
		server { listen 127.0.0.1:8443 ssl; server_name c; ssl_certificate_key %[2]s/$ssl_server_name-pbes2-des3.key; ssl_certificate %[2]s/rsa.crt; }
		server { listen 127.0.0.1:8080; location / {
			proxy_pass https://127.0.0.1:1; proxy_ssl_password_file %[1]s;
			proxy_ssl_certificate %[2]s/rsa.crt; proxy_ssl_certificate_key %[2]s/rsa-traditional-des3.key;
		} }
	}`, pipe, here))
	if err := <-written; err != nil {
		t.Fatal(err)
	}
	if state, _, err := fixture.TLSGet(t, b.Addr(fixture.TLSAddr), &tls.Config{ServerName: "b"}); commonName(state) != "rsa.example" {
		t.Errorf("%q, %v", commonName(state), err)
	}
}

func TestIgnoredCiphersAndCurvesAreLogged(t *testing.T) {
	t.Parallel()
	b := lbtest.New(t)
	fixture.WriteKeyPair(t, b, "a", fixture.ECKey(t))
	log := filepath.Join(b.Dir, "notices")
	fixture.Load(t, b, `error_log `+log+` notice; events {} http {
		ssl_ciphers HIGH:NO-SUCH-CIPHER:!aNULL; ssl_certificate a.crt; ssl_certificate_key a.key;
		ssl_ecdh_curve X25519:X448:secp384r1;
		server { listen 127.0.0.1:8443 ssl; server_name a; return 200 $ssl_curve; } server { listen 127.0.0.1:8443 ssl; server_name b; }
	}`)
	for _, logged := range []string{"ignored: NO-SUCH-CIPHER in " + b.Dir + "/weir.conf:2", "ignored: X448 in " + b.Dir + "/weir.conf:3"} {
		if n := strings.Count(b.Errors.String(), logged); n != 1 {
			t.Errorf("%q is logged %d times", logged, n)
		}
	}
	bothCurves := &tls.Config{CurvePreferences: []tls.CurveID{tls.CurveP256, tls.CurveP384}}
	if _, body, err := fixture.TLSGet(t, b.Addr(fixture.TLSAddr), bothCurves); body != "secp384r1" {
		t.Errorf("negotiated %q, %v", body, err)
	}
}

// Checking a configuration warns about certificates that clients would reject.
func TestInvalidCertificatesAreLogged(t *testing.T) {
	t.Parallel()
	b := lbtest.New(t)
	fixture.WriteKeyPair(t, b, "a.example", fixture.ECKey(t))
	cfg, err := b.Load(`events {} http { ssl_certificate a.example.crt; ssl_certificate_key a.example.key;
		server { listen 127.0.0.1:8443 ssl; server_name a.example _ ~x; }
		server { listen 127.0.0.1:8443 ssl; server_name a.example.org b.example; }
	}`)
	if err != nil {
		t.Fatal(err)
	}
	if err := b.Check(cfg); err != nil {
		t.Fatal(err)
	}
	want := `[warn] 1#1: "ssl_certificate" is valid for a.example but not for server name a.example.org, ` +
		`b.example: clients will reject it in ` + b.Dir + "/weir.conf:3"
	if got := b.Errors.String(); strings.Count(got, "ssl_certificate") != 1 || !strings.Contains(got, want) {
		t.Errorf("got %s\nwant %s", got, want)
	}
}

// An error's position is the line that names the file.
func TestFileErrorsPointToDirective(t *testing.T) {
	t.Parallel()
	b := lbtest.New(t)
	fixture.WriteKeyPair(t, b, "a", fixture.ECKey(t))
	fixture.WriteKeyPair(t, b, "b", fixture.ECKey(t))
	b.Write("not", "text")
	for i, files := range [][5]string{{"not", "a.key", "a.crt", "a.crt", ""}, {"a.crt", "b.key", "a.crt", "a.crt", ""}, {"a.crt", "a.key", "not", "a.crt", ""},
		{"a.crt", "a.key", "a.crt", "not", ""}, {"a.crt", "a.key", "a.crt", "a.crt", "ssl_crl not;"}} {
		_, err := b.Reload(fmt.Sprintf("events {} http { server { listen 127.0.0.1:8443 ssl; "+
			"ssl_verify_client on;\nssl_certificate %s;\nssl_certificate_key %s;\n"+
			"ssl_client_certificate %s;\nssl_trusted_certificate %s;\n%s } }", files[0], files[1], files[2], files[3], files[4]))
		if want := fmt.Sprintf(" in %s/weir.conf:%d", b.Dir, i+2); err == nil || !strings.HasSuffix(err.Error(), want) {
			t.Errorf("%v, want%s", err, want)
		}
	}
}
