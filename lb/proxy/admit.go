package proxy

import (
	"net/netip"

	"github.com/weir-lb/weir/config"
	"github.com/weir-lb/weir/lb/upstream"
)

// checkPeerAllowed returns a failure if peer may not be used (proxy_allow_upstream and similar). It also re-evaluates
// the local address to connect from, if that is chosen per attempt.
func (x *upstreamFetch) checkPeerAllowed(peer *upstream.Peer) *attemptFailure {
	h := x.fetcher
	for _, t := range h.allowUpstreamConditions {
		if v := t.Value(x.r); len(v) == 0 || string(v) == "0" {
			return deniedFailure("access to the upstream server is denied")
		}
	}
	if h.clientMayChooseTarget && h.allowUpstreamConditions == nil && !isPublic(peer.Addr.AddrPort.Addr()) {
		return deniedFailure("tunnel to non-public address " + peer.AddrText + " denied (allow it with tunnel_allow_upstream)")
	}
	if h.evalBindAddrPerAttempt {
		var err error
		x.connProfile, err = h.connSettings.Profile(x.r, x.useTLS)
		if err != nil {
			return &attemptFailure{retryCondition: config.NextUpstreamOnError, status: 500, message: err.Error() + " " + phaseConnecting, cause: err}
		}
	}
	return nil
}

func deniedFailure(reason string) *attemptFailure {
	return &attemptFailure{retryCondition: config.NextUpstreamOnDenied, status: 403, message: reason + " " + phaseConnecting}
}

// nonPublicPrefixes lists non-public networks that package netip does not classify as such.
var nonPublicPrefixes = [...]netip.Prefix{
	netip.MustParsePrefix("0.0.0.0/8"),      // the "this network" block
	netip.MustParsePrefix("100.64.0.0/10"),  // carrier-grade NAT
	netip.MustParsePrefix("198.18.0.0/15"),  // reserved for network benchmarks
	netip.MustParsePrefix("240.0.0.0/4"),    // reserved
	netip.MustParsePrefix("64:ff9b::/96"),   // NAT64
	netip.MustParsePrefix("64:ff9b:1::/48"), // local-use NAT64
	netip.MustParsePrefix("2002::/16"),      // 6to4
	netip.MustParsePrefix("fec0::/10"),      // site-local
}

// isPublic reports whether a is a public internet address. The zero address of a Unix socket is not.
func isPublic(a netip.Addr) bool {
	a = a.Unmap().WithZone("")
	for i := range nonPublicPrefixes {
		if nonPublicPrefixes[i].Contains(a) {
			return false
		}
	}
	return a.IsGlobalUnicast() && !a.IsPrivate()
}
