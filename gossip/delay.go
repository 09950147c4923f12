package gossip

import (
	"encoding/binary"
	"time"
)

// Counts can wait for seconds in a queue or a socket, during a partition or while the receiver is paused. Treated as
// new, they would look like a burst. So each message is preceded by its creation time on the sender's monotonic clock.
// The receiver compares that with the fastest frame of the connection; wall clocks do not matter.

const (
	// normalJitter is the latency variation that does not count as a delay.
	normalJitter = 50 * time.Millisecond
	// baselineResetAfter is how long frames may keep arriving late. A backlog is read much faster, so after that the
	// cause is clock drift or a slower route, and the baseline is reset.
	baselineResetAfter = 2 * time.Second
)

// timestamp returns a frameTime with the current time.
func (g *Gossip) timestamp() []byte {
	return finishFrame(binary.AppendUvarint(newFrame(frameTime), uint64(time.Since(g.opened).Milliseconds())))
}

// delayMeter estimates how late the frames of one connection are. The zero value is ready, and reports no delay for a
// sender that sends no timestamps.
type delayMeter struct {
	started   bool
	baseline  time.Duration // the smallest difference between the receiver's and the sender's clock
	lateSince time.Duration // when the current series of late frames began
	last      time.Duration // the delay of the last frame
}

// observe records a timestamp of the sender, and the receiver's time.
func (m *delayMeter) observe(sent, received time.Duration) {
	offset := received - sent
	if m.last == 0 {
		m.lateSince = received
	}
	if !m.started || offset < m.baseline || received-m.lateSince > baselineResetAfter {
		m.started, m.baseline = true, offset
	}
	m.last = max(offset-m.baseline-normalJitter, 0)
}
