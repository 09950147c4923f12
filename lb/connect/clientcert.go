package connect

import (
	"crypto/tls"
	"path/filepath"
	"strings"

	"github.com/weir-lb/weir/lb/cert"
	"github.com/weir-lb/weir/lb/variable"
)

// dynamicCert is an upstream client certificate whose file names contain variables.
type dynamicCert struct {
	certificate, key *variable.Template
	prefix           string // prepended to relative paths
	loaded           *cert.DynamicLoader
}

// newDynamicCert returns nil if the file names have no variables.
func newDynamicCert(o *Options) (*dynamicCert, error) {
	t := o.TLS
	if !strings.Contains(t.Certificate.Value, "$") && !strings.Contains(t.CertificateKey.Value, "$") {
		return nil, nil
	}
	id := &dynamicCert{prefix: o.ConfPrefix}
	var err error
	if id.certificate, err = variable.CompileConfig(o.Table, t.Certificate); err != nil {
		return nil, err
	}
	if id.key, err = variable.CompileConfig(o.Table, t.CertificateKey); err != nil {
		return nil, err
	}
	id.loaded, err = cert.NewDynamicLoader(o.Files, t.PasswordFile)
	return id, err
}

// load returns the certificate for a client and its file name. An empty name means no certificate.
func (id *dynamicCert) load(c Client) (name string, clientCert *tls.Certificate, err error) {
	certificate, err := id.certificate.Path(c)
	if name = string(certificate); name == "" {
		return "", nil, err
	}
	key, err := id.key.Path(c)
	if err != nil {
		return "", nil, err
	}
	clientCert, err = id.loaded.Load(cert.KeyPair{Certificate: id.path(name), Key: id.path(string(key))})
	return name, clientCert, err
}

// path resolves a relative file name. Inline "data:" values are unchanged.
func (id *dynamicCert) path(name string) string {
	if strings.HasPrefix(name, "data:") || filepath.IsAbs(name) {
		return name
	}
	return id.prefix + name
}
