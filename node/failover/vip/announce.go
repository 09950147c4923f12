package vip

import (
	"net"
	"slices"
	"time"

	"github.com/weir-lb/weir/node/failover/netif"
)

const (
	// A virtual IP that has moved to another MAC address is announced by ARP or NDP every announceFastInterval for
	// announceFastPeriod, then every announceSlowInterval.
	announceFastInterval = 250 * time.Millisecond
	announceFastPeriod   = 5 * time.Second
	announceSlowInterval = 30 * time.Second
	// maxAnnouncementDelay is how long a repeated announcement gives way to probes under an arpLimit.
	maxAnnouncementDelay = time.Second
	// heldVIPProbeInterval is the minimum time between two ARP or NDP probes for a virtual IP that this machine holds. Under an
	// arpLimit, that is limitedHeldProbeInterval.
	heldVIPProbeInterval     = 200 * time.Millisecond
	limitedHeldProbeInterval = gatewayProbeInterval
	// maxUnicastHeldProbes is how many probes in a row may go only to a rival. Only a broadcast finds an unknown second holder.
	maxUnicastHeldProbes = 3
)

// followMAC restarts the announcements if the MAC address of the interface has changed.
func (h *localVIPState) followMAC(mac string) {
	if mac == h.iface.MAC {
		return
	}
	h.iface.MAC = mac
	h.restartAnnouncements()
}

// followLink restarts the announcements when a gateway that may have missed them answers.
func (h *localVIPState) followLink(link linkState) {
	switch {
	case link.Problem != "" && time.Since(h.movedAt) < announceFastPeriod:
		h.isUnheard = true
	case link.GatewayAnswers && h.isUnheard:
		h.isUnheard = false
		h.restartAnnouncements()
	}
}

func (h *localVIPState) restartAnnouncements() {
	h.movedAt = time.Now()
	h.announcedAt = time.Time{}
}

// announcementDueAt returns when the announcement must be repeated.
func (h *localVIPState) announcementDueAt() time.Time {
	pause := announceSlowInterval
	if time.Since(h.movedAt) < announceFastPeriod {
		pause = announceFastInterval
	}
	return h.announcedAt.Add(pause - announceFastInterval/10)
}

// heldAddress is a virtual IP that this machine keeps.
type heldAddress struct {
	*localVIPState
	index int
	conn  *recordingProbeConn
	limit arpLimit
}

// sendPeriodicFrames sends the announcements and probes that are due for the held addresses, the most urgent first. The sockets in
// reserved send only the first announcements, because addresses wait for their arpLimit.
func (m *VIPManager) sendPeriodicFrames(reserved map[*recordingProbeConn]bool) {
	var held []heldAddress
	for i := range m.localStates {
		h := &m.localStates[i]
		if !h.isHeld() || h.pendingReleaseReason != "" {
			continue
		}
		if w, err := m.connOf(i); err == nil {
			held = append(held, heldAddress{localVIPState: h, index: i, conn: w, limit: m.arpLimitOf(i)})
		}
	}
	for _, h := range held {
		if h.announcedAt.IsZero() && h.limit.allowsUrgent(h.conn) {
			m.announceAtOnce(h.index, h.conn)
		}
	}
	held = slices.DeleteFunc(held, func(h heldAddress) bool { return reserved[h.conn] })
	for _, h := range held {
		if h.owesReplyForm && h.limit.allowsReplyForm(h.conn) {
			h.owesReplyForm = m.announce(h.index, h.conn, netif.AsReply, addressFrame) != nil
		}
	}
	for _, h := range held {
		m.answerSecondHolder(h)
	}
	m.repeatAnnouncements(held, maxAnnouncementDelay)
	slices.SortStableFunc(held, func(a, b heldAddress) int { return a.probedAt.Compare(b.probedAt) })
	for _, h := range held {
		m.probeHeld(h)
	}
	m.repeatAnnouncements(held, 0)
}

// announce sends one gratuitous ARP or neighbor advertisement for virtual IP i.
func (m *VIPManager) announce(i int, w *recordingProbeConn, form netif.AnnouncementForm, kind frameKind) error {
	w.sent.add(kind)
	return w.Announce(m.vips[i].Addr(), nil, form)
}

// announceAtOnce sends the first announcement after virtual IP i has moved. Its reply form follows those of the other addresses.
func (m *VIPManager) announceAtOnce(i int, w *recordingProbeConn) {
	h := &m.localStates[i]
	if err := m.announce(i, w, netif.AsRequest, addressFrame); err == nil {
		h.announcedAt = time.Now()
		h.owesReplyForm = m.vips[i].Addr().Is4()
	}
}

// repeatAnnouncements sends the announcements that have been due for some time. Under an arpLimit, each has only one form.
func (m *VIPManager) repeatAnnouncements(held []heldAddress, overdue time.Duration) {
	slices.SortStableFunc(held, func(a, b heldAddress) int { return a.announcedAt.Compare(b.announcedAt) })
	for _, h := range held {
		if time.Since(h.announcementDueAt()) < overdue || !h.mayRepeatAnnouncement() {
			continue
		}
		forms := []netif.AnnouncementForm{h.nextForm}
		if h.limit.isSet() {
			h.nextForm = netif.AsRequest + netif.AsReply - h.nextForm
		} else if m.vips[h.index].Addr().Is4() {
			forms = []netif.AnnouncementForm{netif.AsRequest, netif.AsReply}
		}
		for _, form := range forms {
			if m.announce(h.index, h.conn, form, repeatedAnnouncement) == nil {
				h.announcedAt = time.Now()
			}
		}
	}
}

// mayRepeatAnnouncement reports whether the limit allows that. Announcements leave room for two probes a second per address, but may
// always use a third of what periodic frames may.
func (h heldAddress) mayRepeatAnnouncement() bool {
	periodic := h.limit.rate - periodicReserve
	share := max(periodic-2*h.limit.addresses, periodic/3)
	return !h.limit.isSet() || (h.conn.sent.count(repeatedAnnouncement) < share && h.limit.allowsPeriodic(h.conn))
}

// answerSecondHolder sends this machine's rank to a host that also holds the address. That host needs it to resolve the conflict.
func (m *VIPManager) answerSecondHolder(h heldAddress) {
	rival := h.conn.record(m.vips[h.index].Addr()).prober
	isUnanswered := rival.state == netif.Holding && rival.receivedAt.After(h.rankSentAt) && rival.receivedAt.After(h.acquiredAt)
	if isUnanswered && time.Since(h.rankSentAt) >= limitedHeldProbeInterval && h.limit.allowsUrgent(h.conn) {
		h.rankSentAt = time.Now()
		m.probe(h.index, h.conn, rival.mac, netif.Holding)
	}
}

// probeHeld probes for a held address if that is due, to detect a second holder, as after a network partition.
func (m *VIPManager) probeHeld(h heldAddress) {
	interval := heldVIPProbeInterval
	if h.limit.isSet() {
		interval = limitedHeldProbeInterval
	}
	if time.Since(h.probedAt) < interval || !h.limit.allowsPeriodic(h.conn) {
		return
	}
	h.probedAt = time.Now()
	// A rival must learn of a loss, and a switch that suppresses ARP forwards only unicast probes.
	rival := m.lastRival(h.index, h.conn)
	isForRival := m.loss.Yields && time.Since(rival.receivedAt) < lossLifetime
	if isForRival && (h.unicastProbes < maxUnicastHeldProbes || !h.limit.isSet()) {
		h.unicastProbes++
		m.probe(h.index, h.conn, rival.mac, netif.Holding)
		if h.limit.isSet() {
			return
		}
	}
	h.unicastProbes = 0
	m.probe(h.index, h.conn, "", netif.Holding)
}

// announceRelease tells those who need to know that this machine has removed virtual IP i.
func (m *VIPManager) announceRelease(i int, w *recordingProbeConn) {
	h := &m.localStates[i]
	a := m.vips[i].Addr()
	limit := m.arpLimitOf(i)
	winner, err := net.ParseMAC(h.conflictWinnerMAC)
	if err != nil {
		if h.pendingReleaseReason != "" && limit.allowsUrgent(w) { // otherwise findRemainingHolders has told the successor
			m.probe(i, w, m.successorMAC(i, w), netif.Leaving)
		}
		return
	}
	// After losing an address conflict, announce the winner's MAC address. Clients may have cached this machine's, and
	// the winner may not have noticed the conflict. On error, the winner's next announcement updates the clients.
	if limit.allows(w, urgentReserve, 1) {
		w.sent.add(addressFrame)
		_ = w.Announce(a, winner, netif.AsRequest)
	}
	if a.Is4() && limit.allowsReplyForm(w) {
		w.sent.add(addressFrame)
		_ = w.Announce(a, winner, netif.AsReply)
	}
}
