package protocols

import (
	"crypto/tls"
	"io"
	"os"
	"strings"
	"testing"

	"github.com/weir-lb/weir/internal/testing/fixture"
	"github.com/weir-lb/weir/lb/lbtest"
)

// A server without a certificate uses that of its address's default server, but keeps its own client verification.
func TestServerWithoutCertificate(t *testing.T) {
	t.Parallel()
	const def = "ssl_certificate open.crt; ssl_certificate_key open.key;"
	for _, tt := range []struct {
		name, def string
		fails     bool
	}{
		{"one", def, false},
		{"by variable", "ssl_certificate $ssl_server_name.crt; ssl_certificate_key open.key;", true}, // there is no bare.crt
	} {
		t.Run(tt.name, func(t *testing.T) {
			t.Parallel()
			b := fixture.StartTLS(t, `events {} http {
				server { listen 127.0.0.1:8443 ssl; server_name open; `+tt.def+` return 200 open; }
				server { listen 127.0.0.1:8443 ssl; server_name bare; return 200 bare; }
				server { listen 127.0.0.1:8443 ssl; server_name asks; ssl_verify_client on; ssl_client_certificate client.crt; return 200 $ssl_client_s_dn; }
			}`)
			c, err := b.Dial(fixture.TLSAddr).TLS(&tls.Config{ServerName: "bare", InsecureSkipVerify: true})
			if (err != nil) != tt.fails {
				t.Fatal(err)
			}
			if tt.fails {
				return
			}
			if r := c.Do("GET / HTTP/1.1\nHost: bare"); r.Body != "bare" || commonName(c.Conn.(*tls.Conn).ConnectionState()) != "open" {
				t.Error(r)
			}
			if r := b.DialTLS("asks", nil).Do("GET / HTTP/1.1\nHost: asks"); r.Status != 400 {
				t.Error(r)
			}
			if r := b.DialTLS("asks", &b.Client).Do("GET / HTTP/1.1\nHost: asks"); r.Body != "CN=client" {
				t.Error(r)
			}
		})
	}
}

// Without SNI the default server performs the handshake.
func TestNoServerName(t *testing.T) {
	t.Parallel()
	for _, tt := range []struct {
		def, verify string
		with        bool
		status      int
		body        string
	}{
		{"", "optional", false, 200, "closed NONE "},
		{"", "on", false, 400, "No required SSL certificate was sent"},
		{"ssl_verify_client optional; ssl_client_certificate client.crt;", "on", true, 200, "closed SUCCESS CN=client"},
		{"ssl_verify_client optional; ssl_client_certificate open.crt;", "on", false, 400, "No required SSL certificate was sent"},
		{"ssl_verify_client optional_no_ca; ssl_client_certificate open.crt;", "on", true, 421, ""}, // verified under different rules
	} {
		b := fixture.StartTLS(t, strings.Replace(tlsServers("", tt.verify), "server_name open;", "server_name open; "+tt.def, 1))
		with := &b.Client
		if !tt.with {
			with = nil
		}
		if r := b.DialTLS("", with).Do("GET / HTTP/1.1\nHost: closed"); r.Status != tt.status || !strings.Contains(r.Body, tt.body) {
			t.Errorf("%+v: %v", tt, r)
		}
	}
}

// A reload that changes client verification, even only a file's content, closes the affected connections. Others stay
// open.
func TestReloadReverifiesClients(t *testing.T) {
	t.Parallel()
	b := lbtest.New(t)
	fixture.WritePKI(t, b)
	conf := `events {} http { ssl_certificate certs/server.crt; ssl_certificate_key certs/server.key; server {
		listen 127.0.0.1:8443 ssl; http2 on; ssl_verify_client on; ssl_client_certificate certs/ca.crt; ssl_crl crl; return 200 $ssl_client_verify; } }`
	rules := func(crl string) {
		t.Helper()
		text, err := os.ReadFile(b.Dir + "/certs/" + crl)
		if err != nil {
			t.Fatal(err)
		}
		b.Write("crl", string(text))
		fixture.Load(t, b, conf)
	}
	rules("none.crl")
	client, err := tls.LoadX509KeyPair(b.Dir+"/certs/revoked.crt", b.Dir+"/certs/revoked.key")
	if err != nil {
		t.Fatal(err)
	}
	dial := func(alpn string) *lbtest.Client {
		t.Helper()
		c, err := b.Dial(fixture.TLSAddr).TLS(&tls.Config{Certificates: []tls.Certificate{client}, InsecureSkipVerify: true, NextProtos: []string{alpn}})
		if err != nil {
			t.Fatal(err)
		}
		return c
	}
	c := dial("http/1.1")
	multiplexed := fixture.NewFramer(t, dial("h2"))
	if r := c.Do(fixture.Get); r.Body != "SUCCESS" {
		t.Fatal(r)
	}
	multiplexed.SendHeaders(1, true, "GET /")
	if got := multiplexed.ReadResponse(1); got != "200 SUCCESS" {
		t.Fatal(got)
	}
	rules("none.crl")
	if r := c.Do(fixture.Get); r.Body != "SUCCESS" {
		t.Fatalf("after a reload without a change: %v", r)
	}
	rules("ca.crl")
	if rest, err := io.ReadAll(c); err != nil || len(rest) > 0 {
		t.Errorf("the connection was not closed: %q, %v", rest, err)
	}
	if _, err := io.ReadAll(multiplexed); err != nil {
		t.Errorf("the HTTP/2 connection was not closed: %v", err)
	}
	if r := dial("http/1.1").Do(fixture.Get); r.Status != 400 {
		t.Error(r)
	}
}
