package wire

import (
	"errors"
	"math"
	"runtime"
	"sync"
	"sync/atomic"
	"time"

	"github.com/weir-lb/weir/internal/host"
	"github.com/weir-lb/weir/internal/task"
	"github.com/weir-lb/weir/lb/epoll"
)

// A RelayPool copies data in both directions between pairs of sockets without a goroutine per pair. An idle pair
// costs only its Relay and two descriptors.
type RelayPool struct {
	loops    []*relayLoop
	nextLoop atomic.Uint32
}

// relayLoop is one event loop goroutine and its relays.
type relayLoop struct {
	epoll          *epoll.Instance
	tasks          *task.Supervisor
	buf            [relayChunkSize]byte // buffer for user-space copies
	finishedRelays []*Relay             // relays that ended during the current batch of events

	mu         sync.Mutex
	relaysByFD []*Relay // each relay is stored under both of its descriptors
}

// relayTaskName identifies the event loops to the supervisor. A panic ends only the relay that caused it.
const relayTaskName = "TCP relay"

// NewRelayPool starts GOMAXPROCS event loops. Close stops them.
func NewRelayPool(h host.Host, tasks *task.Supervisor) (*RelayPool, error) {
	r := &RelayPool{}
	for range runtime.GOMAXPROCS(0) {
		instance, err := epoll.Open(h)
		if err != nil {
			return nil, errors.Join(err, r.Close())
		}
		l := &relayLoop{epoll: instance, tasks: tasks}
		r.loops = append(r.loops, l)
		go tasks.Loop(nil, relayTaskName, func() { _ = instance.Wait(l.handleEvents) }) // Wait returns when the pool is closed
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
// (0 means no timeout). Set the fields Client through OnDone before Start, and read BytesToServer through Err after the
// relay has ended. A side that may have TLS must be set with SetClient or SetServer.
type Relay struct {
	Client, Server       *Socket
	IdleTimeout          time.Duration
	AllowHalfClose       bool // propagate EOF from one side and keep the other direction open
	EnforceWriteTimeouts bool // end the relay if a write blocks for longer than that socket's write timeout
	CarriesTLS           bool // the server's first bytes are its part of a TLS handshake; the relay also detects that itself
	// DetectsResets keeps a failure apart from EOF: it is not passed on as a FIN, and it ends a half-closed relay also if it occurs on
	// the side that has sent EOF.
	DetectsResets bool
	// HalfClosedTimeout, if not 0, is a further idle timeout for a half-closed relay.
	HalfClosedTimeout time.Duration
	OnDone            func() // called once, on any goroutine, when the relay has ended and no longer uses the sockets

	BytesToServer, BytesFromServer int64
	FirstServerByteAt              int64 // when the server's first byte arrived, as returned by Now, or 0
	EndedByServer                  bool  // the server closed or failed first
	ErrAtServer                    bool  // Err concerns the server's socket, and not the client's; also set for an idle timeout
	TimedOutIdle                   bool  // Err is ErrTimeout, and no data was waiting
	ClientSentEOF, ServerSentEOF   bool
	Err                            error // nil after EOF; otherwise ErrTimeout or the I/O error

	loop            *relayLoop
	mu              sync.Mutex
	toServer        relayDirection
	toClient        relayDirection
	lastTransferAt  int64 // when data was last transferred, as returned by Now
	timer           *time.Timer
	running         bool  // started and not yet ended
	waitsForClient  bool  // the client's WaitMeter counts the relay as waiting
	handshakeWrites uint8 // see acknowledgeRelayedHandshake

	connecting                bool      // Relay.Connect has registered the server socket with the event loop
	serverReadableBeforeStart bool      // the server socket reported data or EOF before Start
	connectCond               sync.Cond // wakes Relay.Connect on an event from the server socket
}

// Add assigns a relay to an event loop. It must be called before any method of the relay.
func (r *RelayPool) Add(x *Relay) {
	x.loop = r.loops[r.nextLoop.Add(1)%uint32(len(r.loops))]
	x.connectCond.L = &x.mu
}

// SetClient sets Client to the socket of s, and makes the relay use the TLS connection of s, if any. received is data that has
// already been read from s. It is copied, and forwarded first.
func (x *Relay) SetClient(s *Stream, received []byte) {
	x.Client = &s.Socket
	x.toServer.setSource(s, received)
}

// SetServer is like SetClient for Server.
func (x *Relay) SetServer(s *Stream, received []byte) {
	x.Server = &s.Socket
	x.toClient.setSource(s, received)
}

// Start starts relaying. If it returns an error, nothing was started.
func (x *Relay) Start() (err error) {
	client := x.Client.fd
	server := x.Server.fd
	x.mu.Lock()
	defer x.mu.Unlock()
	x.toServer.srcFD = client
	x.toServer.dstFD = server
	x.toClient.srcFD = server
	x.toClient.dstFD = client
	x.toServer.dstTLS = x.toClient.srcTLS
	x.toClient.dstTLS = x.toServer.srcTLS
	if !x.connecting {
		err = x.loop.add(x, server, x.toServer.initialDstEvents())
	} else if x.serverReadableBeforeStart || x.toServer.hasBufferedData() {
		err = x.loop.epoll.Modify(int(server), x.toServer.initialDstEvents())
	}
	if err == nil {
		err = x.loop.add(x, client, x.toClient.initialDstEvents())
	}
	if err != nil {
		x.loop.remove(x)
		return err
	}
	x.running = true
	x.connecting = false
	x.lastTransferAt = Now()
	for _, f := range [...]*relayDirection{&x.toServer, &x.toClient} {
		f.forwardEOF = x.AllowHalfClose
		f.forwardsOnlyEOF = x.DetectsResets
		f.writeBlockedSince = x.lastTransferAt
		f.srcTLS.setRelayed(true)
	}
	if left := x.timeLeft(x.lastTransferAt); left != noTimeout {
		x.setTimer(left)
	} else {
		x.setTimer(0) // cancel the connect timeout
	}
	return nil
}

const noTimeout = time.Duration(math.MaxInt64)

// timeLeft returns the time until the earliest moment at which a timeout can expire, or noTimeout.
func (x *Relay) timeLeft(now int64) time.Duration {
	left := noTimeout
	if x.IdleTimeout > 0 {
		left = x.IdleTimeout - time.Duration(now-x.lastTransferAt)
	}
	if x.HalfClosedTimeout > 0 && x.isHalfClosed() {
		left = min(left, x.halfClosedTimeLeft(now))
	}
	if x.EnforceWriteTimeouts {
		left = min(left, x.toServer.writeTimeLeft(now, x.Server.writeTimeout), x.toClient.writeTimeLeft(now, x.Client.writeTimeout))
	}
	return min(left, x.toClient.webSocket.closeTimeLeft(now))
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
	relayEpollEvents             = epoll.Readable | epoll.Urgent | epoll.PeerClosed | epoll.EdgeTriggered
	relayEpollEventsWithWritable = relayEpollEvents | epoll.Writable // used for a socket whose send buffer filled up
)

func (l *relayLoop) add(x *Relay, fd int32, events uint32) error {
	l.mu.Lock()
	if int(fd) >= len(l.relaysByFD) {
		l.relaysByFD = append(l.relaysByFD, make([]*Relay, fd+64)...)
	}
	l.relaysByFD[fd] = x
	l.mu.Unlock()
	return l.epoll.Add(int(fd), events)
}

// remove unregisters both of x's sockets, unless their descriptors have been reused. Closing the sockets removes them
// from epoll.
func (l *relayLoop) remove(x *Relay) {
	l.mu.Lock()
	defer l.mu.Unlock()
	for _, fd := range [...]int32{x.toServer.srcFD, x.toClient.srcFD} {
		if int(fd) < len(l.relaysByFD) && l.relaysByFD[fd] == x {
			l.relaysByFD[fd] = nil
		}
	}
}

// handleEvents processes one batch of epoll events.
func (l *relayLoop) handleEvents(list []epoll.Event) {
	for _, e := range list {
		l.mu.Lock()
		x := l.relaysByFD[e.Fd]
		l.mu.Unlock()
		if x != nil && x.handleEvent(e) {
			l.finishedRelays = append(l.finishedRelays, x)
		}
	}
	for i, x := range l.finishedRelays { // closing the relays back to back keeps the kernel's close path in the CPU cache
		l.tasks.Do(relayTaskName, x.OnDone)
		l.finishedRelays[i] = nil
	}
	l.finishedRelays = l.finishedRelays[:0]
}

// handleEvent transfers whatever it can after an event on either socket.
func (x *Relay) handleEvent(e epoll.Event) (ended bool) {
	x.mu.Lock()
	if !x.running {
		x.serverReadableBeforeStart = x.serverReadableBeforeStart || e.Events != epoll.Writable
		x.mu.Unlock()
		x.connectCond.Signal()
		return false
	}
	wasHalfClosed := x.isHalfClosed()
	err := x.loop.tasks.Run(relayTaskName, func() error { return x.runBothDirections(e) })
	x.startCloseTimeout()
	if err == nil && x.AllowHalfClose && x.isHalfClosed() {
		err = x.watchHalfClosed(e, !wasHalfClosed)
	}
	bothEnded := x.toServer.reachedEOF && x.toClient.reachedEOF
	eitherEnded := x.toServer.reachedEOF || x.toClient.reachedEOF
	done := err != nil || bothEnded || (eitherEnded && !x.AllowHalfClose)
	return x.finishAndUnlock(done, err)
}

// runBothDirections transfers data after an event, and updates the counters. x.mu must be held.
func (x *Relay) runBothDirections(e epoll.Event) error {
	sent := x.toServer.bytesTransferred
	received := x.toClient.bytesTransferred
	err := x.runDirection(&x.toServer, &x.toClient, e)
	x.EndedByServer = x.EndedByServer || x.toServer.writeFailed
	x.ErrAtServer = x.toServer.writeFailed
	if err == nil {
		err = x.runDirection(&x.toClient, &x.toServer, e)
		x.ErrAtServer = err != nil && !x.toClient.writeFailed
		x.EndedByServer = x.EndedByServer || (!x.toServer.reachedEOF && (x.toClient.reachedEOF || (err != nil && !x.toClient.writeFailed)))
	}
	if x.toServer.bytesTransferred != sent || x.toClient.bytesTransferred != received {
		x.lastTransferAt = Now()
		if received == 0 && x.toClient.bytesTransferred > 0 {
			x.FirstServerByteAt = x.lastTransferAt
		}
	}
	if x.toClient.bytesTransferred != received {
		x.acknowledgeRelayedHandshake()
	}
	x.meterClient(x.toClient.isWriteBlocked(), x.toClient.bytesTransferred-received)
	return err
}

// meterClient records in the client's WaitMeter that it has accepted n bytes, and whether more are waiting for it, as a
// blocking write does. x.mu must be held.
func (x *Relay) meterClient(blocked bool, n int64) {
	if x.waitsForClient && (n > 0 || !blocked) {
		x.waitsForClient = false
		x.Client.endWriteWait(int(n))
	}
	if blocked && !x.waitsForClient {
		x.waitsForClient = true
		x.Client.beginWriteWait()
	}
}

// runDirection transfers data in direction f if the event affects it, and rearms epoll if work remains. back is the
// opposite direction.
func (x *Relay) runDirection(f, back *relayDirection, e epoll.Event) error {
	if (f.srcFD != e.Fd && !f.hasBufferedData()) || f.reachedEOF {
		return nil
	}
	if f.srcFD == e.Fd {
		f.sawHangup = f.sawHangup || e.Events&^(epoll.Readable|epoll.Writable|epoll.Urgent) != 0
		f.sawUrgentData = f.sawUrgentData || e.Events&epoll.Urgent != 0
	}
	wasBlocked := f.isWriteBlocked()
	before := f.bytesTransferred
	more, err := f.transfer(x.loop.buf[:])
	if f.isWriteBlocked() && (!wasBlocked || f.bytesTransferred != before) {
		f.writeBlockedSince = Now()
	}
	switch {
	case f.writeFailed && !back.reachedEOF:
		_, _ = back.transfer(x.loop.buf[:]) // the side that rejected the write may have sent a last message, such as an error response; forward it
		return err
	case err != nil:
		return err
	case more && f.hasBufferedData():
		return errors.Join(x.rearm(f.srcFD), x.rearm(f.dstFD))
	case more:
		return x.rearm(f.srcFD)
	case f.isWriteBlocked() && !f.watchingWritable:
		// Register for EPOLLOUT only once, because each epoll Modify call would trigger another event if the destination
		// has unread input.
		f.watchingWritable = true
		return x.rearm(f.dstFD)
	}
	return nil
}

// rearm asks for an event as soon as fd is readable or writable.
func (x *Relay) rearm(fd int32) error {
	return x.loop.epoll.Modify(int(fd), relayEpollEventsWithWritable)
}

// finishAndUnlock ends the relay if done is set, and unlocks x.mu in either case.
func (x *Relay) finishAndUnlock(done bool, err error) (ended bool) {
	if !done {
		x.mu.Unlock()
		return false
	}
	x.running = false
	x.Err = err
	if x.toClient.webSocket.hasSentClose() { // it no longer matters how the peers end their connections
		x.Err = nil
		x.ErrAtServer = false
		x.TimedOutIdle = false
	}
	x.ClientSentEOF = x.toServer.reachedEOF
	x.ServerSentEOF = x.toClient.reachedEOF
	x.BytesToServer = x.toServer.bytesTransferred
	x.BytesFromServer = x.toClient.bytesTransferred
	x.meterClient(false, 0)
	x.setTimer(0)
	x.loop.remove(x)
	x.toServer.pipe.free()
	x.toClient.pipe.free()
	x.toServer.srcTLS.setRelayed(false)
	x.toClient.srcTLS.setRelayed(false)
	x.mu.Unlock()
	return true
}

// checkTimeout is the timer callback for all timeouts.
func (x *Relay) checkTimeout() {
	x.mu.Lock()
	left := noTimeout
	if x.running {
		left = x.timeLeft(Now())
	}
	if left == noTimeout { // no relay timeout applies, so this timer was the connect timeout; wake Relay.Connect
		x.mu.Unlock()
		x.connectCond.Signal()
		return
	}
	if left > 0 {
		x.timer.Reset(left)
	} else {
		x.ErrAtServer = !x.toClient.isWriteBlocked()
		x.TimedOutIdle = !x.isWriteBlocked()
	}
	tasks := x.loop.tasks
	if x.finishAndUnlock(left <= 0, ErrTimeout) {
		tasks.Do(relayTaskName, x.OnDone)
	}
}
