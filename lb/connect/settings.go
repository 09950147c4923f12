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

// Client is on whose behalf a connection is made.
type Client interface {
	variable.Source
	LogError(level errorlog.Level, message string)
}

// Options are the directives that say how the peers of one proxy_pass, or of
// another directive of its kind, are reached.
type Options struct {
	Table      *variable.Table
	Files      *cert.Files // what was read so far; nil: nothing is shared
	ConfPrefix string      // the directory of relative names that variables give

	Bind      config.ProxyBind
	Keepalive bool             // proxy_socket_keepalive
	Within    time.Duration    // of [Profile]
	TLS       *config.ProxyTLS // with a Name; nil: no client needs it
	ALPN      []string
	Relieve   func() bool // of [Profile]
	Pos       config.Pos  // of the proxy_pass, for faults that belong to no other
}

// Settings are these directives made ready.
type Settings struct {
	bind   binding
	plain  Profile
	secure Profile      // over TLS, as far as it is the same for all clients
	fixed  bool         // which is all of it
	client *cert.Client // nil without TLS

	alpn     []*variable.Text // nil where no protocol has variables
	name     *variable.Text   // proxy_ssl_name
	identity *identity        // the certificate to be shown, where each client has its own; else nil
}

// NewSettings makes directives ready. Errors name the place of the one at fault.
func NewSettings(o *Options) (*Settings, error) {
	s := &Settings{plain: Profile{Keepalive: o.Keepalive, Within: o.Within, Relieve: o.Relieve}}
	if o.Keepalive {
		s.plain.Key = "keepalive"
	}
	var err error
	if s.bind, err = newBinding(o.Table, o.Bind); err != nil {
		return nil, err
	}
	s.bind.from(&s.plain, s.bind.fixed)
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
	if s.identity, err = newIdentity(o); err != nil {
		return err
	}
	if s.alpn, err = compileALPN(o); err != nil {
		return err
	}
	s.fixed = fixed && s.identity == nil && s.alpn == nil
	t := *o.TLS
	options := cert.ClientOptions{
		Pair:         cert.Pair{Certificate: t.Certificate.Value, Key: t.CertificateKey.Value},
		PasswordFile: t.PasswordFile, Files: o.Files, Protocols: t.Protocols, Ciphers: t.Ciphers, Curves: t.Curves, ALPN: o.ALPN,
		Name: string(name), ServerName: t.ServerName, SessionReuse: t.SessionReuse,
		Verify: t.Verify, VerifyDepth: t.VerifyDepth, VerifyDepthSet: true,
		TrustedCA: t.TrustedCertificate, CRL: t.CRL,
	}
	if s.identity != nil {
		options.Pair = cert.Pair{}
	}
	if s.client, err = cert.NewClient(&options); err != nil {
		return placeOf(err, o).Errorf("%v", err)
	}
	s.secure = s.plain
	s.secure.TLS = s.client.Config()
	t.Pos, t.Name, t.Commands = config.ProxyTLSPos{}, config.Text{}, nil
	t.Certificate.Pos, t.CertificateKey.Pos = config.Pos{}, config.Pos{}
	s.secure.Key = fmt.Sprintf("%s tls %s %+v", s.plain.Key, options.Name, t)
	s.secure.Files = s.client.Trust()
	if show := s.secure.TLS.GetClientCertificate; show != nil {
		own, err := show(nil)
		if err != nil {
			return o.Pos.Errorf("%v", err)
		}
		s.secure.Files += mark(own)
	}
	return nil
}

// compileALPN returns the protocols to offer if any of them has variables, and otherwise nil.
func compileALPN(o *Options) (list []*variable.Text, err error) {
	if !slices.ContainsFunc(o.ALPN, func(p string) bool { return strings.Contains(p, "$") }) {
		return nil, nil
	}
	list = make([]*variable.Text, len(o.ALPN))
	for i, protocol := range o.ALPN {
		if list[i], err = variable.CompileConfig(o.Table, config.Text{Value: protocol, Pos: o.Pos}); err != nil {
			return nil, err
		}
	}
	return list, nil
}

// placeOf finds the directive that names a file at fault; else it is proxy_pass.
func placeOf(err error, o *Options) config.Pos {
	fault, ok := errors.AsType[*cert.FileError](err)
	if !ok {
		return o.Pos
	}
	t := o.TLS
	for _, named := range []config.Text{
		t.Certificate, t.CertificateKey, {Value: t.PasswordFile, Pos: t.Pos.PasswordFile},
		{Value: t.TrustedCertificate, Pos: t.Pos.TrustedCertificate}, {Value: t.CRL, Pos: t.Pos.CRL},
	} {
		if named.Value == fault.File && !named.Pos.IsZero() {
			return named.Pos
		}
	}
	return o.Pos
}

// mark tells a certificate from others, also from one that was in the same file
// before: the end of its issuer's signature.
func mark(c *tls.Certificate) string {
	if c == nil || len(c.Certificate) == 0 {
		return ""
	}
	raw := c.Certificate[0]
	return string(raw[max(len(raw)-32, 0):])
}

// Profile returns how the connections of one client are made, with TLS or
// without. The error is about the certificate that its variables name.
func (s *Settings) Profile(c Client, secure bool) (*Profile, error) {
	p := &s.plain
	if secure {
		p = &s.secure
		if !s.fixed {
			var err error
			if p, err = s.own(c); err != nil {
				return nil, err
			}
		}
	}
	if s.bind.text != nil {
		p = s.bind.bound(c, p)
	}
	return p, nil
}

// own returns the profile of a client whose variables give the name that is
// asked for, the certificate that is shown, or the protocols that are offered.
func (s *Settings) own(c Client) (*Profile, error) {
	p := s.secure
	name := string(s.name.Value(c))
	p.Key += " " + name
	if s.identity == nil {
		p.TLS = s.client.WithName(name)
	} else {
		file, shown, err := s.identity.of(c)
		if err != nil {
			return nil, err
		}
		p.TLS = s.client.As(name, shown)
		p.Key += " as " + file
		p.Files += mark(shown)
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
