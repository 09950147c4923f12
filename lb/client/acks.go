package client

import "time"

// An AckProbe makes the client of a TCP connection acknowledge a segment every second, to find out whether packets still pass.
type AckProbe struct {
	Flow
	conn    *Conn
	restore func()
}

// ProbeAcks starts a probe on each TCP connection that matches. The caller must stop them.
func (s *ConnSet) ProbeAcks(matches func(Flow) bool) (probes []AckProbe) {
	for c, f := range s.connsWithFlows {
		if !f.IsUDP && matches(f) {
			probes = append(probes, AckProbe{Flow: f, conn: c, restore: c.SendKeepalivesNow()})
		}
	}
	return probes
}

// Silence is wire.Socket.AckSilence.
func (p AckProbe) Silence() (d time.Duration, isKnown bool) { return p.conn.AckSilence() }

// Reset ends the connection with a RST.
func (p AckProbe) Reset() { p.conn.SendReset() }

// Stop ends the probe.
func (p AckProbe) Stop() { p.restore() }
