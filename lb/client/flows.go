package client

import (
	"iter"
	"net/netip"
	"time"
)

// Flow is a connection or a UDP session, as the network sees it.
type Flow struct {
	Local  netip.AddrPort
	Remote netip.AddrPort // zero for QUIC, whose client may change it
	Start  time.Time      // zero for a UDP session
	IsUDP  bool           // also for QUIC
}

func (c *Conn) flow() Flow {
	f := Flow{Local: c.Local, Start: c.Start, IsUDP: c.IsQUIC()}
	if !f.IsUDP {
		f.Remote = c.Remote
	}
	return f
}

// CloseFlows immediately shuts down the connections that match.
func (s *ConnSet) CloseFlows(matches func(Flow) bool) {
	s.mu.Lock()
	defer s.mu.Unlock()
	for c := range s.conns {
		if matches(c.flow()) {
			s.shutdown(c)
		}
	}
}

// flowsPerLock limits how long Flows keeps others from accepting and closing connections.
const flowsPerLock = 256

// Flows returns the connections. One that begins or ends meanwhile may be missing.
func (s *ConnSet) Flows() iter.Seq[Flow] {
	return func(yield func(Flow) bool) {
		batch := make([]Flow, 0, flowsPerLock)
		yieldBatch := func() (proceed bool) {
			s.mu.Unlock()
			defer s.mu.Lock()
			for _, f := range batch {
				if !yield(f) {
					return false
				}
			}
			batch = batch[:0]
			return true
		}
		s.mu.Lock()
		defer s.mu.Unlock()
		for c := range s.conns {
			batch = append(batch, c.flow())
			if len(batch) == flowsPerLock && !yieldBatch() {
				return
			}
		}
		yieldBatch()
	}
}
