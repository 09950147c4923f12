package monitor

import (
	"context"
	"fmt"
	"sync/atomic"
	"time"

	"github.com/weir-lb/weir/node/admin"
	"github.com/weir-lb/weir/node/history"
)

const (
	// minPause is how late the observer wakes up at least, after a pause that is long enough to move a virtual IP.
	minPause = 500 * time.Millisecond
	// pauseMemory covers the time that a node needs after a pause to learn who holds its addresses.
	pauseMemory = 15 * time.Second
)

// processPause is a time in which this process did not run.
type processPause struct {
	end      time.Time
	duration time.Duration // a lower bound
}

// pauseDetector notices pauses by a timer that fires late. It is safe for concurrent use.
type pauseDetector struct{ last atomic.Pointer[processPause] }

// awaitNextSecond waits for the next second of the wall clock. It returns false if ctx is done first.
func (d *pauseDetector) awaitNextSecond(ctx context.Context) bool {
	began := time.Now()
	wait := began.Truncate(time.Second).Add(time.Second).Sub(began)
	ok := awaitNextSecond(ctx, 0)
	d.record(time.Now(), time.Since(began)-wait)
	return ok
}

func (d *pauseDetector) record(now time.Time, lateness time.Duration) {
	if lateness >= minPause {
		d.last.Store(&processPause{end: now, duration: lateness})
	}
}

// explainMove returns an event that names the CPU if it may be why a virtual IP has left this node.
func (d *pauseDetector) explainMove(o *nodeHealthSnapshot, addr string) (e history.Event, ok bool) {
	var cause string
	switch pause := d.last.Load(); {
	case pause != nil && o.now.Sub(pause.end) < pauseMemory:
		cause = fmt.Sprintf("its process was paused or got no CPU time for at least %v", pause.duration.Truncate(100*time.Millisecond))
	case o.isShortOfCPU:
		cause = "it was short of CPU time"
	default:
		return e, false
	}
	return history.Event{
		Kind:     history.VirtualIPEvent,
		Severity: string(admin.Warning),
		Object:   addr + " " + o.status.Node, // the address alone would keep the nodes' events of the move from being merged
		Text:     fmt.Sprintf("node %s lost virtual IP %s after %s", o.status.Node, addr, cause),
	}, true
}
