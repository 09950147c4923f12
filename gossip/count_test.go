package gossip

import (
	"context"
	"net"
	"reflect"
	"slices"
	"sync"
	"sync/atomic"
	"testing"
	"time"
)

// Counts are delivered once. Those that expire or overflow the queue are dropped without affecting other messages.
func TestSendCounts(t *testing.T) {
	t.Parallel()
	var mu sync.Mutex
	var got []RateLimitCount
	a := startNode(t, 0, nil)
	b := startNode(t, 1, func(o *Options) {
		o.OnRateLimitCounts = func(zone string, list []RateLimitCount, _ time.Duration) {
			mu.Lock()
			defer mu.Unlock()
			if zone == "one" {
				got = append(got, list...)
			}
		}
	})
	if n, err := a.Join(t.Context(), []string{b.Addr()}); n != 1 || err != nil {
		t.Fatal(n, err)
	}
	var want []RateLimitCount
	for i := range 5000 {
		want = append(want, RateLimitCount{Key: [16]byte{byte(i), byte(i >> 8)}, N: uint32(1) << (i % 32)})
	}
	a.SendRateLimitCounts([]string{idOf(0), idOf(1), idOf(9)}, "one", want)
	eventually(t, "counts come", func() bool { mu.Lock(); defer mu.Unlock(); return slices.Equal(got, want) })
}

// Many count messages cause few acks, which still arrive before the sender's queue fills.
func TestCountAcksAreBatched(t *testing.T) {
	inFakeTime(t, func(t *testing.T) {
		const messages = 200
		var received, reads atomic.Int64
		s := newSimulation(t, 2)
		defer s.closeAll()
		s.change = func(o *Options) {
			o.Stream = countingStream{o.Stream, &reads}
			o.OnRateLimitCounts = func(string, []RateLimitCount, time.Duration) { received.Add(1) }
		}
		a := s.startNode(0, 1)
		b := s.startNode(1, 1)
		if n, err := a.Join(t.Context(), []string{b.addr}); n != 1 || err != nil {
			t.Fatal(n, err)
		}
		for i := range int64(messages) {
			a.SendRateLimitCounts([]string{idOf(1)}, "one", make([]RateLimitCount, 100))
			s.await("the counts arrive", time.Second, func(*simNode) bool { return received.Load() > i })
		}
		to := a.senderFor(b.selfID)
		s.await("all messages are acknowledged", time.Minute, func(*simNode) bool { return !to.queue.hasUnacked() })
		if got := reads.Load(); got > messages/5 {
			t.Errorf("%d reads for %d messages, want at most %d", got, messages, messages/5)
		}
	})
}

// countingStream counts the reads on dialed connections.
type countingStream struct {
	StreamLayer
	reads *atomic.Int64
}

func (s countingStream) Dial(ctx context.Context, addr string) (net.Conn, error) {
	conn, err := s.StreamLayer.Dial(ctx, addr)
	return countingConn{conn, s.reads}, err
}

type countingConn struct {
	net.Conn
	reads *atomic.Int64
}

func (c countingConn) Read(b []byte) (int, error) {
	c.reads.Add(1)
	return c.Conn.Read(b)
}

func TestExpiredCountsAreDropped(t *testing.T) {
	t.Parallel()
	var q sendQueue
	now := time.Now()
	session := queuedMessage{payload: []byte("s"), numSessions: 1}
	late := queuedMessage{payload: []byte("late"), expires: now.Add(-time.Second)}
	fresh := queuedMessage{payload: []byte("f"), expires: now.Add(time.Hour)}
	if !q.enqueue([]queuedMessage{session, late, fresh}, 6) || q.enqueue([]queuedMessage{fresh}, 6) || !q.enqueue([]queuedMessage{session}, maxSendQueueBytes) {
		t.Error("the reserved queue capacity is not available")
	}
	q.nextFrames()
	q.resumeAfterReconnect(0)
	var left []uint64
	for _, m := range q.messages {
		left = append(left, m.seq)
	}
	if !slices.Equal(left, []uint64{1, 3, 4}) || q.payloadBytes != 3 || q.pendingSessionsLocked() != 2 {
		t.Errorf("queued messages %v, %d bytes; want [1 3 4], 3", left, q.payloadBytes)
	}
}

// FuzzCounts checks that decoding is safe on any input, and that accepted input round-trips.
func FuzzCounts(f *testing.F) {
	f.Add(encodeRateLimitCounts("one", []RateLimitCount{{[16]byte{1}, 1}, {[16]byte{2}, 1 << 31}}))
	f.Add([]byte{})
	f.Fuzz(func(t *testing.T, body []byte) {
		zone, list, err := decodeRateLimitCounts(body)
		if err != nil {
			return
		}
		if again, same, err := decodeRateLimitCounts(encodeRateLimitCounts(zone, list)); err != nil || again != zone || !reflect.DeepEqual(same, list) {
			t.Errorf("%v: %q %v became %q %v", err, zone, list, again, same)
		}
	})
}
