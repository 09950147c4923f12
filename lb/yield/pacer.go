package yield

import (
	"runtime"
	"sync"
	"sync/atomic"
	"time"

	"github.com/weir-lb/weir/internal/host"
)

const (
	// roundDuration is how long client work may begin after a probe was sent.
	roundDuration = 10 * time.Millisecond
	// A probe that returns more than maxOverrun after its round shows long computations, which the scheduler has preempted. More of them
	// would lengthen the run queue, so the next round is skipped. After maxSkippedRounds it is not, because other work may be the cause.
	maxOverrun       = 40 * time.Millisecond
	maxSkippedRounds = 8
)

// A Pacer keeps the scheduler's queues short, so that a cluster message is handled on time however busy the clients keep the process.
//
// Go has no priorities. A socket that becomes readable waits behind all others in the network poller, which hands out 128 at a time, and
// then behind all runnable goroutines. With thousands of busy clients, each wakeup takes seconds.
//
// Client work therefore runs in rounds. A round begins by sending a probe through both queues. If the probe has not returned after
// roundDuration, goroutines wait in Checkpoint instead of computing, which empties the queues in microseconds per goroutine. The probe then
// returns, and the next round admits them in the order of their arrival. An admitted goroutine holds nothing, so it may block at will.
//
// A Pacer is safe for concurrent use. A nil Pacer delays nothing.
type Pacer struct {
	started  time.Time
	roundEnd atomic.Int64 // in nanoseconds after started
	isBehind atomic.Bool  // goroutines were waiting when the last probe returned
	probe    *CPUSlots    // has one slot; releasing it sends the probe

	mu        sync.Mutex
	turn      sync.Cond
	nextRound sync.Cond // for goroutines that were admitted too late; they go first
	isProbing bool      // always true while goroutines wait
	isClosed  bool
	waiting   int
	admitted  int // goroutines that were signaled and have not left Checkpoint yet
	skipped   int // rounds in a row
}

// NewPacer returns a Pacer, which the caller must close. It uses no CPU time while it is idle.
func NewPacer(h host.Host) (*Pacer, error) {
	probe, err := newSlots(h, 1)
	if err != nil {
		return nil, err
	}
	probe.Acquire()
	p := &Pacer{started: time.Now(), probe: probe}
	p.turn.L = &p.mu
	p.nextRound.L = &p.mu
	go p.run()
	return p, nil
}

// Close admits all goroutines that wait.
func (p *Pacer) Close() error {
	if p == nil {
		return nil
	}
	p.mu.Lock()
	p.isClosed = true
	p.turn.Broadcast()
	p.nextRound.Broadcast()
	p.mu.Unlock()
	return p.probe.Close()
}

// Checkpoint waits while the process is behind with its network I/O. Client work calls it after it has waited for something, and between the
// steps of a long computation. The caller must hold no lock that other connections or the control plane need.
func (p *Pacer) Checkpoint() {
	if p != nil {
		p.awaitTurn()
	}
}

// IsBehind reports whether client work is queued in Checkpoint.
func (p *Pacer) IsBehind() bool { return p != nil && p.isBehind.Load() }

// overrun returns the time since the end of the last round. It is negative during a round.
func (p *Pacer) overrun() time.Duration {
	return time.Since(p.started) - time.Duration(p.roundEnd.Load())
}

func (p *Pacer) awaitTurn() {
	if p.overrun() < 0 {
		return
	}
	p.mu.Lock()
	defer p.mu.Unlock()
	switch {
	case p.isClosed || p.overrun() < 0:
	case !p.isProbing:
		p.beginRound()
	default:
		p.enqueue()
	}
}

// enqueue waits behind the other goroutines. p.mu must be held.
func (p *Pacer) enqueue() {
	p.waiting++
	p.turn.Wait()
	if p.overrun() >= 0 && !p.isClosed { // the goroutine before this one has used up the round
		p.nextRound.Wait()
	}
	p.admitted--
	if p.overrun() < 0 {
		p.admitNext()
	}
}

func (p *Pacer) beginRound() {
	p.roundEnd.Store(int64(time.Since(p.started) + roundDuration))
	p.isProbing = true
	p.skipped = 0
	p.probe.Release()
}

// admitNext wakes the goroutine that has waited longest. That one wakes the next when it runs, so a round admits as many as it has time for.
func (p *Pacer) admitNext() {
	if p.waiting > 0 {
		p.waiting--
		p.admitted++
		p.turn.Signal()
	}
}

func (p *Pacer) run() {
	for range p.probe.freeSlots {
		runtime.Gosched() // the poller and the scheduler may each have let the probe overtake a few goroutines
		p.onProbeReturned()
	}
}

func (p *Pacer) onProbeReturned() {
	p.mu.Lock()
	defer p.mu.Unlock()
	p.isBehind.Store(p.waiting+p.admitted > 0)
	switch {
	case !p.isBehind.Load() || p.isClosed:
		p.isProbing = false
	case p.overrun() > maxOverrun && p.skipped < maxSkippedRounds:
		p.skipped++
		p.roundEnd.Store(int64(time.Since(p.started)))
		p.probe.Release()
	default:
		p.beginRound()
		p.nextRound.Broadcast()
		for range runtime.GOMAXPROCS(0) - p.admitted {
			p.admitNext()
		}
	}
}
