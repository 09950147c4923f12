package cert

import (
	"cmp"
	"crypto/tls"
	"fmt"
	"strings"

	"github.com/weir-lb/weir/lb/preread"
)

// Protocols is the range of TLS versions enabled by ssl_protocols.
type Protocols struct {
	Min, Max uint16 // crypto/tls version numbers; zero means TLSv1.2 and TLSv1.3
}

// ParseProtocols parses the arguments of ssl_protocols. An empty list means nginx's default, TLSv1.2 and TLSv1.3. SSLv2
// and SSLv3 are unsupported: as in OpenSSL they are ignored alongside other versions, and alone they are an error.
// crypto/tls takes a range, so a gap in the list is an error.
func ParseProtocols(words []string) (Protocols, error) {
	if len(words) == 0 {
		return Protocols{tls.VersionTLS12, tls.VersionTLS13}, nil
	}
	var have [4]bool
	for _, w := range words {
		switch w {
		case "SSLv2", "SSLv3":
		case "TLSv1":
			have[0] = true
		case "TLSv1.1":
			have[1] = true
		case "TLSv1.2":
			have[2] = true
		case "TLSv1.3":
			have[3] = true
		default:
			return Protocols{}, fmt.Errorf("invalid value %q", w)
		}
	}
	var p Protocols
	for i, on := range have {
		version := tls.VersionTLS10 + uint16(i)
		switch {
		case !on:
		case p.Min == 0:
			p.Min, p.Max = version, version
		case p.Max != version-1:
			return Protocols{}, fmt.Errorf("protocols %q leave out a version in between, which is not possible", strings.Join(words, " "))
		default:
			p.Max = version
		}
	}
	if p.Min == 0 {
		return Protocols{}, fmt.Errorf("none of the protocols %q is available", strings.Join(words, " "))
	}
	return p, nil
}

// ProtocolName returns OpenSSL's name of a protocol version, such as "TLSv1.3".
func ProtocolName(version uint16) string { return cmp.Or(preread.ProtocolName(version), "unknown") }
