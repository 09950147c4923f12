package upstream

import (
	"crypto/sha256"
	"encoding/binary"

	"github.com/weir-lb/weir/config"
)

// ServerID identifies a server. It is the same on every node and stable across membership changes. Sticky cookies,
// admin states and edits refer to servers by it.
type ServerID uint64

// NewServerID returns the ID of the named server in an upstream: the first eight bytes of the SHA-256 of both names.
func NewServerID(upstream config.UpstreamKey, name string) ServerID {
	sum := sha256.Sum256([]byte("v1\x00" + string(upstream) + "\x00" + name))
	return ServerID(binary.BigEndian.Uint64(sum[:]))
}

// idName returns the string a peer's ID is derived from: the address if the name has several or changing addresses,
// otherwise the configured name. An SRV target keeps its ID when its address changes. A route replaces the line's name
// and prefixes whatever distinguishes the line's peers.
func (s *Server) idName(addr string) string {
	name, several := s.Name, len(s.Addrs) > 1
	switch {
	case s.Query.Service != "" && several:
		name += "/" + addr
	case s.Query.Service != "":
	case s.Query.Host != "" || several:
		name = addr
	case s.Route != "":
		return s.Route
	}
	if s.Route != "" {
		return s.Route + "/" + name
	}
	return name
}

// PeerID identifies a peer across all Pools of its upstream. The peers of two identical server lines have the same
// PeerID.
type PeerID struct {
	Upstream config.UpstreamKey
	Server   string // the configured name, or an ID that disambiguates it
	Addr     string // as in Peer.Text
}

// Key returns a short form of id that is the same on every node: the first eight bytes of the SHA-256 of its fields.
func (id PeerID) Key() uint64 {
	sum := sha256.Sum256([]byte(string(id.Upstream) + "\x00" + id.Server + "\x00" + id.Addr))
	return binary.BigEndian.Uint64(sum[:])
}

// PeerID returns the peer's identifier.
func (p *Peer) PeerID() PeerID {
	return p.record.peerID(p.upstream)
}
