package stream

import (
	"cmp"
	"fmt"
	"runtime/debug"
	"strconv"
	"sync/atomic"
	"time"

	"github.com/weir-lb/weir/config"
	"github.com/weir-lb/weir/lb/errorlog"
	"github.com/weir-lb/weir/lb/wire"
)

// startRelay relays between the client and the upstream until the session ends.
func (c *conn) startRelay() {
	conf, rates := &c.server.Conf.Stream, c.rates()
	if status := c.statusOrEvalError(0); status != 0 {
		c.finish(status)
		return
	}
	if len(c.buffered) > 0 {
		c.upstream.SetWriteTimeout(conf.Timeout)
		if _, err := c.upstream.Write(c.buffered); err != nil {
			c.r.Logf(errorlog.Error, "%v while sending to upstream", err)
			c.finish(200)
			return
		}
	}
	c.relay.Client, c.relay.Server, c.relay.HalfClose, c.relay.OnDone = &c.Stream.Socket, &c.upstream.Stream.Socket, true, c.onRelayDone
	if c.connected { // otherwise it was passed within this process, and the receiver has its own timeouts
		c.relay.IdleTimeout, c.relay.HalfClose = conf.Timeout, conf.HalfClose
		if conf.SessionDrop {
			c.streams.watch(c)
		}
	}
	if c.streams.relays != nil && rates == [2]int64{} && c.IsPlaintext() && c.upstream.IsPlaintext() && c.relay.Start() == nil {
		return // the session has no goroutine from here on
	}
	c.relay.AbortConnect()
	x := &copyRelay{Relay: &c.relay, sides: [2]*wire.Stream{&c.Stream, &c.upstream.Stream}, rates: rates}
	x.run()
	c.onRelayDone()
}

// onRelayDone records the relay's statistics and ends the session.
func (c *conn) onRelayDone() {
	defer c.recoverPanic()
	x, r := &c.relay, &c.r
	x.Sent += int64(len(c.buffered))
	if c.connected {
		a := &r.Attempts[len(r.Attempts)-1]
		a.Sent, a.Received, a.Response = a.Sent+x.Sent, x.Received, time.Duration(wire.Now()-c.attempts.AttemptStart)
		if x.FirstByte != 0 {
			a.Header = time.Duration(x.FirstByte - c.attempts.AttemptStart)
			if c.attempts.Pool.TimeMetric() == config.TimeHeader {
				c.attempts.Pool.HeaderReceived(&c.attempts.Args, a.Header, wire.Now())
			}
		}
	}
	r.Length, r.Response.Sent = x.Sent, x.Received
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
	up, down := strconv.FormatInt(x.Sent, 10), strconv.FormatInt(x.Received, 10)
	c.r.LogError(errorlog.Info, side+" disconnected, bytes from/to client:"+up+"/"+down+", bytes from/to upstream:"+down+"/"+up)
}

// copyRelay is a Relay that copies in user space, because one side uses TLS or a rate limit applies. It needs two
// goroutines.
type copyRelay struct {
	*wire.Relay
	sides [2]*wire.Stream // client and server
	rates [2]int64        // to the server and to the client, in bytes per second; 0 is unlimited

	lastActive  [2]atomic.Int64 // per direction; in the future while throttled
	oneSideDone atomic.Bool
	done        chan struct{}
}

// run returns when both directions have ended. A panic in either is re-raised here, where the session recovers from it.
func (x *copyRelay) run() {
	x.lastActive[0].Store(wire.Now())
	x.done = make(chan struct{})
	for _, s := range x.sides {
		s.SetWriteTimeout(x.IdleTimeout)
	}
	other := make(chan string)
	go func() { other <- x.copyRecovering(0, &x.Sent) }()
	panicText := x.copyRecovering(1, &x.Received)
	if panicText = cmp.Or(<-other, panicText); panicText != "" {
		panic(panicText)
	}
}

// copyRecovering calls copyFrom. After a panic it stops the other direction too and returns the panic with its stack.
func (x *copyRelay) copyRecovering(i int, transferred *int64) (panicText string) {
	defer func() {
		if p := recover(); p != nil {
			panicText = fmt.Sprintf("%v\n%s", p, debug.Stack())
			if x.oneSideDone.CompareAndSwap(false, true) {
				close(x.done)
			}
			for _, s := range x.sides {
				s.Shutdown()
			}
		}
	}()
	x.copyFrom(i, transferred)
	return ""
}

// copyFrom copies from side i to the other side; 0 is the client and 1 the server.
func (x *copyRelay) copyFrom(i int, transferred *int64) {
	from, to := x.sides[i], x.sides[1-i]
	due := wire.Now() // when the rate allows the next chunk
	err := from.ReadLoop(func(p []byte) error {
		for len(p) > 0 {
			chunk := p
			if rate := x.rates[i]; rate > 0 { // at most one second's worth at a time, as in nginx
				chunk = p[:min(int64(len(p)), rate)]
				due = max(due, wire.Now()-rateSlack) + int64(len(chunk))*int64(time.Second)/rate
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
		if x.HalfClose && err != wire.ErrTimeout {
			_ = to.CloseWrite() // fails only if that side has disconnected, which its reader detects
			return
		}
		close(x.done)
		to.Interrupt()
	}
}

// rateSlack is how much unused time counts towards a rate, in nanoseconds. It makes up for timers that fire late; an idle
// session earns no burst.
const rateSlack = int64(20 * time.Millisecond)

// forward writes a chunk from side i to the other side, and waits until due.
func (x *copyRelay) forward(i int, chunk []byte, transferred *int64, due int64) error {
	select {
	case <-x.done: // a busy read may never block, and so never be interrupted
		return wire.ErrInterrupted
	default:
	}
	now := wire.Now()
	x.lastActive[i].Store(now)
	if i == 1 && x.FirstByte == 0 {
		x.FirstByte = now
	}
	n, err := x.sides[1-i].Write(chunk)
	*transferred += int64(n)
	now = wire.Now()
	x.lastActive[i].Store(max(now, due))
	if err == nil {
		x.sleep(time.Duration(due - now))
	} else if !x.HalfClose {
		x.sleep(writeErrorGrace)
	}
	return err
}

// writeErrorGrace is how long the other direction gets to deliver a side's final message after a write to that side
// fails.
const writeErrorGrace = 200 * time.Millisecond

// sleep waits for d or until the session ends.
func (x *copyRelay) sleep(d time.Duration) {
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
func (x *copyRelay) readDeadline() int64 {
	if x.IdleTimeout <= 0 {
		return wire.Now() + int64(24*time.Hour)
	}
	return max(x.lastActive[0].Load(), x.lastActive[1].Load()) + int64(x.IdleTimeout)
}
