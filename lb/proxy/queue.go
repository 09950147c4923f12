package proxy

import (
	"errors"
	"time"

	"github.com/weir-lb/weir/lb/upstream"
	"github.com/weir-lb/weir/lb/wire"
)

// waitInQueue waits in the upstream's queue until a peer is available or the client disconnects. It blocks the
// request's goroutine and starts no other.
func (x *fetch) waitInQueue(reason error) (*upstream.Peer, error) {
	if !x.Pool.HasQueue() || x.r.Explanation != nil {
		return nil, reason
	}
	canceled := make(chan struct{})
	x.cancel = func() { close(canceled) } // the watcher calls it only once
	x.watchClient()
	peer, pool, err := upstream.Wait(&x.Args, upstream.WaitOptions{Pool: x.Target.Pool, Now: wire.Now, Done: canceled})
	x.unwatchClient()
	x.cancel = nil
	x.Pool, x.Now = pool, wire.Now()
	if !errors.Is(err, upstream.ErrNoLive) {
		x.queued = time.Duration(x.Now - x.AttemptStart)
	}
	x.AttemptStart = x.Now
	return peer, err
}
