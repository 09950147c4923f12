package lb

import (
	"errors"
	"slices"
	"strings"

	"github.com/weir-lb/weir/config"
	"github.com/weir-lb/weir/lb/cert"
	"github.com/weir-lb/weir/lb/errorlog"
	"github.com/weir-lb/weir/lb/site"
)

// compileTLS compiles a server's TLS settings. A server without a certificate uses that of def, the default server of
// its address.
func (c *compiler) compileTLS(s, def *site.Server) error {
	conf, from := s.Conf, &s.Conf.TLS
	if len(from.Certificates) == 0 && !from.RejectHandshake {
		from = &def.Conf.TLS
	}
	o := c.serverOptions(&conf.TLS, from)
	var err error
	if o.TicketKeys, err = c.ticketKeys(&conf.TLS); err != nil {
		return conf.TLS.Pos.SessionTicketKeys.Errorf("%v", err)
	}
	if c.block == config.InStream {
		o.ALPN = conf.Stream.ALPN
	}
	if !from.RejectHandshake && hasVariableCerts(from) {
		o.DynamicCertificates = true
		if s.Certificates, err = site.NewDynamicCertificates(from, c.table, &c.files, c.g.conf.ConfPrefix); err != nil {
			return err
		}
	}
	if s.TLS, err = cert.NewServer(o); err != nil {
		return tlsErrorPos(err, conf, from).Errorf("%v", err)
	}
	c.g.certificates.add(from.Certificates, s.TLS.Leaves())
	s.TLSWithHTTP2 = s.TLS.WithALPN(append([]string{"h2"}, o.ALPN...)...)
	c.warnNameMismatch(s)
	c.logIgnored("ssl_ciphers", "ciphers", s.TLS.IgnoredCiphers(), conf.TLS.Pos.Ciphers)
	c.logIgnored("ssl_ecdh_curve", "curves", s.TLS.IgnoredCurves(), conf.TLS.Pos.ECDHCurve)
	return nil
}

// tlsErrorPos returns the position of the directive that names the file in err, or else of the server block.
func tlsErrorPos(err error, conf *config.Server, from *config.TLS) config.Pos {
	fileErr, ok := errors.AsType[*cert.FileError](err)
	if !ok {
		return conf.Pos
	}
	t := &conf.TLS
	named := append(slices.Concat(from.Certificates, from.CertificateKeys),
		config.Text{Value: from.PasswordFile, Pos: from.Pos.PasswordFile}, config.Text{Value: t.ClientCertificate, Pos: t.Pos.ClientCertificate},
		config.Text{Value: t.TrustedCertificate, Pos: t.Pos.TrustedCertificate}, config.Text{Value: t.CRL, Pos: t.Pos.CRL},
		config.Text{Value: from.OCSP.StapleFile, Pos: from.OCSP.StapleFilePos})
	if i := slices.IndexFunc(named, func(n config.Text) bool { return n.Value == fileErr.File }); i >= 0 && !named[i].Pos.IsZero() {
		return named[i].Pos
	}
	return conf.Pos
}

// warnNameMismatch warns about server names that the certificate does not cover.
func (c *compiler) warnNameMismatch(s *site.Server) {
	var names []string
	for _, n := range s.Conf.Names {
		if n.Kind != config.NameRegex {
			names = append(names, n.Name)
		}
	}
	if uncovered := s.TLS.UncoveredNames(names); len(uncovered) > 0 {
		c.b.options.Log.Logf(errorlog.Warn, 0, `"ssl_certificate" is for %s, not for the server's name %s: clients will refuse it in %s`,
			s.TLS.NamesSummary(), strings.Join(uncovered, ", "), s.Conf.Pos)
	}
}

// certFiles returns the loader for the files that a configuration names.
func (b *Balancer) certFiles() cert.Files {
	return cert.Files{ReadFile: b.options.ReadFile, SigningSlots: b.signing, Warn: func(text string) { b.options.Log.Logf(errorlog.Warn, 0, "%s", text) }}
}

// logIgnored logs the unsupported entries of a cipher or curve list, once per directive.
func (c *compiler) logIgnored(directive, kind string, ignored []string, pos config.Pos) {
	if len(ignored) == 0 || c.warned[pos] {
		return
	}
	c.warned[pos] = true
	c.b.options.Log.Logf(errorlog.Notice, 0, `"%s" names %s that are not known here and left out: %s in %s`,
		directive, kind, strings.Join(ignored, ":"), pos)
}

// ticketKeys returns the keys from ssl_session_ticket_key files, read once for all servers that name the same files.
// Without files it returns the balancer's own keys, which survive reloads.
func (c *compiler) ticketKeys(t *config.TLS) (*cert.TicketKeys, error) {
	if len(t.SessionTicketKeys) == 0 {
		return c.b.tickets, nil
	}
	name := strings.Join(t.SessionTicketKeys, "\n")
	if k := c.tickets[name]; k != nil {
		return k, nil
	}
	k, err := c.files.LoadTicketKeys(t.SessionTicketKeys)
	if err != nil {
		return nil, err
	}
	c.tickets[name] = k
	return k, nil
}

// hasVariableCerts reports whether any certificate or key name contains a variable. All of them are then loaded during
// the handshake.
func hasVariableCerts(t *config.TLS) bool {
	for i := range t.Certificates {
		if strings.Contains(t.Certificates[i].Value, "$") || strings.Contains(t.CertificateKeys[i].Value, "$") {
			return true
		}
	}
	return false
}

// serverOptions converts a server's ssl_* settings for package cert, taking the certificates from from.
func (c *compiler) serverOptions(t, from *config.TLS) *cert.ServerOptions {
	o := &cert.ServerOptions{
		Files: &c.files, PasswordFile: from.PasswordFile, Protocols: t.Protocols, Ciphers: t.Ciphers, Curves: t.ECDHCurve,
		ALPN:      []string{"http/1.1", "http/1.0"},
		NoTickets: !t.SessionTickets || t.SessionCache.Off, SessionTimeout: t.SessionTimeout,
		ClientVerify: verifyModes[t.VerifyClient], ClientCA: t.ClientCertificate, TrustedCA: t.TrustedCertificate,
		CRL: t.CRL, VerifyDepth: t.VerifyDepth, VerifyDepthSet: true, RejectHandshake: from.RejectHandshake,
	}
	if from.OCSP.Staple {
		o.Stapling = cert.StaplingOptions{Client: c.b.ocsp, File: from.OCSP.StapleFile, Responder: from.OCSP.StapleResponder}
	}
	if t.OCSP.Check != config.CheckNone && t.VerifyClient != config.VerifyOff {
		o.OCSPCheck = cert.OCSPCheckOptions{Client: c.b.ocsp, LeafOnly: t.OCSP.Check == config.CheckLeaf, Responder: t.OCSP.CheckResponder, CacheSize: t.OCSP.Cache}
	}
	for i := range from.Certificates {
		o.KeyPairs = append(o.KeyPairs, cert.KeyPair{Certificate: from.Certificates[i].Value, Key: from.CertificateKeys[i].Value})
	}
	return o
}

var verifyModes = map[config.VerifyClient]cert.VerifyMode{
	config.VerifyOff: cert.VerifyOff, config.VerifyOn: cert.VerifyOn,
	config.VerifyOptional: cert.VerifyOptional, config.VerifyOptionalNoCA: cert.VerifyOptionalNoCA,
}
