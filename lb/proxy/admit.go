package proxy

import (
	"net/netip"

	"github.com/weir-lb/weir/config"
	"github.com/weir-lb/weir/lb/upstream"
)

// admit checks whether an attempt may use peer (proxy_allow_upstream and similar), and re-evaluates the bind address if
// it is chosen per attempt.
func (x *fetch) admit(peer *upstream.Peer) *failure {
	h := x.h
	for _, t := range h.allow {
		if v := t.Value(x.r); len(v) == 0 || string(v) == "0" {
			return deniedFailure("access to the upstream server is denied")
		}
	}
	if h.clientChosenTarget && h.allow == nil && !isPublic(peer.Addr.AddrPort.Addr()) {
		return deniedFailure("clients may not be connected with " + peer.Text + ", which is no public address, unless tunnel_allow_upstream allows it,")
	}
	if h.bindPerAttempt {
		var err error
		if x.profile, err = h.connSettings.Profile(x.r, x.secure); err != nil {
			return &failure{kind: config.NextError, status: 500, message: err.Error() + " " + connecting, cause: err}
		}
	}
	return nil
}

func deniedFailure(reason string) *failure {
	return &failure{kind: config.NextDenied, status: 403, message: reason + " " + connecting}
}

// nonPublicPrefixes lists non-public networks that package netip does not classify as such.
var nonPublicPrefixes = [...]netip.Prefix{
	netip.MustParsePrefix("0.0.0.0/8"),      // "this network"
	netip.MustParsePrefix("100.64.0.0/10"),  // carrier-grade NAT
	netip.MustParsePrefix("198.18.0.0/15"),  // benchmarking
	netip.MustParsePrefix("240.0.0.0/4"),    // reserved
	netip.MustParsePrefix("64:ff9b::/96"),   // NAT64
	netip.MustParsePrefix("64:ff9b:1::/48"), // local-use NAT64
	netip.MustParsePrefix("2002::/16"),      // 6to4
	netip.MustParsePrefix("fec0::/10"),      // site-local
}

// isPublic reports whether a is a public internet address. The zero address of a Unix socket is not.
func isPublic(a netip.Addr) bool {
	a = a.Unmap()
	for i := range nonPublicPrefixes {
		if nonPublicPrefixes[i].Contains(a) {
			return false
		}
	}
	return a.IsGlobalUnicast() && !a.IsPrivate()
}
