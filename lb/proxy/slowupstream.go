package proxy

import (
	"time"

	"github.com/weir-lb/weir/lb/limit/zone"
	"github.com/weir-lb/weir/lb/wire"
)

// Most responses arrive quickly and need no work on the client side in the meantime. This file handles slow peers.

// slowUpstreamDelay is how long to wait for a peer before watching for a client disconnect and flushing a header whose
// body has not started.
const slowUpstreamDelay = 200 * time.Millisecond

// watchDelay returns how long the upstream may be silent before the client is watched for a disconnect. It is short for
// a request with a limit_conn slot, which must be free when a disconnected client retries.
func (x *fetch) watchDelay() time.Duration {
	if !x.watching && x.r.Main().LimitConnStatus == zone.Passed {
		return 2 * time.Millisecond
	}
	return slowUpstreamDelay
}

// handleSlowUpstream flushes pending output and starts watching the client, so that the upstream does not keep working
// for a client that has disconnected.
func (x *fetch) handleSlowUpstream() {
	if pending := x.flush(); pending {
		x.peer.OnSlowRead(wire.Now(), slowUpstreamDelay, x.onPause) // retry the flush later
	}
	x.watchClient()
	if x.body.upload != nil {
		x.pollUpload()
	}
}

// beforeBodyWait flushes pending output before a body read blocks. A header without body bytes is held back for up to
// slowUpstreamDelay, so that both go out in one write.
func (x *fetch) beforeBodyWait() {
	if x.currentAttempt().Length > 0 || x.r.Response.Unbuffered {
		x.flush()
	}
	now := wire.Now()
	if now-x.bodyStart >= int64(slowUpstreamDelay) { // the response is taking a while
		x.watchClient()
	}
	x.peer.OnSlowRead(now, x.watchDelay(), x.onPause)
}

// pollUpload runs periodically during an upload and starts the read timeout once the body has been sent.
func (x *fetch) pollUpload() {
	now := wire.Now()
	switch {
	case x.phase != sending:
	case x.body.upload.isRunning():
		x.peer.OnSlowRead(now, slowUpstreamDelay, x.onPause)
	default:
		x.phase = readingHeader
		x.peer.SetReadTimeout(now, x.h.ReadTimeout)
	}
}

func (x *fetch) watchClient() {
	if x.watching || x.h.IgnoreClientAbort || x.r.FetchOptions.IgnoreClientAbort && x.hasResponse {
		return
	}
	x.watching = true
	if x.r.FetchOptions.IgnoreClientAbort { // a disconnect only affects how a failure is logged
		x.r.Out.Watch(x.onDetach)
	} else {
		x.r.Out.Watch(x.onAbort)
	}
}

func (x *fetch) unwatchClient() {
	if x.watching {
		x.r.Out.Unwatch()
		x.watching = false
	}
}

// handleClientAbort interrupts the wait for the peer. For a watched client it runs on another goroutine.
func (x *fetch) handleClientAbort() {
	x.aborted.Store(true)
	if x.cancel != nil {
		x.cancel()
	}
	if x.peer != nil {
		x.peer.Interrupt()
	}
}

// flush sends pending output to the client. It blocks on a slow client only for an unbuffered response; otherwise
// pending reports whether data remains.
func (x *fetch) flush() (pending bool) {
	p := &x.r.Response
	if !p.HeadersSent || p.Spooled {
		return false
	}
	var err error
	if p.Unbuffered {
		err = x.r.Out.Flush()
	} else {
		pending, err = x.r.Out.TryFlush()
	}
	if err != nil && !x.r.FetchOptions.IgnoreClientAbort {
		x.handleClientAbort()
	}
	return pending && err == nil
}
