package proxy

import (
	"errors"
	"time"

	"github.com/weir-lb/weir/lb/activity"
	"github.com/weir-lb/weir/lb/request"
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
	x.r.BeginWait(request.WaitCause{Stage: activity.StageDirective, Directive: x.queueDirective(), Upstream: x.upstreamKey()})
	peer, pool, err := upstream.WaitForPeer(&x.PickArgs, upstream.WaitOptions{Pool: x.Target.PeerPool, Now: wire.Now, Done: canceled})
	x.r.EndWait()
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

// awaitReplacement reports whether to run the attempts again after err, because DNS has just listed other servers.
func (x *upstreamFetch) awaitReplacement(err error) bool {
	if x.r.Explanation != nil || !x.ExpectsReplacement(err) {
		return false
	}
	canceled := make(chan struct{})
	x.cancelDialOrQueueWait = func() { close(canceled) }
	x.watchClientDisconnect()
	x.r.BeginWait(request.WaitCause{Stage: activity.StageDirective, Directive: "resolver", Upstream: x.upstreamKey()})
	isReplaced := x.AwaitReplacement(canceled)
	x.r.EndWait()
	x.unwatchClientDisconnect()
	x.cancelDialOrQueueWait = nil
	return isReplaced
}

// queueDirective names the reason why the request may wait for a peer.
func (x *upstreamFetch) queueDirective() string {
	switch {
	case x.PickArgs.MayBeHeld():
		return "sticky_hold"
	case x.Pool.HasQueue():
		return "queue"
	}
	return "max_conns"
}

// recordNoPeerRefusal names the limit, if that is why the request has got err instead of a peer.
func (x *upstreamFetch) recordNoPeerRefusal(status int, err error) {
	switch {
	case errors.Is(err, upstream.ErrQueueFull), errors.Is(err, upstream.ErrQueueTimeout):
		x.r.RecordRefusal(status, "queue", "")
	case x.Pool.IsFull(x.Now):
		x.r.RecordRefusal(status, "max_conns", "")
	}
}
