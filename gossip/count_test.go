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
	var got []Count
	a := startNode(t, 0, nil)
	b := startNode(t, 1, func(o *Options) {
		o.OnCounts = func(zone string, list []Count, _ time.Duration) {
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
	var want []Count
	for i := range 5000 {
		want = append(want, Count{Key: [16]byte{byte(i), byte(i >> 8)}, N: uint32(1) << (i % 32)})
	}
	a.SendCounts([]string{idOf(0), idOf(1), idOf(9)}, "one", want)
	eventually(t, "counts come", func() bool { mu.Lock(); defer mu.Unlock(); return slices.Equal(got, want) })
}

// Many count messages cause few acks, which still arrive before the sender's queue fills.
func TestCountAcksAreBatched(t *testing.T) {
	t.Parallel()
	const messages = 200
	var heard, answers atomic.Int64
	a := startNode(t, 0, func(o *Options) { o.Stream = countingStream{o.Stream, &answers} })
	b := startNode(t, 1, func(o *Options) { o.OnCounts = func(string, []Count, time.Duration) { heard.Add(1) } })
	if n, err := a.Join(t.Context(), []string{b.Addr()}); n != 1 || err != nil {
		t.Fatal(n, err)
	}
	list := make([]Count, 100)
	for i := range int64(messages) {
		a.SendCounts([]string{idOf(1)}, "one", list)
		eventually(t, "counts come", func() bool { return heard.Load() > i })
	}
	a.mu.Lock()
	to := a.senders[a.members.others()[0]]
	a.mu.Unlock()
	eventually(t, "all is acknowledged", func() bool { return !to.queue.hasUnacked() })
	if got := answers.Load(); got > messages/5 {
		t.Errorf("%d messages are answered %d times", messages, got)
	}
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
	session, late, fresh := message{payload: []byte("s"), numSessions: 1}, message{payload: []byte("late"), expires: now.Add(-time.Second)}, message{payload: []byte("f"), expires: now.Add(time.Hour)}
	if !q.enqueue([]message{session, late, fresh}, 6) || q.enqueue([]message{fresh}, 6) || !q.enqueue([]message{session}, maxQueueBytes) {
		t.Error("the room is not kept")
	}
	q.nextFrames()
	q.resume(0)
	var left []uint64
	for _, m := range q.messages {
		left = append(left, m.seq)
	}
	if !slices.Equal(left, []uint64{1, 3, 4}) || q.bytes != 3 || q.pendingSessionsLocked() != 2 {
		t.Errorf("messages %v wait, of %d bytes", left, q.bytes)
	}
}

// FuzzCounts checks that decoding is safe on any input, and that accepted input round-trips.
func FuzzCounts(f *testing.F) {
	f.Add(encodeCounts("one", []Count{{[16]byte{1}, 1}, {[16]byte{2}, 1 << 31}}))
	f.Add([]byte{})
	f.Fuzz(func(t *testing.T, body []byte) {
		zone, list, err := decodeCounts(body)
		if err != nil {
			return
		}
		if again, same, err := decodeCounts(encodeCounts(zone, list)); err != nil || again != zone || !reflect.DeepEqual(same, list) {
			t.Errorf("%v: %q %v became %q %v", err, zone, list, again, same)
		}
	})
}
