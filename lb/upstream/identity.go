package upstream

import (
	"crypto/sha256"
	"encoding/binary"
	"sync"

	"github.com/weir-lb/weir/config"
	"github.com/weir-lb/weir/lb/sticky"
)

// ServerID identifies a server. It is the same on every node and stable across membership changes. Sticky cookies,
// admin states and edits refer to servers by it.
type ServerID = sticky.ServerID

// NewServerID returns the ID of the named server in an upstream: the first eight bytes of the SHA-256 of both names.
func NewServerID(upstream config.UpstreamKey, name string) ServerID {
	sum := sha256.Sum256([]byte("v1\x00" + string(upstream) + "\x00" + name))
	return ServerID(binary.BigEndian.Uint64(sum[:]))
}

// serverIDHashInput returns the string that is hashed into a peer's ServerID. It is the address if the server's name has
// several or changing addresses, and otherwise the name. An SRV target with one address uses its name, so it keeps its
// ID when the address changes, except with drain_removed, where the old and the new address have different clients.
//
// With route=, the string is prefixed by the route and a slash; a server with one fixed address uses the route alone.
func (s *Server) serverIDHashInput(addr string) string {
	name := s.Name
	several := len(s.Addrs) > 1
	switch {
	case s.DNSQuery.Service != "" && (several || s.idHasAddress):
		name += "/" + addr
	case s.DNSQuery.Service != "":
	case s.DNSQuery.Host != "" || several:
		name = addr
	case s.Route != "":
		return s.Route
	}
	if s.Route != "" {
		return s.Route + "/" + name
	}
	return name
}

// aliasID returns the ID that an SRV target with one address has with the opposite setting of drain_removed, and 0 for other
// servers. Its clients thus stay when the directive is added or removed, or when the target loses its other addresses.
func (s *Server) aliasID(upstream config.UpstreamKey, addr string) ServerID {
	if s.DNSQuery.Service == "" || len(s.Addrs) > 1 {
		return 0
	}
	other := *s
	other.idHasAddress = !s.idHasAddress
	return NewServerID(upstream, other.serverIDHashInput(addr))
}

// addressID returns the ID that a discovered peer would have as a server line with its address. Its clients thus stay when SRV records
// replace such lines.
func (p *Peer) addressID() ServerID { return p.AdminStateKey }

// translateServerIDs returns sticky.Config.OwnIDs, or nil if from is empty.
func translateServerIDs(servers []Server, from []config.UpstreamKey, to config.UpstreamKey) func() map[ServerID]ServerID {
	if len(from) == 0 {
		return nil
	}
	return sync.OnceValue(func() map[ServerID]ServerID {
		ids := map[ServerID]ServerID{}
		for i := range servers {
			for _, addr := range servers[i].Addrs {
				name := servers[i].serverIDHashInput(addr.String())
				for _, other := range from {
					ids[NewServerID(other, name)] = NewServerID(to, name)
				}
			}
		}
		return ids
	})
}

// PeerID identifies a peer across all Pools of its upstream. The peers of two identical server lines have the same
// PeerID.
type PeerID struct {
	Upstream config.UpstreamKey
	Server   string // the server line's Server.ID if set, otherwise its configured name
	Addr     string // as in Peer.AddrText
}

// Key returns a short form of id that is the same on every node: the first eight bytes of the SHA-256 of its fields.
func (id PeerID) Key() uint64 {
	sum := sha256.Sum256([]byte(string(id.Upstream) + "\x00" + id.Server + "\x00" + id.Addr))
	return binary.BigEndian.Uint64(sum[:])
}

// PeerID returns the peer's identifier.
func (p *Peer) PeerID() PeerID { return p.record.peerID(p.upstream) }
