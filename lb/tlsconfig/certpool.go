package tlsconfig

import (
	"crypto"
	"crypto/x509"
)

// LoadPrivateKey loads an unencrypted key that has no certificate, from a file or from text after "data:".
func (f *FileLoader) LoadPrivateKey(name string) (crypto.Signer, error) {
	return parseKeyFile(f.readPEMFile(name), nil)
}

// LoadCertPool loads a file of trusted certificates for verification by crypto/tls.
func (f *FileLoader) LoadCertPool(name string) (*x509.CertPool, error) {
	list, err := f.loadCAs(name)
	pool := x509.NewCertPool()
	for _, c := range list {
		pool.AddCert(c)
	}
	return pool, err
}
