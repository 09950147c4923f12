package consensus

import (
	"errors"
	"fmt"
	"time"

	"github.com/weir-lb/weir/internal/durable"
)

// warnIfSlow starts a timer that logs a "Raft stalled" warning naming the activity, unless the returned done is called
// within Timeouts.DiskOperation.
func (o *Options) warnIfSlow(activity string) (done func()) {
	timer := time.AfterFunc(o.Timeouts.DiskOperation, func() {
		defer o.Tasks.Recover("Raft watchdog")
		o.Log.Warn(fmt.Sprintf("cluster: Raft stalled for %v while %s; check the disk", o.Timeouts.DiskOperation, activity))
	})
	return func() { timer.Stop() }
}

// stopWithTimeout calls stop to shut down a Raft component, and stops waiting for it after the store timeout. Use it
// only for components that are harmless if left running.
func (o *Options) stopWithTimeout(what string, stop func()) {
	if !o.finishesWithin(o.Timeouts.DiskOperation, stop) {
		o.Log.Warn(fmt.Sprintf("cluster: Raft %s did not shut down within %v; continuing without waiting", what, o.Timeouts.DiskOperation))
	}
}

// finishesWithin runs f in a goroutine and reports whether it returns before the timeout.
func (o *Options) finishesWithin(timeout time.Duration, f func()) bool {
	err := durable.Run(o.Tasks, "Raft shutdown", timeout, func() error {
		f()
		return nil
	})
	return !errors.Is(err, durable.ErrTimeout)
}
