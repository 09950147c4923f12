package proxy

import (
	"time"

	"github.com/weir-lb/weir/lb/limit/zone"
	"github.com/weir-lb/weir/lb/wire"
)

// Most replies come at once, and nothing is done for the client meanwhile. Here is what is done when a peer lets us wait.

// pauseAfter is how long a reply is awaited before the client is watched, and
// sent a head whose body has not begun.
const pauseAfter = 200 * time.Millisecond

// watchAfter returns how long the upstream may be silent before the client is watched. It is short
// for a request with a limit_conn slot, which must be free when a client that left retries.
func (x *fetch) watchAfter() time.Duration {
	if !x.watching && x.r.Main().LimitConns == zone.Passed {
		return 2 * time.Millisecond
	}
	return pauseAfter
}

// paused runs when an upstream lets us wait for long: what the client has not
// got yet is sent, and from now on the client is watched, lest an upstream work for
// someone who has left.
func (x *fetch) paused() {
	if rest := x.flush(); rest {
		x.peer.OnPause(wire.Now(), pauseAfter, x.onPause) // to try again
	}
	x.watch()
	if x.body.upload != nil {
		x.uploading()
	}
}

// waits runs when what comes next of the body is not here yet: the client gets
// what is. A head alone is held back for its first bytes, until a pause, so that
// they leave in one write.
func (x *fetch) waits() {
	if x.attemptNow().Length > 0 || x.r.Reply.Hurry {
		x.flush()
	}
	now := wire.Now()
	if now-x.bodyBegan >= int64(pauseAfter) { // it is no longer a matter of moments
		x.watch()
	}
	x.peer.OnPause(now, x.watchAfter(), x.onPause)
}

// uploading is called every now and then while a body is being written: the
// time that the peer has for its answer begins when the body has gone.
func (x *fetch) uploading() {
	now := wire.Now()
	switch {
	case x.doing != sending:
	case x.body.upload.running():
		x.peer.OnPause(now, pauseAfter, x.onPause)
	default:
		x.doing = readingHeader
		x.peer.ReadWithin(now, x.h.ReadTimeout)
	}
}

func (x *fetch) watch() {
	if x.watching || x.h.IgnoreClientAbort || x.r.Wish.Stay && x.answered {
		return
	}
	x.watching = true
	if x.r.Wish.Stay { // then it only matters for how a failure is logged
		x.r.Out.Watch(x.onAbsent)
	} else {
		x.r.Out.Watch(x.onGone)
	}
}

func (x *fetch) unwatch() {
	if x.watching {
		x.r.Out.Unwatch()
		x.watching = false
	}
}

// clientLeft ends the wait for the peer. For a client that is watched it runs on another goroutine.
func (x *fetch) clientLeft() {
	x.gone.Store(true)
	if x.cancel != nil {
		x.cancel()
	}
	if x.peer != nil {
		x.peer.Interrupt()
	}
}

// flush sends the client what is held back for it. Only an unbuffered reply
// waits for a client that does not take all of it; else rest tells of such a one.
func (x *fetch) flush() (rest bool) {
	p := &x.r.Reply
	if !p.HeadSent || p.Spooled {
		return false
	}
	var err error
	if p.Hurry {
		err = x.r.Out.Flush()
	} else {
		rest, err = x.r.Out.Push()
	}
	if err != nil && !x.r.Wish.Stay {
		x.clientLeft()
	}
	return rest && err == nil
}
