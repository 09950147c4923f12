package client

import (
	"maps"
	"net/netip"
	"slices"
	"time"
)

// Handshake is a TCP handshake that a client on another machine has completed.
type Handshake struct {
	Client netip.Addr
	At     time.Time
}

const maxRecordedHandshakes = 256

// handshakeLog is a ring with the last handshakes of a local address.
type handshakeLog struct {
	entries []Handshake
	next    int
}

// recordHandshake needs s.mu.
func (s *ConnSet) recordHandshake(c *Conn) {
	log := s.handshakes[c.Local.Addr()]
	if log == nil || c.Remote.Addr() == c.Local.Addr() {
		return
	}
	entry := Handshake{Client: c.Remote.Addr(), At: c.Start}
	if len(log.entries) < maxRecordedHandshakes {
		log.entries = append(log.entries, entry)
		return
	}
	log.entries[log.next] = entry
	log.next = (log.next + 1) % maxRecordedHandshakes
}

// RecordHandshakes selects the local addresses for Handshakes.
func (s *ConnSet) RecordHandshakes(addrs []netip.Addr) {
	s.mu.Lock()
	defer s.mu.Unlock()
	maps.DeleteFunc(s.handshakes, func(addr netip.Addr, _ *handshakeLog) bool { return !slices.Contains(addrs, addr) })
	for _, addr := range addrs {
		if s.handshakes[addr] == nil {
			s.handshakes[addr] = &handshakeLog{}
		}
	}
}

// Handshakes returns the last handshakes of a local address, the oldest first.
func (s *ConnSet) Handshakes(addr netip.Addr) []Handshake {
	s.mu.Lock()
	defer s.mu.Unlock()
	log := s.handshakes[addr]
	if log == nil {
		return nil
	}
	return slices.Concat(log.entries[log.next:], log.entries[:log.next])
}
