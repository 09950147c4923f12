package wire

import (
	"syscall"

	"github.com/weir-lb/weir/lb/yield"
)

// pacedRawConn adds a Pacer to a Socket, which would be larger for all connections with a field for it.
type pacedRawConn struct {
	syscall.RawConn
	pacer *yield.Pacer
}

// SetPacer makes the reads and the blocking writes of s checkpoints of p, which may be nil. Call it right after Init.
func (s *Socket) SetPacer(p *yield.Pacer) {
	if p != nil {
		s.rawConn = &pacedRawConn{RawConn: s.rawConn, pacer: p}
	}
}

// pacer returns the argument of SetPacer.
func (s *Socket) pacer() *yield.Pacer {
	if c, ok := s.rawConn.(*pacedRawConn); ok {
		return c.pacer
	}
	return nil
}

// ClosedDuringOverload is PeerClosed while the process is overloaded, and otherwise false without a system call.
func (s *Socket) ClosedDuringOverload() bool { return s.pacer().IsBehind() && s.PeerClosed() }
