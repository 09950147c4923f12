package tlsconfig

import (
	"crypto/tls"
	"crypto/x509"
	"fmt"
	"time"
)

// NewHTTPSConfig returns the configuration for weir's own requests to a service. Unlike a Client, it always verifies the server, by
// the rules of crypto/tls. Both files are optional; the system's CAs are the default.
func (f *FileLoader) NewHTTPSConfig(caFile, crlFile string) (*tls.Config, error) {
	config := &tls.Config{MinVersion: tls.VersionTLS12, ClientSessionCache: tls.NewLRUClientSessionCache(0)}
	if caFile != "" {
		list, err := f.loadCAs(caFile)
		if err != nil {
			return nil, err
		}
		config.RootCAs = x509.NewCertPool()
		for _, c := range list {
			config.RootCAs.AddCert(c)
		}
	}
	if crlFile == "" {
		return config, nil
	}
	crls, err := f.loadCRLs(crlFile)
	if err != nil {
		return nil, err
	}
	config.VerifyConnection = func(state tls.ConnectionState) error {
		if code := crls.checkChain(state.VerifiedChains[0], time.Now()); code != 0 {
			return fmt.Errorf("certificate verify error: (%d:%s)", code, verifyErrorText(code))
		}
		return nil
	}
	return config, nil
}
