package proxy

import (
	"strconv"

	"github.com/weir-lb/weir/lb/connpool"
	"github.com/weir-lb/weir/lb/upstream"
)

// hopsHeader carries the hop count from weir to its own HTTP listeners; see connpool.Hop. No other server sees it.
var hopsHeader = []byte("Weir-Hops")

// nextHopCount returns the value of hopsHeader for a request to peer, or 0 if none is needed. If peer is one of weir's
// stream listeners, it sets x.streamHop instead. It fails if weir keeps proxying the request to itself.
func (x *upstreamFetch) nextHopCount(peer *upstream.Peer) (hops int, f *attemptFailure) {
	r := x.r
	x.streamHop = connpool.Hop{}
	own := x.fetcher.ownListeners
	if !own.MayContain(&peer.Addr) || x.healthCheckHeader != nil {
		return 0, nil
	}
	value, _ := r.Header.Find(hopsHeader)
	inHeader, _ := strconv.ParseUint(string(value), 10, 8) // 0 if the request has no hop count header
	hop, err := own.NextHop(r.Conn, max(int(inHeader), int(r.Main().ProxyHops)), &peer.Addr, false)
	switch {
	case err != nil:
		return 0, &attemptFailure{status: 500, isLocalError: true, message: err.Error() + " " + phaseConnecting}
	case hop.LeadsToHTTP():
		return hop.Count, nil
	}
	x.streamHop = hop
	return 0, nil
}

// appendHops appends the Weir-Hops header, which detects proxy loops.
func appendHops(dst []byte, hops int) []byte {
	dst = append(append(dst, hopsHeader...), ": "...)
	return append(strconv.AppendInt(dst, int64(hops), 10), "\r\n"...)
}
