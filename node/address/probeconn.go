package address

import (
	"fmt"
	"net"
	"net/netip"
	"sync"
	"time"
)

// probeConn probes for and announces addresses on one interface, using ARP for IPv4 and neighbor discovery for IPv6.
type probeConn interface {
	probe(a netip.Addr, r rank) error                  // asks which host has a
	announce(a netip.Addr, mac net.HardwareAddr) error // announces that a is at mac, or on this machine if mac is nil
	// receive waits for a message about an address from another machine. It fails if the socket is closed or broken.
	receive() (probeMessage, error)
	close()
}

// probeMessage is a received ARP or neighbor discovery message about an address.
type probeMessage struct {
	addr netip.Addr
	contender
	isProbe bool // the sender holds it, or will acquire it unless a host answers
}

// connKey identifies a probeConn by interface index, because a name can later refer to a different interface.
type connKey struct {
	index int
	ipv6  bool
}

// monitoredConn is a probeConn that records the messages of other machines.
type monitoredConn struct {
	probeConn
	opened time.Time

	mu      sync.Mutex
	failed  bool
	holders map[netip.Addr]sighting // last holder of each tracked address
	probers map[netip.Addr]sighting // last host that probed for each
}

// sighting records the last message from another machine about an address. The zero value means that there was none.
type sighting struct {
	contender
	at time.Time
}

// readLoop records the messages of other machines until the connection is closed.
func (w *monitoredConn) readLoop(ownMAC string) {
	for {
		msg, err := w.receive()
		w.mu.Lock()
		if err != nil {
			w.failed = true
			w.mu.Unlock()
			return
		}
		if _, tracked := w.holders[msg.addr]; tracked && msg.mac != ownMAC {
			list, now := w.holders, time.Now()
			if msg.isProbe {
				list = w.probers
			}
			// Among concurrent probers, keep the one that wins.
			if known := list[msg.addr]; !msg.isProbe || msg.mac == known.mac || msg.beats(known.contender) || now.Sub(known.at) > probeDuration {
				list[msg.addr] = sighting{msg.contender, now}
			}
		}
		w.mu.Unlock()
	}
}

// probe sends a probe and starts tracking responses for the address.
func (w *monitoredConn) probe(a netip.Addr, r rank) error {
	w.mu.Lock()
	if _, known := w.holders[a]; !known {
		w.holders[a] = sighting{}
	}
	w.mu.Unlock()
	return w.probeConn.probe(a, r)
}

// lastHolder returns the last machine that claimed to have an address.
func (w *monitoredConn) lastHolder(a netip.Addr) sighting {
	w.mu.Lock()
	defer w.mu.Unlock()
	return w.holders[a]
}

// lastProber returns the last machine that probed for an address.
func (w *monitoredConn) lastProber(a netip.Addr) sighting {
	w.mu.Lock()
	defer w.mu.Unlock()
	return w.probers[a]
}

func (w *monitoredConn) isReceiving() bool {
	w.mu.Lock()
	defer w.mu.Unlock()
	return !w.failed
}

// connFor returns the connection for an interface, and opens it if needed.
func (m *Machine) connFor(l link, ipv6 bool) (*monitoredConn, error) {
	key := connKey{l.index, ipv6}
	if w := m.conns[key]; w != nil {
		if w.isReceiving() {
			return w, nil
		}
		w.close()
		delete(m.conns, key)
	}
	opened, err := m.sys.open(l, ipv6)
	if err != nil {
		protocol := "ARP"
		if ipv6 {
			protocol = "IPv6 neighbor discovery"
		}
		return nil, fmt.Errorf("%s is not available on interface %q: %w", protocol, l.name, err)
	}
	w := &monitoredConn{probeConn: opened, opened: time.Now(), holders: map[netip.Addr]sighting{}, probers: map[netip.Addr]sighting{}}
	for i := range m.list {
		w.holders[m.list[i].Addr()] = sighting{}
	}
	m.conns[key] = w
	go w.readLoop(l.mac)
	return w, nil
}
