package vip

import (
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/weir-lb/weir/node/failover/netif"
)

// A machine acquires a virtual IP if no host answers its probes. A switch that suppresses ARP (RFC 9161) answers broadcast probes in the
// name of the last holder, even if that is gone, but forwards unicast probes. So the host that has answered is asked by unicast from then
// on. Both kinds of reply look the same, so each probe has its own time slot.

const (
	// An acquisition takes at least conflictProbeDuration, and conflictProbeCount unanswered probes. If the arpLimit leaves little room,
	// minConflictProbeCount will do, or one after the holder has said that it leaves.
	conflictProbeDuration = 150 * time.Millisecond
	conflictProbeCount    = 3
	minConflictProbeCount = 2
	conflictProbeSlot     = conflictProbeDuration / conflictProbeCount
	// pollInterval is the minimum time between two probes to a host that keeps addresses, under an arpLimit. Its kernel's replies count
	// against its own limit.
	pollInterval = 250 * time.Millisecond
	// holderProbeLifetime is how long a holder's own probe shows that it has the address.
	holderProbeLifetime = 700 * time.Millisecond
	// leavingLifetime is how long it counts that a holder has said that it leaves.
	leavingLifetime = 3 * time.Second
)

// What another host does that keeps this machine from acquiring an address.
const (
	usesIP     = "already uses this IP"
	acquiresIP = "is about to acquire this IP"
)

// acquisition is one attempt to acquire a virtual IP.
type acquisition struct {
	*localVIPState
	index int
	conn  *recordingProbeConn
	limit arpLimit

	isActive    bool // it is probing, and has room in the arpLimit to finish
	isDone      bool
	needed      int // unanswered probes
	startedAt   time.Time
	slotStartAt time.Time
	sentTo      string // the destination of the last probe; "" for a broadcast

	misses        int       // unanswered probes
	unicastMisses int       // those of them that went to the blocker
	isProxied     bool      // a broadcast was answered in the blocker's name, possibly by a switch
	silentMAC     string    // the blocker, once it has missed a probe
	lastClaimAt   time.Time // of the last claim that was evaluated
	blockerLeaves bool      // it has said so, which counts as a unicast miss
}

// remainingProbes returns how many more probes must go unanswered.
func (a *acquisition) remainingProbes() int {
	switch {
	case !a.isProxied:
		return a.needed - a.misses
	case a.blockerLeaves:
		return a.needed - 1 - a.unicastMisses
	}
	return conflictProbeCount - a.unicastMisses
}

// destination returns where the next probe goes. After a first miss by unicast, a broadcast looks for other hosts.
func (a *acquisition) destination() string {
	if a.isProxied || (a.misses == 0 && !a.blockerLeaves) {
		return a.blockerMAC
	}
	return ""
}

// acquire probes by ARP or NDP for the virtual IPs with the indexes in missing, and adds those that no host has. It returns the sockets
// on which an address that may be free waits for the arpLimit.
func (m *VIPManager) acquire(missing []int, states []VIPState) (congested map[*recordingProbeConn]bool) {
	var list []*acquisition
	for _, i := range missing {
		var a *acquisition
		a, states[i].Why = m.newAcquisition(i)
		if a != nil {
			list = append(list, a)
		}
	}
	slices.SortStableFunc(list, func(a, b *acquisition) int { return a.polledAt.Compare(b.polledAt) })
	for slot := 0; ; slot++ {
		m.activate(list, slot < conflictProbeCount) // later starts would delay the next renewal
		if !m.sendConflictProbes(list) {
			break
		}
		time.Sleep(conflictProbeSlot)
		for _, a := range list {
			if a.isActive {
				m.evaluateSlot(a, &states[a.index])
			}
		}
	}
	congested = map[*recordingProbeConn]bool{}
	for _, a := range list {
		if !a.isDone && a.blockerMAC == "" {
			congested[a.conn] = true
		}
	}
	return congested
}

// newAcquisition returns an attempt to acquire virtual IP i, or nil, and the reason to report unless the attempt finds another.
func (m *VIPManager) newAcquisition(i int) (a *acquisition, reason string) {
	w, err := m.connOf(i)
	if err != nil {
		return nil, err.Error()
	}
	// A node that will not acquire the address sends no probes, which would block other nodes.
	switch p := m.links[i].probe; {
	case !m.connectivity.maybePartitioned():
	case p == nil:
		return nil, reasonNoGateway
	case !p.answers:
		return nil, reasonPartitioned(p.hop().Gateway)
	}
	if winner, ok := m.winnerOf(i, w); ok {
		if winner.state == netif.Holding {
			return nil, "host " + winner.mac + " " + usesIP
		}
		return nil, "host " + winner.mac + " " + acquiresIP
	}
	rival := m.lastRival(i, w)
	a = &acquisition{localVIPState: &m.localStates[i], index: i, conn: w, limit: m.arpLimitOf(i)}
	isHeldByRival := rival.state == netif.Holding && time.Since(rival.receivedAt) < rankLifetime
	if a.blockerMAC == "" && isHeldByRival && a.limit.hasManyAddresses() { // broadcasts for all of them would cause too many replies
		a.setBlocker(rival.mac, usesIP)
	}
	if a.blockerMAC == "" {
		return a, fmt.Sprintf("waiting to keep interface %q below %d ARP packets per second", a.iface.Name, a.limit.rate)
	}
	return a, a.blockedReason
}

// awaitLeaver notes whether the blocker has said that it leaves, and gives it the time to remove the address.
func (m *VIPManager) awaitLeaver(a *acquisition) {
	leaver := a.conn.record(m.vips[a.index].Addr()).leaver
	removedAt := leaver.receivedAt.Add(2 * releaseProbeDuration)
	a.blockerLeaves = leaver.mac == a.blockerMAC && removedAt.After(a.blockedAt) && time.Since(removedAt) < leavingLifetime
	if a.blockerLeaves {
		time.Sleep(time.Until(removedAt))
	}
}

// winnerOf returns the last probe of a rival that has won a conflict over virtual IP i, and whether it still wins. That host may not
// receive this node's ARP or NDP probes, and so not answer them.
func (m *VIPManager) winnerOf(i int, w *recordingProbeConn) (winner receivedVIPMessage, ok bool) {
	if !m.vipsLostInConflict.Has(i) {
		return winner, false
	}
	h := &m.localStates[i]
	winner = w.record(m.vips[i].Addr()).prober
	lifetime := rankLifetime
	// Under an arpLimit, the winner acquires many addresses in batches, at least one a second.
	if limit := m.arpLimitOf(i); limit.hasManyAddresses() && time.Since(h.lostAt) < time.Duration(limit.addresses)*time.Second {
		winner = w.lastProbeFrom(h.blockerMAC)
		lifetime += time.Second
	}
	return winner, time.Since(winner.receivedAt) < lifetime && winner.beats(m.selfContender(i))
}

// activate starts or resumes the acquisitions that are due, as far as the arpLimit leaves room for their probes and announcements.
func (m *VIPManager) activate(list []*acquisition, mayStart bool) {
	var due []*acquisition
	for _, a := range list {
		isWaiting := !a.isActive && !a.isDone && (mayStart || a.isProxied)
		if !isWaiting {
			continue
		}
		m.awaitLeaver(a)
		if a.isDue(list, due) {
			due = append(due, a)
		}
	}
	for _, a := range due {
		room := a.limit.room(a.conn, urgentReserve)
		sharing := 0
		isAlone := true
		for _, other := range list {
			switch {
			case other.conn != a.conn:
			case other.isActive:
				room -= other.remainingProbes() + 1
				isAlone = false
			case slices.Contains(due, other):
				sharing++
			}
		}
		a.needed = conflictProbeCount
		hasRoomForBothForms := room > sharing*(conflictProbeCount+2)
		if !hasRoomForBothForms && (!isAlone || sharing > 1) {
			a.needed = minConflictProbeCount
		}
		if a.blockerLeaves {
			a.needed = max(1, min(a.needed, room/sharing-1))
		}
		a.isActive = room > a.remainingProbes()
	}
}

// isDue reports whether a may probe now. A host that keeps addresses is asked for one at a time, until it misses a probe.
func (a *acquisition) isDue(list, due []*acquisition) bool {
	if !a.limit.isSet() || a.blockerMAC == "" || a.blockerLeaves {
		return true
	}
	hasMissed := func(o *acquisition) bool { return o.conn == a.conn && o.silentMAC == a.blockerMAC }
	hasAnswered := func(o *acquisition) bool { return o.conn == a.conn && o.isDone && o.blockerMAC == a.blockerMAC }
	if slices.ContainsFunc(list, hasMissed) && !slices.ContainsFunc(list, hasAnswered) {
		return true
	}
	return !slices.ContainsFunc(list, func(o *acquisition) bool {
		// With many addresses, several blockers share the interval, or the polls would crowd out the probes for held addresses.
		sharesInterval := o.conn == a.conn && (o.blockerMAC == a.blockerMAC || a.limit.hasManyAddresses())
		return sharesInterval && o.blockerMAC != "" && (time.Since(o.polledAt) < pollInterval || slices.Contains(due, o))
	})
}

// sendConflictProbes starts a time slot, and reports whether any acquisition is active.
func (m *VIPManager) sendConflictProbes(list []*acquisition) (isAnyActive bool) {
	for _, a := range list {
		if !a.isActive {
			continue
		}
		isAnyActive = true
		if a.remainingProbes() <= 0 {
			continue // it only listens
		}
		m.selfContender(a.index) // this may wait for a ping, during which the reply to an earlier probe may arrive
		a.slotStartAt = time.Now()
		if a.startedAt.IsZero() {
			a.startedAt = a.slotStartAt
		}
		a.sentTo = a.destination()
		if a.sentTo != "" {
			a.polledAt = a.slotStartAt
		}
		m.probe(a.index, a.conn, a.sentTo, netif.Acquiring)
	}
	return isAnyActive
}

// evaluateSlot advances an acquisition at the end of a time slot.
func (m *VIPManager) evaluateSlot(a *acquisition, state *VIPState) {
	record := a.conn.record(m.vips[a.index].Addr())
	if claim := record.holder; claim.receivedAt.After(a.lastClaimAt) && !claim.receivedAt.Before(a.startedAt) {
		a.lastClaimAt = claim.receivedAt
		state.Why = a.evaluateClaim(record)
		return
	}
	if a.remainingProbes() > 0 {
		a.misses++
		if a.sentTo != "" {
			a.unicastMisses++
			a.silentMAC = a.sentTo
		}
	}
	if a.remainingProbes() > 0 || time.Since(a.startedAt) < conflictProbeDuration {
		return
	}
	a.finish()
	state.Why = m.finishAcquire(a)
	if state.Why == "" {
		m.hooks.enqueue(hookCall{vip: &m.vips[a.index], event: eventTake, iface: a.iface.Name})
		state.Held = true
	}
}

// evaluateClaim ends an acquisition, unless a switch may have made the claim for a host that is gone. It returns the reason to report.
func (a *acquisition) evaluateClaim(record addressRecord) string {
	claim := record.holder
	isExpected := a.blockerMAC == "" || a.blockerMAC == claim.mac
	answersBroadcast := claim.isReply && a.sentTo == "" && !a.isProxied
	prober := record.prober
	switch {
	case !record.otherHolder.receivedAt.Before(a.startedAt) && isExpected:
		return a.block(record.otherHolder.mac, usesIP)
	case !isExpected || !answersBroadcast:
		return a.block(claim.mac, usesIP)
	case prober.mac == claim.mac && prober.state == netif.Holding && time.Since(prober.receivedAt) < holderProbeLifetime:
		return a.block(claim.mac, usesIP)
	}
	a.setBlocker(claim.mac, usesIP)
	a.isProxied = true
	a.isActive = false // it needs more probes than it has room for, and may have to wait for its turn
	return a.blockedReason
}

func (h *localVIPState) setBlocker(mac, what string) {
	h.blockerMAC = mac
	h.blockedReason = "host " + mac + " " + what
}

// block ends the acquisition because of another host, and returns the reason.
func (a *acquisition) block(mac, what string) string {
	a.finish()
	a.setBlocker(mac, what)
	a.polledAt = a.slotStartAt
	a.blockedAt = a.slotStartAt
	return a.blockedReason
}

func (a *acquisition) finish() {
	a.isActive = false
	a.isDone = true
}

// finishAcquire adds a virtual IP for which no host has answered, or returns why it cannot be acquired.
func (m *VIPManager) finishAcquire(a *acquisition) string {
	i := a.index
	w, err := m.connOf(i)
	if err != nil {
		return err.Error()
	}
	if w != a.conn {
		return "the network interface changed during duplicate address detection"
	}
	if rival := w.record(m.vips[i].Addr()).prober; rival.receivedAt.After(a.startedAt) && rival.beats(m.selfContender(i)) {
		return a.block(rival.mac, acquiresIP)
	}
	if p := m.links[i].probe; m.connectivity.maybePartitioned() && !p.answersSince(a.startedAt) {
		return reasonPartitioned(p.hop().Gateway)
	}
	return m.addAddress(i)
}

// IsUsedByOtherHost reports whether the reason why a node cannot hold an address is that another host responds for it.
func IsUsedByOtherHost(reason string) bool { return strings.HasSuffix(reason, usesIP) }
