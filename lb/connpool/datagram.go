package connpool

import (
	"syscall"

	"github.com/weir-lb/weir/lb/datagram"
	"github.com/weir-lb/weir/lb/upstream"
)

// DatagramFlow returns the addresses and the preamble of a UDP flow to a peer, for a session or a health check. It fails
// if the peer may not be dialed.
func (f *DialProfile) DatagramFlow(p *upstream.Peer) (datagram.Flow, error) {
	if f.host.IsSimulated() { // the flow would use the real network
		return datagram.Flow{}, dialError(syscall.EPROTONOSUPPORT)
	}
	if err := f.checkUnixSocketAllowed(&p.Addr); err != nil {
		return datagram.Flow{}, err
	}
	return datagram.Flow{
		ServerAddr:          p.Addr.AddrPort,
		UnixPath:            p.Addr.Path,
		SourceAddr:          f.BindAddr,
		Transparent:         f.Transparent,
		FirstDatagramPrefix: f.Preamble,
	}, nil
}
