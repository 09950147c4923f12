package lb

import (
	"errors"
	"net/netip"
	"slices"
	"strings"

	"github.com/weir-lb/weir/config"
	"github.com/weir-lb/weir/internal/errorlog"
	"github.com/weir-lb/weir/lb/site"
	"github.com/weir-lb/weir/lb/tlsconfig"
)

// compileTLS compiles a server's TLS settings. A server without a certificate uses that of def, the default server of
// its address.
func (c *compiler) compileTLS(s, def *site.Server) error {
	conf := s.Conf
	from := &s.Conf.TLS
	if !from.HasCertificates() && !from.RejectHandshake {
		from = &def.Conf.TLS
	}
	o := c.tlsServerOptions(&conf.TLS, from)
	var err error
	o.TicketKeys, err = c.ticketKeys(&conf.TLS)
	if err != nil {
		return conf.TLS.Pos.SessionTicketKeys.Errorf("%v", err)
	}
	if c.block == config.InStream {
		o.ALPN = conf.Stream.ALPN
	}
	if !from.RejectHandshake && hasVariableCerts(from) {
		o.DynamicCertificates = true
		s.DynamicCertificates, err = site.NewDynamicCertificates(from, c.varTable, &c.certFiles, c.g.conf.ConfPrefix)
		if err != nil {
			return err
		}
	}
	s.TLS, err = tlsconfig.NewServer(o)
	if err != nil {
		return tlsErrorPos(err, conf, from).Errorf("%v", err)
	}
	s.TLSWithHTTP2 = s.TLS.WithALPN(append([]string{"h2"}, o.ALPN...)...)
	c.warnCertNameMismatch(s)
	c.logUnsupportedTLSEntries("ssl_ciphers", "ciphers", s.TLS.IgnoredCiphers(), conf.TLS.Pos.Ciphers)
	c.logUnsupportedTLSEntries("ssl_ecdh_curve", "curves", s.TLS.IgnoredCurves(), conf.TLS.Pos.ECDHCurve)
	return nil
}

// tlsErrorPos returns the configuration position to report for err: that of the ssl_* directive naming the file that
// failed to load, or else that of the server block.
func tlsErrorPos(err error, conf *config.Server, from *config.TLS) config.Pos {
	fileErr, ok := errors.AsType[*tlsconfig.FileError](err)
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

// warnCertNameMismatch warns about server names that the certificate does not cover.
func (c *compiler) warnCertNameMismatch(s *site.Server) {
	if s.TLS.OrdersOnDemand() || c.g.conf.IsGenerated { // see compiler.advise
		return
	}
	var names []string
	for _, n := range s.Conf.Names {
		if n.Kind != config.NameRegex {
			names = append(names, n.Name)
		}
	}
	if uncovered := s.TLS.NamesNotInCertificates(names); len(uncovered) > 0 {
		c.b.options.Log.Logf(errorlog.Warn, 0, `"ssl_certificate" is valid for %s but not for server name %s: clients will reject it in %s`,
			s.TLS.CertNamesSummary(), strings.Join(uncovered, ", "), s.Conf.Pos)
	}
}

// logUnsupportedTLSEntries logs the unsupported entries of a cipher or curve list, once per directive.
func (c *compiler) logUnsupportedTLSEntries(directive, kind string, ignored []string, pos config.Pos) {
	if len(ignored) == 0 || c.warnedPositions[pos] {
		return
	}
	c.warnedPositions[pos] = true
	c.advise(errorlog.Notice, `"%s" lists unsupported %s, which are ignored: %s in %s`,
		directive, kind, strings.Join(ignored, ":"), pos)
}

// ticketKeys returns the keys from ssl_session_ticket_key files, read once for all servers that name the same files.
// Without files it returns the balancer's own keys, which survive reloads.
func (c *compiler) ticketKeys(t *config.TLS) (*tlsconfig.TicketKeys, error) {
	if len(t.SessionTicketKeys) == 0 {
		return c.b.ticketKeys, nil
	}
	name := strings.Join(t.SessionTicketKeys, "\n")
	if k := c.ticketKeysByFiles[name]; k != nil {
		return k, nil
	}
	k, err := c.certFiles.LoadTicketKeys(t.SessionTicketKeys)
	if err != nil {
		return nil, err
	}
	c.ticketKeysByFiles[name] = k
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

// tlsServerOptions converts the ssl_* settings in t to tlsconfig.ServerOptions. The certificate settings are taken from the
// second argument, which differs from t for a server that uses its default server's certificate.
func (c *compiler) tlsServerOptions(t, from *config.TLS) *tlsconfig.ServerOptions {
	o := &tlsconfig.ServerOptions{
		FileLoader: &c.certFiles, PasswordFile: from.PasswordFile, Protocols: t.Protocols, Ciphers: t.Ciphers, Curves: t.ECDHCurve,
		ALPN:              []string{"http/1.1", "http/1.0"},
		SessionTicketsOff: !t.SessionTickets || t.SessionCache.Off, SessionTimeout: t.SessionTimeout,
		ClientVerify: verifyModes[t.VerifyClient], ClientCAFile: t.ClientCertificate, TrustedCAFile: t.TrustedCertificate,
		CRLFile: t.CRL, VerifyDepth: t.VerifyDepth, RejectHandshake: from.RejectHandshake, OnDemand: from.OnDemand,
	}
	if from.OCSP.Staple {
		o.Stapling = tlsconfig.StaplingOptions{Client: c.b.ocsp, ResponseFile: from.OCSP.StapleFile, ResponderURL: from.OCSP.StapleResponder}
	}
	if t.OCSP.Check != config.OCSPCheckNone && t.VerifyClient != config.VerifyClientOff {
		o.OCSPCheck = tlsconfig.OCSPCheckOptions{
			Client:       c.b.ocsp,
			LeafOnly:     t.OCSP.Check == config.OCSPCheckLeaf,
			ResponderURL: t.OCSP.CheckResponder,
			CacheSize:    t.OCSP.Cache,
		}
	}
	for i := range from.Certificates {
		o.KeyPairs = append(o.KeyPairs, tlsconfig.KeyPair{Certificate: from.Certificates[i].Value, Key: from.CertificateKeys[i].Value})
	}
	return o
}

var verifyModes = map[config.VerifyClient]tlsconfig.VerifyMode{
	config.VerifyClientOff: tlsconfig.VerifyOff, config.VerifyClientOn: tlsconfig.VerifyOn,
	config.VerifyClientOptional: tlsconfig.VerifyOptional, config.VerifyClientOptionalNoCA: tlsconfig.VerifyOptionalNoCA,
}

// RestrictOCSPResponders limits the addresses to which the URL in a certificate can lead. Call it before a certificate is loaded.
func (b *Balancer) RestrictOCSPResponders(isAllowed func(netip.Addr) bool) {
	b.ocsp.IsAllowed = isAllowed
}
