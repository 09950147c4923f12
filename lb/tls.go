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

// tlsServer makes the TLS side of a server. Where it has no certificate that of
// def, the default server of its address, serves it.
func (c *compiler) tlsServer(s, def *site.Server) error {
	conf, from := s.Conf, &s.Conf.TLS
	if len(from.Certificates) == 0 && !from.RejectHandshake {
		from = &def.Conf.TLS
	}
	o := c.serverOptions(&conf.TLS, from)
	var err error
	if o.TicketKeys, err = c.ticketKeys(&conf.TLS); err != nil {
		return conf.TLS.Pos.SessionTicketKeys.Errorf("%v", err)
	}
	if c.in == config.InStream {
		o.ALPN = conf.Stream.ALPN
	}
	if !from.RejectHandshake && namesVary(from) {
		o.Deferred = true
		if s.Certificates, err = site.NewCertificates(from, c.table, &c.files, c.g.conf.ConfPrefix); err != nil {
			return err
		}
	}
	if s.TLS, err = cert.NewServer(o); err != nil {
		return placeOf(err, conf, from).Errorf("%v", err)
	}
	c.g.certificates.add(from.Certificates, s.TLS.Leaves())
	s.ALPN = s.TLS.WithALPN(append([]string{"h2"}, o.ALPN...)...)
	c.tellForeign(s)
	c.tellIgnored("ssl_ciphers", "ciphers", s.TLS.IgnoredCiphers(), conf.TLS.Pos.Ciphers)
	c.tellIgnored("ssl_ecdh_curve", "curves", s.TLS.IgnoredCurves(), conf.TLS.Pos.ECDHCurve)
	return nil
}

// placeOf finds the directive that names a file at fault; else it is the server.
func placeOf(err error, conf *config.Server, from *config.TLS) config.Pos {
	fault, ok := errors.AsType[*cert.FileError](err)
	if !ok {
		return conf.Pos
	}
	t := &conf.TLS
	named := append(slices.Concat(from.Certificates, from.CertificateKeys),
		config.Text{Value: from.PasswordFile, Pos: from.Pos.PasswordFile}, config.Text{Value: t.ClientCertificate, Pos: t.Pos.ClientCertificate},
		config.Text{Value: t.TrustedCertificate, Pos: t.Pos.TrustedCertificate}, config.Text{Value: t.CRL, Pos: t.Pos.CRL},
		config.Text{Value: from.OCSP.StapleFile, Pos: from.OCSP.StapleFilePos})
	if i := slices.IndexFunc(named, func(n config.Text) bool { return n.Value == fault.File }); i >= 0 && !named[i].Pos.IsZero() {
		return named[i].Pos
	}
	return conf.Pos
}

// tellForeign warns of names for which clients will refuse the certificate.
func (c *compiler) tellForeign(s *site.Server) {
	var names []string
	for _, n := range s.Conf.Names {
		if n.Kind != config.NameRegex {
			names = append(names, n.Name)
		}
	}
	if foreign := s.TLS.Foreign(names); len(foreign) > 0 {
		c.b.options.Log.Logf(errorlog.Warn, 0, `"ssl_certificate" is for %s, not for the server's name %s: clients will refuse it in %s`,
			s.TLS.Names(), strings.Join(foreign, ", "), s.Conf.Pos)
	}
}

// files reads what a configuration names.
func (b *Balancer) files() cert.Files {
	return cert.Files{ReadFile: b.options.ReadFile, Turns: b.signing, Warn: func(text string) { b.options.Log.Logf(errorlog.Warn, 0, "%s", text) }}
}

// tellIgnored tells once what of a list was left out.
func (c *compiler) tellIgnored(directive, kind string, ignored []string, pos config.Pos) {
	if len(ignored) == 0 || c.told[pos] {
		return
	}
	c.told[pos] = true
	c.b.options.Log.Logf(errorlog.Notice, 0, `"%s" names %s that are not known here and left out: %s in %s`,
		directive, kind, strings.Join(ignored, ":"), pos)
}

// ticketKeys are the keys of ssl_session_ticket_key files, read once for all
// servers that name the same, or the balancer's own, which outlive reloads.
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

// namesVary tells whether a certificate or key is named by variables; then all
// of them are found at the handshake.
func namesVary(t *config.TLS) bool {
	for i := range t.Certificates {
		if strings.Contains(t.Certificates[i].Value, "$") || strings.Contains(t.CertificateKeys[i].Value, "$") {
			return true
		}
	}
	return false
}

// serverOptions are the ssl_* settings of a server for package cert, with the
// certificates of from.
func (c *compiler) serverOptions(t, from *config.TLS) *cert.ServerOptions {
	o := &cert.ServerOptions{
		Files: &c.files, PasswordFile: from.PasswordFile, Protocols: t.Protocols, Ciphers: t.Ciphers, Curves: t.ECDHCurve,
		ALPN:      []string{"http/1.1", "http/1.0"},
		NoTickets: !t.SessionTickets || t.SessionCache.Off, SessionTimeout: t.SessionTimeout,
		ClientVerify: verifyModes[t.VerifyClient], ClientCA: t.ClientCertificate, TrustedCA: t.TrustedCertificate,
		CRL: t.CRL, VerifyDepth: t.VerifyDepth, VerifyDepthSet: true, RejectHandshake: from.RejectHandshake,
	}
	if from.OCSP.Staple {
		o.Stapling = cert.Stapling{By: c.b.responders, File: from.OCSP.StapleFile, Responder: from.OCSP.StapleResponder}
	}
	if t.OCSP.Check != config.CheckNone && t.VerifyClient != config.VerifyOff {
		o.Checking = cert.Checking{By: c.b.responders, LeafOnly: t.OCSP.Check == config.CheckLeaf, Responder: t.OCSP.CheckResponder, Cache: t.OCSP.Cache}
	}
	for i := range from.Certificates {
		o.Pairs = append(o.Pairs, cert.Pair{Certificate: from.Certificates[i].Value, Key: from.CertificateKeys[i].Value})
	}
	return o
}

var verifyModes = map[config.VerifyClient]cert.VerifyMode{
	config.VerifyOff: cert.VerifyOff, config.VerifyOn: cert.VerifyOn,
	config.VerifyOptional: cert.VerifyOptional, config.VerifyOptionalNoCA: cert.VerifyOptionalNoCA,
}
