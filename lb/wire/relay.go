package wire

import (
	"errors"
	"runtime"
	"sync"
	"sync/atomic"
	"time"

	"github.com/weir-lb/weir/lb/epoll"
)

// A RelayPool copies data in both directions between pairs of plain sockets without a goroutine per pair. An idle pair
// costs only its Relay and two descriptors.
type RelayPool struct {
	loops []*relayLoop
	next  atomic.Uint32
}

// relayLoop is one event loop goroutine and its relays.
type relayLoop struct {
	epoll    *epoll.Instance
	buf      [relayChunkSize]byte // buffer for user-space copies
	finished []*Relay             // relays that ended during the current batch of events

	mu     sync.Mutex
	relays []*Relay // indexed by both descriptors
}

// NewRelayPool starts GOMAXPROCS event loops. Close stops them.
func NewRelayPool() (*RelayPool, error) {
	r := &RelayPool{}
	for range runtime.GOMAXPROCS(0) {
		instance, err := epoll.Open()
		if err != nil {
			return nil, errors.Join(err, r.Close())
		}
		l := &relayLoop{epoll: instance}
		r.loops = append(r.loops, l)
		go func() { _ = instance.Wait(l.handleEvents) }() // until Close
	}
	return r, nil
}

// Close stops the event loops. Active relays make no further progress.
func (r *RelayPool) Close() error {
	var errs []error
	for _, l := range r.loops {
		errs = append(errs, l.epoll.Close())
	}
	return errors.Join(errs...)
}

// A Relay copies data between the Client and Server sockets until one closes or fails, or both are idle for IdleTimeout
// (0 means no timeout). Set the first group of fields before Start and read the second after the relay has ended.
type Relay struct {
	Client, Server *Socket
	IdleTimeout    time.Duration
	HalfClose      bool         // propagate EOF from one side and keep the other direction open
	FirstSender    *FirstSender // set before Connect; nil if other data precedes the relayed data
	OnDone         func()       // called once, on any goroutine, when the caller owns both sockets again

	Sent, Received int64 // bytes sent to and received from the server
	FirstByte      int64 // time (Now) of the server's first byte, or 0
	EndedByServer  bool  // the server closed or failed first
	Err            error // nil after EOF; otherwise ErrTimeout or the I/O error

	loop       *relayLoop
	mu         sync.Mutex
	up         flow // to the server
	down       flow
	lastActive int64 // time (Now) of the last transfer
	timer      *time.Timer
	running    bool // started and not yet ended

	connecting   bool      // Connect has registered the server socket with the loop
	connectEvent sync.Cond // signals events on that socket before Start
	earlyEvent   bool      // one of those events reported data or EOF
	delayedAck   bool      // delayed ACKs are on for that socket; see FirstSender
}

// Add assigns a relay to an event loop. It must be called before any method of the relay.
func (r *RelayPool) Add(x *Relay) {
	x.loop, x.connectEvent.L = r.loops[r.next.Add(1)%uint32(len(r.loops))], &x.mu
}

// Start starts relaying. If it returns an error, nothing was started.
func (x *Relay) Start() (err error) {
	client, server := x.Client.fd, x.Server.fd
	x.mu.Lock()
	defer x.mu.Unlock()
	x.up, x.down = flow{from: client, to: server, forwardEOF: x.HalfClose}, flow{from: server, to: client, forwardEOF: x.HalfClose}
	if !x.connecting {
		err = x.loop.add(x, server, relayEvents)
	} else if x.earlyEvent {
		err = x.loop.epoll.Modify(int(server), relayEvents)
	}
	if err == nil {
		err = x.loop.add(x, client, relayEvents)
	}
	if err != nil {
		x.loop.remove(x)
		return err
	}
	x.running, x.connecting, x.lastActive = true, false, Now()
	x.setTimer(x.IdleTimeout)
	return nil
}

// setTimer schedules checkTimeout, or cancels it if after is 0.
func (x *Relay) setTimer(after time.Duration) {
	switch {
	case after > 0 && x.timer == nil:
		x.timer = time.AfterFunc(after, x.checkTimeout)
	case after > 0:
		x.timer.Reset(after)
	case x.timer != nil:
		x.timer.Stop()
	}
}

const (
	relayEvents    = epoll.Readable | epoll.Urgent | epoll.PeerClosed | epoll.EdgeTriggered
	writableEvents = relayEvents | epoll.Writable // for a socket whose send buffer filled up
)

// add registers one of x's sockets with the loop.
func (l *relayLoop) add(x *Relay, fd int32, events uint32) error {
	l.mu.Lock()
	if int(fd) >= len(l.relays) {
		l.relays = append(l.relays, make([]*Relay, fd+64)...)
	}
	l.relays[fd] = x
	l.mu.Unlock()
	return l.epoll.Add(int(fd), events)
}

// remove unregisters both of x's sockets, unless their descriptors have been reused. Closing the sockets removes them
// from epoll.
func (l *relayLoop) remove(x *Relay) {
	l.mu.Lock()
	defer l.mu.Unlock()
	for _, fd := range [...]int32{x.up.from, x.down.from} {
		if int(fd) < len(l.relays) && l.relays[fd] == x {
			l.relays[fd] = nil
		}
	}
}

// handleEvents processes one batch of epoll events.
func (l *relayLoop) handleEvents(list []epoll.Event) {
	for _, e := range list {
		l.mu.Lock()
		x := l.relays[e.Fd]
		l.mu.Unlock()
		if x != nil && x.handleEvent(e) {
			l.finished = append(l.finished, x)
		}
	}
	for i, x := range l.finished { // closing them back to back keeps the kernel's close path in the CPU cache
		x.OnDone()
		l.finished[i] = nil
	}
	l.finished = l.finished[:0]
}

// handleEvent transfers whatever it can after an event on either socket.
func (x *Relay) handleEvent(e epoll.Event) (ended bool) {
	x.mu.Lock()
	if !x.running {
		x.earlyEvent = x.earlyEvent || e.Events != epoll.Writable
		x.mu.Unlock()
		x.connectEvent.Signal()
		return false
	}
	sent, received := x.up.transferred, x.down.transferred
	err := x.advanceFlow(&x.up, &x.down, e)
	x.EndedByServer = x.EndedByServer || x.up.writeFailed
	if err == nil {
		err = x.advanceFlow(&x.down, &x.up, e)
		x.EndedByServer = x.EndedByServer || !x.up.done && (x.down.done || err != nil && !x.down.writeFailed)
	}
	if x.up.transferred != sent || x.down.transferred != received {
		x.lastActive = Now()
		if sent+received == 0 && x.FirstSender != nil {
			x.FirstSender.record(x.up.transferred > 0)
		}
		if x.delayedAck && x.down.transferred > 0 && !x.down.done {
			x.delayedAck = false
			setQuickAck(x.down.from, 1)
		}
		if received == 0 && x.down.transferred > 0 {
			x.FirstByte = x.lastActive
		}
	}
	done := err != nil || x.up.done && x.down.done || (x.up.done || x.down.done) && !x.HalfClose
	return x.finishAndUnlock(done, err)
}

// advanceFlow runs f if the event affects it, and rearms epoll if work remains.
func (x *Relay) advanceFlow(f, back *flow, e epoll.Event) error {
	if f.from != e.Fd && !f.blocked() || f.done {
		return nil
	}
	if f.from == e.Fd {
		f.sawHangup = f.sawHangup || e.Events&^(epoll.Readable|epoll.Writable|epoll.Urgent) != 0
		f.urgent = f.urgent || e.Events&epoll.Urgent != 0
	}
	more, err := f.transfer(x.loop.buf[:])
	switch {
	case f.writeFailed && !back.done:
		_, _ = back.transfer(x.loop.buf[:]) // a peer that rejects writes may have sent an error message
		return err
	case err != nil:
		return err
	case more:
		return x.loop.epoll.Modify(int(f.from), writableEvents)
	case f.blocked() && !f.watchingWritable: // only once: each rearm reports the destination's unread input again
		f.watchingWritable = true
		return x.loop.epoll.Modify(int(f.to), writableEvents)
	}
	return nil
}

// finishAndUnlock ends the relay if done is set, and unlocks x.mu in either case.
func (x *Relay) finishAndUnlock(done bool, err error) (ended bool) {
	if !done {
		x.mu.Unlock()
		return false
	}
	x.running, x.Err = false, err
	x.Sent, x.Received = x.up.transferred, x.down.transferred
	x.setTimer(0)
	x.loop.remove(x)
	x.up.pipe.free()
	x.down.pipe.free()
	x.mu.Unlock()
	return true
}

// checkTimeout is the timer callback for the connect and idle timeouts.
func (x *Relay) checkTimeout() {
	x.mu.Lock()
	if !x.running || x.IdleTimeout <= 0 { // the connect timeout has expired
		x.mu.Unlock()
		x.connectEvent.Signal()
		return
	}
	left := x.IdleTimeout - time.Duration(Now()-x.lastActive)
	if left > 0 {
		x.timer.Reset(left)
	}
	if x.finishAndUnlock(left <= 0, ErrTimeout) {
		x.OnDone()
	}
}
