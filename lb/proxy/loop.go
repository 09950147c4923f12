package proxy

import (
	"net/netip"
	"strconv"

	"github.com/weir-lb/weir/lb/request"
	"github.com/weir-lb/weir/lb/upstream"
)

// A configuration that proxies to its own port would open connections until descriptors, ports or memory run out.
// So requests from this host to one of weir's own HTTP listeners carry a hop count. No other server sees it.

// maxHops is how often weir may pass a request from this host to itself.
const maxHops = 10

var hopsHeader = []byte("Weir-Hops")

// ListeningSite is a request.Location that knows the HTTP listeners of its configuration.
type ListeningSite interface {
	// Listens reports whether addr is one of them. local is an address of this host.
	Listens(addr upstream.Addr, local netip.Addr) bool
}

// fromThisHost reports whether the client may be weir itself.
func fromThisHost(r *request.Request) bool {
	client := r.Conn.Remote.Addr()
	return !client.IsValid() || client.IsLoopback() || client == r.Conn.Local.Addr()
}

// countHop returns the hop count for an attempt at a peer, or 0 if it needs none. It fails if the request is in a loop.
func (x *fetch) countHop(peer *upstream.Peer) (hops int, f *failure) {
	r := x.r
	if !fromThisHost(r) {
		return 0, nil
	}
	if site, ok := r.Location.(ListeningSite); !ok || !site.Listens(peer.Addr, r.Conn.Local.Addr()) {
		return 0, nil
	}
	value, _ := r.Header.Find(hopsHeader)
	before, _ := strconv.ParseUint(string(value), 10, 8) // 0 if there is none
	if hops = int(before) + 1; hops > maxHops {
		return 0, &failure{status: 500, local: true, message: "proxy loop: the request was passed to weir's own address too often " + connecting}
	}
	return hops, nil
}

// appendHops writes the hop count, if the attempt has one.
func appendHops(dst []byte, hops int) []byte {
	if hops == 0 {
		return dst
	}
	dst = append(append(dst, hopsHeader...), ": "...)
	return append(strconv.AppendInt(dst, int64(hops), 10), "\r\n"...)
}
