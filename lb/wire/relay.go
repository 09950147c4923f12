package wire

import (
	"errors"
	"runtime"
	"sync"
	"sync/atomic"
	"time"

	"github.com/weir-lb/weir/lb/epoll"
)

// Relays moves bytes between pairs of plain sockets, both ways, without a goroutine for any pair: an idle pair is a Relay, two
// descriptors, and nothing else.
type Relays struct {
	loops []*relayLoop
	next  atomic.Uint32
}

// relayLoop is one goroutine with the pairs that it serves.
type relayLoop struct {
	epoll *epoll.Instance
	buf   [relayPiece]byte // for what is in no pipe
	over  []*Relay         // that have ended since it was last told what is new

	mu    sync.Mutex
	pairs []*Relay // by both descriptors
}

// NewRelays starts as many goroutines as there are processors to use; Close ends them.
func NewRelays() (*Relays, error) {
	r := &Relays{}
	for range runtime.GOMAXPROCS(0) {
		instance, err := epoll.Open()
		if err != nil {
			return nil, errors.Join(err, r.Close())
		}
		l := &relayLoop{epoll: instance}
		r.loops = append(r.loops, l)
		go func() { _ = instance.Wait(l.serve) }() // until Close
	}
	return r, nil
}

// Close ends the goroutines. What is still relayed rests from then on.
func (r *Relays) Close() error {
	var errs []error
	for _, l := range r.loops {
		errs = append(errs, l.epoll.Close())
	}
	return errors.Join(errs...)
}

// Relay is a pair of sockets, Client and Server, between which bytes move until one of them ends or fails, or nothing has moved
// for Patience (0: for ever). What is exported below is set before Start, and the rest read after the end.
type Relay struct {
	Client, Server *Socket
	Patience       time.Duration
	HalfClose      bool   // the end of one side is passed on, and the other goes on
	Held           bool   // Server waits for a QuickAck, which it gets with its first bytes
	Ended          func() // is called once, on whatever goroutine, when both sockets are the caller's again

	Sent, Received int64 // bytes to the server and back
	FirstByte      int64 // Now when the server's first bytes came; 0: none did
	ClientFirst    bool  // the first bytes of all were the client's
	ServerFirst    bool  // they were the server's
	ByServer       bool  // its side ended or failed first
	Err            error // nil: a side has ended; ErrTimeout, or what failed

	loop  *relayLoop
	mu    sync.Mutex
	up    flow // to the server
	down  flow
	last  int64 // Now when something moved last
	timer *time.Timer
	done  bool
}

// Start begins to relay. On an error nothing has begun.
func (r *Relays) Start(x *Relay) error {
	x.loop = r.loops[int(r.next.Add(1))%len(r.loops)]
	client, err := x.Client.descriptor()
	if err != nil {
		return err
	}
	server, err := x.Server.descriptor()
	if err != nil {
		return err
	}
	x.up, x.down = flow{from: client, to: server, shuts: x.HalfClose}, flow{from: server, to: client, shuts: x.HalfClose}
	x.last = Now()
	x.mu.Lock()
	defer x.mu.Unlock()
	if err := x.loop.add(x); err != nil {
		return err
	}
	if x.Patience > 0 {
		x.timer = time.AfterFunc(x.Patience, x.expire)
	}
	return nil
}

// descriptor returns the socket's, which stays the same until it is closed.
func (s *Socket) descriptor() (int32, error) {
	if c, ok := s.conn.(interface{ Descriptor() int32 }); ok {
		return c.Descriptor(), nil
	}
	var found uintptr
	err := s.raw.Control(func(fd uintptr) { found = fd })
	return int32(found), err
}

const (
	relayEvents = epoll.Readable | epoll.HungUp | epoll.Edge
	roomEvents  = relayEvents | epoll.Writable // of a side that did not take all
)

func (l *relayLoop) add(x *Relay) error {
	l.mu.Lock()
	if most := int(max(x.up.from, x.down.from)); most >= len(l.pairs) {
		l.pairs = append(l.pairs, make([]*Relay, most+64)...)
	}
	l.pairs[x.up.from], l.pairs[x.down.from] = x, x
	l.mu.Unlock()
	err := l.epoll.Add(int(x.up.from), relayEvents)
	if err == nil {
		if err = l.epoll.Add(int(x.down.from), relayEvents); err != nil {
			_ = l.epoll.Remove(int(x.up.from)) // it was added just now
		}
	}
	if err != nil {
		l.forget(x)
	}
	return err
}

func (l *relayLoop) forget(x *Relay) {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.pairs[x.up.from], l.pairs[x.down.from] = nil, nil
}

// serve moves what can be moved for descriptors of which something is new.
func (l *relayLoop) serve(list []epoll.Event) {
	for _, e := range list {
		l.mu.Lock()
		x := l.pairs[e.Fd]
		l.mu.Unlock()
		if x != nil && x.move(e) {
			l.over = append(l.over, x)
		}
	}
	for i, x := range l.over { // closed one after the other they find the kernel's code for it in the cache
		x.Ended()
		l.over[i] = nil
	}
	l.over = l.over[:0]
}

// move moves what can be moved since something is new of one side.
func (x *Relay) move(e epoll.Event) (ended bool) {
	x.mu.Lock()
	if x.done {
		x.mu.Unlock()
		return false
	}
	sent, received := x.up.moved, x.down.moved
	err := x.turn(&x.up, e)
	x.ByServer = x.ByServer || x.up.refused
	if err == nil {
		err = x.turn(&x.down, e)
		x.ByServer = x.ByServer || !x.up.ended && (x.down.ended || err != nil && !x.down.refused)
	}
	if x.up.moved != sent || x.down.moved != received {
		x.last = Now()
		if sent+received == 0 {
			x.ClientFirst, x.ServerFirst = x.up.moved > 0, x.up.moved == 0
		}
		if x.Held && x.up.moved > 0 {
			x.Held = false
			x.Server.QuickAck()
		}
		if received == 0 && x.down.moved > 0 {
			x.FirstByte = x.last
		}
	}
	over := err != nil || x.up.ended && x.down.ended || (x.up.ended || x.down.ended) && !x.HalfClose
	return x.finish(over, err)
}

// turn lets a flow go on if what is new concerns it, and has the rest of what it can do told once more.
func (x *Relay) turn(f *flow, e epoll.Event) error {
	if f.from != e.Fd && !f.stalled() || f.ended {
		return nil
	}
	f.ending = f.ending || f.from == e.Fd && e.Events&^(epoll.Readable|epoll.Writable) != 0
	more, err := f.move(x.loop.buf[:])
	switch {
	case err != nil:
		return err
	case more:
		return x.loop.epoll.Again(int(f.from), roomEvents)
	case f.stalled():
		return x.loop.epoll.Again(int(f.to), roomEvents)
	}
	return nil
}

// finish ends the relay if it is over, and unlocks it.
func (x *Relay) finish(over bool, err error) (ended bool) {
	if !over || x.done {
		x.mu.Unlock()
		return false
	}
	x.done, x.Err = true, err
	x.Sent, x.Received = x.up.moved, x.down.moved
	if x.timer != nil {
		x.timer.Stop()
	}
	x.loop.forget(x)                  // closing the sockets ends their events
	x.up.pipe, x.down.pipe = nil, nil // with bytes in it the collector closes it
	x.mu.Unlock()
	return true
}

// expire runs when nothing may have moved for too long.
func (x *Relay) expire() {
	x.mu.Lock()
	left := x.Patience - time.Duration(Now()-x.last)
	if left > 0 && !x.done {
		x.timer.Reset(left)
	}
	if x.finish(left <= 0, ErrTimeout) {
		x.Ended()
	}
}
