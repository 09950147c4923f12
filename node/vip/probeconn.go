package vip

import (
	"fmt"
	"net"
	"net/netip"
	"sync"
	"time"
)

// probeConn probes for and announces addresses on one interface, using ARP for IPv4 and neighbor discovery for IPv6.
type probeConn interface {
	probe(a netip.Addr, r connectivityRank) error      // asks which host has address a
	announce(a netip.Addr, mac net.HardwareAddr) error // announces that a is at mac, or on this machine if mac is nil
	// receive waits for a message about an address from another machine. It fails if the socket is closed or broken.
	receive() (probeMessage, error)
	close()
}

// probeMessage is a received ARP or neighbor discovery message about an address.
type probeMessage struct {
	addr netip.Addr
	vipContender
	isProbe bool // an ARP or NDP probe: the sender holds the IP, or will acquire it unless a host answers
}

// probeConnKey identifies a probeConn by interface index, because a name can later refer to a different interface.
type probeConnKey struct {
	ifIndex int
	ipv6    bool
}

// recordingProbeConn is a probeConn that records the messages of other machines.
type recordingProbeConn struct {
	probeConn
	openedAt time.Time

	mu               sync.Mutex
	receiveFailed    bool
	lastHolderByAddr map[netip.Addr]receivedVIPMessage // per virtual IP: the last other host that claimed to hold it
	lastProberByAddr map[netip.Addr]receivedVIPMessage // last host that probed for each address
}

// receivedVIPMessage records the last message from another machine about an address. The zero value means that there was none.
type receivedVIPMessage struct {
	vipContender
	receivedAt time.Time
}

// readLoop records the messages of other machines until the connection is closed.
func (w *recordingProbeConn) readLoop(ownMAC string) {
	for {
		msg, err := w.receive()
		w.mu.Lock()
		if err != nil {
			w.receiveFailed = true
			w.mu.Unlock()
			return
		}
		if _, tracked := w.lastHolderByAddr[msg.addr]; tracked && msg.mac != ownMAC {
			list := w.lastHolderByAddr
			now := time.Now()
			if msg.isProbe {
				list = w.lastProberByAddr
			}
			// If several hosts probe for the same virtual IP at once, record the one that would win the conflict.
			known := list[msg.addr]
			if !msg.isProbe || msg.mac == known.mac || msg.beats(known.vipContender) || now.Sub(known.receivedAt) > conflictProbeDuration {
				list[msg.addr] = receivedVIPMessage{msg.vipContender, now}
			}
		}
		w.mu.Unlock()
	}
}

// probe sends a probe and starts tracking responses for the address.
func (w *recordingProbeConn) probe(a netip.Addr, r connectivityRank) error {
	w.mu.Lock()
	if _, known := w.lastHolderByAddr[a]; !known {
		w.lastHolderByAddr[a] = receivedVIPMessage{}
	}
	w.mu.Unlock()
	return w.probeConn.probe(a, r)
}

// lastHolder returns the last machine that claimed to have an address.
func (w *recordingProbeConn) lastHolder(a netip.Addr) receivedVIPMessage {
	w.mu.Lock()
	defer w.mu.Unlock()
	return w.lastHolderByAddr[a]
}

// clearLastHolder discards the last claim to an address.
func (w *recordingProbeConn) clearLastHolder(a netip.Addr) {
	w.mu.Lock()
	defer w.mu.Unlock()
	w.lastHolderByAddr[a] = receivedVIPMessage{}
}

// lastProber returns the last machine that probed for an address.
func (w *recordingProbeConn) lastProber(a netip.Addr) receivedVIPMessage {
	w.mu.Lock()
	defer w.mu.Unlock()
	return w.lastProberByAddr[a]
}

func (w *recordingProbeConn) isReceiving() bool {
	w.mu.Lock()
	defer w.mu.Unlock()
	return !w.receiveFailed
}

// probeConnFor returns the ARP or NDP socket of an interface, and opens it if needed.
func (m *VIPManager) probeConnFor(l netInterface, ipv6 bool) (*recordingProbeConn, error) {
	key := probeConnKey{l.index, ipv6}
	if w := m.probeConns[key]; w != nil {
		if w.isReceiving() {
			return w, nil
		}
		w.close()
		delete(m.probeConns, key)
	}
	opened, err := m.kernel.openProbeConn(l, ipv6)
	if err != nil {
		protocol := "ARP"
		if ipv6 {
			protocol = "IPv6 neighbor discovery"
		}
		return nil, fmt.Errorf("%s is not available on interface %q: %w", protocol, l.name, err)
	}
	w := &recordingProbeConn{
		probeConn:        opened,
		openedAt:         time.Now(),
		lastHolderByAddr: map[netip.Addr]receivedVIPMessage{},
		lastProberByAddr: map[netip.Addr]receivedVIPMessage{},
	}
	for i := range m.vips {
		w.lastHolderByAddr[m.vips[i].Addr()] = receivedVIPMessage{}
	}
	m.probeConns[key] = w
	go w.readLoop(l.mac)
	return w, nil
}
