package gossip

import (
	"encoding/binary"
	"time"
)

// Rate limit counts from another node can wait for seconds in a queue or a socket, during a partition or while the
// receiver is paused. If treated as new, they would look like a burst of requests. Each message is therefore preceded
// by its creation time on the sender's monotonic clock. The receiver measures a message's delay relative to the least
// delayed frame on the connection, so wall clocks do not matter.

const (
	// jitterTolerance is the variation in network latency up to which another node's rate limit counts are not treated
	// as delayed.
	jitterTolerance = 50 * time.Millisecond
	// latencyBaselineResetAfter is how long frames may keep arriving late before their latency is accepted as the new
	// normal. A backlog clears much faster, so lateness that lasts longer is due to clock drift or a slower route.
	latencyBaselineResetAfter = 2 * time.Second
)

// timestampFrame returns a frame with the milliseconds since Open, from which the receiver measures how long rate limit
// counts were delayed.
func (g *Gossip) timestampFrame() []byte {
	return finishFrame(binary.AppendUvarint(newFrame(frameTimestamp), uint64(time.Since(g.openedAt).Milliseconds())))
}

// frameDelayMeter estimates how late the frames of one connection are. The zero value is ready, and reports no delay for a
// sender that sends no timestamps.
type frameDelayMeter struct {
	hasMinClockOffset bool
	minClockOffset    time.Duration // the smallest difference between the receiver's and the sender's clock
	lateFramesSince   time.Duration // when frames began to arrive consistently later than the connection's normal latency
	lastDelay         time.Duration
}

// observe updates the delay estimate from a frame's send time (sender's clock) and receive time (local clock).
func (m *frameDelayMeter) observe(sent, received time.Duration) {
	offset := received - sent
	if m.lastDelay == 0 {
		m.lateFramesSince = received
	}
	if !m.hasMinClockOffset || offset < m.minClockOffset || received-m.lateFramesSince > latencyBaselineResetAfter {
		m.hasMinClockOffset = true
		m.minClockOffset = offset
	}
	m.lastDelay = max(offset-m.minClockOffset-jitterTolerance, 0)
}
