package vip

import (
	"cmp"
	"errors"
	"fmt"
	"net/netip"
	"sync"
	"time"

	"github.com/weir-lb/weir/config"
	"github.com/weir-lb/weir/internal/host"
	"github.com/weir-lb/weir/internal/sustained"
	"github.com/weir-lb/weir/internal/task"
	"github.com/weir-lb/weir/node/failover/netif"
	"github.com/weir-lb/weir/node/failover/readiness"
)

const (
	// vipLeaseDuration is how long the kernel keeps a virtual IP that is not renewed.
	vipLeaseDuration = netif.VIPLease
	// gatewaySilenceTimeout is how long a node must have suspected a network partition before the silence of its gateway makes it
	// release its virtual IPs.
	gatewaySilenceTimeout = time.Second
	// vipAddFailureBackoff is how long this node leaves a virtual IP to the other nodes after the kernel refused to add
	// it.
	vipAddFailureBackoff = time.Minute
)

// VIPIndexSet is a bit set of indexes into the configured virtual IPs.
type VIPIndexSet uint64

// vipSetOfIndex returns the set that contains only index i.
func vipSetOfIndex(i int) VIPIndexSet { return 1 << i }

// Has reports whether index i is in the set.
func (s VIPIndexSet) Has(i int) bool { return s>>i&1 != 0 }

// VIPState is the state of one address on a machine. The privileged process, which may run another version, sends it as JSON.
type VIPState struct {
	Able bool   // this machine can hold the address: its interface is up
	Held bool   // weir holds the address on this machine; never set with "mode=cloud"
	Left bool   // an earlier weir process left the IP on the interface, and it has not expired
	Why  string // why a wanted address cannot be held

	Link linkState `json:",omitzero"`
	// RivalYields means that another machine probes for the address, and has lost what clients use.
	RivalYields bool `json:",omitempty"`

	HookResults []HookResult `json:",omitempty"` // of the runs of the "run=" program that have ended since the last state
	HookPending bool         `json:",omitempty"` // the program is running or queued
}

// isPresent reports whether this or an earlier weir process has put the virtual IP on the machine.
func (s VIPState) isPresent() bool { return s.Held || s.Left }

// leftVIPs returns the addresses that an earlier process has left on the machine.
func leftVIPs(states []VIPState) (left VIPIndexSet) {
	for i, s := range states {
		if s.Left {
			left |= vipSetOfIndex(i)
		}
	}
	return left
}

// isLost reports whether the machine still has the virtual IP but must give it up, which the next VIPManager.Hold does.
func (s VIPState) isLost() bool { return s.Held && s.Why != "" }

// VIPManager adds addresses to the kernel and removes them. It needs root privileges. It is safe for concurrent use.
type VIPManager struct {
	vips   []config.VirtualIP
	kernel netif.Kernel
	hooks  *hookRunner

	mu                 task.SlowMutex  // held while probing, and while Close waits for hooks
	localStates        []localVIPState // state of each address in vips
	probeConns         map[probeConnKey]*recordingProbeConn
	links              []addressLink // of each address in vips
	routes             *routeFinder
	gatewayRetries     sync.WaitGroup
	connectivity       Connectivity
	loss               readiness.Loss
	partitionSuspected sustained.Condition
	cutOffAt           time.Time   // when a lasting partition was last seen
	inMajorityAt       time.Time   // when this machine was last in a majority
	outrankedAt        time.Time   // when a rival first had a higher rank after that
	vipsLostInConflict VIPIndexSet // virtual IPs that this machine lost to another one and still wants
}

// localVIPState is the state of an address on this machine. The zero value means that it is not held.
type localVIPState struct {
	iface                      netif.Interface
	acquiredAt                 time.Time
	renewedAt                  time.Time
	announcedAt                time.Time // zero if the address must be announced at once
	nextForm                   netif.AnnouncementForm
	owesReplyForm              bool      // the address was announced at once, but only as a request
	movedAt                    time.Time // when the fast announcements began
	isUnheard                  bool      // the gateway was silent during the fast announcements
	probedAt                   time.Time
	rankSentAt                 time.Time           // see answerSecondHolder
	unicastProbes              int                 // in a row
	lastConflictAt             time.Time           // when the last conflict with another holder of this IP was seen
	conflictSince              time.Time           // when the current conflict was first seen, or zero
	worseByLoss                sustained.Condition // a rival can serve what this node has lost
	awaitsOwnLoss              sustained.Condition // a rival with a loss wins by rank, unless this node turns out not to share it
	blockerMAC                 string              // of the host that kept this machine from acquiring the address
	blockedReason              string              // how it did
	blockedAt                  time.Time           // when it last did
	lostAt                     time.Time           // when this machine released the address after a conflict
	polledAt                   time.Time           // when the blocker was last asked
	pendingReleaseReason       string              // why the next VIPManager.Hold will release the virtual IP
	conflictWinnerMAC          string              // MAC address of the host that won an address conflict
	awaitsMajorityAfterUpgrade bool                // the IP was inherited in a binary upgrade, and this process has not yet reached a majority of the nodes
	handingOver                bool                // the IP is only renewed until the new process of an upgrade adopts it
	addFailureReason           string              // why the kernel rejected the address
	addFailedAt                time.Time
}

func (h *localVIPState) isHeld() bool { return !h.acquiredAt.IsZero() }

// NewVIPManager returns a VIPManager for the configured virtual IPs. It changes nothing yet.
func NewVIPManager(h host.Host, list []config.VirtualIP) *VIPManager {
	return &VIPManager{
		vips:        list,
		kernel:      KernelOf(h),
		hooks:       newHookRunner(h),
		localStates: make([]localVIPState, len(list)),
		probeConns:  map[probeConnKey]*recordingProbeConn{},
		links:       make([]addressLink, len(list)),
		routes:      newRouteFinder(KernelOf(h)),
	}
}

// SetLoss sets the loss that the next probes carry.
func (m *VIPManager) SetLoss(loss readiness.Loss) {
	m.mu.Lock()
	defer m.mu.Unlock()
	m.loss = loss
}

// Hold makes the machine hold exactly the virtual IPs in want, and returns the state of each. Call it about twice a
// second: an IP that is not renewed expires. An IP that must be given up is reported with both Held and Why set, and is
// released by the next call, which must follow immediately. A VIPHolder in the privileged process also reports its own
// failures in the error.
//
// For an IP with "mode=cloud", want only says whether its hook must run. Each result that Hold returns ends one such run.
func (m *VIPManager) Hold(want VIPIndexSet, connectivity Connectivity) ([]VIPState, error) {
	m.mu.Lock()
	defer m.mu.Unlock()
	m.connectivity = connectivity
	m.vipsLostInConflict = m.vipsLostInConflict & want
	if m.partitionSuspected.Update(connectivity.maybePartitioned()) > gatewaySilenceTimeout {
		m.cutOffAt = time.Now()
	}
	if connectivity == InMajority {
		m.inMajorityAt = time.Now()
		m.outrankedAt = time.Time{}
	}
	m.confirmConflicts()
	m.findRemainingHolders(want)
	present, err := m.kernel.Addresses()
	if err != nil {
		return nil, err
	}
	states := make([]VIPState, len(m.vips))
	var missing []int
	for i := range m.vips {
		if v := &m.vips[i]; v.Cloud {
			reason := m.hooks.unusableReason(v)
			states[i] = VIPState{Able: reason == "", Why: reason, Link: m.checkLink(i, netif.Interface{}, present[v.Addr()])}
			m.hooks.setRunning(hookCall{vip: v, event: eventTake, iface: loopbackInterface}, want.Has(i))
			continue
		}
		states[i] = m.renewOrRelease(i, want.Has(i), present[m.vips[i].Addr()])
		if want.Has(i) && states[i].Able && !states[i].Held && states[i].Why == "" {
			missing = append(missing, i)
		}
	}
	m.sendPeriodicFrames(m.acquire(missing, states))
	for i := range states {
		states[i].RivalYields = m.rivalYields(i)
		states[i].HookResults, states[i].HookPending = m.hooks.collect(&m.vips[i])
	}
	return states, nil
}

// renewOrRelease renews or releases address i if this machine holds it, and returns its state.
func (m *VIPManager) renewOrRelease(i int, wanted bool, found netif.AddrStatus) VIPState {
	v := &m.vips[i]
	h := &m.localStates[i]
	l, reason := m.checkEligible(v, found)
	if reason == "" && !h.isHeld() {
		reason = m.cannotAcquireReason(i, l)
	}
	s := VIPState{Able: reason == "", Why: reason, Link: m.checkLink(i, l, found)}
	switch {
	case !h.isHeld():
		h.iface = l
		if !wanted {
			h.blockerMAC = ""
		}
		s.Left = s.Able && (found == netif.AddedByWeir || found == netif.LeaseExpiring)
		if s.Left && wanted {
			return m.adoptFromOldProcess(i, s.Link)
		}
		return s
	case h.pendingReleaseReason != "":
		s.Why = h.pendingReleaseReason
	case !s.Able:
	case !wanted:
		m.release(i)
		return s
	case l.Index != h.iface.Index:
		s.Why = "the network interface of the virtual IP has changed"
	default:
		h.followMAC(l.MAC)
		h.followLink(s.Link)
		s.Why = m.releaseReason(i)
		if s.Why == "" {
			s.Why = m.renew(i)
		}
	}
	if h.pendingReleaseReason != "" {
		m.release(i)
		return s
	}
	s.Held = true
	h.pendingReleaseReason = s.Why
	return s
}

// checkEligible returns the interface for an address, or the reason why this machine cannot hold the address at
// present.
func (m *VIPManager) checkEligible(v *config.VirtualIP, found netif.AddrStatus) (l netif.Interface, reason string) {
	l, err := m.kernel.FindInterface(v.Interface, v.Prefix)
	switch {
	case err != nil:
		return l, err.Error()
	case found == netif.AddedExternally:
		return l, "the IP address is already configured statically on this host; remove it from the interface so that weir can manage it"
	case !m.kernel.CanChangeAddrs() || !m.kernel.CanProbe():
		return l, reasonNoPrivileges
	case !l.Up:
		return l, fmt.Sprintf("interface %q is down", l.Name)
	}
	return l, ""
}

// cannotAcquireReason returns why this machine cannot acquire a virtual IP although its interface is up. The node must
// then not offer to hold the IP, or the IP could be assigned to it and go unserved.
func (m *VIPManager) cannotAcquireReason(i int, l netif.Interface) string {
	if h := &m.localStates[i]; time.Since(h.addFailedAt) < vipAddFailureBackoff {
		return h.addFailureReason
	}
	if _, err := m.probeConnFor(l, m.vips[i].Addr().Is6()); err != nil {
		return err.Error()
	}
	return ""
}

// releaseReason returns why this machine must release virtual IP i, or "".
func (m *VIPManager) releaseReason(i int) string {
	h := &m.localStates[i]
	w, err := m.connOf(i)
	if err != nil {
		return "" // without a probe socket conflicts cannot be detected; keep the address
	}
	if reason := m.conflictReason(i, w); reason != "" {
		m.vipsLostInConflict |= vipSetOfIndex(i)
		return reason
	}
	h.awaitsMajorityAfterUpgrade = h.awaitsMajorityAfterUpgrade && m.connectivity != InMajority
	if !m.connectivity.maybePartitioned() {
		return ""
	}
	switch p := m.links[i].probe; {
	case p == nil && m.connectivity == InMinority && !h.awaitsMajorityAfterUpgrade:
		return reasonNoGateway
	case p != nil && p.isLongSilent() && time.Since(m.partitionSuspected.Since()) > gatewaySilenceTimeout:
		return reasonPartitioned(p.hop().Gateway)
	}
	return ""
}

const reasonNoPrivileges = "no permission to manage IP addresses; start weir as root, or grant it CAP_NET_ADMIN and CAP_NET_RAW"

const reasonNoGateway = `split-brain protection: this node reaches no majority of the cluster and has no gateway to test its own connectivity; set "gateway="`

func reasonPartitioned(gateway netip.Addr) string {
	return fmt.Sprintf("split-brain protection: this node reaches no majority of the cluster, and gateway %s does not respond", gateway)
}

// renew extends the lease of an address. If this process stalled for longer than the lease, another node may hold the
// address, so renew returns a reason to release it instead.
func (m *VIPManager) renew(i int) string {
	h := &m.localStates[i]
	before := h.renewedAt
	now := time.Now()
	if now.Sub(before) < vipLeaseDuration {
		if err := m.kernel.AddOrRenew(h.iface, m.vips[i].Addr(), vipLeaseDuration); err != nil {
			return err.Error()
		}
		if time.Since(before) < vipLeaseDuration {
			h.renewedAt = now
			return ""
		}
	}
	return fmt.Sprintf("the lease on the virtual IP expired while this process was stalled for %v", time.Since(before).Round(10*time.Millisecond))
}

// release removes an address from the kernel.
func (m *VIPManager) release(i int) {
	h := &m.localStates[i]
	a := m.vips[i].Addr()
	_ = m.kernel.Remove(h.iface, a) // on error the address is already gone, or its lease will expire
	released := localVIPState{iface: h.iface}
	if w, err := m.connOf(i); err == nil {
		w.setHeld(a, false)
		m.announceRelease(i, w)
		if m.vipsLostInConflict.Has(i) {
			released.lostAt = time.Now()
			released.setBlocker(cmp.Or(h.conflictWinnerMAC, m.successorMAC(i, w)), usesIP)
		}
	}
	m.hooks.enqueue(hookCall{vip: &m.vips[i], event: eventRelease, iface: h.iface.Name})
	*h = released
}

// adoptFromOldProcess takes over a virtual IP that the previous weir process left on this machine. It neither probes,
// since the kernel has kept answering ARP or NDP for the IP, nor runs the "run=" hook, which that process has run.
func (m *VIPManager) adoptFromOldProcess(i int, link linkState) VIPState {
	if reason := m.addAddress(i); reason != "" {
		return VIPState{Why: reason}
	}
	m.localStates[i].awaitsMajorityAfterUpgrade = true
	return VIPState{Able: true, Held: true, Link: link}
}

// addAddress adds an address to the kernel and announces it, or returns why the kernel rejected it.
func (m *VIPManager) addAddress(i int) string {
	h := &m.localStates[i]
	if err := m.kernel.AddOrRenew(h.iface, m.vips[i].Addr(), vipLeaseDuration); err != nil {
		h.addFailureReason = err.Error()
		h.addFailedAt = time.Now()
		return h.addFailureReason
	}
	now := time.Now()
	*h = localVIPState{iface: h.iface, acquiredAt: now, movedAt: now, renewedAt: now, lastConflictAt: now}
	m.vipsLostInConflict &^= vipSetOfIndex(i)
	if w, err := m.connOf(i); err == nil {
		w.setHeld(m.vips[i].Addr(), true)
		m.announceAtOnce(i, w)
	}
	return ""
}

// HandOver stops holding the virtual IPs but keeps them on the interface for the next process of an upgrade. Call it
// every handoverPollInterval until it returns false. It renews them with the normal short lease, so they fail over if
// both processes die.
func (m *VIPManager) HandOver() (pending bool, err error) {
	m.mu.Lock()
	defer m.mu.Unlock()
	m.hooks.killRunning() // the next process runs them again
	now := time.Now()
	present, err := m.kernel.Addresses()
	if err != nil {
		return true, err
	}
	for i := range m.localStates {
		h := &m.localStates[i]
		a := m.vips[i].Addr()
		switch found, age := present[a], now.Sub(h.renewedAt); {
		case age >= vipLeaseDuration || (found != netif.AddedByWeir && found != netif.LeaseExpiring):
			// The virtual IP is not held, or the new process of the upgrade has released it.
			*h = localVIPState{}
		case h.isHeld() || found == netif.LeaseExpiring:
			err = errors.Join(err, m.kernel.AddOrRenew(h.iface, a, vipLeaseDuration))
			*h = localVIPState{iface: h.iface, renewedAt: time.Now(), handingOver: true}
		case age > vipLeaseDuration/2+handoverPollInterval: // the virtual IP was renewed, but not by this process, so the new process has adopted it
			*h = localVIPState{}
		}
		pending = pending || h.handingOver
	}
	m.closeConns()
	return pending, err
}

// Close releases all virtual IPs.
func (m *VIPManager) Close() error {
	m.mu.Lock()
	defer m.mu.Unlock()
	for i := range m.localStates {
		if m.localStates[i].isHeld() {
			m.release(i)
		}
	}
	m.closeConns()
	m.gatewayRetries.Wait()
	m.hooks.close()
	return nil
}

func (m *VIPManager) closeConns() {
	for i := range m.links {
		m.links[i].probe.cancelRetry()
	}
	for _, w := range m.probeConns {
		w.Close()
	}
	clear(m.probeConns)
}
