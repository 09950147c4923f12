package wire

import (
	"errors"
	"io"
	"runtime"
	"sync"
	"sync/atomic"
	"syscall"
	"time"

	"github.com/weir-lb/weir/lb/epoll"
)

// Relays moves bytes between pairs of plain sockets, both ways, without copying them through the process and without a
// goroutine for any pair: an idle pair is a Relay, two descriptors, and nothing else.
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

// flow is one direction of a Relay.
type flow struct {
	from, to int32
	pipe     *pipe // while it holds bytes that to did not take
	bulk     bool  // much came at once
	moved    int64
	ending   bool // an event has told the end of from, or its failure: it is read up to there
	ended    bool // all that from has sent until its end has been passed on
	shuts    bool // the end is, too
	refused  bool // to has failed, not from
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
	// relayPiece is how much is copied through the process at once. A message below that takes two system calls, through a pipe
	// it would take three, each of which costs more; what fills it is the begin of something larger, which goes through one.
	relayPiece = 16 << 10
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

// relayTurns is how often a flow fills its pipe before other pairs have their turn.
const relayTurns = 16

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
	if f.from != e.Fd && f.pipe == nil || f.ended {
		return nil
	}
	f.ending = f.ending || f.from == e.Fd && e.Events&^(epoll.Readable|epoll.Writable) != 0
	more, err := f.move(x.loop.buf[:])
	switch {
	case err != nil:
		return err
	case more:
		return x.loop.epoll.Again(int(f.from), roomEvents)
	case f.pipe != nil:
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

// move moves what is there until one side has nothing, or takes nothing, which leaves a pipe; more tells that both could go on.
func (f *flow) move(buf []byte) (more bool, err error) {
	for range relayTurns {
		if f.pipe == nil && !f.bulk {
			n, err := f.copy(buf)
			if n == 0 {
				return false, f.stop(err)
			}
			if err != nil {
				return false, err
			}
			if f.pipe == nil && !f.bulk && !f.ending {
				return false, nil // what comes from now on will be told
			}
			if f.pipe == nil {
				continue
			}
		}
		if f.pipe == nil {
			if f.pipe, _ = pipes.Get().(*pipe); f.pipe == nil {
				return false, errNoPipe
			}
		}
		if f.pipe.held == 0 {
			n, err := splice(uintptr(f.from), uintptr(f.pipe.w), pipeSize)
			if n == 0 { // nothing, the end, or an error
				pipes.Put(f.pipe)
				f.pipe = nil
				return false, f.stop(err)
			}
			f.pipe.held, f.bulk = n, n >= len(buf)
		}
		if err := f.drain(); err != nil || f.pipe != nil {
			return false, err
		}
	}
	return true, nil
}

// copy moves what is there, up to a piece. What the other side does not take is in a pipe then.
func (f *flow) copy(piece []byte) (n int, err error) {
	n, err = ReadNow(uintptr(f.from), piece)
	if err != nil {
		return 0, err
	}
	f.bulk = n == len(piece)
	flags := uintptr(syscall.MSG_NOSIGNAL)
	if f.ending && !f.bulk {
		flags |= syscall.MSG_MORE // the end is passed on next, and leaves with these bytes
	}
	sent, err := writeNow(uintptr(f.to), piece[:n], flags)
	f.moved += int64(sent)
	if err != nil && err != syscall.EAGAIN {
		f.refused = true
		return n, err
	}
	if sent == n {
		return n, nil
	}
	if f.pipe, _ = pipes.Get().(*pipe); f.pipe == nil {
		return n, errNoPipe
	}
	f.pipe.held, err = syscall.Write(f.pipe.w, piece[sent:n]) // which it has room for
	return n, err
}

// drain empties the pipe and gives it back, unless the other side takes no more.
func (f *flow) drain() error {
	p, held := f.pipe, f.pipe.held
	p.drainTo(uintptr(f.to))
	f.moved += int64(held - p.held)
	if f.refused = p.err != nil; p.held > 0 {
		return p.err
	}
	pipes.Put(p)
	f.pipe = nil
	return nil
}

// stop tells what it means that a side has sent nothing. Its end is passed on.
func (f *flow) stop(err error) error {
	if err == syscall.EAGAIN {
		return nil
	}
	if f.ended = err == nil || err == io.EOF; !f.ended {
		return err
	}
	if f.shuts {
		_ = syscall.Shutdown(int(f.to), syscall.SHUT_WR) // fails only where to has gone, which its own flow finds
	}
	return nil
}

// errNoPipe says that the process has no descriptors left.
var errNoPipe = errors.New("no pipe could be opened")
