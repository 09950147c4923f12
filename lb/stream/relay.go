package stream

import (
	"cmp"
	"fmt"
	"runtime/debug"
	"strconv"
	"sync/atomic"
	"time"

	"github.com/weir-lb/weir/config"
	"github.com/weir-lb/weir/internal/errorlog"
	"github.com/weir-lb/weir/lb/wire"
)

// startRelay relays between the client and the upstream until the session ends.
func (c *conn) startRelay() {
	conf := c.server.Conf.Stream
	rates := c.evalRateLimits()
	if status := c.statusOrEvalError(0); status != 0 {
		c.finish(status)
		return
	}
	if len(c.bufferedClientData) > 0 {
		c.upstreamConn.SetWriteTimeout(conf.Timeout)
		if _, err := c.upstreamConn.Write(c.bufferedClientData); err != nil {
			c.r.Logf(errorlog.Error, "%v while sending to upstream", err)
			c.finish(200)
			return
		}
	}
	c.relay.SetClient(&c.Stream, nil)
	c.relay.SetServer(&c.upstreamConn.Stream, nil)
	c.relay.AllowHalfClose = true
	c.relay.OnDone = c.onRelayDone
	if !c.IsPlaintext() {
		c.relay.OnDone = func() { go c.onRelayDone() } // close_notify may block, which the event loop must not
	}
	if c.mustReleasePeer { // true for proxy_pass; a session handed off by the pass directive gets its timeouts from the receiving listener
		c.relay.IdleTimeout = conf.Timeout
		c.relay.AllowHalfClose = conf.HalfClose
		if conf.SessionDrop {
			c.streams.registerDroppableConn(c)
		}
	}
	if c.streams.relayPool != nil && rates == [2]int64{} && c.relay.Start() == nil {
		return // the relay pool has taken over, so the session needs no goroutine of its own
	}
	c.relay.AbortConnect()
	x := &userSpaceRelay{Relay: &c.relay, clientAndServer: [2]*wire.Stream{&c.Stream, &c.upstreamConn.Stream}, bytesPerSecond: rates}
	x.run()
	c.onRelayDone()
}

// onRelayDone records the relay's statistics and ends the session.
func (c *conn) onRelayDone() {
	defer c.recoverPanic()
	x := &c.relay
	r := &c.r
	x.BytesToServer += int64(len(c.bufferedClientData))
	if c.mustReleasePeer {
		a := &r.Attempts[len(r.Attempts)-1]
		a.BytesSent = a.BytesSent + x.BytesToServer
		a.BytesReceived = x.BytesFromServer
		a.ResponseTime = time.Duration(wire.Now() - c.attempts.AttemptStart)
		if x.FirstServerByteAt != 0 {
			a.HeaderTime = time.Duration(x.FirstServerByteAt - c.attempts.AttemptStart)
			if c.attempts.Pool.TimeMetric() == config.LeastTimeHeader {
				c.attempts.Pool.RecordHeaderTime(&c.attempts.PickArgs, a.HeaderTime, wire.Now())
			}
		}
	}
	r.HeaderLength = x.BytesToServer
	r.Response.BytesSent = x.BytesFromServer
	if r.LogEnabled(errorlog.Info) {
		c.logDisconnect()
	}
	c.finish(200)
}

// logDisconnect logs which side ended the session and the bytes transferred.
func (c *conn) logDisconnect() {
	x := &c.relay
	side := "client"
	if x.EndedByServer {
		side = "upstream"
	}
	if x.Err == wire.ErrTimeout {
		c.r.LogError(errorlog.Info, "connection timed out (110: Connection timed out) while proxying connection")
		return
	}
	up := strconv.FormatInt(x.BytesToServer, 10)
	down := strconv.FormatInt(x.BytesFromServer, 10)
	c.r.LogError(errorlog.Info, side+" disconnected, bytes from/to client:"+up+"/"+down+", bytes from/to upstream:"+down+"/"+up)
}

// userSpaceRelay is a Relay that copies in user space, because a rate limit applies. It needs two goroutines.
type userSpaceRelay struct {
	*wire.Relay
	clientAndServer [2]*wire.Stream // index 0 is the client's connection, 1 the upstream server's
	bytesPerSecond  [2]int64        // rate limits: index 0 toward the server, 1 toward the client; 0 means unlimited

	lastActiveAt [2]atomic.Int64 // time of the last activity in each direction; lies in the future while that direction is throttled
	oneSideDone  atomic.Bool
	done         chan struct{}
}

// run returns when both directions have ended. A panic in either is re-raised here, where the session recovers from it.
func (x *userSpaceRelay) run() {
	x.lastActiveAt[0].Store(wire.Now())
	x.done = make(chan struct{})
	for _, s := range x.clientAndServer {
		s.SetWriteTimeout(x.IdleTimeout)
	}
	other := make(chan string)
	go func() { other <- x.copyAndRecoverPanic(0, &x.BytesToServer) }()
	panicText := x.copyAndRecoverPanic(1, &x.BytesFromServer)
	panicText = cmp.Or(<-other, panicText)
	if panicText != "" {
		panic(panicText)
	}
}

// copyAndRecoverPanic copies from side i (0 is the client, 1 the server) with copyFrom. After a panic it stops the other
// direction too and returns the panic message with its stack.
func (x *userSpaceRelay) copyAndRecoverPanic(i int, transferred *int64) (panicText string) {
	defer func() {
		if p := recover(); p != nil {
			panicText = fmt.Sprintf("%v\n%s", p, debug.Stack())
			if x.oneSideDone.CompareAndSwap(false, true) {
				close(x.done)
			}
			for _, s := range x.clientAndServer {
				s.Shutdown()
			}
		}
	}()
	x.copyFrom(i, transferred)
	return ""
}

// copyFrom copies from side i to the other side; 0 is the client and 1 the server.
func (x *userSpaceRelay) copyFrom(i int, transferred *int64) {
	from, to := x.clientAndServer[i], x.clientAndServer[1-i]
	due := wire.Now() // earliest time at which the rate limit allows the next chunk
	err := from.ReadLoop(func(p []byte) error {
		for len(p) > 0 {
			chunk := p
			if rate := x.bytesPerSecond[i]; rate > 0 { // under a rate limit, send at most one second's worth of data at a time, as nginx does
				chunk = p[:min(int64(len(p)), rate)]
				due = max(due, wire.Now()-maxRateLimitLagNanos) + int64(len(chunk))*int64(time.Second)/rate
			}
			if err := x.forward(i, chunk, transferred, due); err != nil {
				return err
			}
			p = p[len(chunk):]
		}
		return nil
	}, x.readDeadline)
	if x.oneSideDone.CompareAndSwap(false, true) {
		x.EndedByServer = i == 1
		if err == wire.ErrTimeout {
			x.Err = err
		}
		if x.AllowHalfClose && err != wire.ErrTimeout {
			_ = to.CloseWrite() // fails only if the recipient has disconnected, which the goroutine reading from it detects
			return
		}
		close(x.done)
		to.Interrupt()
	}
}

// maxRateLimitLagNanos is how far a rate-limited relay may fall behind schedule and still catch up, in nanoseconds. It
// compensates for late timers without allowing a burst after an idle period.
const maxRateLimitLagNanos = int64(20 * time.Millisecond)

// forward writes a chunk from side i (0 is the client, 1 the server) to the other side, and then sleeps until time due
// to enforce the rate limit.
func (x *userSpaceRelay) forward(i int, chunk []byte, transferred *int64, due int64) error {
	select {
	case <-x.done: // check explicitly whether the session has ended: Interrupt stops only a blocked read, and reads from a busy connection never block
		return wire.ErrInterrupted
	default:
	}
	now := wire.Now()
	x.lastActiveAt[i].Store(now)
	if i == 1 && x.FirstServerByteAt == 0 {
		x.FirstServerByteAt = now
	}
	n, err := x.clientAndServer[1-i].Write(chunk)
	*transferred += int64(n)
	now = wire.Now()
	x.lastActiveAt[i].Store(max(now, due))
	if err == nil {
		x.sleep(time.Duration(due - now))
	} else if !x.AllowHalfClose {
		x.sleep(writeErrorGracePeriod)
	}
	return err
}

// writeErrorGracePeriod is how long the relay keeps reading from the client or server after a write to it has failed,
// so that the last data that it sent is still forwarded.
const writeErrorGracePeriod = 200 * time.Millisecond

// sleep waits for d or until the session ends.
func (x *userSpaceRelay) sleep(d time.Duration) {
	if d <= 0 {
		return
	}
	t := time.NewTimer(d)
	defer t.Stop()
	select {
	case <-t.C:
	case <-x.done:
	}
}

// readDeadline returns when the session's idle timeout expires.
func (x *userSpaceRelay) readDeadline() int64 {
	if x.IdleTimeout <= 0 {
		return wire.Now() + int64(24*time.Hour)
	}
	return max(x.lastActiveAt[0].Load(), x.lastActiveAt[1].Load()) + int64(x.IdleTimeout)
}
