package connect

import (
	"crypto/tls"
	"path/filepath"
	"strings"

	"github.com/weir-lb/weir/lb/cert"
	"github.com/weir-lb/weir/lb/variable"
)

// identity is the certificate that is shown to peers, where variables name it.
type identity struct {
	certificate, key *variable.Text
	prefix           string // of relative names
	loaded           *cert.Deferred
}

// newIdentity returns nil where the names have no variables.
func newIdentity(o *Options) (*identity, error) {
	t := o.TLS
	if !strings.Contains(t.Certificate.Value, "$") && !strings.Contains(t.CertificateKey.Value, "$") {
		return nil, nil
	}
	id := &identity{prefix: o.ConfPrefix}
	var err error
	if id.certificate, err = variable.CompileConfig(o.Table, t.Certificate); err != nil {
		return nil, err
	}
	if id.key, err = variable.CompileConfig(o.Table, t.CertificateKey); err != nil {
		return nil, err
	}
	id.loaded, err = cert.NewDeferred(o.Files, t.PasswordFile)
	return id, err
}

// of finds the certificate of a client, and its name. A name that comes out
// empty means none.
func (id *identity) of(c Client) (name string, shown *tls.Certificate, err error) {
	certificate, err := id.certificate.Path(c)
	if name = string(certificate); name == "" {
		return "", nil, err
	}
	key, err := id.key.Path(c)
	if err != nil {
		return "", nil, err
	}
	shown, err = id.loaded.Load(cert.Pair{Certificate: id.path(name), Key: id.path(string(key))})
	return name, shown, err
}

// path completes the name of a file; inline text stays as it is.
func (id *identity) path(name string) string {
	if strings.HasPrefix(name, "data:") || filepath.IsAbs(name) {
		return name
	}
	return id.prefix + name
}
