package connect

import (
	"crypto/tls"
	"errors"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/weir-lb/weir/config"
	"github.com/weir-lb/weir/lb/cert"
	"github.com/weir-lb/weir/lb/errorlog"
	"github.com/weir-lb/weir/lb/variable"
)

// Client is the request or session for which a connection is made.
type Client interface {
	variable.Source
	LogError(level errorlog.Level, message string)
}

// Options holds the connection directives of one proxy_pass or similar directive.
type Options struct {
	Table      *variable.Table
	Files      *cert.Files // cache of loaded files; may be nil
	ConfPrefix string      // base directory for relative paths from variables

	Bind           config.ProxyBind
	Keepalive      bool             // proxy_socket_keepalive
	ConnectTimeout time.Duration    // see [Profile]
	TLS            *config.ProxyTLS // Name must be set; nil if TLS is never used
	ALPN           []string
	ShedIdle       func() bool // see [Profile]
	Pos            config.Pos  // position of proxy_pass, for errors without a better one
}

// Settings is the compiled form of Options.
type Settings struct {
	bind     binding
	plain    Profile
	secure   Profile      // the part of the TLS profile that all clients share
	isStatic bool         // secure does not depend on the client
	client   *cert.Client // nil without TLS

	alpn        []*variable.Template // nil unless a protocol has variables
	name        *variable.Template   // proxy_ssl_name
	dynamicCert *dynamicCert         // nil unless the client certificate depends on variables
}

// NewSettings compiles o. Errors include the position of the offending directive.
func NewSettings(o *Options) (*Settings, error) {
	s := &Settings{plain: Profile{Keepalive: o.Keepalive, ConnectTimeout: o.ConnectTimeout, ShedIdle: o.ShedIdle}}
	if o.Keepalive {
		s.plain.Key = "keepalive"
	}
	var err error
	if s.bind, err = newBinding(o.Table, o.Bind); err != nil {
		return nil, err
	}
	s.bind.apply(&s.plain, s.bind.fixed)
	if o.TLS == nil {
		return s, nil
	}
	if err := s.compileTLS(o); err != nil {
		return nil, err
	}
	return s, nil
}

func (s *Settings) compileTLS(o *Options) error {
	var err error
	if s.name, err = variable.CompileConfig(o.Table, o.TLS.Name); err != nil {
		return err
	}
	name, fixed := s.name.Static()
	if s.dynamicCert, err = newDynamicCert(o); err != nil {
		return err
	}
	if s.alpn, err = compileALPN(o); err != nil {
		return err
	}
	s.isStatic = fixed && s.dynamicCert == nil && s.alpn == nil
	t := *o.TLS
	options := cert.ClientOptions{
		KeyPair:      cert.KeyPair{Certificate: t.Certificate.Value, Key: t.CertificateKey.Value},
		PasswordFile: t.PasswordFile, Files: o.Files, Protocols: t.Protocols, Ciphers: t.Ciphers, Curves: t.Curves, ALPN: o.ALPN,
		Name: string(name), ServerName: t.ServerName, SessionReuse: t.SessionReuse,
		Verify: t.Verify, VerifyDepth: t.VerifyDepth, VerifyDepthSet: true,
		TrustedCA: t.TrustedCertificate, CRL: t.CRL,
	}
	if s.dynamicCert != nil {
		options.KeyPair = cert.KeyPair{}
	}
	if s.client, err = cert.NewClient(&options); err != nil {
		return errorPos(err, o).Errorf("%v", err)
	}
	s.secure = s.plain
	s.secure.TLS = s.client.Config()
	t.Pos, t.Name, t.Commands = config.ProxyTLSPos{}, config.Text{}, nil
	t.Certificate.Pos, t.CertificateKey.Pos = config.Pos{}, config.Pos{}
	s.secure.Key = fmt.Sprintf("%s tls %s %+v", s.plain.Key, options.Name, t)
	s.secure.Files = s.client.TrustID()
	if getCert := s.secure.TLS.GetClientCertificate; getCert != nil {
		clientCert, err := getCert(nil)
		if err != nil {
			return o.Pos.Errorf("%v", err)
		}
		s.secure.Files += certFingerprint(clientCert)
	}
	return nil
}

// compileALPN returns the protocols to offer if any of them has variables, and otherwise nil.
func compileALPN(o *Options) (list []*variable.Template, err error) {
	if !slices.ContainsFunc(o.ALPN, func(p string) bool { return strings.Contains(p, "$") }) {
		return nil, nil
	}
	list = make([]*variable.Template, len(o.ALPN))
	for i, protocol := range o.ALPN {
		if list[i], err = variable.CompileConfig(o.Table, config.Text{Value: protocol, Pos: o.Pos}); err != nil {
			return nil, err
		}
	}
	return list, nil
}

// errorPos returns the position of the directive that names the file in err, or else that of proxy_pass.
func errorPos(err error, o *Options) config.Pos {
	fileErr, ok := errors.AsType[*cert.FileError](err)
	if !ok {
		return o.Pos
	}
	t := o.TLS
	for _, named := range []config.Text{
		t.Certificate, t.CertificateKey, {Value: t.PasswordFile, Pos: t.Pos.PasswordFile},
		{Value: t.TrustedCertificate, Pos: t.Pos.TrustedCertificate}, {Value: t.CRL, Pos: t.Pos.CRL},
	} {
		if named.Value == fileErr.File && !named.Pos.IsZero() {
			return named.Pos
		}
	}
	return o.Pos
}

// certFingerprint returns the end of the issuer's signature. This identifies a certificate even after its file is
// replaced.
func certFingerprint(c *tls.Certificate) string {
	if c == nil || len(c.Certificate) == 0 {
		return ""
	}
	raw := c.Certificate[0]
	return string(raw[max(len(raw)-32, 0):])
}

// Profile returns the connection profile for a client, with or without TLS. It fails if a certificate named by
// variables cannot be loaded.
func (s *Settings) Profile(c Client, secure bool) (*Profile, error) {
	p := &s.plain
	if secure {
		p = &s.secure
		if !s.isStatic {
			var err error
			if p, err = s.dynamicProfile(c); err != nil {
				return nil, err
			}
		}
	}
	if s.bind.text != nil {
		p = s.bind.profileFor(c, p)
	}
	return p, nil
}

// dynamicProfile returns the TLS profile for a client whose variables determine the server name, client certificate or
// ALPN protocols.
func (s *Settings) dynamicProfile(c Client) (*Profile, error) {
	p := s.secure
	name := string(s.name.Value(c))
	p.Key += " " + name
	if s.dynamicCert == nil {
		p.TLS = s.client.WithName(name)
	} else {
		file, clientCert, err := s.dynamicCert.load(c)
		if err != nil {
			return nil, err
		}
		p.TLS = s.client.As(name, clientCert)
		p.Key += " as " + file
		p.Files += certFingerprint(clientCert)
	}
	if s.alpn != nil {
		p.TLS.NextProtos = nil
		for _, text := range s.alpn {
			if protocol := text.Value(c); len(protocol) > 0 {
				p.TLS.NextProtos = append(p.TLS.NextProtos, string(protocol))
			}
		}
	}
	return &p, nil
}
