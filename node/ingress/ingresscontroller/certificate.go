package ingresscontroller

import (
	"crypto/ecdsa"
	"crypto/elliptic"
	"crypto/rand"
	"crypto/tls"
	"crypto/x509"
	"crypto/x509/pkix"
	"fmt"
	"time"
)

// installCertificates gives the balancer the certificates that have changed. New handshakes use them at once.
func (c *Controller) installCertificates(byID map[string]*tls.Certificate) (err error) {
	for id, certificate := range byID {
		if certificate == nil {
			certificate, err = c.selfSigned()
		}
		if err != nil {
			return fmt.Errorf("cannot create the default certificate: %w", err)
		}
		if c.installed[id] != certificate {
			c.node.Certificates.Set(id, certificate)
			c.installed[id] = certificate
		}
	}
	return nil
}

// forgetCertificates releases the certificates that the active configuration does not select.
func (c *Controller) forgetCertificates(inUse map[string]*tls.Certificate) {
	for id := range c.installed {
		if _, ok := inUse[id]; !ok {
			c.node.Certificates.Forget(id)
			delete(c.installed, id)
		}
	}
}

// newSelfSignedCertificate returns the certificate for hosts that have none. Its subject is that of ingress-nginx's, which people
// search for when they see it.
func newSelfSignedCertificate() (*tls.Certificate, error) {
	const lifetime = 10 * 365 * 24 * time.Hour
	key, err := ecdsa.GenerateKey(elliptic.P256(), rand.Reader)
	if err != nil {
		return nil, err
	}
	template := &x509.Certificate{
		Subject:     pkix.Name{CommonName: "Kubernetes Ingress Controller Fake Certificate"},
		DNSNames:    []string{"ingress.local"},
		NotBefore:   time.Now().Add(-time.Hour),
		NotAfter:    time.Now().Add(lifetime),
		KeyUsage:    x509.KeyUsageDigitalSignature,
		ExtKeyUsage: []x509.ExtKeyUsage{x509.ExtKeyUsageServerAuth},
	}
	der, err := x509.CreateCertificate(rand.Reader, template, template, key.Public(), key)
	if err != nil {
		return nil, err
	}
	leaf, err := x509.ParseCertificate(der)
	return &tls.Certificate{Certificate: [][]byte{der}, PrivateKey: key, Leaf: leaf}, err
}
