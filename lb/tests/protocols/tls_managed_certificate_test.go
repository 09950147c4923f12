package protocols

import (
	"crypto/tls"
	"strings"
	"testing"

	"github.com/weir-lb/weir/examples/selfsigned"
	"github.com/weir-lb/weir/internal/testing/fixture"
	"github.com/weir-lb/weir/lb/lbtest"
)

func generateKeyPair(t *testing.T, name string) selfsigned.KeyPair {
	t.Helper()
	pair, err := selfsigned.Generate(selfsigned.ECDSA, name)
	if err != nil {
		t.Fatal(err)
	}
	return pair
}

func TestCertificatesChangeWithoutReload(t *testing.T) {
	t.Parallel()
	b := lbtest.New(t)
	write := func(name string) {
		if err := generateKeyPair(t, name).Write(b.Dir, "site"); err != nil {
			t.Fatal(err)
		}
	}
	write("file 1")
	const servers = `ssl_certificate site.crt; ssl_certificate_key site.key;
		server { listen ADDR ssl; ssl_certificate managed:shop; return RESPONSE; }
		server { listen ADDR ssl; server_name shop; ssl_certificate managed:$ssl_server_name; return RESPONSE; }
		server { listen ADDR ssl; server_name file; return RESPONSE; }`
	addrs := []string{"127.0.0.1:8443", "127.0.0.1:8444"}
	fixture.Load(t, b, "events {} http {"+strings.NewReplacer("ADDR", addrs[0], "RESPONSE", "200 a").Replace(servers)+"} stream {"+
		strings.NewReplacer("ADDR", addrs[1], "RESPONSE", "a").Replace(servers)+"}")
	want := func(managed, file string) {
		t.Helper()
		for _, addr := range addrs {
			for sni, name := range map[string]string{"": managed, "shop": managed, "file": file} {
				if got := fixture.ServedCertificate(b, addr, sni); got != name {
					t.Errorf("%s, SNI %q: got certificate %q, want %q", addr, sni, got, name)
				}
			}
		}
	}
	want("", "file 1")
	b.Errors.Await(t, `certificate "shop" has not been issued or added yet`)
	for _, name := range []string{"managed 1", "managed 2"} {
		pair := generateKeyPair(t, name)
		if err := b.ManagedCertificates().Install("shop", pair.Certificate, pair.Key); err != nil {
			t.Fatal(err)
		}
		want(name, "file 1")
	}
	write("file 2")
	b.Errors.Await(t, "loaded the changed certificate")
	want("managed 2", "file 2")
	if list := b.Certificates(); len(list) != 2 || list[0].File != "managed:shop" || list[1].Leaf.Subject.CommonName != "file 2" {
		t.Errorf("listed: %+v", list)
	}
}

// TestTLSALPNChallenge checks that every kind of TLS server answers the challenge, and that no data follows.
func TestTLSALPNChallenge(t *testing.T) {
	t.Parallel()
	b := lbtest.Start(t, `events {} http {
		server { listen 127.0.0.1:8443 ssl; ssl_certificate managed:pending; ssl_verify_client optional_no_ca; return 200 a; }
		server { listen 127.0.0.1:8444 ssl; ssl_reject_handshake on; }
	} stream { server { listen 127.0.0.1:8445 ssl; ssl_certificate managed:pending; return a; } }`)
	pair := generateKeyPair(t, "challenge")
	challenge, err := tls.X509KeyPair(pair.Certificate, pair.Key)
	if err != nil {
		t.Fatal(err)
	}
	b.ManagedCertificates().SetACMEChallengeCertFunc(func(name string) *tls.Certificate {
		return map[string]*tls.Certificate{"a.test": &challenge}[name]
	})
	for _, addr := range []string{"127.0.0.1:8443", "127.0.0.1:8444", "127.0.0.1:8445"} {
		c, err := b.Dial(addr).TLS(&tls.Config{ServerName: "A.test", NextProtos: []string{"acme-tls/1"}, InsecureSkipVerify: true})
		if err != nil {
			t.Fatalf("%s: %v", addr, err)
		}
		state := c.Conn.(*tls.Conn).ConnectionState()
		if rest := c.ReadAll(); state.NegotiatedProtocol != "acme-tls/1" || !state.PeerCertificates[0].Equal(challenge.Leaf) || rest != "" {
			t.Errorf("%s: protocol %q, certificate %v, data %q", addr, state.NegotiatedProtocol, state.PeerCertificates[0].Subject, rest)
		}
		for sni, protocols := range map[string][]string{"b.test": {"acme-tls/1"}, "a.test": {"acme-tls/1", "http/1.1"}} {
			if _, err := b.Dial(addr).TLS(&tls.Config{ServerName: sni, NextProtos: protocols, InsecureSkipVerify: true}); err == nil {
				t.Errorf("%s: the handshake for %s with %v succeeded", addr, sni, protocols)
			}
		}
	}
}
