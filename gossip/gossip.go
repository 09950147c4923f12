package gossip

import (
	"context"
	"fmt"
	"log"
	"net"
	"strconv"
	"sync"
	"sync/atomic"
	"time"

	"github.com/hashicorp/memberlist"
)

// Gossip is this node's gossip endpoint. It is safe for concurrent use.
type Gossip struct {
	o          Options
	self       nodeID
	addr       string
	opened     time.Time
	list       *memberlist.Memberlist
	keys       *memberlist.Keyring
	members    *memberList
	table      *table
	broadcasts *broadcastQueue // records to send in packets
	counts     *counters
	logger     *logger
	received   *receiveTracker
	dispatcher *dispatcher

	meta           atomic.Pointer[Meta]
	applied        atomic.Uint64
	load           atomic.Uint32
	lastInSync     atomic.Int64 // when a sync last found no difference, in Unix nanoseconds
	lastAck        atomic.Int64 // when the last ping ack with a hash arrived, in Unix nanoseconds
	lastMemberSync atomic.Int64 // when member lists were last exchanged, in Unix nanoseconds

	inbox         chan []byte   // received packets waiting to be merged
	wakeBroadcast chan struct{} // signals records to broadcast immediately
	wakePush      chan struct{} // signals records to push by stream

	mu           sync.Mutex
	senders      map[nodeID]*sender
	streams      map[*stream]bool
	pendingPulls map[nodeID]pendingPull
	ctx          context.Context
	cancel       context.CancelFunc
	running      sync.WaitGroup
}

const inboxSize = 4096

// Open starts listening. The node is the only member until it joins others.
func Open(o Options) (*Gossip, error) {
	if err := o.validate(); err != nil {
		return nil, err
	}
	self, err := parseID(o.ID)
	if err != nil {
		return nil, fmt.Errorf("gossip: %w", err)
	}
	keys, err := memberlist.NewKeyring(o.Keys, o.Keys[0])
	if err != nil {
		return nil, fmt.Errorf("gossip: %w", err)
	}
	counts := &counters{}
	g := &Gossip{
		o: o, self: self, keys: keys, counts: counts, opened: time.Now(),
		members:    &memberList{self: self, members: map[nodeID]*Member{}},
		table:      newTable(self, o.Meta.Boot),
		logger:     newLogger(o.Log, counts),
		received:   &receiveTracker{last: map[nodeID]version{}},
		dispatcher: newDispatcher(), broadcasts: &broadcastQueue{nodes: 1},
		inbox: make(chan []byte, inboxSize), wakeBroadcast: make(chan struct{}, 1), wakePush: make(chan struct{}, 1),
		senders: map[nodeID]*sender{}, streams: map[*stream]bool{}, pendingPulls: map[nodeID]pendingPull{},
	}
	g.meta.Store(&o.Meta)
	g.ctx, g.cancel = context.WithCancel(context.Background())
	if err := g.openMembership(); err != nil {
		g.cancel()
		return nil, err
	}
	n := g.list.LocalNode()
	g.addr = net.JoinHostPort(n.Addr.String(), strconv.Itoa(int(n.Port)))
	g.start()
	return g, nil
}

func (g *Gossip) openMembership() error {
	c := g.o.memberlistConfig()
	c.Logger = log.New(g.logger, "", 0)
	c.Keyring = g.keys
	d := delegate{g}
	c.Delegate, c.Events, c.Alive, c.Ping, c.Conflict = d, d, d, d, d
	t, err := g.o.transport(c)
	if err != nil {
		return err
	}
	b := g.limitTransport(t)
	c.Transport = b
	if g.list, err = memberlist.Create(c); err != nil {
		b.Shutdown()
		return fmt.Errorf("gossip: %w", err)
	}
	return nil
}

func (g *Gossip) start() {
	loops := []func(){g.receiveLoop, g.broadcastLoop, g.pushLoop, g.maintenanceLoop, g.dispatchLoop, g.reconnectLoop}
	if g.o.Stream != nil {
		loops = append(loops, g.acceptLoop)
	}
	for _, loop := range loops {
		g.spawn(loop)
	}
}

// spawn runs f in a goroutine that Close waits for. After Close it does nothing and returns false.
func (g *Gossip) spawn(f func()) bool {
	g.mu.Lock()
	defer g.mu.Unlock()
	if g.ctx.Err() != nil {
		return false
	}
	g.running.Go(f)
	return true
}

// Addr returns the address of this node's membership port.
func (g *Gossip) Addr() string { return g.addr }

// Members returns all known nodes sorted by ID, including this node and dead ones.
func (g *Gossip) Members() []Member { return g.members.all() }

// Stats returns the current counters.
func (g *Gossip) Stats() Stats {
	s := g.counts.stats()
	g.mu.Lock()
	defer g.mu.Unlock()
	for _, c := range g.senders {
		s.SessionWait += c.queue.pendingSessions()
	}
	return s
}

// SetMeta updates this node's metadata and waits up to timeout for it to be broadcast. Boot keeps the value given to
// Open.
func (g *Gossip) SetMeta(m Meta, timeout time.Duration) {
	m.Boot = g.o.Meta.Boot
	if old := g.meta.Swap(&m); *old == m {
		return
	}
	// An error only means that the broadcast timed out; the update stays queued.
	if err := g.list.UpdateNode(max(timeout, 1)); err != nil && timeout > 0 {
		g.logger.logLimited("info", "meta", "gossip: "+err.Error())
	}
}

// SetApplied publishes this node's applied Raft index, within a second.
func (g *Gossip) SetApplied(index uint64) { g.applied.Store(index) }

// SetLoad publishes this node's load. Members learn it with their next ping, which comes sooner in a smaller cluster.
func (g *Gossip) SetLoad(load uint16) { g.load.Store(uint32(load)) }

// InstallKey adds a 32-byte key for decryption. It is idempotent.
func (g *Gossip) InstallKey(key []byte) error {
	if len(key) != keySize {
		return fmt.Errorf("gossip: a key has %d bytes, not %d", len(key), keySize)
	}
	return g.keys.AddKey(key)
}

// UseKey makes an installed key the encryption key. The other keys still decrypt.
func (g *Gossip) UseKey(key []byte) error { return g.keys.UseKey(key) }

// RemoveKey removes a key. The current encryption key cannot be removed.
func (g *Gossip) RemoveKey(key []byte) error { return g.keys.RemoveKey(key) }

// Leave announces a graceful departure, so that the others need not detect a failure. It waits up to timeout for one
// member to be notified. Call Close afterwards.
func (g *Gossip) Leave(timeout time.Duration) error {
	if g.ctx.Err() != nil { // memberlist would panic
		return fmt.Errorf("gossip: closed before it left: %w", net.ErrClosed)
	}
	if err := g.list.Leave(timeout); err != nil {
		return fmt.Errorf("gossip: %w", err)
	}
	return nil
}

// Close shuts down immediately. Unless Leave was called first, the others see this node as failed.
func (g *Gossip) Close() error {
	g.mu.Lock()
	g.cancel()
	g.mu.Unlock()
	err := g.list.Shutdown()
	if g.o.Stream != nil {
		g.o.Stream.Close()
	}
	g.mu.Lock()
	for t := range g.streams {
		t.conn.Close()
	}
	g.mu.Unlock()
	g.running.Wait()
	return err
}
