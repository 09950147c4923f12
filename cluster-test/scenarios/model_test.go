package scenarios

import (
	"maps"
	"math"
	"slices"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/weir-lb/weir/cluster-test/harness"
	"github.com/weir-lb/weir/internal/testing/measured"
)

const (
	// propagationTime is how soon a write or a login must have reached a connected node.
	propagationTime = time.Second
	// reconnectTime is how soon after a partition or a pause nodes must be connected again.
	reconnectTime = 3 * time.Second
	// leaderGap is how long without an acknowledged write the model still assumes that there is a leader.
	leaderGap = 500 * time.Millisecond
	// modelTick is the resolution of the model's clock.
	modelTick = 100 * time.Millisecond

	// waitingThreads is how many threads of a node with one worker wait for a CPU at the same time, at least: the worker,
	// the network poller and Go's monitor. The kernel adds up their waits.
	waitingThreads = 3

	longAgo = -time.Hour
)

// model derives what each node must know from the faults that a scenario has injected, without querying any node. Its
// clock pauses while a node waits for a CPU, so a busy machine makes checks rarer instead of failing them.
type model struct {
	cluster *harness.Cluster
	reaches func(a, b *harness.Node) bool // whether packets currently pass
	// throttled is set while a scenario stops the nodes most of the time, which the kernel does not count as waiting.
	throttled atomic.Bool

	mu           sync.Mutex
	now          time.Duration
	nodes        map[*harness.Node]*nodeModel
	runs         int
	lastFault    map[[2]*harness.Node]time.Duration // when each pair was last disconnected
	lastAck      time.Time                          // of a replicated write
	lastNoLeader time.Duration
	waits        []time.Duration // CPU wait in each recent tick
	totalWait    time.Duration
}

// nodeModel is a run of a node, from its start to its stop. An upgrade does not end it.
type nodeModel struct {
	run    int
	logins map[int]time.Duration // by run ID: this node must have that run's logins from before this time
}

// stamp is where and when a login was made.
type stamp struct {
	run int
	at  time.Duration
}

// newModel returns the model of a cluster whose nodes all run.
func newModel(c *harness.Cluster) *model {
	m := &model{cluster: c, nodes: map[*harness.Node]*nodeModel{}, lastFault: map[[2]*harness.Node]time.Duration{}}
	m.reaches = func(a, b *harness.Node) bool {
		return a.Reach.Load().Err() == nil && b.Reach.Load().Err() == nil && (a == b || c.Net.Reaches(a.Host, b.Host))
	}
	for _, n := range c.Nodes {
		m.addRun(n, map[int]time.Duration{})
		for _, other := range c.Nodes {
			m.lastFault[[2]*harness.Node{n, other}] = longAgo
		}
	}
	return m
}

func (m *model) addRun(n *harness.Node, logins map[int]time.Duration) {
	m.runs++
	logins[m.runs] = math.MaxInt64
	m.nodes[n] = &nodeModel{m.runs, logins}
}

// runClock advances the model until stop is closed.
func (m *model) runClock(stop <-chan struct{}) {
	sampleCPUWait(stop, m.cluster.CurrentPIDs, func(elapsed, waited time.Duration) {
		if m.throttled.Load() {
			waited = elapsed
		}
		m.advance(elapsed, waited)
	})
}

// sampleCPUWait calls advance every modelTick until stop is closed, with the time since the last call and the longest
// part of it that one of the processes waited for a CPU.
func sampleCPUWait(stop <-chan struct{}, pids func() []int, advance func(elapsed, waited time.Duration)) {
	earlier := map[int]measured.RunqueueWaits{}
	for last := time.Now(); ; {
		var longest time.Duration
		for _, pid := range pids() {
			waits := measured.ReadRunqueueWaits(pid)
			longest = max(longest, waits.Since(earlier[pid])/waitingThreads)
			earlier[pid] = waits
		}
		elapsed := time.Since(last)
		last = last.Add(elapsed)
		late := elapsed - 2*modelTick // the whole machine may have stalled
		advance(elapsed, min(max(longest, late), elapsed))
		select {
		case <-stop:
			return
		case <-time.After(modelTick):
		}
	}
}

// advance advances the clock by elapsed, minus the time that a node waited for a CPU.
func (m *model) advance(elapsed, waited time.Duration) {
	m.mu.Lock()
	defer m.mu.Unlock()
	m.now = m.now + elapsed - waited
	m.totalWait = m.totalWait + waited
	m.waits = append(m.waits[max(0, len(m.waits)-int(reconnectTime/modelTick)):], waited)
	m.observeFaults()
	for n, node := range m.nodes {
		for origin, other := range m.nodes {
			if m.connectedFor(n, origin, propagationTime) {
				node.logins[other.run] = max(node.logins[other.run], m.now-propagationTime-modelTick)
			}
		}
	}
}

func (m *model) observeFaults() {
	for pair := range m.lastFault {
		if !m.reaches(pair[0], pair[1]) {
			m.lastFault[pair] = m.now
		}
	}
	if time.Since(m.lastAck) > leaderGap {
		m.lastNoLeader = m.now
	}
}

// connectedFor reports whether two running nodes must have been connected for at least the given time.
func (m *model) connectedFor(a, b *harness.Node, while time.Duration) bool {
	return m.now-m.lastFault[[2]*harness.Node{a, b}] > reconnectTime+while
}

// starved reports whether nodes have recently waited so long for a CPU that timeouts between nodes may have expired.
func (m *model) starved() bool {
	var sum time.Duration
	for _, waited := range m.waits {
		sum += waited
	}
	return sum > reconnectTime*2/3
}

// waited returns the total time for which the clock was paused.
func (m *model) waited() time.Duration {
	m.mu.Lock()
	defer m.mu.Unlock()
	return m.totalWait
}

// starting records that a node is being launched. Call started once its ports are open; it must then have the logins of
// the nodes it could reach meanwhile.
func (m *model) starting(n *harness.Node) (started func()) {
	m.mu.Lock()
	defer m.mu.Unlock()
	sources := map[*harness.Node]nodeModel{}
	for other, node := range m.nodes {
		if m.connectedFor(n, other, 0) {
			sources[other] = nodeModel{node.run, maps.Clone(node.logins)}
			sources[other].logins[node.run] = m.now - modelTick
		}
	}
	return func() {
		m.mu.Lock()
		defer m.mu.Unlock()
		m.observeFaults()
		logins := map[int]time.Duration{}
		for other, source := range sources {
			if node := m.nodes[other]; node != nil && node.run == source.run && m.connectedFor(n, other, 0) && !m.starved() {
				for run, until := range source.logins {
					logins[run] = max(logins[run], until)
				}
			}
		}
		m.addRun(n, logins)
	}
}

// stopping records that a node is being stopped. Call stopped after a graceful shutdown; the nodes it could reach must
// then have all of its logins.
func (m *model) stopping(n *harness.Node) (stopped func()) {
	m.mu.Lock()
	defer m.mu.Unlock()
	ending := m.nodes[n]
	delete(m.nodes, n)
	survivors := maps.Clone(m.nodes)
	return func() {
		m.mu.Lock()
		defer m.mu.Unlock()
		m.observeFaults()
		for other, node := range survivors {
			if ending != nil && m.connectedFor(n, other, propagationTime) && !m.starved() {
				node.logins[ending.run] = math.MaxInt64
			}
		}
	}
}

// stamp returns the node's run ID, or 0 if it is not running, and the current time.
func (m *model) stamp(n *harness.Node) stamp {
	m.mu.Lock()
	defer m.mu.Unlock()
	if node := m.nodes[n]; node != nil {
		return stamp{node.run, m.now}
	}
	return stamp{0, m.now}
}

// acknowledged records a successful replicated write and returns the current time.
func (m *model) acknowledged() time.Duration {
	m.mu.Lock()
	defer m.mu.Unlock()
	m.observeFaults()
	m.lastAck = time.Now()
	return m.now
}

// hasLogin reports whether a node must have a login, and whether it must reach a node that has it.
func (m *model) hasLogin(n *harness.Node, login stamp) (itself, nearby bool) {
	m.mu.Lock()
	defer m.mu.Unlock()
	m.observeFaults()
	for other, node := range m.nodes {
		if until, known := node.logins[login.run]; known && login.at < until {
			itself = itself || other == n
			nearby = nearby || (m.connectedFor(n, other, 0) && !m.starved())
		}
	}
	return itself, nearby
}

// hasWrite reports whether a node must have applied a replicated write that was acknowledged at a time: there has been a
// leader for propagationTime since, and the node has reached it.
func (m *model) hasWrite(n *harness.Node, at time.Duration) bool {
	m.mu.Lock()
	defer m.mu.Unlock()
	m.observeFaults()
	if m.starved() || m.now-max(at, m.lastNoLeader) <= propagationTime+modelTick {
		return false
	}
	return !slices.ContainsFunc(m.cluster.Nodes, func(other *harness.Node) bool {
		return (other == n || m.mayLead(other)) && !m.connectedFor(n, other, propagationTime)
	})
}

// mayLead reports whether a node reaches a majority.
func (m *model) mayLead(n *harness.Node) bool {
	reached := 0
	for _, other := range m.cluster.Nodes {
		if m.reaches(n, other) {
			reached++
		}
	}
	return 2*reached > len(m.cluster.Nodes)
}

// settled reports whether a node has had its network and a CPU for long enough that its requests must succeed.
func (m *model) settled(n *harness.Node) bool {
	m.mu.Lock()
	defer m.mu.Unlock()
	m.observeFaults()
	return m.connectedFor(n, n, 0) && !m.starved()
}

// TestModel checks that the model requires what the scenarios guarantee, and nothing of a partitioned or CPU-starved
// node.
func TestModel(t *testing.T) {
	t.Parallel()
	a := &harness.Node{}
	b := &harness.Node{}
	c := &harness.Node{}
	m := newModel(&harness.Cluster{Nodes: []*harness.Node{a, b, c}})
	var isolated *harness.Node
	m.reaches = func(x, y *harness.Node) bool { return x == y || (x != isolated && y != isolated) }
	m.lastAck = time.Now().Add(time.Hour) // there is a leader
	pass := func(elapsed time.Duration, percentWaited time.Duration) {
		for range elapsed / modelTick {
			m.advance(modelTick, modelTick*percentWaited/100)
		}
	}
	login := m.stamp(a)
	expect := func(when string, n *harness.Node, want [3]bool) {
		t.Helper()
		itself, nearby := m.hasLogin(n, login)
		if got := [3]bool{itself, nearby, m.hasWrite(n, login.at)}; got != want {
			t.Errorf("%s: has the login, reaches it, has the write: %v, want %v", when, got, want)
		}
	}
	expect("at once", b, [3]bool{false, true, false})
	pass(5*time.Second, 90)
	expect("starved", b, [3]bool{})
	pass(2*time.Second, 0)
	expect("later", b, [3]bool{true, true, true})

	isolated = c
	login = m.stamp(a)
	pass(2*time.Second, 0)
	expect("in the majority", b, [3]bool{true, true, true})
	expect("cut off", c, [3]bool{})
	isolated = nil
	pass(5*time.Second, 0)
	isolated = c
	expect("cut off again", c, [3]bool{true, true, false})
	m.stopping(c)
	m.starting(c)()
	expect("restarted while cut off", c, [3]bool{})
	m.stopping(b)
	m.starting(b)()
	expect("restarted", b, [3]bool{true, true, true})

	login = m.stamp(a)
	stopped := m.stopping(a)
	expect("after a kill", b, [3]bool{})
	stopped()
	expect("after a graceful stop", b, [3]bool{true, true, false})
	pass(2*time.Second, 0)
	m.lastAck = time.Time{}
	expect("without a leader", b, [3]bool{true, true, false})
}
