package consensus

import (
	"fmt"
	"time"
)

// Steps of a Raft restart are logged if they take longer than the store timeout.

// warnIfSlow logs why Raft is stalled, unless done is called within the store timeout.
func (o *Options) warnIfSlow(why string) (done func()) {
	timer := time.AfterFunc(o.Timeouts.Store, func() {
		o.Log.Warn(fmt.Sprintf("cluster: Raft waits on this node, for %v already: %s", o.Timeouts.Store, why))
	})
	return func() { timer.Stop() }
}

// waitOrAbandon runs stop and waits for it up to the store timeout. Use it only for components that are harmless if
// left running.
func (o *Options) waitOrAbandon(what string, stop func()) {
	done := make(chan struct{})
	go func() {
		defer close(done)
		stop()
	}()
	timer := time.NewTimer(o.Timeouts.Store)
	defer timer.Stop()
	select {
	case <-done:
	case <-timer.C:
		o.Log.Warn(fmt.Sprintf("cluster: Raft was ended on this node, and of that %s has not ended after %v; it is left behind", what, o.Timeouts.Store))
	}
}
