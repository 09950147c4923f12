package proxy

import (
	"errors"
	"time"

	"github.com/weir-lb/weir/lb/upstream"
	"github.com/weir-lb/weir/lb/wire"
)

// waitInQueue waits in the upstream's queue until a peer is available or the client disconnects. It blocks the
// request's goroutine and starts no other.
func (x *upstreamFetch) waitInQueue(reason error) (*upstream.Peer, error) {
	if !x.Pool.MayWait(&x.PickArgs) || x.r.Explanation != nil {
		return nil, reason
	}
	canceled := make(chan struct{})
	x.cancelDialOrQueueWait = func() { close(canceled) } // cancelDialOrQueueWait is called at most once, so the channel is not closed twice
	x.watchClientDisconnect()
	peer, pool, err := upstream.WaitForPeer(&x.PickArgs, upstream.WaitOptions{Pool: x.Target.PeerPool, Now: wire.Now, Done: canceled})
	x.unwatchClientDisconnect()
	x.cancelDialOrQueueWait = nil
	x.Pool = pool
	x.Now = wire.Now()
	if !errors.Is(err, upstream.ErrNoLiveUpstreams) {
		x.queueTime = time.Duration(x.Now - x.AttemptStart)
	}
	x.AttemptStart = x.Now
	return peer, err
}
