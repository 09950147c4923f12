package protocols

import (
	"crypto/tls"
	"fmt"
	"regexp"
	"strings"
	"testing"

	"github.com/weir-lb/weir/internal/testing/fixture"
	"github.com/weir-lb/weir/lb/lbtest"
)

// tlsServers returns a configuration with one open server and one that requests client certificates. more precedes
// them.
func tlsServers(more, verify string) string {
	return `events {} http { ` + more + `
		log_format f '$status $ssl_client_verify'; access_log access.log f;
		ssl_certificate open.crt; ssl_certificate_key open.key;
		server { listen 127.0.0.1:8443 ssl; server_name open; location / { return 200 "$server_name $ssl_server_name $ssl_client_verify"; } }
		server { listen 127.0.0.1:8443 ssl; server_name closed; ssl_verify_client ` + verify + `; ssl_client_certificate client.crt;
			error_page 497 https://closed$request_uri;
			location / { return 200 "$server_name $ssl_client_verify $ssl_client_s_dn"; } }
	}`
}

func TestClientCertificates(t *testing.T) {
	t.Parallel()
	for _, tt := range []struct {
		verify, certificate string
		status              int
		body                string
	}{
		{"on", "", 400, "No required SSL certificate was sent"},
		{"on", "foreign", 400, "The SSL certificate error"},
		{"on", "client", 200, "closed SUCCESS CN=client"},
		{"optional", "", 200, "closed NONE "},
		{"optional", "foreign", 400, "The SSL certificate error"},
		{"optional_no_ca", "foreign", 200, "closed FAILED:"},
		{"off", "", 200, "closed NONE "},
	} {
		t.Run(tt.verify+" "+tt.certificate, func(t *testing.T) {
			t.Parallel()
			b := fixture.StartTLS(t, tlsServers("", tt.verify))
			with := map[string]*tls.Certificate{"client": &b.Client, "foreign": &b.Foreign}[tt.certificate]
			c := b.DialTLS("closed", with)
			r := c.Do("GET / HTTP/1.1\nHost: closed")
			if r.Status != tt.status || !strings.Contains(r.Body, tt.body) {
				t.Errorf("%v", r)
			}
			if closed := r.Header("Connection") == "close"; closed != (tt.status == 400) {
				t.Errorf("Connection: %s", r.Header("Connection"))
			}
			b.Access.AwaitLines(t, 1)
		})
	}
}

// A connection whose handshake selected another server must not reach one that requires client certificates.
func TestServerNameAndHost(t *testing.T) {
	t.Parallel()
	b := fixture.StartTLS(t, tlsServers("", "on"))
	for _, tt := range []struct {
		sni, host string
		with      *tls.Certificate
		status    int
	}{
		{"open", "open", nil, 200},
		{"open", "closed", nil, 421},
		{"open", "closed", &b.Client, 421},
		{"unknown", "closed", nil, 400},
		{"unknown", "open", nil, 200},
		{"closed", "closed", &b.Client, 200},
		{"closed", "open", &b.Client, 200},
	} {
		if r := b.DialTLS(tt.sni, tt.with).Do("GET / HTTP/1.1\nHost: " + tt.host); r.Status != tt.status {
			t.Errorf("%s, then %s: %v", tt.sni, tt.host, r)
		}
	}
}

func TestPlainOnTLSPort(t *testing.T) {
	t.Parallel()
	b := fixture.StartTLS(t, tlsServers("", "on"))
	for _, tt := range []struct{ host, line, want string }{
		{"open", "HTTP/1.1 400 Bad Request", "The plain HTTP request was sent to HTTPS port"},
		{"closed", "HTTP/1.1 302 Moved Temporarily", "<h1>302 "},
	} {
		c := b.Dial(fixture.TLSAddr)
		r := c.Do("GET /x HTTP/1.1\nHost: " + tt.host)
		if r.Line != tt.line || !strings.Contains(r.Body, tt.want) {
			t.Errorf("%v", r)
		}
		if !c.AwaitClose() {
			t.Error("the connection was reset")
		}
	}
	b.Errors.Await(t, "client sent plain HTTP request to HTTPS port while reading client request headers")
}

// TestHelloVariables checks the variables for ClientHello contents and session IDs.
func TestHelloVariables(t *testing.T) {
	t.Parallel()
	b := fixture.StartTLS(t, `events {} http { ssl_certificate open.crt; ssl_certificate_key open.key; server { listen 127.0.0.1:8443 ssl;
		return 200 "$ssl_ciphers $ssl_curves $ssl_session_id $ssl_session_reused $ssl_early_data"; } }`)
	cfg := &tls.Config{
		ServerName: "open", InsecureSkipVerify: true, MaxVersion: tls.VersionTLS12, ClientSessionCache: tls.NewLRUClientSessionCache(1),
		CipherSuites:     []uint16{tls.TLS_ECDHE_ECDSA_WITH_AES_128_GCM_SHA256, tls.TLS_RSA_WITH_3DES_EDE_CBC_SHA},
		CurvePreferences: []tls.CurveID{tls.CurveP384, tls.X25519},
	}
	visit := func() string {
		c, err := b.Dial(fixture.TLSAddr).TLS(cfg)
		if err != nil {
			t.Fatal(err)
		}
		return c.Do(fixture.Get).Body
	}
	const offers = "ECDHE-ECDSA-AES128-GCM-SHA256:0x000a X25519:secp384r1 "
	if got := visit(); got != offers+" . " {
		t.Errorf("new: %q", got)
	}
	if got := visit(); !regexp.MustCompile("^" + offers + "[0-9a-f]{64} r $").MatchString(got) {
		t.Errorf("resumed: %q", got)
	}
	cfg.MaxVersion = 0
	if got := visit(); !regexp.MustCompile(":secp384r1 [0-9a-f]{64} . $").MatchString(got) {
		t.Errorf("TLS 1.3: %q", got)
	}
}

// Data that is neither a request nor a handshake closes the connection and is logged.
func TestNoHandshake(t *testing.T) {
	t.Parallel()
	b := fixture.StartTLS(t, tlsServers("", "off"))
	c := b.Dial(fixture.TLSAddr)
	c.Send("\x16\x03\x01\x00\x05hello")
	c.ReadAll()
	b.Errors.Await(t, "SSL_do_handshake() failed (")
	b.Dial(fixture.TLSAddr).Close()
	b.Errors.Await(t, "while SSL handshaking")
}

// As in nginx, ssl_reject_handshake is not logged as a failure.
func TestRejectedHandshakeIsLogged(t *testing.T) {
	t.Parallel()
	for _, block := range []string{"http", "stream"} {
		b := lbtest.Start(t, "events {} "+block+" { server { listen 127.0.0.1:8443 ssl; ssl_reject_handshake on; return 200; } }")
		if _, err := b.Dial(fixture.TLSAddr).TLS(&tls.Config{InsecureSkipVerify: true}); err == nil {
			t.Errorf("%s: the handshake succeeded", block)
		}
		b.Errors.Await(t, "while SSL handshaking")
		if got := b.Errors.String(); !strings.Contains(got, "handshake rejected while SSL handshaking") {
			t.Errorf("%s: logged %q", block, got)
		}
	}
}

// Connections survive if their server only moves within the file, but close at once if its client verification changes.
func TestReloadOfClientRules(t *testing.T) {
	t.Parallel()
	b := fixture.StartTLS(t, tlsServers("", "on"))
	c := b.DialTLS("closed", &b.Client)
	open := b.DialTLS("open", nil)
	rawRequest := "GET / HTTP/1.1\nHost: closed"
	for i := range 3 {
		if r := c.Do(rawRequest); r.Status != 200 || !strings.HasPrefix(r.Body, "closed SUCCESS") {
			t.Fatalf("reload %d: %v", i, r)
		}
		if r := open.Do(fixture.Get); r.Status != 200 {
			t.Fatalf("reload %d: %v", i, r)
		}
		fixture.AwaitClosed(t, "the old generation's end", fixture.Reload(t, b.Balancer, tlsServers(strings.Repeat("\n", i+1), "on")))
	}
	fixture.Reload(t, b.Balancer, tlsServers("", "optional"))
	if !c.AwaitClose() {
		t.Error("the connection was reset")
	}
	if r := open.Do(fixture.Get); r.Status != 200 {
		t.Error(r)
	}
}

// TestPipelinedTLS pipelines requests in one TLS record and in many, in the read callback and on the blocking path.
func TestPipelinedTLS(t *testing.T) {
	t.Parallel()
	be := lbtest.StartBackend(t, lbtest.EchoRequest)
	conf := strings.ReplaceAll(tlsServers("", "off"), `return 200 "$server_name $ssl_server_name $ssl_client_verify"`, "proxy_pass http://"+be.Addr())
	b := fixture.StartTLS(t, conf)
	c := b.DialTLS("open", nil)
	body := strings.Repeat("x", 40000)
	all := ""
	for i := range 5 {
		all += fmt.Sprintf("GET /%d HTTP/1.1\r\nHost: open\r\n\r\nPOST /%d HTTP/1.1\r\nHost: open\r\nContent-Length: %d\r\n\r\n%s", i, i, len(body), body)
	}
	go c.Write([]byte(all))
	for i := range 5 {
		if r := c.ReadResponse(); !strings.HasPrefix(r.Body, fmt.Sprintf("GET /%d ", i)) {
			t.Fatal(r)
		}
		if r := c.ReadResponse(); !strings.HasPrefix(r.Body, fmt.Sprintf("POST /%d ", i)) || !strings.HasSuffix(r.Body, body) {
			t.Fatalf("%.200s", r)
		}
	}
}
