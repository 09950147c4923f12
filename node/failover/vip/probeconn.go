package vip

import (
	"fmt"
	"net"
	"net/netip"
	"sync"
	"time"

	"github.com/weir-lb/weir/node/failover/netif"
	"github.com/weir-lb/weir/node/failover/readiness"
)

// probeConnKey identifies a netif.ProbeConn by interface index, because a name can later refer to a different interface.
type probeConnKey struct {
	ifIndex int
	ipv6    bool
}

// recordingProbeConn is a netif.ProbeConn that records the messages of other machines.
type recordingProbeConn struct {
	netif.ProbeConn
	sent frameWindow

	mu              sync.Mutex
	receiveFailed   bool
	records         map[netip.Addr]*addressRecord     // per virtual IP
	lastReplyByAddr map[netip.Addr]receivedVIPMessage // per gateway: its last reply
}

// addressRecord is what other machines have said about a virtual IP.
type addressRecord struct {
	isHeld bool // by this machine, whose kernel therefore answers probes

	holder         receivedVIPMessage // the last claim to the address
	otherHolder    receivedVIPMessage // the last claim with another MAC address than that one
	prober         receivedVIPMessage // the last probe of a host that holds or wants it
	leaver         receivedVIPMessage // the last probe of a host that releases it
	rivalYieldedAt time.Time          // when a probe last had readiness.Loss.Yields
}

// receivedVIPMessage records the last message from another machine about an address. The zero value means that there was none.
type receivedVIPMessage struct {
	vipContender
	receivedAt time.Time
	state      netif.ProbeState
	isReply    bool
}

// readLoop records the messages of other machines until the connection is closed.
func (w *recordingProbeConn) readLoop() {
	for {
		msg, err := w.Receive()
		if err == nil && w.isOwnReply(msg) {
			continue
		}
		w.mu.Lock()
		if err != nil {
			w.receiveFailed = true
			w.mu.Unlock()
			return
		}
		w.recordMessage(msg)
		w.mu.Unlock()
	}
}

// isOwnReply reports whether another interface of this machine has answered for an address that it holds. By default, Linux answers ARP
// on every interface in the segment. Other messages count, because keepalived's use_vmac gives several machines the same MAC address.
func (w *recordingProbeConn) isOwnReply(msg netif.ProbeMessage) bool {
	w.mu.Lock()
	r := w.records[msg.Addr]
	isHeld := r != nil && r.isHeld
	w.mu.Unlock()
	return isHeld && msg.IsReply && w.IsLocalMAC(msg.MAC)
}

func (w *recordingProbeConn) recordMessage(msg netif.ProbeMessage) {
	received := receivedVIPMessage{
		vipContender: vipContender{mac: msg.MAC, rank: connectivityRank(msg.Payload.Rank), loss: readiness.DecodeLoss(msg.Payload.Loss)},
		receivedAt:   time.Now(),
		state:        msg.Payload.State,
		isReply:      msg.IsReply,
	}
	if _, tracked := w.lastReplyByAddr[msg.Addr]; tracked && msg.IsReply {
		w.lastReplyByAddr[msg.Addr] = received
	}
	r := w.records[msg.Addr]
	if r == nil || msg.MAC == w.MAC() {
		return
	}
	isBack := received.state == netif.Holding || (!msg.IsProbe && !msg.IsReply)
	if isBack && r.leaver.mac == msg.MAC {
		r.leaver = receivedVIPMessage{}
	}
	if !msg.IsProbe {
		if r.holder.mac != msg.MAC {
			r.otherHolder = r.holder
		}
		r.holder = received
		return
	}
	if r.isHeld {
		w.sent.add(kernelReply)
	}
	r.recordProbe(received)
}

func (r *addressRecord) recordProbe(probe receivedVIPMessage) {
	if probe.state == netif.Leaving {
		r.leaver = probe
		if r.prober.mac == probe.mac {
			r.prober = receivedVIPMessage{}
		}
		if r.holder.mac == probe.mac {
			r.holder = receivedVIPMessage{}
		}
		return
	}
	if probe.loss.Yields {
		r.rivalYieldedAt = probe.receivedAt
	}
	// If several hosts probe for the same virtual IP at once, record the one that would win the conflict.
	if probe.mac == r.prober.mac || probe.beats(r.prober.vipContender) || time.Since(r.prober.receivedAt) > conflictProbeDuration {
		r.prober = probe
	}
}

// lastReply returns the last reply of a gateway. The first call starts recording them.
func (w *recordingProbeConn) lastReply(a netip.Addr) receivedVIPMessage {
	w.mu.Lock()
	defer w.mu.Unlock()
	if _, tracked := w.lastReplyByAddr[a]; !tracked {
		w.lastReplyByAddr[a] = receivedVIPMessage{}
	}
	return w.lastReplyByAddr[a]
}

// record returns a copy of the record of a virtual IP.
func (w *recordingProbeConn) record(a netip.Addr) addressRecord {
	w.mu.Lock()
	defer w.mu.Unlock()
	return *w.records[a]
}

func (w *recordingProbeConn) setHeld(a netip.Addr, isHeld bool) {
	w.mu.Lock()
	defer w.mu.Unlock()
	w.records[a].isHeld = isHeld
}

// clearLastHolder discards the last claim to an address.
func (w *recordingProbeConn) clearLastHolder(a netip.Addr) {
	w.mu.Lock()
	defer w.mu.Unlock()
	w.records[a].holder = receivedVIPMessage{}
}

// lastProbeFrom returns the last recorded probe of a host for any address.
func (w *recordingProbeConn) lastProbeFrom(mac string) (last receivedVIPMessage) {
	w.mu.Lock()
	defer w.mu.Unlock()
	for _, r := range w.records {
		if r.prober.mac == mac && r.prober.receivedAt.After(last.receivedAt) {
			last = r.prober
		}
	}
	return last
}

func (w *recordingProbeConn) isReceiving() bool {
	w.mu.Lock()
	defer w.mu.Unlock()
	return !w.receiveFailed
}

// connOf returns the ARP or NDP socket for virtual IP i.
func (m *VIPManager) connOf(i int) (*recordingProbeConn, error) {
	return m.probeConnFor(m.localStates[i].iface, m.vips[i].Addr().Is6())
}

// probe sends an ARP or NDP probe for virtual IP i to a MAC address, or to all hosts if that is "". A lost probe counts as unanswered.
func (m *VIPManager) probe(i int, w *recordingProbeConn, to string, state netif.ProbeState) {
	self := m.selfContender(i)
	mac, _ := net.ParseMAC(to) // nil for ""
	w.sent.add(addressFrame)
	_ = w.Probe(m.vips[i].Addr(), mac, netif.ProbePayload{Rank: uint8(self.rank), Loss: self.loss.Encode(), State: state})
}

// probeConnFor returns the ARP or NDP socket of an interface, and opens it if needed.
func (m *VIPManager) probeConnFor(l netif.Interface, ipv6 bool) (*recordingProbeConn, error) {
	key := probeConnKey{l.Index, ipv6}
	if w := m.probeConns[key]; w != nil {
		if w.isReceiving() {
			return w, nil
		}
		w.Close()
		delete(m.probeConns, key)
	}
	opened, err := m.kernel.OpenProbeConn(l, ipv6)
	if err != nil {
		protocol := "ARP"
		if ipv6 {
			protocol = "IPv6 neighbor discovery"
		}
		return nil, fmt.Errorf("%s is not available on interface %q: %w", protocol, l.Name, err)
	}
	w := &recordingProbeConn{
		ProbeConn:       opened,
		records:         map[netip.Addr]*addressRecord{},
		lastReplyByAddr: map[netip.Addr]receivedVIPMessage{},
	}
	for i := range m.vips {
		w.records[m.vips[i].Addr()] = &addressRecord{isHeld: m.localStates[i].isHeld()}
	}
	m.probeConns[key] = w
	go w.readLoop()
	return w, nil
}
