package vip

import "time"

// releaseProbeDuration is short, because new connections are already blocked. A kernel replies within a millisecond.
const releaseProbeDuration = 10 * time.Millisecond

// confirmConflicts probes again for the held virtual IPs that another host has claimed, so that only a repeated claim
// counts. The other host may have released the IP since, and if this machine then yielded too, none would hold it.
func (m *VIPManager) confirmConflicts() {
	if m.connectivity != InMajority {
		return // this machine's probes may get lost
	}
	probed := false
	for i := range m.vips {
		v := &m.vips[i]
		h := &m.localStates[i]
		if !h.isHeld() || h.pendingReleaseReason != "" {
			continue
		}
		if w, err := m.probeConnFor(h.iface, v.Addr().Is6()); err == nil && w.lastHolder(v.Addr()).receivedAt.After(h.lastConflictAt) {
			w.clearLastHolder(v.Addr())
			m.probe(w, v, h.iface)
			// Clients may have cached the other host's MAC address.
			h.announcedAt = time.Time{}
			probed = true
		}
	}
	if probed {
		time.Sleep(conflictProbeDuration / conflictProbeCount)
	}
}

// findRemainingHolders probes for the virtual IPs that this machine is about to release. After a partition, another host may hold one
// without having noticed the conflict. It would then not announce the IP, so release does that for it.
func (m *VIPManager) findRemainingHolders(want VIPIndexSet) {
	probeStart := time.Now()
	conns := map[int]*recordingProbeConn{}
	for i := range m.vips {
		v := &m.vips[i]
		h := &m.localStates[i]
		if !h.isHeld() || want.Has(i) || h.pendingReleaseReason != "" {
			continue
		}
		if w, err := m.probeConnFor(h.iface, v.Addr().Is6()); err == nil {
			m.probe(w, v, h.iface)
			conns[i] = w
		}
	}
	if len(conns) == 0 {
		return
	}
	time.Sleep(releaseProbeDuration)
	for i, w := range conns {
		if holder := w.lastHolder(m.vips[i].Addr()); !holder.receivedAt.Before(probeStart) {
			m.localStates[i].conflictWinnerMAC = holder.mac
		}
	}
}

// resolveConflict returns why this machine must give up a virtual IP, or "". holder is the last other host that claimed
// the address, and rival the last that probed for it.
func (h *localVIPState) resolveConflict(self vipContender, holder, rival receivedVIPMessage) string {
	if time.Since(rival.receivedAt) > gatewaySilenceTimeout {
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
			holder.rank = rival.rank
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
	if rival.rank > self.rank && time.Since(h.acquiredAt) > grace {
		return "this node cannot reach the cluster, and host " + rival.mac + ", which has better connectivity, is taking over the IP"
	}
	return ""
}
