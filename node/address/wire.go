package address

import (
	"fmt"
	"net"
	"net/netip"
	"sync"
	"time"
)

// wire speaks on one interface about who has which address: ARP for IPv4, neighbour discovery for IPv6.
type wire interface {
	ask(a netip.Addr, r rank) error                // who has it?
	tell(a netip.Addr, mac net.HardwareAddr) error // the machine with this hardware address has it; nil: this one
	// next waits until another machine says something of an address. It fails when the wire is closed, or deaf.
	next() (word, error)
	close()
}

// word is what a machine says of an address.
type word struct {
	addr netip.Addr
	contender
	probes bool // it holds it, or is about to take it unless somebody has it
}

// wireKey names a wire: the interface may be another one of the same name later.
type wireKey struct {
	index int
	six   bool
}

// openWire is a wire with what other machines have said on it.
type openWire struct {
	wire
	opened time.Time

	mu     sync.Mutex
	deaf   bool
	others map[netip.Addr]sighting // who has those that matter
	rivals map[netip.Addr]sighting // who is about to take them
}

// sighting is the last time that another machine said that it has an address; the zero value: none has.
type sighting struct {
	contender
	at time.Time
}

// listen notes what others say until the wire is closed.
func (w *openWire) listen(own string) {
	for {
		said, err := w.next()
		w.mu.Lock()
		if err != nil {
			w.deaf = true
			w.mu.Unlock()
			return
		}
		if _, matters := w.others[said.addr]; matters && said.mac != own {
			list, now := w.others, time.Now()
			if said.probes {
				list = w.rivals
			}
			// Of several rivals the strongest counts.
			if known := list[said.addr]; !said.probes || said.mac == known.mac || said.beats(known.contender) || now.Sub(known.at) > probing {
				list[said.addr] = sighting{said.contender, now}
			}
		}
		w.mu.Unlock()
	}
}

// ask does what that of wire does, and has the answer noted.
func (w *openWire) ask(a netip.Addr, r rank) error {
	w.mu.Lock()
	if _, known := w.others[a]; !known {
		w.others[a] = sighting{}
	}
	w.mu.Unlock()
	return w.wire.ask(a, r)
}

// heard tells who has last said that it has an address, and when.
func (w *openWire) heard(a netip.Addr) sighting {
	w.mu.Lock()
	defer w.mu.Unlock()
	return w.others[a]
}

// rival tells who has last been about to take an address, and when.
func (w *openWire) rival(a netip.Addr) sighting {
	w.mu.Lock()
	defer w.mu.Unlock()
	return w.rivals[a]
}

func (w *openWire) hears() bool {
	w.mu.Lock()
	defer w.mu.Unlock()
	return !w.deaf
}

// wire gives the one for an interface, and opens it where there is none.
func (m *Machine) wire(l link, six bool) (*openWire, error) {
	key := wireKey{l.index, six}
	if w := m.wires[key]; w != nil {
		if w.hears() {
			return w, nil
		}
		w.close()
		delete(m.wires, key)
	}
	opened, err := m.sys.open(l, six)
	if err != nil {
		protocol := "ARP"
		if six {
			protocol = "IPv6 neighbor discovery"
		}
		return nil, fmt.Errorf("%s is not available on interface %q: %w", protocol, l.name, err)
	}
	w := &openWire{wire: opened, opened: time.Now(), others: map[netip.Addr]sighting{}, rivals: map[netip.Addr]sighting{}}
	for i := range m.list {
		w.others[m.list[i].Addr()] = sighting{}
	}
	m.wires[key] = w
	go w.listen(l.mac)
	return w, nil
}
