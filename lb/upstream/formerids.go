package upstream

import (
	"cmp"
	"sync"
	"time"

	"github.com/weir-lb/weir/lb/sticky"
)

// formerIDs remembers the backends of the IDs that have left sticky upstreams. A learned session, an unencrypted cookie and a cookie of
// an older release have only the peer's ID, which changes with the server line or the name of the upstream.
type formerIDs struct {
	mu        sync.RWMutex // a request takes it only if its sticky ID names no peer
	byID      map[ServerID]*formerPeer
	byPlainID map[string]*formerPeer
	order     []*formerPeer // the oldest first
}

type formerPeer struct {
	id      ServerID
	plainID string
	backend sticky.Backend
	byIPv6  sticky.Backend // the same by its IPv6 address; zero unless it is dual-stack
	leftAt  int64
}

const (
	maxFormerIDs     = 10_000
	formerIDLifetime = int64(24 * time.Hour)
)

// rememberFormerIDs records peers of p that have left its upstream, or have a new ID there.
func (p *Pool) rememberFormerIDs(peers []*Peer) {
	hasIDs := p.sticky.Kind == sticky.Cookie || p.sticky.Kind == sticky.Learn
	if owner := p.shared.owner; hasIDs && owner != nil && len(peers) > 0 {
		owner.table.formerIDs.add(peers, owner.now())
	}
}

func (f *formerIDs) add(peers []*Peer, now int64) {
	f.mu.Lock()
	defer f.mu.Unlock()
	if f.byID == nil {
		f.byID = map[ServerID]*formerPeer{}
		f.byPlainID = map[string]*formerPeer{}
	}
	for _, peer := range peers {
		former := &formerPeer{id: peer.ID, plainID: peer.StickyID, backend: peer.backend(), leftAt: now}
		if _, ipv6 := peer.backendAddrs(); ipv6 != "" {
			former.byIPv6 = sticky.NewBackend(ipv6, "", peer.Backup)
		}
		f.byPlainID[former.plainID] = former
		f.byID[former.id] = former
		f.order = append(f.order, former)
	}
	for len(f.order) > maxFormerIDs || now-f.order[0].leftAt > formerIDLifetime {
		f.dropOldest()
	}
}

func (f *formerIDs) dropOldest() {
	oldest := f.order[0]
	f.order[0] = nil
	f.order = f.order[1:]
	if f.byID[oldest.id] == oldest {
		delete(f.byID, oldest.id)
	}
	if f.byPlainID[oldest.plainID] == oldest {
		delete(f.byPlainID, oldest.plainID)
	}
}

// FindFormer implements sticky.Backends.
func (s poolBackends) FindFormer(id ServerID) ServerID {
	return s.findFormer(func(f *formerIDs) *formerPeer { return f.byID[id] })
}

// FindFormerByPlainID implements sticky.Backends.
func (s poolBackends) FindFormerByPlainID(id []byte) ServerID {
	return s.findFormer(func(f *formerIDs) *formerPeer { return f.byPlainID[string(id)] })
}

func (s poolBackends) findFormer(find func(*formerIDs) *formerPeer) ServerID {
	owner := s.pool.shared.owner
	if owner == nil {
		return 0
	}
	f := &owner.table.formerIDs
	f.mu.RLock()
	former := find(f)
	f.mu.RUnlock()
	if former == nil {
		return 0
	}
	return cmp.Or(s.Find(former.backend, false), s.Find(former.byIPv6, false))
}
