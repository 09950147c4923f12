package connpool

import (
	"crypto/tls"
	"errors"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/weir-lb/weir/config"
	"github.com/weir-lb/weir/internal/confine"
	"github.com/weir-lb/weir/internal/errorlog"
	"github.com/weir-lb/weir/internal/host"
	"github.com/weir-lb/weir/lb/listen"
	"github.com/weir-lb/weir/lb/tlsconfig"
	"github.com/weir-lb/weir/lb/variable"
	"github.com/weir-lb/weir/lb/yield"
)

// Client is the request or session for which a connection is made.
type Client interface {
	variable.Source
	LogError(level errorlog.Level, message string)
}

// DialOptions holds the connection directives of one proxy_pass or similar directive.
type DialOptions struct {
	Variables          *variable.Table
	CertFileLoader     *tlsconfig.FileLoader // cache of loaded files; may be nil
	ConfPrefix         string                // base directory for relative paths from variables
	AllowedUnixSockets *confine.Dirs         // the Unix sockets that may be dialed; nil allows all
	Host               host.Host
	Pacer              *yield.Pacer // may be nil

	Bind                config.ProxyBind
	TCPKeepalive        bool             // proxy_socket_keepalive
	ConnectTimeout      time.Duration    // excludes the TLS handshake; 0 means no timeout of its own
	TLS                 *config.ProxyTLS // proxy_ssl_* settings, whose Name field must be set; nil if TLS is never used
	ALPN                []string
	ShedIdleConns       func() bool       // closes idle connections when descriptors run out; may be nil
	BatchCloseSocketSet *listen.SocketSet // if not nil, each upstream connection carries one request and is closed in a batch by this set; see [DialProfile]
	Pos                 config.Pos        // position of proxy_pass, used for errors that have no more specific position
}

// DialSettings is the compiled form of DialOptions.
type DialSettings struct {
	bind              bindAddress
	plainProfile      DialProfile
	tlsProfile        DialProfile       // the TLS dial settings that do not depend on a request's variables
	tlsHasNoVariables bool              // no TLS setting has variables, so tlsProfile serves every request
	tlsClient         *tlsconfig.Client // nil without TLS

	alpn          []*variable.Template // nil unless an ALPN protocol name contains variables
	tlsServerName *variable.Template   // proxy_ssl_name
	dynamicCert   *dynamicCert         // nil unless the client certificate depends on variables
}

// NewSettings compiles o. Errors include the position of the offending directive.
func NewSettings(o *DialOptions) (*DialSettings, error) {
	s := &DialSettings{
		plainProfile: DialProfile{
			TCPKeepalive:        o.TCPKeepalive,
			ConnectTimeout:      o.ConnectTimeout,
			ShedIdleConns:       o.ShedIdleConns,
			BatchCloseSocketSet: o.BatchCloseSocketSet,
			host:                o.Host,
			pacer:               o.Pacer,
		},
	}
	s.plainProfile.AllowedUnixSockets = o.AllowedUnixSockets
	if o.TCPKeepalive {
		s.plainProfile.ConnReuseKey = "keepalive"
	}
	var err error
	s.bind, err = newBindAddress(o.Variables, o.Bind)
	if err != nil {
		return nil, err
	}
	s.bind.apply(&s.plainProfile, s.bind.staticAddr)
	if o.TLS != nil {
		if err := s.compileTLS(o); err != nil {
			return nil, err
		}
	}
	return s, nil
}

func (s *DialSettings) compileTLS(o *DialOptions) error {
	var err error
	s.tlsServerName, err = variable.CompileConfig(o.Variables, o.TLS.Name)
	if err != nil {
		return err
	}
	name, fixed := s.tlsServerName.ConstantValue()
	s.dynamicCert, err = newDynamicCert(o)
	if err != nil {
		return err
	}
	s.alpn, err = compileALPN(o)
	if err != nil {
		return err
	}
	s.tlsHasNoVariables = fixed && s.dynamicCert == nil && s.alpn == nil
	t := *o.TLS
	options := tlsconfig.ClientOptions{
		KeyPair:      tlsconfig.KeyPair{Certificate: t.Certificate.Value, Key: t.CertificateKey.Value},
		PasswordFile: t.PasswordFile, FileLoader: o.CertFileLoader, Protocols: t.Protocols, Ciphers: t.Ciphers, Curves: t.Curves, ALPN: o.ALPN,
		UpstreamName: string(name), SendSNI: t.ServerName, SessionReuse: t.SessionReuse,
		VerifyUpstream: t.Verify, VerifyDepth: t.VerifyDepth,
		TrustedCAFile: t.TrustedCertificate, CRLFile: t.CRL,
	}
	if s.dynamicCert != nil {
		options.KeyPair = tlsconfig.KeyPair{}
	}
	s.tlsClient, err = tlsconfig.NewClient(&options)
	if err != nil {
		return errorPos(err, o).Errorf("%v", err)
	}
	s.tlsProfile = s.plainProfile
	s.tlsProfile.TLS = s.tlsClient.Config()
	t.Pos = config.ProxyTLSDirectivePositions{}
	t.Name = config.Text{}
	t.Commands = nil
	t.Certificate.Pos = config.Pos{}
	t.CertificateKey.Pos = config.Pos{}
	s.tlsProfile.ConnReuseKey = fmt.Sprintf("%s tls %s %+v", s.plainProfile.ConnReuseKey, options.UpstreamName, t)
	s.tlsProfile.CertFilesFingerprint = s.tlsClient.TrustSettingsHash()
	if getCert := s.tlsProfile.TLS.GetClientCertificate; getCert != nil {
		clientCert, err := getCert(nil)
		if err != nil {
			return o.Pos.Errorf("%v", err)
		}
		s.tlsProfile.CertFilesFingerprint += certFingerprint(clientCert)
	}
	return nil
}

// compileALPN returns the protocols to offer if any of them has variables, and otherwise nil.
func compileALPN(o *DialOptions) (list []*variable.Template, err error) {
	if !slices.ContainsFunc(o.ALPN, func(p string) bool { return strings.Contains(p, "$") }) {
		return nil, nil
	}
	list = make([]*variable.Template, len(o.ALPN))
	for i, protocol := range o.ALPN {
		list[i], err = variable.CompileConfig(o.Variables, config.Text{Value: protocol, Pos: o.Pos})
		if err != nil {
			return nil, err
		}
	}
	return list, nil
}

// errorPos returns the position of the directive that names the file in err, or else that of proxy_pass.
func errorPos(err error, o *DialOptions) config.Pos {
	fileErr, ok := errors.AsType[*tlsconfig.FileError](err)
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

// certFingerprint returns the last 32 bytes of a certificate, which are part of its signature. They identify the
// certificate even after its file is replaced.
func certFingerprint(c *tls.Certificate) string {
	if c == nil || len(c.Certificate) == 0 {
		return ""
	}
	raw := c.Certificate[0]
	return string(raw[max(len(raw)-32, 0):])
}

// Profile returns the connection profile for a client, with or without TLS. It fails if a certificate named by
// variables cannot be loaded.
func (s *DialSettings) Profile(c Client, secure bool) (*DialProfile, error) {
	p := &s.plainProfile
	if secure {
		p = &s.tlsProfile
		if !s.tlsHasNoVariables {
			var err error
			p, err = s.dynamicProfile(c)
			if err != nil {
				return nil, err
			}
		}
	}
	if s.bind.addrTemplate != nil {
		p = s.bind.profileFor(c, p)
	}
	return p, nil
}

// dynamicProfile returns the TLS profile for a client whose variables determine the server name, client certificate or
// ALPN protocols.
func (s *DialSettings) dynamicProfile(c Client) (*DialProfile, error) {
	p := s.tlsProfile
	name := string(s.tlsServerName.Value(c))
	p.ConnReuseKey += " " + name
	if s.dynamicCert == nil {
		p.TLS = s.tlsClient.ConfigForServerName(name)
	} else {
		file, clientCert, err := s.dynamicCert.load(c)
		if err != nil {
			return nil, err
		}
		p.TLS = s.tlsClient.ConfigWithCertificate(name, clientCert)
		p.ConnReuseKey += " as " + file
		p.CertFilesFingerprint += certFingerprint(clientCert)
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
