package lb_test

import (
	"crypto"
	"crypto/rand"
	"crypto/x509"
	"crypto/x509/pkix"
	"encoding/pem"
	"math/big"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/weir-lb/weir/lb/lbtest"
)

// testPKI creates the certificates for one script case.
type testPKI struct {
	t      *testing.T
	b      *lbtest.Balancer
	serial int64
}

// testCA is a certificate authority.
type testCA struct {
	cert *x509.Certificate
	key  crypto.Signer
	pem  string
}

// writeTestPKI writes to certs/:
//
//	ca.crt      a CA, which signed server, client, revoked and middle
//	foreign.crt another CA, which signed stranger
//	deep.crt    signed by middle, which is included as its chain
//	ca.crl      revokes revoked; none.crl, from the same CA, is empty
//	locked.key  the key of locked.crt, encrypted with the password in the file password
//	wrong       a file with a wrong password
//	t1, t2      ticket keys
//
// Each certificate has NAME.crt and NAME.key and is valid for NAME.test.
func writeTestPKI(t *testing.T, b *lbtest.Balancer) {
	p := &testPKI{t: t, b: b}
	ca := p.newCA("ca", nil)
	foreign := p.newCA("foreign", nil)
	middle := p.newCA("middle", ca)
	for _, name := range []string{"server", "other", "client"} {
		p.leaf(name, ca, "")
	}
	revoked := p.leaf("revoked", ca, "")
	p.leaf("stranger", foreign, "")
	p.leaf("deep", middle, middle.pem)
	p.writeCRL("ca", ca, revoked)
	p.writeCRL("none", ca)
	p.copyEncryptedKey()
	b.Write("certs/wrong", "neither\n")
	b.Write("certs/t1", strings.Repeat("1", 48))
	b.Write("certs/t2", strings.Repeat("2", 48))
}

func (p *testPKI) template(name string) *x509.Certificate {
	p.serial++
	return &x509.Certificate{
		SerialNumber: big.NewInt(p.serial), Subject: pkix.Name{CommonName: name}, DNSNames: []string{name + ".test"},
		NotBefore: time.Now().Add(-time.Hour), NotAfter: time.Now().Add(time.Hour),
	}
}

func (p *testPKI) sign(template *x509.Certificate, key crypto.Signer, by *testCA) (*x509.Certificate, string) {
	p.t.Helper()
	parent := template
	signer := key
	if by != nil {
		parent = by.cert
		signer = by.key
	}
	der, err := x509.CreateCertificate(rand.Reader, template, parent, key.Public(), signer)
	if err != nil {
		p.t.Fatal(err)
	}
	cert, err := x509.ParseCertificate(der)
	if err != nil {
		p.t.Fatal(err)
	}
	return cert, string(pem.EncodeToMemory(&pem.Block{Type: "CERTIFICATE", Bytes: der}))
}

func (p *testPKI) newCA(name string, by *testCA) *testCA {
	template := p.template(name)
	template.IsCA = true
	template.BasicConstraintsValid = true
	template.KeyUsage = x509.KeyUsageCertSign | x509.KeyUsageCRLSign
	a := &testCA{key: ecKey(p.t)}
	a.cert, a.pem = p.sign(template, a.key, by)
	p.b.Write("certs/"+name+".crt", a.pem)
	p.writeKey(name, a.key)
	return a
}

func (p *testPKI) writeKey(name string, key crypto.Signer) {
	p.t.Helper()
	der, err := x509.MarshalPKCS8PrivateKey(key)
	if err != nil {
		p.t.Fatal(err)
	}
	p.b.Write("certs/"+name+".key", string(pem.EncodeToMemory(&pem.Block{Type: "PRIVATE KEY", Bytes: der})))
}

// leaf writes a certificate, followed by a chain, and its key.
func (p *testPKI) leaf(name string, by *testCA, chain string) *x509.Certificate {
	p.t.Helper()
	key := ecKey(p.t)
	cert, text := p.sign(p.template(name), key, by)
	p.b.Write("certs/"+name+".crt", text+chain)
	p.writeKey(name, key)
	return cert
}

func (p *testPKI) writeCRL(name string, by *testCA, revoked ...*x509.Certificate) {
	p.t.Helper()
	list := &x509.RevocationList{Number: big.NewInt(1), ThisUpdate: time.Now().Add(-time.Hour), NextUpdate: time.Now().Add(time.Hour)}
	for _, c := range revoked {
		list.RevokedCertificateEntries = append(list.RevokedCertificateEntries,
			x509.RevocationListEntry{SerialNumber: c.SerialNumber, RevocationTime: time.Now().Add(-time.Minute)})
	}
	der, err := x509.CreateRevocationList(rand.Reader, list, by.cert, by.key)
	if err != nil {
		p.t.Fatal(err)
	}
	p.b.Write("certs/"+name+".crl", string(pem.EncodeToMemory(&pem.Block{Type: "X509 CRL", Bytes: der})))
}

// copyEncryptedKey copies an encrypted key from package tlsconfig's testdata, since this test cannot create one.
func (p *testPKI) copyEncryptedKey() {
	p.t.Helper()
	for from, to := range map[string]string{"rsa.crt": "locked.crt", "rsa-pbes2-aes128.key": "locked.key", "passwords": "password"} {
		text, err := os.ReadFile(filepath.Join("tlsconfig/testdata", from))
		if err != nil {
			p.t.Fatal(err)
		}
		p.b.Write("certs/"+to, string(text))
	}
}
