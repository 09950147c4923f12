package upstream

import (
	"crypto/md5"
	"encoding/hex"
	"slices"

	"github.com/weir-lb/weir/lb/sticky"
)

// backendIndex finds a group's peers by their backends.
type backendIndex struct {
	backends  []sticky.Backend // by peer index
	byAddress map[uint64]int32
	byName    map[uint32]int32
}

// indexByBackend returns the group's backendIndex. Concurrent builds are harmless.
func (g *peerGroup) indexByBackend() *backendIndex {
	if x := g.idIndex.byBackend.Load(); x != nil {
		return x
	}
	x := &backendIndex{backends: make([]sticky.Backend, len(g.peers)), byAddress: make(map[uint64]int32, len(g.peers)), byName: map[uint32]int32{}}
	for i := range g.peers {
		peer := &g.peers[i]
		x.backends[i] = peer.backend()
		own := sticky.NewBackend(peer.AddrText, peer.backendName, false)
		addIfAbsent(x.byAddress, own.Address, i)
		if own.Name != 0 && !peer.IsUnlisted() {
			addIfAbsent(x.byName, own.Name, i)
		}
	}
	g.idIndex.byBackend.Store(x)
	return x
}

// poolBackends implements sticky.Backends for a Pool.
type poolBackends struct{ pool *Pool }

// groups is like Pool.groups, but does not allocate. The second one may be nil.
func (s poolBackends) groups() [2]*peerGroup { return [...]*peerGroup{s.pool.primary, s.pool.backup} }

// Of implements sticky.Backends.
func (s poolBackends) Of(id ServerID) (b sticky.Backend, ok bool) {
	for _, g := range s.groups() {
		if g == nil {
			break
		}
		if i, found := g.indexByServerID()[id]; found {
			return g.indexByBackend().backends[i], true
		}
	}
	return b, false
}

// Find implements sticky.Backends. It returns the ID of the address, which a node with another description of the server knows too.
func (s poolBackends) Find(b sticky.Backend, isOfOtherUpstream bool) ServerID {
	if b == (sticky.Backend{}) {
		return 0
	}
	peer := s.peerOf(b)
	if peer == nil {
		return 0
	}
	// A request that was routed away from its upstream must not return to it through a backup server, as from a canary to its fallback.
	if peer.Backup && isOfOtherUpstream && !b.IsBackup && s.pool.primary.takesNewClients() {
		return 0
	}
	return peer.addressID()
}

func (s poolBackends) peerOf(b sticky.Backend) (named *Peer) {
	for _, g := range s.groups() {
		if g == nil {
			break
		}
		x := g.indexByBackend()
		if i, found := x.byAddress[b.Address]; found {
			return &g.peers[i]
		}
		if i, found := x.byName[b.Name]; found && named == nil {
			named = &g.peers[i]
		}
	}
	return named
}

func (g *peerGroup) takesNewClients() bool {
	return slices.ContainsFunc(g.peers, func(p Peer) bool { return p.admissionPolicy == admitAll })
}

// FindByIngressNginxKey implements sticky.Backends.
func (s poolBackends) FindByIngressNginxKey(key []byte) ServerID {
	return s.pool.primary.indexByIngressNginxKey(s.pool.sticky.IngressNginxBackend)[string(key)]
}

// indexByIngressNginxKey returns the IDs of the peers by the hexadecimal MD5 of a backend's name and their address, as in the cookies of
// ingress-nginx with "affinity-mode: persistent". Concurrent builds are harmless.
func (g *peerGroup) indexByIngressNginxKey(backend string) map[string]ServerID {
	if m := g.idIndex.byIngressNginxKey.Load(); m != nil {
		return *m
	}
	m := make(map[string]ServerID, len(g.peers))
	for i := range g.peers {
		sum := md5.Sum([]byte(backend + g.peers[i].AddrText))
		m[hex.EncodeToString(sum[:])] = g.peers[i].ID
	}
	g.idIndex.byIngressNginxKey.Store(&m)
	return m
}

// HasBackendOf is like HasSession, but also accepts the cookie that any other upstream has issued for the backend of one of the peers.
func (p *Pool) HasBackendOf(t *sticky.State, value []byte, now int64, queryCluster bool) bool {
	return p.sticky.NamesBackend(t, stickyPeers{p}, value, now, queryCluster)
}
