package proxy

import (
	"net/netip"

	"github.com/weir-lb/weir/config"
	"github.com/weir-lb/weir/lb/upstream"
)

// admit tells whether an attempt may be made at a peer (`proxy_allow_upstream`
// and the like), and chooses the own address where that depends on it.
func (x *fetch) admit(peer *upstream.Peer) *failure {
	h := x.h
	for _, t := range h.allow {
		if v := t.Value(x.r); len(v) == 0 || string(v) == "0" {
			return denied("access to the upstream server is denied")
		}
	}
	if h.asked && h.allow == nil && !isPublic(peer.Addr.AddrPort.Addr()) {
		return denied("clients may not be connected with " + peer.Text + ", which is no public address, unless tunnel_allow_upstream allows it,")
	}
	if h.rebind {
		var err error
		if x.profile, err = h.reaching.Profile(x.r, x.secure); err != nil {
			return &failure{kind: config.NextError, status: 500, message: err.Error() + " " + connecting, cause: err}
		}
	}
	return nil
}

func denied(why string) *failure {
	return &failure{kind: config.NextDenied, status: 403, message: why + " " + connecting}
}

// inside are networks that netip knows nothing of and that are for those who are there.
var inside = [...]netip.Prefix{
	netip.MustParsePrefix("0.0.0.0/8"),      // of this network
	netip.MustParsePrefix("100.64.0.0/10"),  // of a provider
	netip.MustParsePrefix("198.18.0.0/15"),  // of a laboratory
	netip.MustParsePrefix("240.0.0.0/4"),    // reserved
	netip.MustParsePrefix("64:ff9b::/96"),   // of who translates to IPv4
	netip.MustParsePrefix("64:ff9b:1::/48"), // likewise
	netip.MustParsePrefix("2002::/16"),      // of who packs it
	netip.MustParsePrefix("fec0::/10"),      // of a site
}

// isPublic tells addresses of the internet from those of a machine, a site or
// a provider's inside. Sockets of files have none.
func isPublic(a netip.Addr) bool {
	a = a.Unmap()
	for i := range inside {
		if inside[i].Contains(a) {
			return false
		}
	}
	return a.IsGlobalUnicast() && !a.IsPrivate()
}
