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

// Certificates are those of a server whose names hold variables: they are
// known per handshake only.
type Certificates struct {
	texts  [][2]*variable.Text // certificate and key
	loaded *cert.Deferred
	prefix string // of relative names
}

// NewCertificates compiles the names in t, which are relative to prefix.
func NewCertificates(t *config.TLS, table *variable.Table, files *cert.Files, prefix string) (*Certificates, error) {
	found := &Certificates{prefix: prefix}
	for i := range t.Certificates {
		var pair [2]*variable.Text
		for j, text := range []config.Text{t.Certificates[i], t.CertificateKeys[i]} {
			var err error
			if pair[j], err = variable.CompileConfig(table, text); err != nil {
				return nil, err
			}
		}
		found.texts = append(found.texts, pair)
	}
	var err error
	if found.loaded, err = cert.NewDeferred(files, t.PasswordFile); err != nil {
		return nil, t.Pos.PasswordFile.Errorf("%v", err)
	}
	return found, nil
}

// Find returns the certificate for a handshake; r holds what is known of the
// client by then.
func (t *Certificates) Find(r *request.Request, hello *tls.ClientHelloInfo) (*tls.Certificate, error) {
	pairs := make([]cert.Pair, len(t.texts))
	for i, x := range t.texts {
		certificate, err := x[0].Path(r)
		key, keyErr := x[1].Path(r)
		if err = cmp.Or(err, keyErr); err != nil {
			return nil, err
		}
		pairs[i] = cert.Pair{Certificate: t.path(string(certificate)), Key: t.path(string(key))}
	}
	if r.Failed() {
		return nil, request.ErrEvaluation
	}
	return t.loaded.Find(hello, pairs)
}

// path completes the name of a file; inline text stays as it is.
func (t *Certificates) path(name string) string {
	if strings.HasPrefix(name, "data:") || filepath.IsAbs(name) {
		return name
	}
	return t.prefix + name
}
