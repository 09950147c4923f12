package site

import (
	"cmp"
	"crypto/tls"

	"github.com/weir-lb/weir/config"
	"github.com/weir-lb/weir/lb/request"
	"github.com/weir-lb/weir/lb/tlsconfig"
	"github.com/weir-lb/weir/lb/variable"
)

// DynamicCertificates selects a server's certificates per handshake, because their file names contain variables.
type DynamicCertificates struct {
	fileNameTemplates [][2]*variable.Template // file name templates of each certificate and its key
	loader            *tlsconfig.DynamicCertLoader
	baseDir           string // base directory for relative file names
}

// NewDynamicCertificates compiles the certificate and key names in t, which are relative to prefix.
func NewDynamicCertificates(t *config.TLS, table *variable.Table, files *tlsconfig.FileLoader, prefix string) (*DynamicCertificates, error) {
	certs := &DynamicCertificates{baseDir: prefix}
	for i := range t.Certificates {
		var pair [2]*variable.Template
		for j, text := range []config.Text{t.Certificates[i], t.CertificateKeys[i]} {
			var err error
			pair[j], err = variable.CompileConfig(table, text)
			if err != nil {
				return nil, err
			}
		}
		certs.fileNameTemplates = append(certs.fileNameTemplates, pair)
	}
	var err error
	certs.loader, err = tlsconfig.NewDynamicCertLoader(files, t.PasswordFile)
	if err != nil {
		return nil, t.Pos.PasswordFile.Errorf("%v", err)
	}
	return certs, nil
}

// Find returns the certificate for a handshake. r holds the client information available at that point.
func (t *DynamicCertificates) Find(r *request.Request, hello *tls.ClientHelloInfo) (*tls.Certificate, error) {
	pairs := make([]tlsconfig.KeyPair, len(t.fileNameTemplates))
	for i, x := range t.fileNameTemplates {
		certificate, err := x[0].EvalSafePath(r)
		key, keyErr := x[1].EvalSafePath(r)
		err = cmp.Or(err, keyErr)
		if err != nil {
			return nil, err
		}
		pairs[i] = tlsconfig.KeyPair{Certificate: string(certificate), Key: string(key)}.Resolve(t.baseDir)
	}
	if r.EvalFailed() {
		return nil, request.ErrEvaluation
	}
	return t.loader.Select(hello, pairs)
}
