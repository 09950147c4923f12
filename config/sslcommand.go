package config

import (
	"slices"
	"strings"

	"github.com/weir-lb/weir/internal/ascii"
)

// SSLCommand is an OpenSSL setting from ssl_conf_command or its variants for upstreams. It is applied after the
// other directives.
type SSLCommand struct {
	Pos         Pos
	Name, Value string
}

const sslCommandNginxDiff = "MinProtocol, MaxProtocol, Protocol, CipherString, Curves, Groups and Options -SessionTicket take effect; " +
	"Ciphersuites, DHParameters and other Options are ignored; any other command is an error if TLS is used"

// sslCommandDirectives returns the ssl_conf_command directives for clients and upstreams.
func sslCommandDirectives() []directiveSpec {
	command := func(name string, in Context, at func(*blockScope) *[]SSLCommand) directiveSpec {
		return directiveSpec{
			name:            name,
			allowedContexts: in,
			allowedArgs:     args2,
			repeatable:      true,
			nginxDifference: sslCommandNginxDiff,
			apply: func(s *blockScope, d *Directive) error {
				appendOverridingInherited(s, d.Name, at(s), SSLCommand{d.Pos, d.Args[0], d.Args[1]})
				return nil
			},
		}
	}
	return []directiveSpec{
		command("ssl_conf_command", inHTTPServer, func(s *blockScope) *[]SSLCommand { return &s.serverSettings.TLS.Commands }),
		command("proxy_ssl_conf_command", inHTTPServerLocation, func(s *blockScope) *[]SSLCommand { return &KindHTTP.settingsIn(s).TLS.Commands }),
		command("grpc_ssl_conf_command", inHTTPServerLocation, func(s *blockScope) *[]SSLCommand { return &KindGRPC.settingsIn(s).TLS.Commands }),
		command("uwsgi_ssl_conf_command", inHTTPServerLocation, func(s *blockScope) *[]SSLCommand { return &KindUWSGI.settingsIn(s).TLS.Commands }),
	}
}

// sslCommandTarget holds pointers to the TLS settings that an ssl_conf_command can change.
type sslCommandTarget struct {
	protocols             *[]string
	ciphers, curves       *string
	sessionResumption     *bool
	ciphersPos, curvesPos *Pos
}

// applySSLConfCommands applies t.Commands to a server's TLS settings.
func (t *TLS) applySSLConfCommands() error {
	return sslCommandTarget{&t.Protocols, &t.Ciphers, &t.ECDHCurve, &t.SessionTickets, &t.Pos.Ciphers, &t.Pos.ECDHCurve}.apply(t.Commands)
}

func (t *ProxyTLS) applySSLConfCommands() error {
	return sslCommandTarget{&t.Protocols, &t.Ciphers, &t.Curves, &t.SessionReuse, &t.Pos.Ciphers, &t.Pos.Ciphers}.apply(t.Commands)
}

func (t sslCommandTarget) apply(list []SSLCommand) error {
	for _, c := range list {
		ok := true
		switch ascii.ToLower(c.Name) {
		case "minprotocol", "maxprotocol":
			ok = t.applyMinOrMaxProtocol(&c)
		case "protocol":
			ok = t.applyProtocolList(&c)
		case "cipherstring":
			*t.ciphers = c.Value
			*t.ciphersPos = c.Pos
		case "curves", "groups":
			*t.curves = c.Value
			*t.curvesPos = c.Pos
		case "ciphersuites":
			ok = !slices.ContainsFunc(strings.Split(c.Value, ":"), func(name string) bool { return indexFold(tls13CipherSuites(), name) < 0 })
		case "options":
			ok = t.applyOptions(&c)
		case "dhparameters": // ignored: Go's TLS library has no DHE ciphers
		default:
			return c.Pos.Errorf(`OpenSSL command "%s" is not supported by weir: Go's TLS library has no equivalent`, c.Name)
		}
		if !ok {
			return c.Pos.Errorf(`SSL_CONF_cmd("%s", "%s") failed (SSL: error:SSL routines::bad value:cmd=%[1]s, value=%[2]s)`, c.Name, c.Value)
		}
	}
	return nil
}

func tls13CipherSuites() []string {
	return []string{"TLS_AES_256_GCM_SHA384", "TLS_CHACHA20_POLY1305_SHA256", "TLS_AES_128_GCM_SHA256", "TLS_AES_128_CCM_SHA256", "TLS_AES_128_CCM_8_SHA256"}
}

// applyMinOrMaxProtocol applies an ssl_conf_command MinProtocol or MaxProtocol by removing the TLS versions beyond it. It
// reports whether the value is valid.
func (t sslCommandTarget) applyMinOrMaxProtocol(c *SSLCommand) bool {
	if ascii.EqualFold(c.Value, "None") {
		return true
	}
	end := indexFold(tlsVersions(), c.Value)
	*t.protocols = slices.DeleteFunc(slices.Clone(*t.protocols), func(p string) bool {
		i := slices.Index(tlsVersions(), p)
		return (i < end && ascii.EqualFold(c.Name, "MinProtocol")) || (i > end && ascii.EqualFold(c.Name, "MaxProtocol"))
	})
	return end >= 0
}

// applyProtocolList adds and removes protocols according to a list like "-ALL,TLSv1.2".
func (t sslCommandTarget) applyProtocolList(c *SSLCommand) bool {
	list := slices.Clone(*t.protocols)
	for word := range strings.SplitSeq(c.Value, ",") {
		name := strings.TrimLeft(word, "+-")
		versions := tlsVersions()[2:]
		if i := indexFold(tlsVersions(), name); i >= 0 {
			versions = tlsVersions()[i : i+1]
		} else if !ascii.EqualFold(name, "ALL") {
			return false
		}
		list = slices.DeleteFunc(list, func(p string) bool { return slices.Contains(versions, p) })
		if !strings.HasPrefix(word, "-") {
			list = append(list, versions...)
		}
	}
	*t.protocols = list
	return true
}

// applyOptions parses OpenSSL option names. Only SessionTicket has an effect; the others are not configurable in Go's
// TLS.
func (t sslCommandTarget) applyOptions(c *SSLCommand) bool {
	known := []string{"SessionTicket", "EmptyFragments", "Bugs", "Compression", "ServerPreference", "NoResumptionOnRenegotiation", "DHSingle",
		"ECDHSingle", "UnsafeLegacyRenegotiation", "UnsafeLegacyServerConnect", "EncryptThenMac", "NoRenegotiation", "AllowNoDHEKEX",
		"PreferNoDHEKEX", "PrioritizeChaCha", "MiddleboxCompat", "AntiReplay", "ExtendedMasterSecret", "CANames", "KTLS",
		"CertificateCompression", "TxCertificateCompression", "RxCertificateCompression", "KTLSTxZerocopySendfile", "IgnoreUnexpectedEOF"}
	for word := range strings.SplitSeq(c.Value, ",") {
		name := strings.TrimLeft(word, "+-")
		if indexFold(known, name) < 0 {
			return false
		}
		if ascii.EqualFold(name, known[0]) {
			*t.sessionResumption = !strings.HasPrefix(word, "-")
		}
	}
	return true
}
