package config

import (
	"slices"
	"strings"

	"github.com/weir-lb/weir/config/ascii"
)

// SSLCommand is an ssl_conf_command or one of its kin: a setting in the words of
// OpenSSL, which counts after the directives.
type SSLCommand struct {
	Pos         Pos
	Name, Value string
}

const commandDiffers = "MinProtocol, MaxProtocol, Protocol, CipherString, Curves, Groups and Options -SessionTicket do what they say; " +
	"Go's TLS decides itself on Ciphersuites and the other Options; what else would have an effect is refused"

// sslCommandRows are the ssl_conf_command directives of clients and upstreams.
func sslCommandRows() []row {
	command := func(name string, in Context, at func(*scope) *[]SSLCommand) row {
		return row{name: name, in: in, args: args2, many: true, differs: commandDiffers, set: func(s *scope, d *Directive) error {
			add(s, d.Name, at(s), SSLCommand{d.Pos, d.Args[0], d.Args[1]})
			return nil
		}}
	}
	return []row{
		command("ssl_conf_command", inHTTPServer, func(s *scope) *[]SSLCommand { return &s.shared.TLS.Commands }),
		command("proxy_ssl_conf_command", inHTTPAll, func(s *scope) *[]SSLCommand { return &s.settings.ProxySettings.TLS.Commands }),
		command("grpc_ssl_conf_command", inHTTPAll, func(s *scope) *[]SSLCommand { return &s.settings.GRPCSettings.TLS.Commands }),
	}
}

// commanded are the settings that commands change.
type commanded struct {
	protocols        *[]string
	ciphers, curves  *string
	resumes          *bool
	ciphersAt, curAt *Pos
}

// command carries the commands out on a server's settings.
func (t *TLS) command() error {
	return commanded{&t.Protocols, &t.Ciphers, &t.ECDHCurve, &t.SessionTickets, &t.Pos.Ciphers, &t.Pos.ECDHCurve}.apply(t.Commands)
}

func (t *ProxyTLS) command() error {
	return commanded{&t.Protocols, &t.Ciphers, &t.Curves, &t.SessionReuse, &t.Pos.Ciphers, &t.Pos.Ciphers}.apply(t.Commands)
}

func (t commanded) apply(list []SSLCommand) error {
	for _, c := range list {
		ok := true
		switch ascii.ToLower(c.Name) {
		case "minprotocol", "maxprotocol":
			ok = t.bound(&c)
		case "protocol":
			ok = t.choose(&c)
		case "cipherstring":
			*t.ciphers, *t.ciphersAt = c.Value, c.Pos
		case "curves", "groups":
			*t.curves, *t.curAt = c.Value, c.Pos
		case "ciphersuites":
			ok = !slices.ContainsFunc(strings.Split(c.Value, ":"), func(name string) bool { return indexFold(suites13(), name) < 0 })
		case "options":
			ok = t.options(&c)
		case "dhparameters": // Go's TLS has no ciphers that would use them
		default:
			return c.Pos.Errorf(`command "%s" is not supported by weir: Go's TLS has no counterpart`, c.Name)
		}
		if !ok {
			return c.Pos.Errorf(`SSL_CONF_cmd("%s", "%s") failed (SSL: error:SSL routines::bad value:cmd=%[1]s, value=%[2]s)`, c.Name, c.Value)
		}
	}
	return nil
}

func suites13() []string {
	return []string{"TLS_AES_256_GCM_SHA384", "TLS_CHACHA20_POLY1305_SHA256", "TLS_AES_128_GCM_SHA256", "TLS_AES_128_CCM_SHA256", "TLS_AES_128_CCM_8_SHA256"}
}

// bound leaves the protocols that are within MinProtocol or MaxProtocol.
func (t commanded) bound(c *SSLCommand) bool {
	if ascii.EqualFold(c.Value, "None") {
		return true
	}
	end := indexFold(tlsVersions(), c.Value)
	*t.protocols = slices.DeleteFunc(slices.Clone(*t.protocols), func(p string) bool {
		i := slices.Index(tlsVersions(), p)
		return i < end && ascii.EqualFold(c.Name, "MinProtocol") || i > end && ascii.EqualFold(c.Name, "MaxProtocol")
	})
	return end >= 0
}

// choose adds and removes protocols: "-ALL,TLSv1.2".
func (t commanded) choose(c *SSLCommand) bool {
	list := slices.Clone(*t.protocols)
	for word := range strings.SplitSeq(c.Value, ",") {
		name := strings.TrimLeft(word, "+-")
		these := tlsVersions()[2:]
		if i := indexFold(tlsVersions(), name); i >= 0 {
			these = tlsVersions()[i : i+1]
		} else if !ascii.EqualFold(name, "ALL") {
			return false
		}
		list = slices.DeleteFunc(list, func(p string) bool { return slices.Contains(these, p) })
		if !strings.HasPrefix(word, "-") {
			list = append(list, these...)
		}
	}
	*t.protocols = list
	return true
}

// options reads the names of OpenSSL's options. But for the tickets they are
// about choices that Go's TLS has made for good.
func (t commanded) options(c *SSLCommand) bool {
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
			*t.resumes = !strings.HasPrefix(word, "-")
		}
	}
	return true
}
