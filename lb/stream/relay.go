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

// join relays between the client and the server that has answered, until the session ends.
func (c *conn) join() {
	conf, rates := &c.server.Conf.Stream, c.rates()
	if status := c.unlessFailed(0); status != 0 {
		c.finish(status)
		return
	}
	if len(c.first) > 0 {
		c.peer.WriteWithin(conf.Timeout)
		if _, err := c.peer.Write(c.first); err != nil {
			c.r.Logf(errorlog.Error, "%v while sending to upstream", err)
			c.finish(200)
			return
		}
	}
	c.relay.Client, c.relay.Server, c.relay.HalfClose, c.relay.Ended = &c.Stream.Socket, &c.peer.Stream.Socket, true, c.relayed
	if c.on { // else it goes on in this process, which knows itself how long to wait
		c.relay.Patience, c.relay.HalfClose = conf.Timeout, conf.HalfClose
		if conf.SessionDrop {
			c.streams.watch(c)
		}
	}
	if c.streams.relays != nil && rates == [2]int64{} && c.Plain() && c.peer.Plain() && c.relay.Start() == nil {
		return // the session has no goroutine from here on
	}
	c.relay.Abandon()
	x := &copying{Relay: &c.relay, sides: [2]*wire.Stream{&c.Stream, &c.peer.Stream}, rates: rates}
	x.run()
	c.relayed()
}

// relayed ends the session when its relay has ended.
func (c *conn) relayed() {
	defer c.survive()
	x, r := &c.relay, &c.r
	x.Sent += int64(len(c.first))
	if c.on {
		a := &r.Attempts[len(r.Attempts)-1]
		a.Sent, a.Received, a.Response = a.Sent+x.Sent, x.Received, time.Duration(wire.Now()-c.way.Begun)
		if x.FirstByte != 0 {
			a.Header = time.Duration(x.FirstByte - c.way.Begun)
			if c.way.Pool.Measures() == config.TimeHeader {
				c.way.Pool.HeaderReceived(&c.way.Args, a.Header, wire.Now())
			}
		}
	}
	r.Length, r.Reply.Sent = x.Sent, x.Received
	if r.LogEnabled(errorlog.Info) {
		c.tellEnd()
	}
	c.finish(200)
}

// tellEnd logs who ended the session, and what it has moved.
func (c *conn) tellEnd() {
	x := &c.relay
	side := "client"
	if x.ByServer {
		side = "upstream"
	}
	if x.Err == wire.ErrTimeout {
		c.r.LogError(errorlog.Info, "connection timed out (110: Connection timed out) while proxying connection")
		return
	}
	up, down := strconv.FormatInt(x.Sent, 10), strconv.FormatInt(x.Received, 10)
	c.r.LogError(errorlog.Info, side+" disconnected, bytes from/to client:"+up+"/"+down+", bytes from/to upstream:"+down+"/"+up)
}

// copying is a Relay whose bytes pass through the process, since one side is TLS or a rate is to be kept. It takes two goroutines.
type copying struct {
	*wire.Relay
	sides [2]*wire.Stream // client and server
	rates [2]int64        // to the server and to the client, in bytes a second; 0: any

	last  [2]atomic.Int64 // when something moved last each way; ahead of now while a rate holds it back
	first atomic.Bool     // one direction has ended
	over  chan struct{}
}

// run returns when both directions have ended. A fault in weir that one of them meets goes on from here, where the session
// survives it.
func (x *copying) run() {
	x.last[0].Store(wire.Now())
	x.over = make(chan struct{})
	for _, s := range x.sides {
		s.WriteWithin(x.Patience)
	}
	other := make(chan string)
	go func() { other <- x.guarded(0, &x.Sent) }()
	fault := x.guarded(1, &x.Received)
	if fault = cmp.Or(<-other, fault); fault != "" {
		panic(fault)
	}
}

// guarded is flow, and returns a fault in weir with its place, after which the other direction ends, too.
func (x *copying) guarded(i int, moved *int64) (fault string) {
	defer func() {
		if met := recover(); met != nil {
			fault = fmt.Sprintf("%v\n%s", met, debug.Stack())
			if x.first.CompareAndSwap(false, true) {
				close(x.over)
			}
			for _, s := range x.sides {
				s.Shutdown()
			}
		}
	}()
	x.flow(i, moved)
	return ""
}

// flow moves what one side sends to the other: the client's where i is 0, else the server's.
func (x *copying) flow(i int, moved *int64) {
	from, to := x.sides[i], x.sides[1-i]
	due := wire.Now() // when the rate allows the next chunk
	err := from.Each(func(p []byte) error {
		for len(p) > 0 {
			chunk := p
			if rate := x.rates[i]; rate > 0 { // at most one second's worth at a time, as in nginx
				chunk = p[:min(int64(len(p)), rate)]
				due = max(due, wire.Now()-rateSlack) + int64(len(chunk))*int64(time.Second)/rate
			}
			if err := x.forward(i, chunk, moved, due); err != nil {
				return err
			}
			p = p[len(chunk):]
		}
		return nil
	}, x.alive)
	if x.first.CompareAndSwap(false, true) {
		x.ByServer = i == 1
		if err == wire.ErrTimeout {
			x.Err = err
		}
		if x.HalfClose && err != wire.ErrTimeout {
			_ = to.CloseWrite() // fails only where the other side has gone, which its flow finds
			return
		}
		close(x.over)
		to.Interrupt()
	}
}

// rateSlack is how much unused time counts towards a rate, in nanoseconds. It makes up for timers that fire late; an idle
// session earns no burst.
const rateSlack = int64(20 * time.Millisecond)

// forward writes a chunk from side i to the other side, and waits until due.
func (x *copying) forward(i int, chunk []byte, moved *int64, due int64) error {
	select {
	case <-x.over: // there may be no pause in which the read could be interrupted
		return wire.ErrInterrupted
	default:
	}
	now := wire.Now()
	x.last[i].Store(now)
	if i == 1 && x.FirstByte == 0 {
		x.FirstByte = now
	}
	n, err := x.sides[1-i].Write(chunk)
	*moved += int64(n)
	now = wire.Now()
	x.last[i].Store(max(now, due))
	if err == nil {
		x.hold(time.Duration(due - now))
	} else if !x.HalfClose {
		x.hold(lastWords)
	}
	return err
}

// lastWords is how long the other direction has to pass on why a side takes no more.
const lastWords = 200 * time.Millisecond

// hold waits, but no longer than the session lasts.
func (x *copying) hold(d time.Duration) {
	if d <= 0 {
		return
	}
	t := time.NewTimer(d)
	defer t.Stop()
	select {
	case <-t.C:
	case <-x.over:
	}
}

// alive tells until when to wait for bytes.
func (x *copying) alive() int64 {
	if x.Patience <= 0 {
		return wire.Now() + int64(24*time.Hour)
	}
	return max(x.last[0].Load(), x.last[1].Load()) + int64(x.Patience)
}
