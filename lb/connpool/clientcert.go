package connpool

import (
	"crypto/tls"
	"strings"

	"github.com/weir-lb/weir/lb/tlsconfig"
	"github.com/weir-lb/weir/lb/variable"
)

// dynamicCert is an upstream client certificate whose file names contain variables.
type dynamicCert struct {
	certPath, keyPath *variable.Template
	confPrefix        string // prepended to relative paths
	loader            *tlsconfig.DynamicCertLoader
}

// newDynamicCert returns nil if the file names have no variables.
func newDynamicCert(o *DialOptions) (*dynamicCert, error) {
	t := o.TLS
	if !strings.Contains(t.Certificate.Value, "$") && !strings.Contains(t.CertificateKey.Value, "$") {
		return nil, nil
	}
	id := &dynamicCert{confPrefix: o.ConfPrefix}
	var err error
	id.certPath, err = variable.CompileConfig(o.Variables, t.Certificate)
	if err != nil {
		return nil, err
	}
	id.keyPath, err = variable.CompileConfig(o.Variables, t.CertificateKey)
	if err != nil {
		return nil, err
	}
	id.loader, err = tlsconfig.NewDynamicCertLoader(o.CertFileLoader, t.PasswordFile)
	return id, err
}

// load returns the certificate that c's variables select, and its file name. An empty name means no certificate.
func (id *dynamicCert) load(c Client) (name string, clientCert *tls.Certificate, err error) {
	certificate, err := id.certPath.EvalSafePath(c)
	name = string(certificate)
	if name == "" {
		return "", nil, err
	}
	key, err := id.keyPath.EvalSafePath(c)
	if err != nil {
		return "", nil, err
	}
	clientCert, err = id.loader.Load(tlsconfig.KeyPair{Certificate: name, Key: string(key)}.Resolve(id.confPrefix))
	return name, clientCert, err
}
