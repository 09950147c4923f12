package upstream

import (
	"github.com/weir-lb/weir/config"
	"github.com/weir-lb/weir/lb/loadsync"
)

// choice is a peer that the balancing method has selected for a request, which may still lack a slot there. It is zero if there is none.
type choice struct {
	peer     *Peer
	group    *peerGroup
	index    int
	progress pickProgress // of the request, if it takes the peer
	isBound  bool         // by a sticky session or a hash, so that another peer is no equal substitute
}

func (c *choice) sharedPeer() *sharedPeer {
	if c.peer == nil {
		return nil
	}
	return c.peer.record.shared
}

// choose selects a peer as if this process held all slots. It leaves a unchanged. The lock must be held.
func (p *Pool) choose(a *PickArgs) (c choice) {
	before := a.pickProgress
	if a.triedPeers.n > 0 {
		before.triedPeers = a.triedPeers.clone()
	}
	if g, i := p.selectPeer(a); i >= 0 {
		c = choice{peer: &g.peers[i], group: g, index: i, progress: a.pickProgress}
		c.isBound = a.IsStickyTo(c.peer) || p.hashes() || p.movesForRoll(a)
	}
	a.pickProgress = before
	return c
}

func (p *Pool) hashes() bool {
	return p.methodConfig.Kind == config.Hash || p.methodConfig.Kind == config.IPHash
}

// chooseOwn is choose among the peers for which this process has a slot.
func (p *Pool) chooseOwn(a *PickArgs, since loadsync.WaitStart) choice {
	return p.chooseExcept(a, func(s *sharedPeer) bool { return !s.hasSlotFor(since) })
}

// chooseFree is choose among the peers for which any process seems to have a slot.
func (p *Pool) chooseFree(a *PickArgs, since loadsync.WaitStart) choice {
	return p.chooseExcept(a, func(s *sharedPeer) bool { return !s.hasSlotFor(since) && s.seemsFull() })
}

// chooseExcept is choose with some peers presented as being at max_conns, which all balancing methods respect.
func (p *Pool) chooseExcept(a *PickArgs, isExcluded func(*sharedPeer) bool) choice {
	groups := p.groups()
	for _, g := range groups {
		for _, r := range g.records {
			if isExcluded(r.shared) {
				r.shared.savedConns = r.hotState.activeConns
				r.hotState.activeConns = noLimit
				r.invalidateLoad()
			}
		}
	}
	c := p.choose(a)
	for _, g := range groups {
		for _, r := range g.records {
			if r.hotState.activeConns == noLimit {
				r.hotState.activeConns = r.shared.savedConns
				r.invalidateLoad()
			}
		}
	}
	return c
}

// isSubstitute reports whether other exists, and is no more of a last resort than c.
func (p *Pool) isSubstitute(c, other *choice) bool {
	if other.peer == nil || other.group != c.group || other.peer.priority != c.peer.priority {
		return false
	}
	return p.isRemote(other.peer) == p.isRemote(c.peer) && other.peer.stateInputs.Ejected == c.peer.stateInputs.Ejected
}

// take starts the request's attempt at the chosen peer, and returns that.
func (p *Pool) take(a *PickArgs, c *choice) *Peer {
	if c.peer == nil {
		return nil
	}
	a.pickProgress = c.progress
	return p.startAttempt(a, c.group, c.index)
}
