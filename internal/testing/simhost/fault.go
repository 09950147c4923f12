package simhost

import (
	"cmp"
	"context"
	"math/rand/v2"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/weir-lb/weir/internal/tick"
)

// Calls is a set of the kinds of calls that a Fault affects.
type Calls uint

// The kinds of calls. Dialing, lookups and HTTP requests consist of packets.
const (
	Send    Calls = 1 << iota // packets that leave the machine
	Receive                   // packets that arrive
	Listen
	Accept // of a TCP connection, which stays queued; only Err applies
	Dial   // before it sends a packet
	RunHook
	DiskRead // see host.DiskOp
	DiskWrite
	DiskChange

	Traffic = Send | Receive
)

// Fault makes calls of one machine fail, hang or be slow.
type Fault struct {
	Calls Calls

	// These fields restrict the fault, unless they are zero. Packets within the machine are affected only by a fault with a Port.
	Peer     *Machine // the other machine of a packet
	Protocol string   // "tcp", "udp" or "arp"
	Port     uint16   // that a packet is sent to, or that is dialed or listened on
	Path     string   // a prefix of the file or program

	Err   error
	Hang  bool          // a packet is dropped, and any other call waits for the repair
	Delay time.Duration // a write to a stream joins the data that is still under way, and arrives with it

	// These fields affect only UDP.
	Loss           float64       // the share of the packets that are dropped
	DuplicateAfter time.Duration // each packet arrives again that much later
}

// call describes one call or packet.
type call struct {
	kind     Calls
	peer     *Machine
	isLocal  bool
	protocol string
	port     uint16
	path     string
}

func (f *Fault) affects(c call) bool {
	switch {
	case f.Calls&c.kind == 0:
	case f.Peer != nil && f.Peer != c.peer:
	case f.Protocol != "" && f.Protocol != c.protocol:
	case f.Port != 0 && f.Port != c.port:
	case f.Port == 0 && c.isLocal:
	default:
		return strings.HasPrefix(c.path, f.Path)
	}
	return false
}

// effect is the sum of the faults that affect a call.
type effect struct {
	err            error
	hangs          bool
	delay          time.Duration
	duplicateAfter time.Duration
}

func (e effect) and(other effect) effect {
	return effect{
		err:            cmp.Or(e.err, other.err),
		hangs:          e.hangs || other.hangs,
		delay:          e.delay + other.delay,
		duplicateAfter: max(e.duplicateAfter, other.duplicateAfter),
	}
}

func (e effect) passes() bool { return e.err == nil && !e.hangs }

// faultList holds the faults of a machine.
type faultList struct {
	mu       sync.Mutex
	active   []*Fault
	repaired signal
}

// Inject adds a fault, and returns the function that removes it.
func (m *Machine) Inject(f Fault) (repair func()) {
	l := &m.faults
	l.mu.Lock()
	defer l.mu.Unlock()
	l.active = append(l.active, &f)
	return func() {
		l.mu.Lock()
		defer l.mu.Unlock()
		l.active = slices.DeleteFunc(l.active, func(other *Fault) bool { return other == &f })
		l.repaired.notify()
	}
}

func (l *faultList) effectOn(c call) (sum effect) {
	l.mu.Lock()
	defer l.mu.Unlock()
	for _, f := range l.active {
		if f.affects(c) {
			isLost := c.kind&Traffic != 0 && c.protocol == "udp" && rand.Float64() < f.Loss
			sum = sum.and(effect{err: f.Err, hangs: f.Hang || isLost, delay: f.Delay, duplicateAfter: f.DuplicateAfter})
		}
	}
	return sum
}

// apply waits for as long as the faults hold up a call. It returns their error, or the cause of ctx.
func (l *faultList) apply(ctx context.Context, c call) error {
	for ctx.Err() == nil {
		repaired, _ := l.repaired.next()
		e := l.effectOn(c)
		if !e.hangs && (e.delay == 0 || tick.Sleep(ctx, e.delay)) {
			return e.err
		}
		select {
		case <-repaired:
		case <-ctx.Done():
		}
	}
	return context.Cause(ctx)
}
