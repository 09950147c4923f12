package loadsync

import (
	"context"
	"encoding/gob"
	"net"
	"sync"
	"sync/atomic"
	"time"

	"github.com/weir-lb/weir/internal/task"
)

const (
	// Timeout is how long a process waits for another before it continues without it.
	Timeout = 2 * time.Second
	// pingInterval is the shortest time between two pings that only test a link.
	pingInterval = 200 * time.Millisecond

	taskName = "load sharing"
)

// envelope is what a link sends. Envelopes are numbered from 1.
type envelope[Body any] struct {
	Ack  uint64 // the last envelope that the sender had handled when it built this one
	Ping bool   // the receiver must respond at once
	Body Body
}

// endpoint is one end of a link. Its methods are called with link.mu held.
type endpoint[In, Out any] interface {
	handle(*envelope[In]) error
	// build fills in the next message, and reports whether it has content.
	build(*Out) bool
}

// link is a connection between a member and the coordinator. It ends if a ping has no response within Timeout.
type link[In, Out any] struct {
	*pacer
	conn     net.Conn
	messages *atomic.Uint64 // counts the messages of all links

	mu                    *sync.Mutex // belongs to the endpoint, and guards the fields below
	interval              time.Duration
	sent, acked, received uint64
	mustPing, mustRespond bool
	pingSeq               uint64 // the oldest ping without a response, or else the last one
	lastPingSeq           uint64
	pingedAt              time.Time
	roundTrip             time.Duration
}

func newLink[In, Out any](conn net.Conn, mu *sync.Mutex, messages *atomic.Uint64) *link[In, Out] {
	return &link[In, Out]{pacer: newPacer(), conn: conn, messages: messages, mu: mu, interval: MinPause}
}

// run exchanges messages until the link fails or ctx is done. It closes the connection.
func (l *link[In, Out]) run(ctx context.Context, e endpoint[In, Out], tasks *task.Supervisor) error {
	ctx, cancel := context.WithCancelCause(ctx)
	defer cancel(nil)
	var loops sync.WaitGroup
	loops.Go(func() { cancel(tasks.Run(taskName, func() error { return l.readLoop(e) })) })
	loops.Go(func() { cancel(tasks.Run(taskName, func() error { return l.writeLoop(ctx, e) })) })
	<-ctx.Done()
	_ = l.conn.Close() // the cause is already known
	loops.Wait()
	return context.Cause(ctx)
}

func (l *link[In, Out]) readLoop(e endpoint[In, Out]) error {
	decoder := gob.NewDecoder(l.conn)
	for {
		var in envelope[In]
		if err := decoder.Decode(&in); err != nil {
			return err
		}
		if err := l.receive(&in, e); err != nil {
			return err
		}
	}
}

func (l *link[In, Out]) receive(in *envelope[In], e endpoint[In, Out]) error {
	l.mu.Lock()
	defer l.mu.Unlock()
	wasAwaited := l.awaitsResponse()
	l.received++
	l.acked = in.Ack
	if wasAwaited && !l.awaitsResponse() {
		l.finishPing()
	}
	if in.Ping {
		l.mustRespond = true
		l.schedule(Urgent)
	}
	return e.handle(in)
}

func (l *link[In, Out]) writeLoop(ctx context.Context, e endpoint[In, Out]) error {
	encoder := gob.NewEncoder(l.conn)
	interval := MinPause
	for l.await(ctx, interval) {
		var out *envelope[Out]
		out, interval = l.nextEnvelope(e)
		if out == nil {
			continue
		}
		l.countMessage(interval)
		l.messages.Add(1)
		_ = l.conn.SetWriteDeadline(time.Now().Add(Timeout)) // if it fails, so does the write
		if err := encoder.Encode(out); err != nil {
			return err
		}
	}
	return nil
}

// nextEnvelope returns what to send, which may be nil.
func (l *link[In, Out]) nextEnvelope(e endpoint[In, Out]) (out *envelope[Out], interval time.Duration) {
	l.mu.Lock()
	defer l.mu.Unlock()
	out = &envelope[Out]{Ack: l.received}
	hasContent := e.build(&out.Body)
	if !hasContent && !l.mustPing && !l.mustRespond {
		return nil, l.interval
	}
	l.sent++
	out.Ping = l.mustPing
	l.mustPing = false
	l.mustRespond = false
	if out.Ping {
		l.lastPingSeq = l.sent
		l.watchPing()
	}
	return out, l.interval
}

// ping asks the other end to respond, and returns the value that acked then reaches.
func (l *link[In, Out]) ping() (seq uint64) {
	l.mustPing = true
	l.schedule(Urgent)
	return l.sent + 1
}

func (l *link[In, Out]) isPingDue() bool {
	return !l.awaitsResponse() && time.Since(l.pingedAt) >= pingInterval
}

func (l *link[In, Out]) awaitsResponse() bool { return l.acked < l.pingSeq }

// watchPing starts the timeout for the last ping, unless one runs or the response has arrived.
func (l *link[In, Out]) watchPing() {
	if l.awaitsResponse() || l.acked >= l.lastPingSeq {
		return
	}
	l.pingSeq = l.lastPingSeq
	l.pingedAt = time.Now()
	_ = l.conn.SetReadDeadline(l.pingedAt.Add(Timeout)) // if it fails, so does the read
}

func (l *link[In, Out]) finishPing() {
	// A pause of either process delays single responses, so the estimate rises slowly.
	elapsed := time.Since(l.pingedAt)
	if l.roundTrip == 0 || elapsed < l.roundTrip {
		l.roundTrip = elapsed
	}
	l.roundTrip += (elapsed - l.roundTrip) / 8
	_ = l.conn.SetReadDeadline(time.Time{}) // if it fails, so does the read
	l.watchPing()
}
