package proxy

import "github.com/weir-lb/weir/lb/upstream"

// rawTunnelProtocol implements protocol for tunnel_pass: once connected, client and peer exchange raw bytes.
type rawTunnelProtocol struct{ exclusiveConnector }

// acquire always dials, because idle connections have been used for HTTP.
func (u rawTunnelProtocol) acquire(x *fetch, peer *upstream.Peer, _ bool) *failure {
	return u.exclusiveConnector.acquire(x, peer, true)
}

func (rawTunnelProtocol) send(x *fetch) *failure {
	x.conn.SetWriteTimeout(x.h.SendTimeout)
	return nil
}

func (rawTunnelProtocol) readHeader(x *fetch) *failure {
	x.r.Upstream.Reset(nil)
	x.line.Status = 200
	return nil
}

func (rawTunnelProtocol) initFraming(*fetch) *failure      { return nil }
func (rawTunnelProtocol) nextChunk(*fetch) ([]byte, error) { return nil, nil }
func (rawTunnelProtocol) fill(*fetch) error                { return nil }
func (rawTunnelProtocol) done(*fetch) bool                 { return true }
func (rawTunnelProtocol) remaining(*fetch) int64           { return 0 }
