package config

import (
	"slices"
	"strings"
	"time"

	"github.com/weir-lb/weir/internal/ascii"
)

// TLS holds the ssl_* settings of a server.
type TLS struct {
	Certificates        []Text    // ssl_certificate values: file names (relative to Config.ConfPrefix, may contain variables) or inline "data:"
	CertificateKeys     []Text    // one for each certificate
	OnDemand            *OnDemand // nil without acme_on_demand
	PasswordFile        string
	Protocols           []string // enabled versions among SSLv2, SSLv3, TLSv1, TLSv1.1, TLSv1.2 and TLSv1.3
	Ciphers             string
	PreferServerCiphers bool
	ECDHCurve           string
	SessionCache        SessionCache
	SessionTimeout      time.Duration
	SessionTickets      bool
	SessionTicketKeys   []string
	ClientCertificate   string
	TrustedCertificate  string
	CRL                 string
	VerifyClient        VerifyClient
	VerifyDepth         int
	RejectHandshake     bool
	OCSP                OCSP
	Commands            []SSLCommand // ssl_conf_command entries; already applied to the other fields
	Pos                 TLSDirectivePositions
}

// HasCertificates reports whether the server has certificates of its own, or orders them on demand.
func (t *TLS) HasCertificates() bool { return len(t.Certificates) > 0 || t.OnDemand != nil }

// TLSDirectivePositions holds the positions of the ssl_* directives, for errors that are found after parsing.
type TLSDirectivePositions struct {
	PasswordFile, Protocols, Ciphers, ECDHCurve, SessionTicketKeys,
	ClientCertificate, TrustedCertificate, CRL, VerifyClient Pos

	On Pos // position of "ssl on"
}

// SessionCache is ssl_session_cache.
type SessionCache struct {
	Off     bool // forbid session reuse
	Builtin int  // capacity of the built-in cache in sessions; 0 disables it
	Name    string
	Size    int64 // size of the shared TLS session cache in bytes; 0 if there is none
}

// VerifyClient is ssl_verify_client.
type VerifyClient uint8

// Values of ssl_verify_client.
const (
	VerifyClientOff VerifyClient = iota
	VerifyClientOn
	VerifyClientOptional
	VerifyClientOptionalNoCA
)

func defaultTLS() TLS {
	return TLS{
		Protocols:      []string{"TLSv1.2", "TLSv1.3"},
		Ciphers:        "HIGH:!aNULL:!MD5",
		ECDHCurve:      "auto",
		SessionTimeout: 5 * time.Minute,
		SessionTickets: true,
		VerifyDepth:    1,
	}
}

// tlsDirectives returns the ssl_* directives of http and server.
func tlsDirectives() []directiveSpec {
	return []directiveSpec{
		{name: "ssl", allowedContexts: inHTTPServer, allowedArgs: argsFlag, apply: func(s *blockScope, d *Directive) error {
			s.serverSettings.TLS.Pos.On = (Pos{})
			if !ascii.EqualFold(d.Args[0], "off") {
				s.serverSettings.TLS.Pos.On = d.Pos
			}
			s.warn(d.Pos, `the "ssl" directive is deprecated, use the "listen ... ssl" directive instead`, "")
			return nil
		}},
		{name: "ssl_certificate", allowedContexts: inHTTPServer, allowedArgs: args1, repeatable: true, apply: setCertificate},
		{name: "ssl_certificate_key", allowedContexts: inHTTPServer, allowedArgs: args1, repeatable: true, secret: keyFileFrom(0), apply: setCertificateKey},
		{
			name:            "ssl_password_file",
			allowedContexts: inHTTPServer,
			allowedArgs:     args1,
			secret:          keyFileFrom(0),
			apply: confFileSetter(func(s *blockScope) (*string, *Pos) {
				return &s.serverSettings.TLS.PasswordFile, &s.serverSettings.TLS.Pos.PasswordFile
			}),
		},
		{
			name:            "ssl_protocols",
			allowedContexts: inHTTPServer,
			allowedArgs:     args1OrMore,
			repeatable:      true,
			apply: tlsProtocolsSetter(func(s *blockScope) (*[]string, *Pos) {
				return &s.serverSettings.TLS.Protocols, &s.serverSettings.TLS.Pos.Protocols
			}),
			supportNote: "SSLv2 and SSLv3 are not supported; TLSv1 and TLSv1.1 work if listed",
		},
		{name: "ssl_ciphers", allowedContexts: inHTTPServer, allowedArgs: args1, apply: func(s *blockScope, d *Directive) error {
			s.serverSettings.TLS.Ciphers = d.Args[0]
			s.serverSettings.TLS.Pos.Ciphers = d.Pos
			return nil
		}, nginxDifference: "the list selects the allowed ciphers, but their order and the TLS 1.3 cipher suites are not configurable"},
		{
			name:            "ssl_prefer_server_ciphers",
			allowedContexts: inHTTPServer,
			allowedArgs:     argsFlag,
			apply:           flagSetter(func(s *blockScope) *bool { return &s.serverSettings.TLS.PreferServerCiphers }),
			supportLevel:    Ignored,
			supportNote:     "Go's TLS library chooses the cipher order, based on hardware support on both sides",
		},
		{name: "ssl_ecdh_curve", allowedContexts: inHTTPServer, allowedArgs: args1, apply: func(s *blockScope, d *Directive) error {
			s.serverSettings.TLS.ECDHCurve = d.Args[0]
			s.serverSettings.TLS.Pos.ECDHCurve = d.Pos
			return nil
		}, nginxDifference: "the list selects the allowed curves, but their order is not configurable"},
		{name: "ssl_session_cache", allowedContexts: inHTTPServer, allowedArgs: args1 | args2, apply: setSessionCache,
			supportLevel: Ignored, supportNote: "TLS sessions are resumed only with session tickets, which need no cache"},
		{
			name:            "ssl_session_timeout",
			allowedContexts: inHTTPServer,
			allowedArgs:     args1,
			apply:           secondsSetter(func(s *blockScope) *time.Duration { return &s.serverSettings.TLS.SessionTimeout }),
			nginxDifference: "session tickets expire after at most 7 days, even if the timeout is longer",
		},
		{
			name:            "ssl_session_tickets",
			allowedContexts: inHTTPServer,
			allowedArgs:     argsFlag,
			apply:           flagSetter(func(s *blockScope) *bool { return &s.serverSettings.TLS.SessionTickets }),
			nginxDifference: "turning tickets off disables TLS session resumption, because weir has no session cache",
		},
		{
			name:            "ssl_session_ticket_key",
			allowedContexts: inHTTPServer,
			allowedArgs:     args1,
			repeatable:      true,
			secret:          keyFileFrom(0),
			apply: func(s *blockScope, d *Directive) error {
				s.serverSettings.TLS.Pos.SessionTicketKeys = d.Pos
				appendOverridingInherited(s, d.Name, &s.serverSettings.TLS.SessionTicketKeys, s.fileFromConfDir(d.Pos, d.Args[0], FileInput))
				return nil
			},
			nginxDifference: "the key file format is the same, but weir and nginx cannot decrypt each other's session tickets",
		},
		{name: "ssl_client_certificate", allowedContexts: inHTTPServer, allowedArgs: args1, apply: confFileSetter(func(s *blockScope) (*string, *Pos) {
			return &s.serverSettings.TLS.ClientCertificate, &s.serverSettings.TLS.Pos.ClientCertificate
		})},
		{name: "ssl_trusted_certificate", allowedContexts: inHTTPServer, allowedArgs: args1, apply: confFileSetter(func(s *blockScope) (*string, *Pos) {
			return &s.serverSettings.TLS.TrustedCertificate, &s.serverSettings.TLS.Pos.TrustedCertificate
		})},
		{
			name:            "ssl_crl",
			allowedContexts: inHTTPServer,
			allowedArgs:     args1,
			apply: confFileSetter(func(s *blockScope) (*string, *Pos) {
				return &s.serverSettings.TLS.CRL, &s.serverSettings.TLS.Pos.CRL
			}),
		},
		{name: "ssl_verify_client", allowedContexts: inHTTPServer, allowedArgs: args1, apply: func(s *blockScope, d *Directive) error {
			s.serverSettings.TLS.Pos.VerifyClient = d.Pos
			return enumSetter(func(s *blockScope) *VerifyClient { return &s.serverSettings.TLS.VerifyClient },
				keywordValue[VerifyClient]{"off", VerifyClientOff}, keywordValue[VerifyClient]{"on", VerifyClientOn},
				keywordValue[VerifyClient]{"optional", VerifyClientOptional}, keywordValue[VerifyClient]{"optional_no_ca", VerifyClientOptionalNoCA})(s, d)
		}},
		{
			name:            "ssl_verify_depth",
			allowedContexts: inHTTPServer,
			allowedArgs:     args1,
			apply:           numberSetter(func(s *blockScope) *int { return &s.serverSettings.TLS.VerifyDepth }),
		},
		{
			name:            "ssl_reject_handshake",
			allowedContexts: inHTTPServer,
			allowedArgs:     argsFlag,
			apply:           flagSetter(func(s *blockScope) *bool { return &s.serverSettings.TLS.RejectHandshake }),
		},
	}
}

func tlsVersions() []string {
	return []string{"SSLv2", "SSLv3", "TLSv1", "TLSv1.1", "TLSv1.2", "TLSv1.3"}
}

// setCertificate parses ssl_certificate. The value "auto" (an ACME certificate) is resolved later, by resolveACME.
func setCertificate(s *blockScope, d *Directive) error {
	name := Text{Value: d.Args[0], Pos: d.Pos}
	if strings.HasPrefix(name.Value, ManagedCertPrefix) {
		name = d.argText(0)
	} else if name.Value != sslCertificateAuto {
		name = s.confPathText(d)
	}
	appendOverridingInherited(s, d.Name, &s.serverSettings.TLS.Certificates, name)
	return nil
}

func setCertificateKey(s *blockScope, d *Directive) error {
	appendOverridingInherited(s, d.Name, &s.serverSettings.TLS.CertificateKeys, s.confPathText(d))
	return nil
}

// tlsProtocolsSetter parses TLS version names and adds a note for obsolete ones.
func tlsProtocolsSetter(at func(*blockScope) (*[]string, *Pos)) directiveSetter {
	return func(s *blockScope, d *Directive) error {
		list, pos := at(s)
		*pos = d.Pos
		err := keywordListSetter(func(*blockScope) *[]string { return list }, tlsVersions()...)(s, d)
		if err != nil {
			return err
		}
		if len(*list) > 0 && !strings.Contains(strings.Join(*list, " "), "TLSv1") {
			return d.Pos.Errorf(`"%s" lists no supported protocol, use TLSv1.2 or TLSv1.3`, d.Name)
		}
		for _, p := range *list {
			detail := ""
			switch p {
			case "SSLv2", "SSLv3":
				detail = " lists " + p + ", which is insecure and not supported"
			case "TLSv1", "TLSv1.1":
				detail = " allows " + p + ", which is obsolete (RFC 8996)"
			default:
				continue
			}
			s.addAdviceNote(d.Pos, d.Name,
				`"`+d.Name+`"`+detail+"; current clients need only TLSv1.2 and TLSv1.3")
		}
		return nil
	}
}

// setSessionCache parses "off", "none", "builtin[:n]" and "shared:name:size".
func setSessionCache(s *blockScope, d *Directive) error {
	c := SessionCache{}
	invalid := func(a string) error { return d.Pos.Errorf(`invalid session cache "%s"`, a) }
	for _, a := range d.Args {
		switch {
		case a == "off":
			c.Off = true
		case a == "none":
		case a == "builtin":
			c.Builtin = 20480
		case strings.HasPrefix(a, "builtin:"):
			n, ok := parseNumber(a[len("builtin:"):])
			if !ok {
				return invalid(a)
			}
			c.Builtin = n
		case strings.HasPrefix(a, "shared:"):
			name, sizeText, _ := strings.Cut(a[len("shared:"):], ":")
			n, ok := parseSize(sizeText)
			if !ok || name == "" {
				return invalid(a)
			}
			if n < 8*pageSize {
				return d.Pos.Errorf(`session cache "%s" is too small`, a)
			}
			c.Name = name
			c.Size = n
		default:
			return invalid(a)
		}
	}
	s.serverSettings.TLS.SessionCache = c
	return nil
}

// servesTLS reports whether the server listens for TLS on any address.
func (srv *Server) servesTLS() bool {
	return slices.ContainsFunc(srv.Listens, func(l Listen) bool { return l.SSL || l.QUIC })
}

// applySSLOnDirective enables TLS on the address if its default server has "ssl on".
func (a *listenAddress) applySSLOnDirective() {
	if a.defaultServer().TLS.Pos.On.IsZero() || a.firstListen.QUIC {
		return
	}
	for _, l := range a.listens {
		l.SSL = true
	}
}

// checkCertificates enforces nginx's rule for a TLS listen address: the default server needs ssl_certificate or
// ssl_reject_handshake. If it has no certificate, every other server on the address also needs one of these two
// directives.
func (a *listenAddress) checkCertificates(parameter string) error {
	if a.defaultServer().TLS.HasCertificates() {
		return nil
	}
	for _, srv := range append([]*Server{a.defaultServer()}, a.servers...) {
		if !srv.TLS.HasCertificates() && !srv.TLS.RejectHandshake {
			return srv.Pos.Errorf(`no "ssl_certificate" is defined for the "listen ... %s" directive`, parameter)
		}
	}
	return nil
}

// checkTLS checks that a server's ssl_* directives are consistent.
func checkTLS(srv *Server) error {
	t := &srv.TLS
	if !t.Pos.On.IsZero() && !t.HasCertificates() && !t.RejectHandshake {
		return t.Pos.On.Errorf(`no "ssl_certificate" is defined for the "ssl" directive`)
	}
	if n := len(t.CertificateKeys); n < len(t.Certificates) {
		c := t.Certificates[len(t.Certificates)-1]
		return c.Pos.Errorf(`no "ssl_certificate_key" is defined for certificate "%s"`, c.Value)
	}
	if !t.HasCertificates() {
		return nil
	}
	if t.OCSP.Check != OCSPCheckNone && t.VerifyClient == VerifyClientOptionalNoCA {
		return t.Pos.VerifyClient.Errorf(`"ssl_ocsp" is incompatible with "ssl_verify_client optional_no_ca"`)
	}
	needsCA := t.VerifyClient == VerifyClientOn || t.VerifyClient == VerifyClientOptional
	if needsCA && t.ClientCertificate == "" && t.TrustedCertificate == "" {
		return t.Pos.VerifyClient.Errorf("no ssl_client_certificate or ssl_trusted_certificate for ssl_verify_client")
	}
	if t.Ciphers == "" {
		return t.Pos.Ciphers.Errorf(`"ssl_ciphers" must not be empty`)
	}
	return nil
}
