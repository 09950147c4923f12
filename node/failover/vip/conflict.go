package vip

import (
	"time"

	"github.com/weir-lb/weir/node/failover/netif"
)

const (
	// releaseProbeDuration is short, because new connections are already blocked. A kernel replies within a millisecond.
	releaseProbeDuration = 10 * time.Millisecond
	// rankLifetime and lossLifetime are how long the rank and the loss in a probe count. The second survives a lost poll.
	rankLifetime = time.Second
	lossLifetime = 1500 * time.Millisecond
	// lossYieldDelay is how long a rival must have been better by its loss before a holder yields. An outage of the servers does not end
	// at the same moment for all nodes.
	lossYieldDelay = 3 * time.Second
	// lossProbeTime is how long a holder may take to find out whether it shares the loss of a rival with a higher rank.
	lossProbeTime = 3 * time.Second
	// The others come for the address of a holder that is cut off within takeoverWindow. If they come later, they have been away
	// themselves, and the holder has rejoinGracePeriod to find them.
	takeoverWindow    = 3*time.Second + leaseRenewInterval
	rejoinGracePeriod = 3 * time.Second
)

// lastRival returns the last probe of another host that holds or wants virtual IP i. Under an arpLimit, a host probes for many
// addresses in turn, so its probes for the others count until the next turn.
func (m *VIPManager) lastRival(i int, w *recordingProbeConn) receivedVIPMessage {
	rival := w.record(m.vips[i].Addr()).prober
	limit := m.arpLimitOf(i)
	turn := time.Duration(limit.addresses) * 2 * pollInterval // polls can be late
	if limit.hasManyAddresses() && time.Since(rival.receivedAt) < turn {
		return w.lastProbeFrom(rival.mac)
	}
	return rival
}

// successorMAC returns the MAC address of a host that waits for virtual IP i, or "".
func (m *VIPManager) successorMAC(i int, w *recordingProbeConn) string {
	if rival := m.lastRival(i, w); time.Since(rival.receivedAt) < lossLifetime {
		return rival.mac
	}
	return ""
}

// rivalYields returns VIPState.RivalYields for virtual IP i.
func (m *VIPManager) rivalYields(i int) bool {
	v := &m.vips[i]
	w := m.probeConns[probeConnKey{m.localStates[i].iface.Index, v.Addr().Is6()}]
	if v.Cloud || w == nil {
		return false
	}
	rival := m.lastRival(i, w)
	return time.Since(w.record(v.Addr()).rivalYieldedAt) < lossLifetime || (rival.loss.Yields && time.Since(rival.receivedAt) < lossLifetime)
}

// confirmConflicts asks a host that has claimed a held virtual IP again, by unicast, so that only a repeated claim counts. A switch may
// have answered in its name, or it may have released the IP since. If this machine then yielded too, none would hold it.
func (m *VIPManager) confirmConflicts() {
	probed := false
	for i := range m.vips {
		a := m.vips[i].Addr()
		h := &m.localStates[i]
		if !h.isHeld() || h.pendingReleaseReason != "" {
			continue
		}
		w, err := m.connOf(i)
		if err != nil {
			continue
		}
		claim := w.record(a).holder
		probesMayGetLost := m.connectivity != InMajority && !claim.isReply
		if !claim.receivedAt.After(h.lastConflictAt) || probesMayGetLost {
			continue
		}
		// While resolveConflict waits for the host's rank, more replies would keep it from sending that within its limit.
		limit := m.arpLimitOf(i)
		rival := w.record(a).prober
		hasRank := rival.mac == claim.mac && time.Since(rival.receivedAt) <= rankLifetime
		if limit.isSet() && !hasRank && time.Since(h.conflictSince) < leaseRenewInterval-conflictProbeDuration {
			continue
		}
		w.clearLastHolder(a)
		if m.connectivity == InMajority && (!limit.isSet() || time.Since(h.announcedAt) >= leaseRenewInterval) {
			h.announcedAt = time.Time{} // clients may have cached the other host's MAC address
		}
		if limit.allowsUrgent(w) { // otherwise a later probe finds the conflict again
			m.probe(i, w, claim.mac, netif.Holding)
			probed = true
		}
	}
	if probed {
		time.Sleep(conflictProbeSlot)
	}
}

// findRemainingHolders probes for the virtual IPs that this machine is about to release. After a partition, another host may hold one
// without having noticed the conflict. It would then not announce the IP, so release does that for it. The probe also tells a successor
// to start at once.
func (m *VIPManager) findRemainingHolders(want VIPIndexSet) {
	probeStart := time.Now()
	conns := map[int]*recordingProbeConn{}
	var unicast []int
	for i := range m.vips {
		h := &m.localStates[i]
		if !h.isHeld() || want.Has(i) || h.pendingReleaseReason != "" {
			continue
		}
		w, err := m.connOf(i)
		if err != nil || !m.arpLimitOf(i).allowsUrgent(w) {
			continue
		}
		successor := m.successorMAC(i, w)
		m.probe(i, w, successor, netif.Leaving)
		conns[i] = w
		if successor != "" {
			unicast = append(unicast, i)
		}
	}
	for _, i := range unicast {
		if m.arpLimitOf(i).allowsPeriodic(conns[i]) {
			m.probe(i, conns[i], "", netif.Leaving)
		}
	}
	if len(conns) == 0 {
		return
	}
	time.Sleep(releaseProbeDuration)
	for i, w := range conns {
		if holder := w.record(m.vips[i].Addr()).holder; !holder.receivedAt.Before(probeStart) {
			m.localStates[i].conflictWinnerMAC = holder.mac
		}
	}
}

// conflictReason returns why another host makes this machine give up virtual IP i, or "".
func (m *VIPManager) conflictReason(i int, w *recordingProbeConn) string {
	self := m.selfContender(i)
	rival := m.lastRival(i, w)
	if m.outrankedAt.IsZero() && rival.rank > self.rank && time.Since(rival.receivedAt) <= rankLifetime {
		m.outrankedAt = time.Now()
	}
	return m.localStates[i].resolveConflict(self, w.record(m.vips[i].Addr()).holder, rival, m.isRankOutdated(i, self, rival))
}

// isRankOutdated reports whether this machine has joined the majority of a rival that waits for virtual IP i, or is about to. Gossip then
// decides whether the address moves, and the move is a planned one. A rival that holds the address too is never waited for.
func (m *VIPManager) isRankOutdated(i int, self vipContender, rival receivedVIPMessage) bool {
	switch {
	case rival.state != netif.Acquiring || m.links[i].hasLostGateway():
		return false
	case m.connectivity == InMajority:
		return true
	case self.rank < rankGatewayReachable: // its IP traffic may be filtered
		return false
	}
	isSurvivor := m.connectivity == LastRemainingNode || m.outrankedAt.Sub(m.inMajorityAt) > takeoverWindow
	return isSurvivor && time.Since(m.outrankedAt) < rejoinGracePeriod
}

// resolveConflict returns why this machine must give up a virtual IP, or "". holder is the last other host that claimed
// the address, and rival the last that probed for it. isRankOutdated is the result of VIPManager.isRankOutdated.
func (h *localVIPState) resolveConflict(self vipContender, holder, rival receivedVIPMessage, isRankOutdated bool) string {
	worseFor := h.worseByLoss.Update(time.Since(rival.receivedAt) < lossLifetime && rival.beatsByLoss(self))
	if time.Since(rival.receivedAt) > rankLifetime {
		rival = receivedVIPMessage{}
	}
	if !holder.receivedAt.After(h.lastConflictAt) {
		h.conflictSince = time.Time{}
	} else if h.conflictSince.IsZero() {
		h.conflictSince = time.Now()
	}
	// Wait for the other holder's next probe, which carries its rank. Without the rank, this machine could yield by MAC
	// address while the other yields by rank.
	if !h.conflictSince.IsZero() && (rival.mac == holder.mac || time.Since(h.conflictSince) >= leaseRenewInterval) {
		h.lastConflictAt = holder.receivedAt
		if rival.mac == holder.mac {
			holder.vipContender = rival.vipContender
		}
		if holder.beats(self) {
			h.conflictWinnerMAC = holder.mac
			return "host " + holder.mac + " also holds this IP (address conflict)"
		}
		h.announcedAt = time.Time{} // this machine keeps the contested IP; announce it now to the other holder and its clients
	}
	// Yield the virtual IP to a better-connected host, but not right after acquiring it: a process that has just
	// started may rank low only because it has not found the other nodes yet.
	grace := vipLeaseDuration
	if h.awaitsMajorityAfterUpgrade {
		grace = upgradeGracePeriod
	}
	isOutranked := rival.rank > self.rank && rival.beats(self) && !isRankOutdated
	mayWinByLoss := rival.loss.Yields && rival.state == netif.Acquiring && !self.loss.IsKnown && self.rank > rankOnlyARPWorks
	awaitedFor := h.awaitsOwnLoss.Update(isOutranked && mayWinByLoss)
	if mayWinByLoss && awaitedFor < lossProbeTime {
		isOutranked = false
	}
	var reason string
	switch {
	case isOutranked && time.Since(h.acquiredAt) > grace:
		reason = "this node cannot reach the cluster, and host " + rival.mac + ", which has better connectivity, is taking over the IP"
	case worseFor >= lossYieldDelay && rival.mac != "":
		reason = "this node cannot reach upstream servers that clients use, and host " + rival.mac + ", which can, is taking over the IP"
	}
	if reason != "" && rival.state == netif.Holding { // it may not hear this machine, and would then announce nothing
		h.conflictWinnerMAC = rival.mac
	}
	return reason
}
