package upstream

import (
	"fmt"
	"time"

	"github.com/weir-lb/weir/config"
)

// Locality preference: while enough primary peers in the node's own locality are available, the other primary peers are
// excluded. Like draining peers, they have a connLimit of 0, so every balancing method skips them but sticky sessions
// still reach them.

// localityCheckInterval is the minimum time between two counts of the available local peers. A new pool counts at once.
const localityCheckInterval = int64(100 * time.Millisecond)

// LocalityConfig configures the preference for peers in the node's locality. It is zero if there is none.
type LocalityConfig struct {
	Name string // the node's locality
	config.LocalityPreference
}

// localityState records whether a group currently excludes peers outside the node's locality. The upstream's lock
// guards it.
type localityState struct {
	remotePeersExcluded bool
	nextCheck           int64 // time of the next count of available local peers, in ns
}

// pickPreferringLocal picks a primary peer. A request that finds no local peer, as after retries, gets a remote one.
func (p *Pool) pickPreferringLocal(a *PickArgs, now int64) int {
	g := p.primary
	p.updateLocality(a, now)
	i := p.method.pick(g, a, now)
	if i < 0 && g.locality.remotePeersExcluded {
		p.setRemotePeersExcluded(false)
		i = p.method.pick(g, a, now)
		p.setRemotePeersExcluded(true)
	}
	return i
}

// updateLocality excludes or readmits the remote peers, if a count of the local ones is due.
func (p *Pool) updateLocality(a *PickArgs, now int64) {
	if g := p.primary; a.Now >= g.locality.nextCheck {
		g.locality.nextCheck = a.Now + localityCheckInterval
		p.setRemotePeersExcluded(p.hasEnoughLocalPeers(now))
	}
}

// countLocalPeers returns the number of primary peers in the node's locality, and how many of them can take a request.
func (p *Pool) countLocalPeers(now int64) (available, total int) {
	for i := range p.primary.listedPeers() {
		s := &p.primary.pickStates[i]
		if p.primary.peers[i].Locality == p.locality.Name {
			total++
			if s.isAvailable(s.hotState, now) {
				available++
			}
		}
	}
	return available, total
}

func (p *Pool) hasEnoughLocalPeers(now int64) bool {
	available, total := p.countLocalPeers(now)
	return available >= p.locality.MinServers && 100*available >= p.locality.MinPercent*total
}

func (p *Pool) isRemote(peer *Peer) bool {
	return p.locality.Name != "" && !peer.Backup && peer.Locality != p.locality.Name
}

// setRemotePeersExcluded excludes (or readmits) the peers outside the node's locality for requests without a sticky session.
// The lock must be held.
func (p *Pool) setRemotePeersExcluded(closed bool) {
	g := p.primary
	if g.locality.remotePeersExcluded == closed {
		return
	}
	g.locality.remotePeersExcluded = closed
	for i := range g.peers {
		if peer := &g.peers[i]; peer.admissionPolicy == admitAll && p.isRemote(peer) {
			peer.pickState.connLimit = peer.maxConns
			if closed {
				peer.pickState.connLimit = 0
			}
		}
	}
	g.loadCache.invalidateAll()
}

// DescribeLocality returns whether the pool prefers local peers at time now, in ns, and why. It returns "" without a
// preference.
func (p *Pool) DescribeLocality(now int64) string {
	if p.locality.Name == "" {
		return ""
	}
	p.shared.mu.Lock()
	defer p.shared.mu.Unlock()
	now /= int64(time.Second)
	available, total := p.countLocalPeers(now)
	action := "spilling over to all localities"
	if p.hasEnoughLocalPeers(now) {
		action = "preferring the local servers"
	}
	return fmt.Sprintf("%d of %d servers in %s are available (min_servers=%d min_available=%d%%), %s",
		available, total, p.locality.Name, p.locality.MinServers, p.locality.MinPercent, action)
}
