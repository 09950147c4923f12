// Package configfiles lists the files that a node reads when it loads a configuration. The privileged process opens these files,
// and "weir config check" does without them.
package configfiles

import (
	"slices"

	"github.com/weir-lb/weir/config"
)

// Input is a setting that names a file.
type Input struct {
	Path *string // it may contain variables or be inline data; if IsOptional is set, it is the setting itself
	Pos  config.Pos
	// IsOptional is set if the configuration still compiles when the setting is cleared.
	IsOptional bool
}

// Inputs returns the settings of cfg that name files to read. A setting that blocks share may be repeated.
func Inputs(cfg *config.Config) []Input {
	var l inputList
	for _, s := range AllSettings(cfg) {
		l.addUpstreamTLS(&s.ProxySettings.TLS)
		l.addUpstreamTLS(&s.GRPCSettings.TLS)
	}
	for _, p := range cfg.Providers {
		for _, name := range p.Files() {
			l.addRequired(&name, p.Pos)
		}
	}
	for _, h := range cfg.HTTPAndStreamBlocks() {
		l.addBlock(h)
	}
	for _, issuer := range cfg.ACMEIssuers() {
		l.addOptional(issuer.Pos, &issuer.AccountKeyFile, &issuer.ExternalKey, &issuer.TrustedCertificate)
		if p := issuer.DNSProvider; p != nil {
			l.addRequired(&p.Secret, issuer.Pos)
		}
	}
	return l
}

type inputList []Input

func (l *inputList) addRequired(path *string, at config.Pos) {
	if *path != "" {
		*l = append(*l, Input{Path: path, Pos: at})
	}
}

func (l *inputList) addOptional(at config.Pos, paths ...*string) {
	for _, path := range paths {
		if *path != "" {
			*l = append(*l, Input{Path: path, Pos: at, IsOptional: true})
		}
	}
}

func (l *inputList) addBlock(h *config.HTTP) {
	for _, s := range h.Servers {
		l.addServerTLS(&s.TLS)
		l.addOptional(s.HTTP3.HostKeyPos, &s.HTTP3.HostKeyFile)
	}
	for _, u := range h.Upstreams {
		l.addRequired(&u.State, u.StatePos)
	}
	for _, g := range h.Databases {
		l.addRequired(&g.File, g.Pos)
	}
	if e := h.OTel.Exporter; e != nil {
		l.addOptional(e.Pos, &e.TrustedCertificate)
	}
	for _, p := range h.OIDCProviders {
		l.addOptional(p.Pos, &p.TrustedCertificate, &p.CRL)
	}
	for _, k := range h.StickyKeys {
		l.addRequired(&k.File, k.Pos)
	}
}

func (l *inputList) addServerTLS(t *config.TLS) {
	for _, text := range slices.Concat(t.Certificates, t.CertificateKeys) {
		l.addRequired(&text.Value, text.Pos)
	}
	for _, name := range t.SessionTicketKeys {
		l.addRequired(&name, t.Pos.SessionTicketKeys)
	}
	l.addOptional(t.Pos.PasswordFile, &t.PasswordFile)
	l.addOptional(t.Pos.ClientCertificate, &t.ClientCertificate)
	l.addOptional(t.Pos.TrustedCertificate, &t.TrustedCertificate)
	l.addOptional(t.Pos.CRL, &t.CRL)
	l.addOptional(t.OCSP.StapleFilePos, &t.OCSP.StapleFile)
}

func (l *inputList) addUpstreamTLS(t *config.ProxyTLS) {
	l.addRequired(&t.Certificate.Value, t.Certificate.Pos)
	l.addRequired(&t.CertificateKey.Value, t.CertificateKey.Pos)
	l.addOptional(t.Pos.PasswordFile, &t.PasswordFile)
	l.addOptional(t.Pos.TrustedCertificate, &t.TrustedCertificate)
	l.addOptional(t.Pos.CRL, &t.CRL)
}
