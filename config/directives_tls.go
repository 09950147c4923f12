package config

import (
	"strings"
	"time"

	"github.com/weir-lb/weir/internal/ascii"
)

// tlsDirectives returns the ssl_* directives of http and server.
func tlsDirectives() []directiveSpec {
	return []directiveSpec{
		{name: "ssl", contexts: inHTTPServer, args: argsFlag, set: func(s *scope, d *Directive) error {
			if s.serverSettings.TLS.Pos.On = (Pos{}); !ascii.EqualFold(d.Args[0], "off") {
				s.serverSettings.TLS.Pos.On = d.Pos
			}
			s.warn(d.Pos, `the "ssl" directive is deprecated, use the "listen ... ssl" directive instead`, "")
			return nil
		}},
		{name: "ssl_certificate", contexts: inHTTPServer, args: args1, repeatable: true, set: setCertificate(func(s *scope) *[]Text { return &s.serverSettings.TLS.Certificates })},
		{name: "ssl_certificate_key", contexts: inHTTPServer, args: args1, repeatable: true, set: setCertificate(func(s *scope) *[]Text { return &s.serverSettings.TLS.CertificateKeys })},
		{name: "ssl_password_file", contexts: inHTTPServer, args: args1, set: confFile(func(s *scope) (*string, *Pos) {
			return &s.serverSettings.TLS.PasswordFile, &s.serverSettings.TLS.Pos.PasswordFile
		})},
		{name: "ssl_protocols", contexts: inHTTPServer, args: argsMore1, repeatable: true, set: setProtocols(func(s *scope) (*[]string, *Pos) {
			return &s.serverSettings.TLS.Protocols, &s.serverSettings.TLS.Pos.Protocols
		}), reason: "SSLv2 and SSLv3 do not exist in Go's TLS; TLSv1 and TLSv1.1 work if written"},
		{name: "ssl_ciphers", contexts: inHTTPServer, args: args1, set: func(s *scope, d *Directive) error {
			s.serverSettings.TLS.Ciphers, s.serverSettings.TLS.Pos.Ciphers = d.Args[0], d.Pos
			return nil
		}, nginxDiff: "the list says which ciphers are allowed; Go's TLS decides their order, and those of TLS 1.3"},
		{name: "ssl_prefer_server_ciphers", contexts: inHTTPServer, args: argsFlag, set: flag(func(s *scope) *bool { return &s.serverSettings.TLS.PreferServerCiphers }),
			state: Ignored, reason: "Go's TLS orders ciphers by what both sides' hardware does best"},
		{name: "ssl_ecdh_curve", contexts: inHTTPServer, args: args1, set: func(s *scope, d *Directive) error {
			s.serverSettings.TLS.ECDHCurve, s.serverSettings.TLS.Pos.ECDHCurve = d.Args[0], d.Pos
			return nil
		}, nginxDiff: "says which curves are allowed; Go's TLS decides their order"},
		{name: "ssl_session_cache", contexts: inHTTPServer, args: args1 | args2, set: setSessionCache,
			state: Ignored, reason: "sessions are resumed by tickets only, which need no cache"},
		{name: "ssl_session_timeout", contexts: inHTTPServer, args: args1, set: sec(func(s *scope) *time.Duration { return &s.serverSettings.TLS.SessionTimeout }),
			nginxDiff: "tickets are honoured for at most seven days, whatever is written"},
		{name: "ssl_session_tickets", contexts: inHTTPServer, args: argsFlag, set: flag(func(s *scope) *bool { return &s.serverSettings.TLS.SessionTickets }),
			nginxDiff: "off also turns resumption off, because sessions are resumed by tickets only"},
		{name: "ssl_session_ticket_key", contexts: inHTTPServer, args: args1, repeatable: true, set: func(s *scope, d *Directive) error {
			s.serverSettings.TLS.Pos.SessionTicketKeys = d.Pos
			appendList(s, d.Name, &s.serverSettings.TLS.SessionTicketKeys, s.confPath(d.Args[0]))
			return nil
		}, nginxDiff: "the files are nginx's, but tickets that nginx has sealed with them are not opened here, nor the other way around"},
		{name: "ssl_client_certificate", contexts: inHTTPServer, args: args1, set: confFile(func(s *scope) (*string, *Pos) {
			return &s.serverSettings.TLS.ClientCertificate, &s.serverSettings.TLS.Pos.ClientCertificate
		})},
		{name: "ssl_trusted_certificate", contexts: inHTTPServer, args: args1, set: confFile(func(s *scope) (*string, *Pos) {
			return &s.serverSettings.TLS.TrustedCertificate, &s.serverSettings.TLS.Pos.TrustedCertificate
		})},
		{name: "ssl_crl", contexts: inHTTPServer, args: args1, set: confFile(func(s *scope) (*string, *Pos) { return &s.serverSettings.TLS.CRL, &s.serverSettings.TLS.Pos.CRL })},
		{name: "ssl_verify_client", contexts: inHTTPServer, args: args1, set: func(s *scope, d *Directive) error {
			s.serverSettings.TLS.Pos.VerifyClient = d.Pos
			return enum(func(s *scope) *VerifyClient { return &s.serverSettings.TLS.VerifyClient },
				keyword[VerifyClient]{"off", VerifyOff}, keyword[VerifyClient]{"on", VerifyOn},
				keyword[VerifyClient]{"optional", VerifyOptional}, keyword[VerifyClient]{"optional_no_ca", VerifyOptionalNoCA})(s, d)
		}},
		{name: "ssl_verify_depth", contexts: inHTTPServer, args: args1, set: number(func(s *scope) *int { return &s.serverSettings.TLS.VerifyDepth })},
		{name: "ssl_reject_handshake", contexts: inHTTPServer, args: argsFlag, set: flag(func(s *scope) *bool { return &s.serverSettings.TLS.RejectHandshake })},
	}
}

func tlsVersions() []string {
	return []string{"SSLv2", "SSLv3", "TLSv1", "TLSv1.1", "TLSv1.2", "TLSv1.3"}
}

func setCertificate(at func(*scope) *[]Text) setter {
	return func(s *scope, d *Directive) error {
		appendList(s, d.Name, at(s), s.confText(d))
		return nil
	}
}

// setProtocols parses TLS version names and adds a note for obsolete ones.
func setProtocols(at func(*scope) (*[]string, *Pos)) setter {
	return func(s *scope, d *Directive) error {
		list, pos := at(s)
		*pos = d.Pos
		err := oneOf(func(*scope) *[]string { return list }, tlsVersions()...)(s, d)
		if err != nil {
			return err
		}
		if len(*list) > 0 && !strings.Contains(strings.Join(*list, " "), "TLSv1") {
			return d.Pos.Errorf(`"%s" names no protocol that weir has`, d.Name)
		}
		for _, p := range *list {
			detail := ""
			switch p {
			case "SSLv2", "SSLv3":
				detail = " names " + p + ", which neither weir nor today's OpenSSL has"
			case "TLSv1", "TLSv1.1":
				detail = " allows " + p + ", which is obsolete (RFC 8996)"
			default:
				continue
			}
			s.cfg.Notes = append(s.cfg.Notes, Note{Pos: d.Pos, Directive: d.Name, State: Supported,
				Msg: `"` + d.Name + `"` + detail + ": TLSv1.2 and TLSv1.3 are what clients need today"})
		}
		return nil
	}
}

// setSessionCache parses "off", "none", "builtin[:n]" and "shared:name:size".
func setSessionCache(s *scope, d *Directive) error {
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
			c.Name, c.Size = name, n
		default:
			return invalid(a)
		}
	}
	s.serverSettings.TLS.SessionCache = c
	return nil
}
