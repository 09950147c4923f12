package loadsync

import (
	"context"
	"sync"
	"time"
)

// urgentBurst is how many Urgent messages may be ahead of the interval. Moving a slot takes several in a row.
const urgentBurst = 8

// pacer decides when a link sends its next message.
type pacer struct {
	wakeup chan struct{}
	timer  *time.Timer

	mu          sync.Mutex
	isScheduled bool
	pause       time.Duration // the shortest that was requested since lastDueAt
	lastDueAt   time.Time
	nextTurnAt  time.Time // each message advances it by the interval
}

func newPacer() *pacer {
	return &pacer{wakeup: make(chan struct{}, 1), timer: time.NewTimer(0)}
}

// schedule makes a message due once pause has passed since the previous one.
func (p *pacer) schedule(pause time.Duration) {
	p.mu.Lock()
	defer p.mu.Unlock()
	if p.isScheduled && p.pause <= pause {
		return
	}
	p.isScheduled = true
	p.pause = pause
	signal(p.wakeup)
}

// await waits until a message is due. It returns false if ctx is done first.
func (p *pacer) await(ctx context.Context, interval time.Duration) bool {
	for !p.takeIfDue(interval) {
		select {
		case <-p.wakeup:
		case <-p.timer.C:
		case <-ctx.Done():
			return false
		}
	}
	return true
}

// takeIfDue reports whether a message is due. For a later one, it sets the timer.
func (p *pacer) takeIfDue(interval time.Duration) bool {
	p.mu.Lock()
	defer p.mu.Unlock()
	if !p.isScheduled {
		return false
	}
	now := time.Now()
	turn := p.nextTurnAt
	if p.pause == Urgent {
		turn = turn.Add(-urgentBurst * interval)
	}
	if delay := max(turn.Sub(now), p.lastDueAt.Add(p.pause).Sub(now)); delay > 0 {
		p.timer.Reset(delay)
		return false
	}
	p.timer.Stop()
	p.isScheduled = false
	p.lastDueAt = now
	return true
}

// countMessage records that the message that was due had content.
func (p *pacer) countMessage(interval time.Duration) {
	p.mu.Lock()
	defer p.mu.Unlock()
	if p.nextTurnAt.Before(p.lastDueAt) {
		p.nextTurnAt = p.lastDueAt
	}
	p.nextTurnAt = p.nextTurnAt.Add(interval)
}

// signal sends on a channel of capacity one, unless it is full.
func signal(c chan struct{}) {
	select {
	case c <- struct{}{}:
	default:
	}
}
