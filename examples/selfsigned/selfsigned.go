// Package selfsigned generates self-signed certificates for examples, tests and benchmarks, so that trying TLS does not
// require openssl. Browsers warn about these certificates; production needs one issued by a CA.
package selfsigned

import (
	"crypto"
	"crypto/ecdsa"
	"crypto/elliptic"
	"crypto/rand"
	"crypto/rsa"
	"crypto/x509"
	"crypto/x509/pkix"
	"encoding/pem"
	"fmt"
	"math/big"
	"net"
	"os"
	"path/filepath"
	"time"
)

// validity is the certificate lifetime: long enough for an old checkout, and within the 825-day maximum of some
// clients.
const validity = 800 * 24 * time.Hour

// Kind is a key type.
type Kind string

// Key types. Prefer ECDSA, whose signatures are far cheaper than RSA's in Go.
const (
	ECDSA Kind = "ecdsa" // curve P-256
	RSA   Kind = "rsa"   // 2,048 bits
)

// KeyPair is a PEM-encoded certificate and its PKCS #8 private key.
type KeyPair struct {
	Certificate, Key []byte
}

// Generate creates a key pair for one or more host names or IP addresses.
func Generate(kind Kind, hosts ...string) (KeyPair, error) {
	if len(hosts) == 0 {
		return KeyPair{}, fmt.Errorf("a certificate needs a host name")
	}
	key, err := newKey(kind)
	if err != nil {
		return KeyPair{}, err
	}
	serial, err := rand.Int(rand.Reader, new(big.Int).Lsh(big.NewInt(1), 127))
	if err != nil {
		return KeyPair{}, fmt.Errorf("generate serial number: %w", err)
	}
	now := time.Now()
	leaf := &x509.Certificate{
		SerialNumber:          serial,
		Subject:               pkix.Name{CommonName: hosts[0]},
		NotBefore:             now.Add(-time.Hour), // allow for clock skew
		NotAfter:              now.Add(validity),
		KeyUsage:              x509.KeyUsageDigitalSignature | x509.KeyUsageCertSign,
		ExtKeyUsage:           []x509.ExtKeyUsage{x509.ExtKeyUsageServerAuth},
		BasicConstraintsValid: true,
		IsCA:                  true, // lets a client that trusts this file verify it
	}
	for _, host := range hosts {
		if ip := net.ParseIP(host); ip != nil {
			leaf.IPAddresses = append(leaf.IPAddresses, ip)
		} else {
			leaf.DNSNames = append(leaf.DNSNames, host)
		}
	}
	der, err := x509.CreateCertificate(rand.Reader, leaf, leaf, key.Public(), key)
	if err != nil {
		return KeyPair{}, fmt.Errorf("sign certificate: %w", err)
	}
	secret, err := x509.MarshalPKCS8PrivateKey(key)
	if err != nil {
		return KeyPair{}, fmt.Errorf("encode key: %w", err)
	}
	return KeyPair{
		Certificate: pem.EncodeToMemory(&pem.Block{Type: "CERTIFICATE", Bytes: der}),
		Key:         pem.EncodeToMemory(&pem.Block{Type: "PRIVATE KEY", Bytes: secret}),
	}, nil
}

func newKey(kind Kind) (crypto.Signer, error) {
	switch kind {
	case ECDSA:
		return ecdsa.GenerateKey(elliptic.P256(), rand.Reader)
	case RSA:
		return rsa.GenerateKey(rand.Reader, 2048)
	}
	return nil, fmt.Errorf("unknown key type %q, want %q or %q", kind, ECDSA, RSA)
}

// Write writes DIR/NAME.crt and DIR/NAME.key, creating the directory if needed. Only the owner can read the key.
func (p KeyPair) Write(dir, name string) error {
	if err := os.MkdirAll(dir, 0o755); err != nil {
		return fmt.Errorf("write certificate: %w", err)
	}
	if err := os.WriteFile(filepath.Join(dir, name+".key"), p.Key, 0o600); err != nil {
		return fmt.Errorf("write key: %w", err)
	}
	if err := os.WriteFile(filepath.Join(dir, name+".crt"), p.Certificate, 0o644); err != nil {
		return fmt.Errorf("write certificate: %w", err)
	}
	return nil
}
