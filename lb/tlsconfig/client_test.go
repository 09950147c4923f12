package tlsconfig

import (
	"crypto/tls"
	"crypto/x509"
	"testing"
	"time"
)

func newClient(t *testing.T, o ClientOptions) *Client {
	t.Helper()
	c, err := NewClient(&o)
	if err != nil {
		t.Fatal(err)
	}
	return c
}

func TestClientVerify(t *testing.T) {
	t.Parallel()
	root := newTestCA(t, "root")
	good, goodKey := root.issue(leafOptions{name: "cn.example", dnsNames: []string{"up.example", "*.wild.example"}})
	expired, expiredKey := root.issue(leafOptions{name: "up.example", dnsNames: []string{"up.example"}, end: time.Now().Add(-time.Minute)})
	nameless, namelessKey := root.issue(leafOptions{name: "cn.example"})
	self, selfKey := (&testCA{t: t}).issue(leafOptions{name: "up.example", dnsNames: []string{"up.example"}})
	server := func(c []tls.Certificate) *tls.Config { return &tls.Config{Certificates: c} }
	valid := server(tlsCertificate(goodKey, good))
	ca := writeCertFile(t, root.cert)
	revoked := writeFile(t, root.revoke(time.Now().Add(time.Hour), good))
	tests := []struct {
		name    string
		server  *tls.Config
		options ClientOptions
		failure string
	}{
		{"nothing verified", server(tlsCertificate(selfKey, self)), ClientOptions{UpstreamName: "other"}, ""},
		{"good", valid, ClientOptions{VerifyUpstream: true, TrustedCAFile: ca, UpstreamName: "up.example"}, ""},
		{"good, with a port", valid, ClientOptions{VerifyUpstream: true, TrustedCAFile: ca, UpstreamName: "up.example:8443"}, ""},
		{"wildcard", valid, ClientOptions{VerifyUpstream: true, TrustedCAFile: ca, UpstreamName: "a.wild.example"}, ""},
		{"common name beside alternatives", valid, ClientOptions{VerifyUpstream: true, TrustedCAFile: ca, UpstreamName: "cn.example"},
			`upstream SSL certificate does not match "cn.example"`},
		{"common name alone", server(tlsCertificate(namelessKey, nameless)),
			ClientOptions{VerifyUpstream: true, TrustedCAFile: ca, UpstreamName: "cn.example"}, ""},
		{"group name", valid, ClientOptions{VerifyUpstream: true, TrustedCAFile: ca, UpstreamName: "backend"},
			`upstream SSL certificate does not match "backend"`},
		{"expired", server(tlsCertificate(expiredKey, expired)), ClientOptions{VerifyUpstream: true, TrustedCAFile: ca, UpstreamName: "up.example"},
			"upstream SSL certificate verify error: (10:certificate has expired)"},
		{"self-signed", server(tlsCertificate(selfKey, self)), ClientOptions{VerifyUpstream: true, TrustedCAFile: ca, UpstreamName: "up.example"},
			"upstream SSL certificate verify error: (18:self-signed certificate)"},
		{"revoked", valid, ClientOptions{VerifyUpstream: true, TrustedCAFile: ca, CRLFile: revoked, UpstreamName: "up.example"},
			"upstream SSL certificate verify error: (23:certificate revoked)"},
	}
	for _, tt := range tests {
		_, _, _, err := handshake(t, tt.server, newClient(t, tt.options).Config())
		wantError(t, tt.name, err, tt.failure)
	}
}

func TestClientServerName(t *testing.T) {
	t.Parallel()
	server := newServer(t, ServerOptions{KeyPairs: []KeyPair{testKeyPair("ec.crt", "ec-sec1.key")}})
	tests := []struct {
		options ClientOptions
		want    string
	}{
		{ClientOptions{UpstreamName: "up.example"}, ""},
		{ClientOptions{UpstreamName: "up.example", SendSNI: true}, "up.example"},
		{ClientOptions{UpstreamName: "up.example:8443", SendSNI: true}, "up.example"},
		{ClientOptions{UpstreamName: "192.0.2.1", SendSNI: true}, ""},
		{ClientOptions{UpstreamName: "[2001:db8::1]:443", SendSNI: true}, ""},
	}
	for _, tt := range tests {
		c := newClient(t, tt.options)
		state, _, err, _ := handshake(t, server.Config(), c.Config())
		if err != nil || state.ServerName != tt.want {
			t.Errorf("%+v: server name %q, %v", tt.options, state.ServerName, err)
		}
	}
	c := newClient(t, ClientOptions{UpstreamName: "up.example", SendSNI: true})
	if state, _, err, _ := handshake(t, server.Config(), c.ConfigForServerName("b.example")); err != nil || state.ServerName != "b.example" {
		t.Errorf("another name: %q, %v", state.ServerName, err)
	}
}

func TestClientSessionReuse(t *testing.T) {
	t.Parallel()
	server := newServer(t, ServerOptions{KeyPairs: []KeyPair{testKeyPair("ec.crt", "ec-sec1.key")}, TicketKeys: NewTicketKeys()})
	for _, reuse := range []bool{true, false} {
		c := newClient(t, ClientOptions{SessionReuse: reuse, UpstreamName: "up.example", SendSNI: true})
		var state tls.ConnectionState
		for range 2 {
			var err error
			state, _, err, _ = handshake(t, server.Config(), c.Config())
			if err != nil {
				t.Fatal(err)
			}
		}
		if state.DidResume != reuse {
			t.Errorf("session reuse %v: resumed %v", reuse, state.DidResume)
		}
	}
}

func TestClientCertificate(t *testing.T) {
	t.Parallel()
	other := newTestCA(t, "other")
	server := newServer(t, ServerOptions{
		KeyPairs:     []KeyPair{testKeyPair("ec.crt", "ec-sec1.key")},
		ClientVerify: VerifyOptional,
		ClientCAFile: writeCertFile(t, other.cert),
	})
	c := newClient(t, ClientOptions{KeyPair: testKeyPair("rsa.crt", "rsa-pbes2-aes128.key"), PasswordFile: "testdata/passwords"})
	state, _, err, _ := handshake(t, server.Config(), c.Config())
	if err != nil || len(state.PeerCertificates) != 1 || state.PeerCertificates[0].Subject.CommonName != "rsa.example" {
		t.Errorf("%d certificates, %v", len(state.PeerCertificates), err)
	}
}

func TestNewClientErrors(t *testing.T) {
	t.Parallel()
	tests := []struct {
		name    string
		options ClientOptions
		failure string
	}{
		{"no CA", ClientOptions{VerifyUpstream: true}, "no proxy_ssl_trusted_certificate for proxy_ssl_verify"},
		{"missing CA", ClientOptions{VerifyUpstream: true, TrustedCAFile: "testdata/none"}, "SSL_CTX_load_verify_locations"},
		{"missing certificate", ClientOptions{KeyPair: testKeyPair("none", "none")}, "cannot load certificate"},
		{"missing passwords", ClientOptions{KeyPair: testKeyPair("ec.crt", "ec-sec1.key"), PasswordFile: "testdata/none"}, "open()"},
		{"ciphers", ClientOptions{Ciphers: "FOO"}, "no cipher match"},
		{"protocols", ClientOptions{Protocols: []string{"SSLv2"}}, "none of the TLS protocols"},
	}
	for _, tt := range tests {
		_, err := NewClient(&tt.options)
		wantError(t, tt.name, err, tt.failure)
	}
}

func TestMatchesName(t *testing.T) {
	t.Parallel()
	if certMatchesHost(&x509.Certificate{}, "") {
		t.Error("a certificate without names matches the empty name")
	}
}
