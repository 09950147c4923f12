package site

import (
	"cmp"
	"crypto/tls"
	"path/filepath"
	"strings"

	"github.com/weir-lb/weir/config"
	"github.com/weir-lb/weir/lb/cert"
	"github.com/weir-lb/weir/lb/request"
	"github.com/weir-lb/weir/lb/variable"
)

// DynamicCertificates selects a server's certificates per handshake, because their file names contain variables.
type DynamicCertificates struct {
	names  [][2]*variable.Template // certificate and key
	cache  *cert.DynamicLoader
	prefix string // for relative names
}

// NewDynamicCertificates compiles the certificate and key names in t, which are relative to prefix.
func NewDynamicCertificates(t *config.TLS, table *variable.Table, files *cert.Files, prefix string) (*DynamicCertificates, error) {
	certs := &DynamicCertificates{prefix: prefix}
	for i := range t.Certificates {
		var pair [2]*variable.Template
		for j, text := range []config.Text{t.Certificates[i], t.CertificateKeys[i]} {
			var err error
			if pair[j], err = variable.CompileConfig(table, text); err != nil {
				return nil, err
			}
		}
		certs.names = append(certs.names, pair)
	}
	var err error
	if certs.cache, err = cert.NewDynamicLoader(files, t.PasswordFile); err != nil {
		return nil, t.Pos.PasswordFile.Errorf("%v", err)
	}
	return certs, nil
}

// Find returns the certificate for a handshake. r holds the client information available at that point.
func (t *DynamicCertificates) Find(r *request.Request, hello *tls.ClientHelloInfo) (*tls.Certificate, error) {
	pairs := make([]cert.KeyPair, len(t.names))
	for i, x := range t.names {
		certificate, err := x[0].Path(r)
		key, keyErr := x[1].Path(r)
		if err = cmp.Or(err, keyErr); err != nil {
			return nil, err
		}
		pairs[i] = cert.KeyPair{Certificate: t.resolvePath(string(certificate)), Key: t.resolvePath(string(key))}
	}
	if r.Failed() {
		return nil, request.ErrEvaluation
	}
	return t.cache.Select(hello, pairs)
}

// resolvePath prepends the prefix to a relative file name. Inline "data:" values are unchanged.
func (t *DynamicCertificates) resolvePath(name string) string {
	if strings.HasPrefix(name, "data:") || filepath.IsAbs(name) {
		return name
	}
	return t.prefix + name
}
