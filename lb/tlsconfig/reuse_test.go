package tlsconfig

import (
	"crypto/tls"
	"strings"
	"testing"
	"time"
)

func TestReloadReusesKeyPairUntilItsFilesChange(t *testing.T) {
	t.Parallel()
	ca := newTestCA(t, "ca")
	_, chain, key := ca.issuePEM(leafOptions{name: "old", end: time.Now().Add(-time.Minute)})
	pair := KeyPair{writeFile(t, chain), writeFile(t, key)}
	var previous ParsedKeyPairs
	var warning string
	reload := func() (*tls.Certificate, error) {
		warning = ""
		files := &FileLoader{Previous: previous, Warn: func(text string) { warning = text }}
		c, err := files.LoadCertificate(pair, "")
		if err == nil {
			previous = files.ParsedKeyPairs()
		}
		return c, err
	}
	first, err := reload()
	must(t, err)
	for range 2 {
		if c, err := reload(); c != first || !strings.Contains(warning, "expired") {
			t.Errorf("unchanged files: reused %t, warning %q, error %v", c == first, warning, err)
		}
	}
	_, chain, key = ca.issuePEM(leafOptions{name: "new"})
	replaceFile(t, pair.Key, key)
	_, err = reload()
	wantError(t, "a new key alone", err, "mismatch")
	replaceFile(t, pair.Certificate, chain)
	second, err := reload()
	must(t, err)
	if second.Leaf.Subject.CommonName != "new" || len(previous) != 1 {
		t.Errorf("got %q, and %d key pairs are kept", second.Leaf.Subject.CommonName, len(previous))
	}
}

func TestReusedKeyStillNeedsItsPassword(t *testing.T) {
	t.Parallel()
	pair := testKeyPair("rsa.crt", "rsa-pbes2-aes128.key")
	files := &FileLoader{}
	_, err := files.LoadCertificate(pair, writeFile(t, []byte("secret\n")))
	must(t, err)
	if _, err := (&FileLoader{Previous: files.ParsedKeyPairs()}).LoadCertificate(pair, ""); err == nil {
		t.Error("the key was loaded without a password")
	}
}

func TestChainsShareIntermediates(t *testing.T) {
	t.Parallel()
	ca := newTestCA(t, "ca")
	files := &FileLoader{}
	intermediateOf := func(name string) *byte {
		leaf, key := ca.issue(leafOptions{name: name})
		c, err := files.LoadCertificate(writeKeyPair(t, key, leaf, ca.cert), "")
		must(t, err)
		return &c.Certificate[1][0]
	}
	if intermediateOf("a") != intermediateOf("b") {
		t.Error("each chain has its own copy")
	}
}
