package client

import (
	"iter"
	"net/netip"
	"time"
)

// Flow is a connection or a UDP session, as the network sees it.
type Flow struct {
	Local  netip.AddrPort
	Remote netip.AddrPort // a QUIC client may change it
	Start  time.Time      // zero for a UDP session
	IsUDP  bool           // also for QUIC
	// Work identifies the request, tunnel or session of a connection. It changes whenever the connection has been idle.
	Work Work
}

// Work is a period in which a connection is busy.
type Work int32

// The special values of Work.
const (
	NoWork    Work = 0
	FirstWork Work = 1 // the connection has not been idle since it had a response
)

// flow describes a registered connection. The set's lock must be held.
func (c *Conn) flow() Flow {
	if c.IsQUIC() {
		quic := c.set.quicConns[c].controller
		return Flow{Local: c.Local, Remote: UDPAddrPort(quic.RemoteAddr()), Start: c.Start, IsUDP: true, Work: Work(quic.BusySince())}
	}
	return Flow{Local: c.Local, Remote: c.Remote, Start: c.Start, Work: c.work()}
}

func (c *Conn) work() Work {
	stamp := idleStamp(c.idleSinceStamp.Load())
	switch {
	case stamp&idleStampValid != 0 && c.state.Load() != stateBusy:
		return NoWork
	case stamp == 0 || stamp&idleStampNoResponseYet != 0:
		return FirstWork
	}
	return Work(stamp | idleStampValid | idleStampNoResponseYet)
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
		for _, f := range s.connsWithFlows {
			if !yield(f) {
				return
			}
		}
	}
}

func (s *ConnSet) connsWithFlows(yield func(*Conn, Flow) bool) {
	conns := make([]*Conn, 0, flowsPerLock)
	flows := make([]Flow, 0, flowsPerLock)
	yieldBatch := func() (proceed bool) {
		s.mu.Unlock()
		defer s.mu.Lock()
		for i, c := range conns {
			if !yield(c, flows[i]) {
				return false
			}
		}
		conns = conns[:0]
		flows = flows[:0]
		return true
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	for c := range s.conns {
		conns = append(conns, c)
		flows = append(flows, c.flow())
		if len(conns) == flowsPerLock && !yieldBatch() {
			return
		}
	}
	yieldBatch()
}
