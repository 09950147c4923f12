package steering

import (
	"cmp"
	"context"
	"errors"
	"net/netip"
	"slices"
	"syscall"
	"time"

	"github.com/weir-lb/weir/internal/errorlog"
	"github.com/weir-lb/weir/node/failover/netif"
)

const (
	// awayLimit is how long a node must have given no sign of life before its long connections are reset. An outage of 8 s stays below it,
	// and with the time to notice the silence, clients learn of a power cut within 15 s.
	awayLimit       = 10 * time.Second
	missesUntilAway = int(awayLimit / updateInterval)
	// shortAwayLimit is the same for the other connections, whose clients may wait for a page.
	shortAwayLimit = time.Second
	// awaitLinger is how long the packets of a peer that has returned still go straight to it, because other nodes may not know that yet.
	awaitLinger = 2 * time.Second

	// presenceLifetime outlasts the interval at which a Steerer asks for a MAC address.
	presenceLifetime = 1500 * time.Millisecond
	knockInterval    = 500 * time.Millisecond
)

// absence is what this node knows and does about a peer whose probes do not return.
type absence struct {
	signAt  time.Time     // of the last probe, ARP reply or message from the peer
	awayFor time.Duration // since then, without the time in which this node was cut off or stalled

	awaited          *connectionList // whose connections the kernel has; may be nil
	awaitedChanges   int             // their connectionList.numChanges
	awaitedAt        time.Time
	hasPromptedShort bool
}

func (b *absence) seeSign(at time.Time) {
	if at.After(b.signAt) {
		b.signAt = at
		b.awayFor = 0
	}
}

func (b *absence) isPresent() bool { return time.Since(b.signAt) < presenceLifetime }

// awaits reports whether a peer may still have connections.
func (s *Service) awaits(a *address, id string) bool {
	p := s.peer(id)
	way := a.paths[id]
	if way == nil || !s.offerOf(a, id).IsActive {
		return false
	}
	isAway := way.awayFor >= awayLimit && !p.isAlive // other nodes may reach it
	return !a.isSilent(p, way) || (!isAway && !p.hasEnded(way))
}

func (p *peer) hasEnded(way *path) bool {
	return p.endedAt.After(p.heardAt) && p.endedAt.After(p.answeredKnockAt) && p.endedAt.After(way.returnedAt)
}

// awaitsStalledPeer reports whether a peer has just stopped returning probes, although its machine answers. That is no crash, so the
// connections that are too young for its list wait for it too.
func (s *Service) awaitsStalledPeer(a *address) bool {
	for id, way := range a.paths {
		if way.Misses >= missesUntilNoShare && way.Misses < missesUntilAway && way.isPresent() && s.awaits(a, id) {
			return true
		}
	}
	return false
}

// awaitsUnlistedPeer reports whether a peer has just fallen silent whose long connections are unknown, so that all of them must wait.
func (s *Service) awaitsUnlistedPeer(a *address) bool {
	// The former holder has returned no probes while it had the address.
	isTakingOver := a.isAssigned && (!a.isHeld || time.Since(a.acquiredAt) < awayLimit)
	for id, way := range a.paths {
		isRecent := !way.works() && (isTakingOver || way.Misses < missesUntilAway)
		if isRecent && a.lacksList(s.peer(id), way) && s.awaits(a, id) {
			return true
		}
	}
	return false
}

// lacksList reports whether a peer has outlasted the holder's copy of its list, as in a partition, or if other nodes were next in line.
func (a *address) lacksList(p *peer, way *path) bool {
	switch {
	case a.isAssigned:
		return way.signAt.Sub(p.listedAt[a.addr]) > 2*publishInterval
	case a.serves: // it resets the unknown connections of its share, and can judge the holder's copy only by its own exchanges
		return way.signAt.Sub(p.heardAt) > 2*serverInterval
	}
	return false
}

// looksFor reports whether this node must find out if a peer is away.
func (s *Service) looksFor(a *address, id string, way *path) bool {
	isConcerned := a.isAssigned || a.serves || a.lists[id] != nil
	return isConcerned && way.Misses >= missesUntilNoShare && s.offerOf(a, id).IsActive
}

// solicits reports whether that needs ARP, whose rate switches may limit.
func (s *Service) solicits(a *address, id string, way *path) bool {
	answersKnocks := time.Since(s.peer(id).answeredKnockAt) < presenceLifetime
	return (a.isAssigned || a.getsClients()) && !answersKnocks && s.looksFor(a, id, way)
}

// followAbsences protects the connections of silent peers, and reports whether it has begun to prompt the clients of lost ones.
func (s *Service) followAbsences(a *address, f *facts) (hasLost bool) {
	numJobs := len(a.prompts)
	for id, way := range a.paths {
		if !a.isCutOff {
			way.awayFor += f.elapsed
		}
		way.seeSign(s.peer(id).heardAt)
		way.seeSign(s.peer(id).answeredKnockAt)
		if list := a.lists[id]; list != nil {
			way.seeSign(list.receivedAt)
		}
		if s.looksFor(a, id, way) {
			s.knock(s.peer(id))
		}
	}
	for id := range a.lists {
		s.judgeList(a, id)
	}
	for id, way := range a.paths {
		s.updateAwaited(a, id, way)
	}
	return len(a.prompts) > numJobs
}

// knock tests the cluster port of a peer. Its kernel answers while its process stalls, and refuses once that has ended.
func (s *Service) knock(p *peer) {
	if p.isKnocking || p.link == "" || time.Since(p.knockedAt) < knockInterval {
		return
	}
	began := time.Now()
	link := p.link
	p.isKnocking = true
	p.knockedAt = began
	ctx, cancel := context.WithTimeout(s.ctx, knockInterval)
	s.calls.Go(func() {
		defer cancel()
		err := s.env.Tasks.Run("packet steering", func() error { return s.env.Host.ProbeTCP(ctx, netip.Addr{}, link) })
		s.mu.Lock()
		defer s.mu.Unlock()
		p.isKnocking = false
		switch {
		case err == nil:
			p.answeredKnockAt = began
		case errors.Is(err, syscall.ECONNREFUSED):
			p.endedAt = began
		}
	})
}

// judgeList prompts the clients of a list as far as its connections are lost, if this node gets their packets.
func (s *Service) judgeList(a *address, id string) {
	list := a.lists[id]
	owner := s.peer(id)
	if owner.isAlive {
		list.ownerName = owner.name
	}
	way := a.paths[id]
	silence := time.Since(list.receivedAt)
	hasRestarted := list.isOlderThan(owner.offers.Origin) && owner.heardAt.After(list.receivedAt)
	isAwaited := s.awaits(a, id) && !hasRestarted
	switch {
	case isAwaited && !way.works():
		if a.getsClients() && a.isSilent(owner, way) {
			s.promptShort(a, list, way)
		}
	case silence > listLifetime:
		delete(a.lists, id)
	case isAwaited:
		way.hasPromptedShort = false
	case a.getsClients() && (hasRestarted || silence >= listSilence):
		s.promptLostList(a, id)
	}
}

// promptShort prompts the clients that may wait for a page. If the owner's machine answers, the owner gets as long as for the others.
func (s *Service) promptShort(a *address, list *connectionList, way *path) {
	isDue := (way.awayFor >= shortAwayLimit && !way.isPresent()) || way.Misses >= missesUntilAway
	if way.hasPromptedShort || !isDue {
		return
	}
	way.hasPromptedShort = true
	if flows := list.flows(netif.TCP, flowShort); len(flows) > 0 {
		a.addPrompts(flows)
		s.logf(errorlog.Notice, a, "prompting the clients of %d idle connections of node %s, which is silent", len(flows), list.ownerName)
	}
}

func (s *Service) promptLostList(a *address, id string) {
	list := a.lists[id]
	delete(a.lists, id)
	a.addPrompts(slices.Concat(list.flows(netif.TCP, flowLong), list.flows(netif.TCP, flowShort)))
	s.logf(errorlog.Notice, a, "prompting the clients of %d connections that node %s has lost", len(list.connections), cmp.Or(list.ownerName, id))
}

// updateAwaited gives the kernel the connections of a peer whose probes do not return, before that counts as silent.
func (s *Service) updateAwaited(a *address, id string, way *path) {
	list := a.lists[id]
	if time.Since(way.missedAt) >= awaitLinger || !s.awaits(a, id) {
		list = nil
	}
	isOutdated := list != nil && list.numChanges != way.awaitedChanges && time.Since(way.awaitedAt) >= renewInterval
	if (list == way.awaited && !isOutdated) || !s.hasPlan(a) {
		return
	}
	connections := netif.AwaitedConnections{Peer: way.Addr}
	if list != nil {
		connections.Long = a.selectOwnFlows(netif.TCP, list.flows(netif.TCP, flowLong))
		connections.Idle = a.selectOwnFlows(netif.TCP, list.flows(netif.TCP, flowShort))
		connections.QUIC = a.selectOwnFlows(netif.QUIC, list.flows(netif.QUIC, flowLong))
		way.awaitedChanges = list.numChanges
	}
	if err := s.steerer.Await(a.addr, connections); err == nil { // otherwise the next update tries again
		way.awaited = list
		way.awaitedAt = time.Now()
	}
}
