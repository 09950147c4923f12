package proxy

import (
	"crypto/tls"
	"net"
	"net/http"
	"os"
	"strings"
	"testing"
)

// TestUpstreamTLS tests the proxy_ssl_* and grpc_ssl_* directives against a peer with a certificate for peer.example.
func TestUpstreamTLS(t *testing.T) {
	t.Parallel()
	own := newKeyPair(t, "peer.example")
	other := newKeyPair(t, "client.example")
	for _, c := range []struct {
		name, conf string
		status     string
		seen       string // SNI and client certificate seen by the peer
		log        string
		client     bool // the peer requires a client certificate
	}{
		{name: "nothing is verified or sent", status: "200 OK", seen: "|"},
		{name: "server name", conf: "proxy_ssl_server_name on; proxy_ssl_name peer.example;", status: "200 OK", seen: "peer.example|"},
		{name: "server name of variables", conf: "proxy_ssl_server_name on; proxy_ssl_name $arg_n.example;", status: "200 OK", seen: "peer.example|"},
		{name: "an address is not sent", conf: "proxy_ssl_server_name on;", status: "200 OK", seen: "|"},
		{name: "verified", conf: "proxy_ssl_verify on; proxy_ssl_trusted_certificate OWN; proxy_ssl_name peer.example;", status: "200 OK", seen: "|"},
		{
			name:   "verified, name of variables",
			conf:   "proxy_ssl_verify on; proxy_ssl_trusted_certificate OWN; proxy_ssl_name $arg_n.example;",
			status: "200 OK",
			seen:   "|",
		},
		{
			name: "wrong name", conf: "proxy_ssl_verify on; proxy_ssl_trusted_certificate OWN; proxy_ssl_name other.example;",
			status: "502 Bad Gateway", log: `upstream SSL certificate does not match "other.example" while SSL handshaking to upstream`,
		},
		{
			name: "untrusted", conf: "proxy_ssl_verify on; proxy_ssl_trusted_certificate OTHER; proxy_ssl_name peer.example;",
			status: "502 Bad Gateway", log: "upstream SSL certificate verify error: (18:self-signed certificate) while SSL handshaking to upstream",
		},
		{
			name:   "client's certificate",
			conf:   "proxy_ssl_certificate OTHER; proxy_ssl_certificate_key OTHERKEY;",
			status: "200 OK",
			seen:   "|client.example",
			client: true,
		},
		{name: "no client's certificate", status: "502 Bad Gateway", log: "upstream", client: true},
		{name: "protocol", conf: "proxy_ssl_protocols TLSv1.1;", status: "502 Bad Gateway", log: "SSL_do_handshake() failed"},
	} {
		t.Run(c.name, func(t *testing.T) {
			t.Parallel()
			seen := make(chan string, 4)
			conf := &tls.Config{Certificates: []tls.Certificate{own.tls}}
			if c.client {
				conf.ClientAuth = tls.RequireAndVerifyClientCert
				conf.ClientCAs = other.pool
			}
			directives := strings.NewReplacer("OTHERKEY", other.key, "OTHER", other.cert, "OWN", own.cert).Replace(c.conf)
			p := newTLSPeer(t, conf, func(cl *rawConn) {
				if state, whole := completeHandshake(cl.Conn); whole {
					seen <- sniAndClientName(&state)
					cl.readMessage()
					cl.send(ok)
				}
			})
			multiplexed := newTLSH2Peer(t, conf, func(w http.ResponseWriter, r *http.Request) { seen <- sniAndClientName(r.TLS) })
			for _, pass := range []string{
				"proxy_pass https://" + p.String() + "; " + directives,
				"grpc_pass grpcs://" + multiplexed.String() + "; " + strings.ReplaceAll(directives, "proxy_ssl_", "grpc_ssl_"),
			} {
				f := start(t, "server { listen LISTEN; location / { "+pass+" } }")
				if s := status(f.get("/?n=peer")); s != c.status {
					t.Errorf("%s: %s, want %s\n%s", pass, s, c.status, f.log)
				}
				if c.log != "" {
					f.log.await(t, c.log)
				} else if got := <-seen; got != c.seen {
					t.Errorf("%s: the peer saw %q, want %q", pass, got, c.seen)
				}
			}
		})
	}
}

// sniAndClientName returns the SNI name and the client certificate's common name.
func sniAndClientName(state *tls.ConnectionState) string {
	name := ""
	if len(state.PeerCertificates) > 0 {
		name = state.PeerCertificates[0].Subject.CommonName
	}
	return state.ServerName + "|" + name
}

func completeHandshake(c net.Conn) (tls.ConnectionState, bool) {
	secure := c.(*tls.Conn)
	err := secure.Handshake()
	return secure.ConnectionState(), err == nil
}

// Connections are kept alive, and sessions are resumed unless proxy_ssl_session_reuse is off.
func TestUpstreamTLSReuse(t *testing.T) {
	t.Parallel()
	for _, c := range []struct {
		name, conf, response string
		dialed               int32
		resumed              bool
	}{
		{"kept open", "", ok, 1, false},
		{"resumed", "", "HTTP/1.1 200 OK\r\nConnection: close\r\nContent-Length: 2\r\n\r\nok", 2, true},
		{"not resumed", "proxy_ssl_session_reuse off;", "HTTP/1.1 200 OK\r\nConnection: close\r\nContent-Length: 2\r\n\r\nok", 2, false},
	} {
		t.Run(c.name, func(t *testing.T) {
			t.Parallel()
			resumed := make(chan bool, 2)
			p := newTLSPeer(t, &tls.Config{Certificates: []tls.Certificate{newKeyPair(t, "p").tls}}, func(cl *rawConn) {
				state, _ := completeHandshake(cl.Conn)
				resumed <- state.DidResume
				for header, _ := cl.readMessage(); header != ""; header, _ = cl.readMessage() {
					cl.send(c.response)
					if endsWithClose(c.response) {
						return
					}
				}
			})
			f := start(t, "server { listen LISTEN; location / { proxy_pass https://"+p.String()+"; "+c.conf+" } }")
			for range 2 {
				if s := status(f.get("/")); s != "200 OK" {
					t.Fatalf("%s\n%s", s, f.log)
				}
			}
			if n := p.dialed.Load(); n != c.dialed {
				t.Errorf("%d connections, want %d", n, c.dialed)
			}
			<-resumed
			if c.dialed == 2 {
				if got := <-resumed; got != c.resumed {
					t.Errorf("resumed: %v", got)
				}
			}
		})
	}
}

// A reload rereads the files, and connections opened with the old contents are not reused.
func TestUpstreamTLSFilesChange(t *testing.T) {
	t.Parallel()
	own := newKeyPair(t, "peer.example")
	one := newKeyPair(t, "one")
	two := newKeyPair(t, "two")
	seen := make(chan string, 10)
	conf := &tls.Config{Certificates: []tls.Certificate{own.tls}, ClientAuth: tls.RequireAnyClientCert}
	p := newTLSPeer(t, conf, func(cl *rawConn) {
		state, _ := completeHandshake(cl.Conn)
		for header, _ := cl.readMessage(); header != ""; header, _ = cl.readMessage() {
			seen <- sniAndClientName(&state)
			cl.send(ok)
		}
	})
	multiplexed := newTLSH2Peer(t, conf, func(w http.ResponseWriter, r *http.Request) { seen <- sniAndClientName(r.TLS) })
	for _, c := range []struct{ pass, prefix string }{
		{"proxy_pass https://" + p.String(), "proxy_ssl_"},
		{"grpc_pass grpcs://" + multiplexed.String(), "grpc_ssl_"},
	} {
		f := start(t, "server { listen LISTEN; }")
		put := func(name, from string) {
			t.Helper()
			text, err := os.ReadFile(from)
			if err == nil {
				err = os.WriteFile(f.dir+"/"+name, text, 0o600)
			}
			if err != nil {
				t.Fatal(err)
			}
		}
		for _, step := range []struct{ trusted, shown, status, seen string }{
			{own.cert, one.cert, "200 OK", "|one"},
			{own.cert, one.cert, "200 OK", "|one"},
			{own.cert, two.cert, "200 OK", "|two"},
			{one.cert, two.cert, "502 Bad Gateway", ""},
		} {
			put("trusted.pem", step.trusted)
			put("cert.pem", step.shown)
			put("key.pem", map[string]string{one.cert: one.key, two.cert: two.key}[step.shown])
			f.reload(strings.ReplaceAll("server { listen LISTEN; location / { "+c.pass+
				"; PREFIXverify on; PREFIXname peer.example; PREFIXtrusted_certificate DIR/trusted.pem; "+
				"PREFIXcertificate DIR/cert.pem; PREFIXcertificate_key DIR/key.pem; } }", "PREFIX", c.prefix))
			if s := status(f.get("/")); s != step.status {
				t.Errorf("%s: %s, want %s\n%s", c.pass, s, step.status, f.log)
			} else if step.seen != "" {
				if got := <-seen; got != step.seen {
					t.Errorf("%s: the peer saw %s, want %s", c.pass, got, step.seen)
				}
			}
		}
	}
}

// Errors point to the directive that names the file, not to proxy_pass.
func TestUpstreamTLSFileErrors(t *testing.T) {
	t.Parallel()
	own := newKeyPair(t, "a")
	f := start(t, "server { listen LISTEN; }")
	for _, directive := range []string{
		"proxy_ssl_verify on; proxy_ssl_trusted_certificate DIR/none.pem;",
		"proxy_ssl_verify on; proxy_ssl_crl DIR/none.pem; proxy_ssl_trusted_certificate " + own.cert + ";",
		"proxy_ssl_certificate DIR/none.pem; proxy_ssl_certificate_key " + own.key + ";",
		"proxy_ssl_certificate_key DIR/none.pem; proxy_ssl_certificate " + own.cert + ";",
	} {
		c, err := f.load("server { listen LISTEN; location / {\n" + directive + "\nproxy_pass https://127.0.0.1:1; } }")
		if err != nil {
			t.Fatal(err)
		}
		_, err = f.b.Prepare(c)
		if err == nil || !strings.HasSuffix(err.Error(), "/weir.conf:5") {
			t.Errorf("%s: %v", directive, err)
		}
	}
}
