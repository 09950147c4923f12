package upstream

import (
	"fmt"
	"time"
)

// Reason explains why a peer was or was not picked for a request.
type Reason uint8

// Pick reasons. The first one that applies is reported.
const (
	ReasonPicked         Reason = iota // chosen by the balancing method
	ReasonBound                        // picked because the request is bound to it
	ReasonTried                        // already tried by this request
	ReasonDown                         // by configuration or admin state
	ReasonUnhealthy                    // failing its health checks
	ReasonChecking                     // waiting for its first health check
	ReasonUnavail                      // disabled by max_fails
	ReasonFull                         // at max_conns
	ReasonDraining                     // accepts only requests bound to it
	ReasonBoundElsewhere               // the request is bound to another peer
	ReasonBackup                       // a primary server was available
	ReasonNotPreferred                 // the method preferred another peer
)

// String returns a description for operators.
func (r Reason) String() string {
	names := [...]string{
		"picked", "picked: the request is bound to it", "tried already", "down", "unhealthy", "checking: it was not checked yet",
		"unavail: shut out after failures", "full: max_conns requests are in work", "draining: only requests bound to it are sent",
		"the request is bound to another", "backup: not needed", "behind in the order of the method",
	}
	if int(r) < len(names) {
		return names[r]
	}
	return fmt.Sprintf("reason %d", r)
}

// Candidate describes a peer at the time of a pick.
type Candidate struct {
	Peer   *Peer
	Reason Reason
	Active int // active requests before the pick
	Weight int
}

// String returns a one-line description.
func (c Candidate) String() string {
	role := ""
	if c.Peer.Backup {
		role = " backup"
	}
	return fmt.Sprintf("%s%s (weight %d, %d in work): %s", c.Peer.Text, role, c.Weight, c.Active, c.Reason)
}

// PickExplained is like Pick but also returns why each peer was or was not picked. It is meant for diagnostics: it
// allocates and holds the lock longer.
func (p *Pool) PickExplained(a *PickArgs) (*Peer, []Candidate, error) {
	if a.pool != p {
		a.switchPool(p)
	}
	list := p.candidates(a)
	picked, err := p.Pick(a)
	for i := range list {
		c := &list[i]
		if c.Reason != ReasonNotPreferred {
			continue
		}
		switch {
		case c.Peer == picked && a.BoundTo(picked):
			c.Reason = ReasonBound
		case c.Peer == picked:
			c.Reason = ReasonPicked
		case picked != nil && a.BoundTo(picked):
			c.Reason = ReasonBoundElsewhere
		case c.Peer.Backup && (picked == nil || !picked.Backup):
			c.Reason = ReasonBackup
		}
	}
	return picked, list, err
}

// BoundTo reports whether the request is bound to p.
func (a *PickArgs) BoundTo(p *Peer) bool {
	return a.Bound != 0 && a.Bound == p.ID || a.Bound == 0 && len(a.Hint) > 0 && string(a.Hint) == p.SID
}

// candidates lists all peers with the reason each cannot be picked now. Eligible peers get ReasonNotPreferred.
func (p *Pool) candidates(a *PickArgs) (list []Candidate) {
	p.shared.mu.Lock()
	defer p.shared.mu.Unlock()
	now := a.Now / int64(time.Second)
	for _, g := range p.groups() {
		for i := range g.peers {
			c := Candidate{Peer: &g.peers[i], Active: int(g.slots[i].hot.conns), Weight: int(g.peers[i].weight), Reason: p.skipReason(g, i, a, now)}
			list = append(list, c)
		}
	}
	return list
}

// skipReason returns why the peer at index i of g cannot be picked.
func (p *Pool) skipReason(g *group, i int, a *PickArgs, now int64) Reason {
	peer, s := &g.peers[i], &g.slots[i]
	if g == p.group(a.backup) && a.tried.has(i) || peer.Backup && a.triedBackup == int32(i)+1 {
		return ReasonTried
	}
	switch Combine(peer.inputs) {
	case StateDown:
		return ReasonDown
	case StateUnhealthy:
		return ReasonUnhealthy
	case StateChecking:
		return ReasonChecking
	case StateDraining:
		if !a.BoundTo(peer) {
			return ReasonDraining
		}
	}
	switch {
	case !p.single && !s.isLive(s.hot, now):
		return ReasonUnavail
	case s.hot.conns >= peer.maxConns:
		return ReasonFull
	}
	return ReasonNotPreferred
}

// Describe returns a readable description of the balancing method and sticky mode.
func (p *Pool) Describe() string {
	name := p.methodConfig.Description()
	switch p.sticky.Kind {
	case StickyCookie:
		name += ", sticky cookie " + p.sticky.Cookie
		if p.sticky.ring() != nil {
			name += " (sealed)"
		}
	case StickyRoute:
		name += ", sticky route"
	case StickyLearn:
		name += ", sticky learn"
	}
	return name
}
