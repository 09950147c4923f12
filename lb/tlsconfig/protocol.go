package tlsconfig

import (
	"cmp"
	"crypto/tls"
	"fmt"
	"slices"
	"strings"

	"github.com/weir-lb/weir/lb/preread"
)

// VersionRange is the range of TLS versions enabled by ssl_protocols.
type VersionRange struct {
	Min, Max uint16 // crypto/tls version numbers; zero means TLSv1.2 and TLSv1.3
}

// ParseProtocols parses the arguments of ssl_protocols. An empty list means nginx's default, TLSv1.2 and TLSv1.3. SSLv2
// and SSLv3 are unsupported: as in OpenSSL they are ignored alongside other versions, and alone they are an error.
// crypto/tls takes a range, so a gap in the list is an error.
func ParseProtocols(words []string) (VersionRange, error) {
	if len(words) == 0 {
		return VersionRange{tls.VersionTLS12, tls.VersionTLS13}, nil
	}
	var have [4]bool
	for _, w := range words {
		if i := slices.Index([]string{"TLSv1", "TLSv1.1", "TLSv1.2", "TLSv1.3"}, w); i >= 0 {
			have[i] = true
		} else if w != "SSLv2" && w != "SSLv3" {
			return VersionRange{}, fmt.Errorf("invalid value %q", w)
		}
	}
	var p VersionRange
	for i, on := range have {
		version := tls.VersionTLS10 + uint16(i)
		switch {
		case !on:
		case p.Min == 0:
			p.Min = version
			p.Max = version
		case p.Max != version-1:
			return VersionRange{}, fmt.Errorf("TLS protocols %q must be a contiguous range of versions", strings.Join(words, " "))
		default:
			p.Max = version
		}
	}
	if p.Min == 0 {
		return VersionRange{}, fmt.Errorf("none of the TLS protocols %q is supported", strings.Join(words, " "))
	}
	return p, nil
}

// ProtocolName returns OpenSSL's name of a protocol version, such as "TLSv1.3".
func ProtocolName(version uint16) string { return cmp.Or(preread.TLSVersionName(version), "unknown") }
