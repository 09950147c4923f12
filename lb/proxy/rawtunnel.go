package proxy

import "github.com/weir-lb/weir/lb/upstream"

// rawTunnelProtocol implements upstreamProtocol for tunnel_pass: once connected, client and peer exchange raw bytes.
type rawTunnelProtocol struct{ nonMultiplexedConnector }

// acquire always dials, because idle connections have been used for HTTP.
func (u *rawTunnelProtocol) acquire(x *upstreamFetch, peer *upstream.Peer, _ bool) *attemptFailure {
	return u.nonMultiplexedConnector.acquire(x, peer, true)
}

func (*rawTunnelProtocol) send(x *upstreamFetch) *attemptFailure {
	x.conn.SetWriteTimeout(x.fetcher.SendTimeout)
	return nil
}

func (*rawTunnelProtocol) readHeader(x *upstreamFetch) *attemptFailure {
	x.r.UpstreamHeader.Reset(nil)
	x.statusLine.Status = 200
	return nil
}

func (*rawTunnelProtocol) writeHeader(*upstreamFetch, int) *attemptFailure { return nil }
func (*rawTunnelProtocol) initFraming(*upstreamFetch) *attemptFailure      { return nil }
func (*rawTunnelProtocol) nextChunk(*upstreamFetch) ([]byte, error)        { return nil, nil }
func (*rawTunnelProtocol) fillReadBuffer(*upstreamFetch) error             { return nil }
func (*rawTunnelProtocol) responseComplete(*upstreamFetch) bool            { return true }
func (*rawTunnelProtocol) bodyBytesRemaining(*upstreamFetch) int64         { return 0 }
