package selfsigned_test

import (
	"crypto/tls"
	"crypto/x509"
	"os"
	"path/filepath"
	"testing"

	"github.com/weir-lb/weir/examples/selfsigned"
)

func TestGenerate(t *testing.T) {
	t.Parallel()
	cases := []struct {
		kind  selfsigned.Kind
		hosts []string
		bad   bool
	}{
		{kind: selfsigned.ECDSA, hosts: []string{"example.com", "127.0.0.1", "::1"}},
		{kind: selfsigned.RSA, hosts: []string{"localhost"}},
		{kind: selfsigned.ECDSA, bad: true},
		{kind: "dsa", hosts: []string{"localhost"}, bad: true},
	}
	for _, c := range cases {
		pair, err := selfsigned.Generate(c.kind, c.hosts...)
		if (err != nil) != c.bad {
			t.Errorf("%s %v: error %v", c.kind, c.hosts, err)
		}
		if err != nil {
			continue
		}
		both, err := tls.X509KeyPair(pair.Certificate, pair.Key)
		if err != nil {
			t.Fatalf("%s: %v", c.kind, err)
		}
		roots := x509.NewCertPool()
		roots.AppendCertsFromPEM(pair.Certificate)
		for _, host := range c.hosts {
			if _, err := both.Leaf.Verify(x509.VerifyOptions{Roots: roots, DNSName: host}); err != nil {
				t.Errorf("%s for %s: %v", c.kind, host, err)
			}
		}
	}
}

func TestWriteProtectsTheKey(t *testing.T) {
	t.Parallel()
	dir := filepath.Join(t.TempDir(), "ssl")
	pair, err := selfsigned.Generate(selfsigned.ECDSA, "localhost")
	if err != nil {
		t.Fatal(err)
	}
	if err := pair.Write(dir, "a"); err != nil {
		t.Fatal(err)
	}
	info, err := os.Stat(filepath.Join(dir, "a.key"))
	if err != nil || info.Mode().Perm() != 0o600 {
		t.Errorf("the key: %v %v, want mode 0600", info, err)
	}
}
