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
	HalfClose      bool    // the end of one side is passed on, and the other goes on
	Opener         *Opener // set before Connect; nil: bytes go ahead of those that are relayed
	Ended          func()  // is called once, on whatever goroutine, when both sockets are the caller's again

	Sent, Received int64 // bytes to the server and back
	FirstByte      int64 // Now when the server's first bytes came; 0: none did
	ByServer       bool  // its side ended or failed first
	Err            error // nil: a side has ended; ErrTimeout, or what failed

	loop  *relayLoop
	mu    sync.Mutex
	up    flow // to the server
	down  flow
	last  int64 // Now when something moved last
	timer *time.Timer
	runs  bool // from Start to the end

	connects bool      // the loop knows the server's socket by Connect
	news     sync.Cond // of that socket, before Start
	early    bool      // they told of bytes or an end
	held     bool      // it puts its acknowledgements off, see Opener
}

// Add gives a relay the goroutine that is to serve it. It comes before all else.
func (r *Relays) Add(x *Relay) {
	x.loop, x.news.L = r.loops[r.next.Add(1)%uint32(len(r.loops))], &x.mu
}

// Start begins to relay. On an error nothing has begun.
func (x *Relay) Start() (err error) {
	client, server := x.Client.fd, x.Server.fd
	x.mu.Lock()
	defer x.mu.Unlock()
	x.up, x.down = flow{from: client, to: server, shuts: x.HalfClose}, flow{from: server, to: client, shuts: x.HalfClose}
	if !x.connects {
		err = x.loop.add(x, server, relayEvents)
	} else if x.early {
		err = x.loop.epoll.Again(int(server), relayEvents)
	}
	if err == nil {
		err = x.loop.add(x, client, relayEvents)
	}
	if err != nil {
		x.loop.forget(x)
		return err
	}
	x.runs, x.connects, x.last = true, false, Now()
	x.alarm(x.Patience)
	return nil
}

// alarm has expire called after a time; 0: never.
func (x *Relay) alarm(after time.Duration) {
	switch {
	case after > 0 && x.timer == nil:
		x.timer = time.AfterFunc(after, x.expire)
	case after > 0:
		x.timer.Reset(after)
	case x.timer != nil:
		x.timer.Stop()
	}
}

const (
	relayEvents = epoll.Readable | epoll.Urgent | epoll.HungUp | epoll.Edge
	roomEvents  = relayEvents | epoll.Writable // of a side that did not take all
)

// add has a relay told of the events of one of its sockets.
func (l *relayLoop) add(x *Relay, fd int32, events uint32) error {
	l.mu.Lock()
	if int(fd) >= len(l.pairs) {
		l.pairs = append(l.pairs, make([]*Relay, fd+64)...)
	}
	l.pairs[fd] = x
	l.mu.Unlock()
	return l.epoll.Add(int(fd), events)
}

// forget ends that for both sockets, whose descriptors may be those of others by now. Closing them ends their events.
func (l *relayLoop) forget(x *Relay) {
	l.mu.Lock()
	defer l.mu.Unlock()
	for _, fd := range [...]int32{x.up.from, x.down.from} {
		if int(fd) < len(l.pairs) && l.pairs[fd] == x {
			l.pairs[fd] = nil
		}
	}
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
	if !x.runs {
		x.early = x.early || e.Events != epoll.Writable
		x.mu.Unlock()
		x.news.Signal()
		return false
	}
	sent, received := x.up.moved, x.down.moved
	err := x.turn(&x.up, &x.down, e)
	x.ByServer = x.ByServer || x.up.refused
	if err == nil {
		err = x.turn(&x.down, &x.up, e)
		x.ByServer = x.ByServer || !x.up.ended && (x.down.ended || err != nil && !x.down.refused)
	}
	if x.up.moved != sent || x.down.moved != received {
		x.last = Now()
		if sent+received == 0 && x.Opener != nil {
			x.Opener.learn(x.up.moved > 0)
		}
		if x.held && x.down.moved > 0 && !x.down.ended {
			x.held = false
			setQuickAck(x.down.from, 1)
		}
		if received == 0 && x.down.moved > 0 {
			x.FirstByte = x.last
		}
	}
	over := err != nil || x.up.ended && x.down.ended || (x.up.ended || x.down.ended) && !x.HalfClose
	return x.finish(over, err)
}

// turn lets a flow go on if what is new concerns it, and has the rest of what it can do told once more.
func (x *Relay) turn(f, back *flow, e epoll.Event) error {
	if f.from != e.Fd && !f.stalled() || f.ended {
		return nil
	}
	if f.from == e.Fd {
		f.ending = f.ending || e.Events&^(epoll.Readable|epoll.Writable|epoll.Urgent) != 0
		f.urgent = f.urgent || e.Events&epoll.Urgent != 0
	}
	more, err := f.move(x.loop.buf[:])
	switch {
	case f.refused && !back.ended:
		_, _ = back.move(x.loop.buf[:]) // who takes no more may have said why
		return err
	case err != nil:
		return err
	case more:
		return x.loop.epoll.Again(int(f.from), roomEvents)
	case f.stalled() && !f.awaitsRoom: // once: each time tells anew of the bytes that wait in to
		f.awaitsRoom = true
		return x.loop.epoll.Again(int(f.to), roomEvents)
	}
	return nil
}

// finish ends the relay if it is over, and unlocks it.
func (x *Relay) finish(over bool, err error) (ended bool) {
	if !over {
		x.mu.Unlock()
		return false
	}
	x.runs, x.Err = false, err
	x.Sent, x.Received = x.up.moved, x.down.moved
	x.alarm(0)
	x.loop.forget(x)
	x.up.pipe.free()
	x.down.pipe.free()
	x.mu.Unlock()
	return true
}

// expire runs when nothing may have moved for too long.
func (x *Relay) expire() {
	x.mu.Lock()
	if !x.runs || x.Patience <= 0 { // it is the time of Connect that has passed
		x.mu.Unlock()
		x.news.Signal()
		return
	}
	left := x.Patience - time.Duration(Now()-x.last)
	if left > 0 {
		x.timer.Reset(left)
	}
	if x.finish(left <= 0, ErrTimeout) {
		x.Ended()
	}
}
