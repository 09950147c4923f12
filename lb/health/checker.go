package health

import (
	"context"
	"slices"
	"sync"
	"time"

	"github.com/weir-lb/weir/config"
	"github.com/weir-lb/weir/lb/errorlog"
	"github.com/weir-lb/weir/lb/upstream"
)

// Prober probes peers. It must be safe for concurrent use.
type Prober interface {
	// Probe runs one probe and returns its result. It returns early if ctx is done.
	Probe(ctx context.Context, p *Endpoint) Result
}

// Check is a compiled health_check directive.
type Check struct {
	Key  string // a check with the same key keeps its state across a reload
	Name string // name of the match block, for the log
	// Description describes the probe for the log.
	Description string

	Interval, Jitter time.Duration
	Fails, Passes    int
	Mandatory        bool
	Local            bool // every node checks independently and ignores other nodes' reports
	// Persistent keeps a healthy peer healthy across a reload that changes the check.
	Persistent    bool
	Port          uint16 // 0 means the peer's port
	KeepaliveTime time.Duration
	Prober        Prober
}

// Plan is an upstream with its checks.
type Plan struct {
	Upstream *upstream.Upstream
	Checks   []*Check
}

// Options configures a Checker.
type Options struct {
	Log *errorlog.Logger
	// Report, if not nil, receives this node's report on a peer when it changes, when requests to the peer fail, and
	// when another node asks for it. It must not block.
	Report func(Report)
}

// Checker checks the peers of upstreams. All methods except Apply are safe for concurrent use.
type Checker struct {
	o      Options
	boot   uint64
	ctx    context.Context
	cancel context.CancelFunc
	wake   chan struct{} // signals that the queue's first task has changed
	wg     sync.WaitGroup

	suspects chan upstream.PeerID // peers with failed requests

	mu         sync.Mutex
	groups     map[config.UpstreamKey]*checkedUpstream // by upstream
	queue      taskQueue
	seq        uint64 // sequence number of the last report
	numTargets int    // probe tasks created so far
	closed     bool
	// nextFirstProbe is the earliest time at which the next new task may run.
	nextFirstProbe time.Time

	nodes          nodeList
	received       reportStore
	budget         rateLimiter    // rate limit for verification probes
	sweepAt        time.Time      // next scan for silent nodes
	hadStaleNode   bool           // the last scan found a silent node
	settleDeadline time.Time      // when reports should have arrived after a membership change
	suspected      []*checkedPeer // peers that this node reported as suspect but does not check
	damped         []*checkedPeer // peers held down by flap damping, without duplicates
}

// checkedUpstream is an upstream that has health checks.
type checkedUpstream struct {
	upstream *upstream.Upstream
	checks   []*Check
	peers    map[upstream.PeerID]*checkedPeer
	stop     chan struct{}
	round    uint64 // number of syncPeers calls
}

// checkedPeer is the health check state of one peer.
type checkedPeer struct {
	group      *checkedUpstream
	id         upstream.PeerID
	key        uint64
	peer       *upstream.Peer
	duplicates []*upstream.Peer // peers of identical server lines
	round      uint64           // the last round in which the peer was present
	targets    []*probeTask

	probers  probers
	assigned bool // this node is one of the probers
	extra    bool // this node checks temporarily, although it is not assigned

	local      Status // result of this node's checks
	localSince time.Time
	passedAt   time.Time // time of the last passed probe
	report     Report    // last report sent to other nodes

	cluster       Status // combined result of all probers
	clusterSince  time.Time
	confirmedDown bool // local was also StatusDown since cluster became StatusDown
	damping       flapDamping

	health      upstream.HealthStatus
	since       time.Time // when health last changed
	reason      Reason    // reason for health
	lastFailure string    // description of the last failed local probe
	suspectAt   time.Time // when the peer was last reported as suspect
}

// probeTask is one check of one peer.
type probeTask struct {
	peer                *checkedPeer
	check               *Check
	endpoint            *Endpoint // nil while this node is not probing
	tally               tally
	due                 time.Time
	index               int // index in the queue, or -1
	busy                bool
	canceled            bool
	startedAt           time.Time
	staggered           bool // the phase offset was applied to the second probe
	urgent              bool // probe as fast as allowed while the status is changing
	repeat              bool // start another probe after the running one
	reportRequested     bool // another node awaits the result, even if it is unchanged
	passedSinceDisabled bool // the last probe passed, and began after the peer was last disabled
	number              int
	counts              Counts
}

// NewChecker returns a running Checker with no checks.
func NewChecker(o Options) *Checker {
	ctx, cancel := context.WithCancel(context.Background())
	c := &Checker{
		o: o, boot: uint64(time.Now().UnixNano()), ctx: ctx, cancel: cancel, wake: make(chan struct{}, 1), groups: map[config.UpstreamKey]*checkedUpstream{},
		suspects: make(chan upstream.PeerID, maxPendingSuspects), nodes: newNodeList(Nodes{}),
	}
	c.wg.Add(1)
	go c.run()
	return c
}

// Apply replaces the set of checks. Peers keep their results for unchanged checks, and peers that are no longer checked
// become usable.
func (c *Checker) Apply(plans []Plan) {
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.closed {
		return
	}
	remaining := map[config.UpstreamKey]bool{}
	for _, p := range plans {
		name := p.Upstream.Key()
		remaining[name] = true
		g := c.groups[name]
		if g != nil && g.upstream != p.Upstream { // the upstream was removed and recreated
			c.removeUpstream(name)
			g = nil
		}
		if g == nil {
			g = &checkedUpstream{upstream: p.Upstream, peers: map[upstream.PeerID]*checkedPeer{}, stop: make(chan struct{})}
			c.groups[name] = g
			c.wg.Add(1)
			go c.watchPeers(g)
		}
		g.checks = p.Checks
		g.upstream.NotifyFailures(c.suspects)
		c.syncPeers(g, true)
	}
	for name := range c.groups {
		if !remaining[name] {
			c.removeUpstream(name)
		}
	}
}

// Close stops all checks, cancels running probes and waits for them to return.
func (c *Checker) Close() {
	c.mu.Lock()
	c.closed = true
	for _, g := range c.groups {
		close(g.stop)
		for _, s := range g.peers {
			c.cancelTasks(s.targets)
		}
	}
	clear(c.groups)
	c.mu.Unlock()
	c.cancel()
	c.wg.Wait()
}

// watchPeers calls syncPeers whenever the upstream's peers change.
func (c *Checker) watchPeers(g *checkedUpstream) {
	defer c.wg.Done()
	for {
		changed := g.upstream.Changed()
		c.mu.Lock()
		select {
		case <-g.stop:
			c.mu.Unlock()
			return
		default:
		}
		c.syncPeers(g, false)
		c.mu.Unlock()
		select {
		case <-changed:
		case <-g.stop:
			return
		}
	}
}

// syncPeers starts and stops checks to match the upstream's current peers. Existing peers are left alone unless
// checksChanged is set. c.mu must be held.
func (c *Checker) syncPeers(g *checkedUpstream, checksChanged bool) {
	pool := g.upstream.Pool()
	if pool == nil {
		return
	}
	g.round++
	var changes healthUpdates
	for _, p := range pool.Peers() {
		id := p.PeerID()
		s := g.peers[id]
		if s == nil {
			s = &checkedPeer{group: g, id: id, key: id.Key(), since: time.Now(), report: Report{Peer: id, Boot: c.boot}}
			g.peers[id] = s
		}
		if s.round == g.round { // duplicate server line
			s.duplicates = append(s.duplicates, p)
			continue
		}
		s.round = g.round
		known := s.peer != nil && s.peer.Same(p)
		s.peer, s.duplicates = p, nil
		if known && !checksChanged {
			continue
		}
		c.syncChecks(s)
		c.updateHealth(s)
		changes.add(s)
	}
	for id, s := range g.peers {
		if s.round != g.round {
			c.removePeer(s)
			delete(g.peers, id)
		}
	}
	changes.apply()
}

// isMandatory reports whether a new peer must pass a check before it gets traffic.
func (g *checkedUpstream) isMandatory() bool {
	for _, check := range g.checks {
		if check.Mandatory {
			return true
		}
	}
	return false
}

// isLocal reports whether every node checks the peers independently.
func (g *checkedUpstream) isLocal() bool {
	return slices.ContainsFunc(g.checks, func(check *Check) bool { return check.Local })
}

// syncChecks updates a peer's probe tasks to match its upstream's checks.
func (c *Checker) syncChecks(s *checkedPeer) {
	before := s.targets
	s.targets = nil
	healthy := len(before) > 0 && s.local != StatusUnknown && s.health == upstream.HealthUsable
	var fresh []*probeTask
	for _, check := range s.group.checks {
		t := removeByKey(&before, check)
		if t == nil {
			t = &probeTask{peer: s, index: -1, number: c.numTargets}
			c.numTargets++
			if healthy && check.Persistent {
				t.tally.status = StatusUp
			}
			fresh = append(fresh, t)
		}
		t.check = check
		s.targets = append(s.targets, t)
	}
	c.cancelTasks(before)
	if !c.assign(s) && s.isProbing() {
		for _, t := range fresh {
			c.schedule(t, c.firstProbeTime())
		}
	}
	s.setLocal(statusOf(s.targets))
}

// firstProbeTime returns when to run a new task: now, but at least firstProbeGap after the previous new one. c.mu must
// be held.
func (c *Checker) firstProbeTime() time.Time {
	at := time.Now()
	if c.nextFirstProbe.After(at) {
		at = c.nextFirstProbe
	}
	c.nextFirstProbe = at.Add(firstProbeGap)
	return at
}

// removeByKey removes and returns the task whose check has the same key, or returns nil.
func removeByKey(list *[]*probeTask, check *Check) *probeTask {
	for i, t := range *list {
		if t.check.Key == check.Key {
			*list = append((*list)[:i:i], (*list)[i+1:]...)
			return t
		}
	}
	return nil
}

// removeUpstream stops checking an upstream. c.mu must be held.
func (c *Checker) removeUpstream(name config.UpstreamKey) {
	g := c.groups[name]
	delete(c.groups, name)
	close(g.stop)
	var usable healthUpdates
	for _, s := range g.peers {
		c.removePeer(s)
		s.health = upstream.HealthUsable
		usable.add(s)
	}
	usable.apply()
}

// removePeer stops checking a peer. c.mu must be held.
func (c *Checker) removePeer(s *checkedPeer) {
	c.cancelTasks(s.targets)
	c.retract(s)
	c.received.prune(s.id)
	c.damped = slices.DeleteFunc(c.damped, func(h *checkedPeer) bool { return h == s })
}

// cancelTasks stops the given tasks for good. c.mu must be held.
func (c *Checker) cancelTasks(list []*probeTask) {
	for _, t := range list {
		t.canceled = true
		c.idleTask(t)
	}
}
