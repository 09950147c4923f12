package configcheck

import (
	"errors"
	"path/filepath"
	"slices"
	"strings"

	"github.com/weir-lb/weir/config"
	"github.com/weir-lb/weir/lb/tlsconfig"
	"github.com/weir-lb/weir/node/privsep"
)

// A node reads some files from its own disk while it compiles a version. If this machine lacks one, the setting that needs it is
// removed from the model, so that everything else is still compiled.

// standInCertificate replaces a server certificate. It needs no file.
const standInCertificate = config.ManagedCertPrefix + "stand-in"

// emptyGeoIPDatabase is a MaxMind database without entries: the separator before the data, the marker of the metadata, and an empty map.
const emptyGeoIPDatabase = "\x00\x00\x00\x00\x00\x00\x00\x00\x00\x00\x00\x00\x00\x00\x00\x00" + "\xab\xcd\xefMaxMind.com" + "\xe0"

// omitNodeFiles changes cfg so that it needs no file that only the nodes have.
func (c *checker) omitNodeFiles(cfg *config.Config) {
	settings := privsep.AllSettings(cfg)
	for _, h := range cfg.HTTPAndStreamBlocks() {
		for _, s := range h.Servers {
			c.omitServerTLSFiles(cfg, &s.TLS)
			c.omit(cfg, &s.HTTP3.HostKeyFile, s.HTTP3.HostKeyPos)
		}
		for _, u := range h.Upstreams {
			if u.State != "" {
				c.addUnchecked(KindDirectory, filepath.Dir(u.State), u.StatePos)
				u.State = ""
			}
			for _, s := range u.CheckServers {
				settings = append(settings, privsep.BlockSettings{Settings: s.Settings, ProtocolSettings: s.ProtocolSettings})
				for _, l := range s.Locations {
					settings = append(settings, privsep.BlockSettings{Settings: l.Settings, ProtocolSettings: l.ProtocolSettings})
				}
			}
		}
		for _, z := range h.KeyvalZones {
			if z.State != "" && !z.Sync {
				c.addUnchecked(KindFile, z.State, z.Pos)
			}
			z.State = ""
		}
		for _, g := range h.Databases {
			if c.lacks(cfg, g.File, g.Pos) {
				c.substitutes[g.File] = []byte(emptyGeoIPDatabase)
			}
		}
		if e := h.OTel.Exporter; e != nil {
			c.omit(cfg, &e.TrustedCertificate, e.Pos)
		}
		for _, p := range h.OIDCProviders {
			c.omit(cfg, &p.TrustedCertificate, p.Pos)
			c.omit(cfg, &p.CRL, p.Pos)
		}
		h.StickyKeys = slices.DeleteFunc(h.StickyKeys, func(k config.StickyKey) bool { return c.lacks(cfg, k.File, k.Pos) })
	}
	for _, s := range settings {
		c.omitUpstreamTLSFiles(cfg, &s.ProxySettings.TLS)
		c.omitUpstreamTLSFiles(cfg, &s.GRPCSettings.TLS)
	}
	for _, issuer := range cfg.ACMEIssuers() {
		c.omit(cfg, &issuer.AccountKeyFile, issuer.Pos)
		c.omit(cfg, &issuer.ExternalKey, issuer.Pos)
		c.omit(cfg, &issuer.TrustedCertificate, issuer.Pos)
		c.omitDNSProvider(cfg, issuer)
	}
}

// omitDNSProvider removes an issuer's DNS provider if it needs a node's file or program.
func (c *checker) omitDNSProvider(cfg *config.Config, issuer *config.ACMEIssuer) {
	switch p := issuer.DNSProvider; {
	case p == nil:
	case p.Kind == config.DNSProviderHook:
		c.addUnchecked(KindDNSHook, p.Hook, issuer.Pos)
		issuer.DNSProvider = nil
	case c.lacks(cfg, p.Secret, issuer.Pos):
		issuer.DNSProvider = nil
	}
}

// lacks lists a file if it is one of the node's, and reports whether this machine has no copy of it.
func (c *checker) lacks(cfg *config.Config, path string, at config.Pos) bool {
	if !filepath.IsAbs(path) || strings.HasPrefix(path, config.PackedFilePathPrefix) {
		return false
	}
	lacks, known := c.lacksFile[path]
	if !known && c.mayBeMissing(path) {
		c.addUnchecked(KindFile, cfg.RedactError(errors.New(path)).Error(), at)
		_, err := config.ReadFile(path)
		lacks = isUnavailable(err)
	}
	c.lacksFile[path] = lacks
	return lacks
}

// omit clears the name of a file that this machine lacks, and reports whether it has done so.
func (c *checker) omit(cfg *config.Config, path *string, at config.Pos) bool {
	if !c.lacks(cfg, *path, at) {
		return false
	}
	*path = ""
	return true
}

// readFile reads a file that is not packed.
func (c *checker) readFile(path string) ([]byte, error) {
	if data, ok := c.substitutes[path]; ok {
		return data, nil
	}
	return config.ReadFile(path)
}

func (c *checker) omitServerTLSFiles(cfg *config.Config, t *config.TLS) {
	lacksPasswords := c.omit(cfg, &t.PasswordFile, t.Pos.PasswordFile)
	t.Certificates = slices.Clone(t.Certificates) // other servers may share the lists
	t.CertificateKeys = slices.Clone(t.CertificateKeys)
	for i := range min(len(t.Certificates), len(t.CertificateKeys)) {
		if c.lacksKeyPair(cfg, t.Certificates[i], t.CertificateKeys[i]) || lacksPasswords {
			t.Certificates[i].Value = standInCertificate
			t.CertificateKeys[i].Value = standInCertificate
		}
	}
	t.SessionTicketKeys = slices.DeleteFunc(slices.Clone(t.SessionTicketKeys), func(path string) bool {
		return c.lacks(cfg, path, t.Pos.SessionTicketKeys)
	})
	c.omit(cfg, &t.ClientCertificate, t.Pos.ClientCertificate)
	c.omit(cfg, &t.TrustedCertificate, t.Pos.TrustedCertificate)
	c.omit(cfg, &t.CRL, t.Pos.CRL)
	c.omit(cfg, &t.OCSP.StapleFile, t.OCSP.StapleFilePos)
}

func (c *checker) omitUpstreamTLSFiles(cfg *config.Config, t *config.ProxyTLS) {
	lacksPasswords := c.omit(cfg, &t.PasswordFile, t.Pos.PasswordFile)
	if c.lacksKeyPair(cfg, t.Certificate, t.CertificateKey) || lacksPasswords {
		t.Certificate = config.Text{}
		t.CertificateKey = config.Text{}
	}
	if c.omit(cfg, &t.TrustedCertificate, t.Pos.TrustedCertificate) {
		t.Verify = false
	}
	c.omit(cfg, &t.CRL, t.Pos.CRL)
}

// lacksKeyPair is lacks for a certificate and its key. If only the key is missing, it checks the certificate.
func (c *checker) lacksKeyPair(cfg *config.Config, certificate, key config.Text) bool {
	lacksCertificate := c.lacks(cfg, certificate.Value, certificate.Pos)
	lacksKey := c.lacks(cfg, key.Value, key.Pos)
	if data, isPacked := cfg.PackedFile(certificate.Value); isPacked && lacksKey && c.isNew(certificate) {
		loader := tlsconfig.FileLoader{ReadFile: func(string) ([]byte, error) { return data, nil }}
		_, err := loader.LoadCertificate(tlsconfig.KeyPair{Certificate: certificate.Value, Key: key.Value}, "")
		if failed, ok := errors.AsType[*tlsconfig.FileError](err); ok && failed.File == certificate.Value {
			c.addError(certificate.Pos.Errorf("%v", cfg.RedactError(err)))
		}
	}
	return lacksCertificate || lacksKey
}
