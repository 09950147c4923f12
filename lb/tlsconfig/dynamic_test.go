package tlsconfig

import (
	"crypto/tls"
	"os"
	"path/filepath"
	"testing"
	"time"
)

// dynamicServer returns a configuration that loads the key pairs that pairs returns for the client's SNI name.
func dynamicServer(t *testing.T, passwordFile string, pairs func(name string) []KeyPair) (*tls.Config, *DynamicCertLoader) {
	t.Helper()
	d, err := NewDynamicCertLoader(nil, passwordFile)
	if err != nil {
		t.Fatal(err)
	}
	s := newServer(t, ServerOptions{DynamicCertificates: true})
	return s.WithCertificate(func(hello *tls.ClientHelloInfo) (*tls.Certificate, error) {
		return d.Select(hello, pairs(hello.ServerName))
	}).Config(), d
}

func TestDynamicCertificateBySNI(t *testing.T) {
	t.Parallel()
	config, _ := dynamicServer(t, "", func(name string) []KeyPair { return []KeyPair{testKeyPair(name+".crt", name+"-sec1.key")} })
	_, state, _, err := handshake(t, config, insecureClientConfig("ec"))
	if err != nil || state.PeerCertificates[0].Subject.CommonName != "ec.example" {
		t.Errorf("%v", err)
	}
	_, _, serverErr, _ := handshake(t, config, insecureClientConfig("none"))
	wantError(t, "missing file", serverErr, `cannot load certificate "testdata/none.crt"`)
}

func TestDynamicWithoutCertificateSource(t *testing.T) {
	t.Parallel()
	_, _, serverErr, _ := handshake(t, newServer(t, ServerOptions{DynamicCertificates: true}).Config(), insecureClientConfig("ec"))
	wantError(t, "no certificate", serverErr, "no certificates configured")
}

// With several certificates, each client gets one that it supports.
func TestDynamicMultipleCertificates(t *testing.T) {
	t.Parallel()
	config, _ := dynamicServer(t, "", func(string) []KeyPair {
		return []KeyPair{testKeyPair("rsa.crt", "rsa-pkcs8.key"), testKeyPair("ec.crt", "ec-sec1.key")}
	})
	for suite, want := range map[uint16]string{
		tls.TLS_ECDHE_RSA_WITH_AES_128_GCM_SHA256: "rsa.example", tls.TLS_ECDHE_ECDSA_WITH_AES_128_GCM_SHA256: "ec.example",
	} {
		client := insecureClientConfig("a")
		client.MaxVersion = tls.VersionTLS12
		client.CipherSuites = []uint16{suite}
		_, state, serverErr, err := handshake(t, config, client)
		if err != nil || state.PeerCertificates[0].Subject.CommonName != want {
			t.Errorf("%s: %v, %v", tls.CipherSuiteName(suite), err, serverErr)
		}
	}
}

func TestDynamicInlineCertificate(t *testing.T) {
	t.Parallel()
	read := func(name string) string {
		text, err := os.ReadFile(filepath.Join("testdata", name))
		if err != nil {
			t.Fatal(err)
		}
		return "data:" + string(text)
	}
	inline := KeyPair{Certificate: read("ec.crt"), Key: read("ec-sec1.key")}
	config, d := dynamicServer(t, "", func(string) []KeyPair { return []KeyPair{inline} })
	for range 2 {
		if _, _, serverErr, err := handshake(t, config, insecureClientConfig("ec")); err != nil {
			t.Error(err, serverErr)
		}
	}
	if len(d.cache) != 1 {
		t.Errorf("%d certificates are cached", len(d.cache))
	}
}

// A certificate is reloaded only when its file has changed.
func TestDynamicCertificateRenewal(t *testing.T) {
	t.Parallel()
	a := newTestCA(t, "a")
	first, key := a.issue(leafOptions{name: "first"})
	p := writeKeyPair(t, key, first)
	d, err := NewDynamicCertLoader(nil, "")
	if err != nil {
		t.Fatal(err)
	}
	find := func() *tls.Certificate {
		t.Helper()
		c, err := d.Select(&tls.ClientHelloInfo{}, []KeyPair{p})
		if err != nil {
			t.Fatal(err)
		}
		return c
	}
	was := find()
	if find() != was {
		t.Error("an unchanged certificate was read again")
	}
	second, key := a.issue(leafOptions{name: "second"})
	renewed := writeKeyPair(t, key, second)
	later := time.Now().Add(time.Second)
	for from, to := range map[string]string{renewed.Certificate: p.Certificate, renewed.Key: p.Key} {
		if err := os.Rename(from, to); err != nil {
			t.Fatal(err)
		}
		if err := os.Chtimes(to, later, later); err != nil {
			t.Fatal(err)
		}
	}
	if c := find(); c.Leaf.Subject.CommonName != "second" {
		t.Errorf("%s is in use after the renewal", c.Leaf.Subject.CommonName)
	}
	if err := os.Remove(p.Key); err != nil {
		t.Fatal(err)
	}
	if _, err := d.Select(&tls.ClientHelloInfo{}, []KeyPair{p}); err == nil {
		t.Error("a deleted key is still in use")
	}
}

func TestDynamicCacheIsBounded(t *testing.T) {
	t.Parallel()
	d, err := NewDynamicCertLoader(nil, "")
	if err != nil {
		t.Fatal(err)
	}
	text, err := os.ReadFile("testdata/ec.crt")
	if err != nil {
		t.Fatal(err)
	}
	p := testKeyPair("ec.crt", "ec-sec1.key")
	for range maxCachedCerts + 10 {
		text = append(text, '\n')
		p.Certificate = "data:" + string(text)
		if _, err := d.Load(p); err != nil {
			t.Fatal(err)
		}
	}
	if len(d.cache) != maxCachedCerts {
		t.Errorf("%d certificates are cached", len(d.cache))
	}
}
