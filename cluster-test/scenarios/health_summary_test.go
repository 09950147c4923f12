package scenarios

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"os"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/weir-lb/weir/cluster-test/harness"
	"github.com/weir-lb/weir/cluster-test/network"
	"github.com/weir-lb/weir/internal/testing/controltest"
	"github.com/weir-lb/weir/node/admin"
	"github.com/weir-lb/weir/node/feature/servers"
	"github.com/weir-lb/weir/node/monitor"
)

const (
	// maxDetectionTime is how soon after a fault, not counting CPU waits, the health summary must name it. The first
	// failed request or check cannot be earlier than the fault.
	maxDetectionTime = 5 * time.Second
	summaryInterval  = 250 * time.Millisecond
)

// expectation is a fault that the health summary of a node must name: another node, the address of a backend, or the
// leading elements of a problem's ID.
type expectation struct{ on, fault string }

// detection is the progress of an expectation.
type detection struct {
	since     time.Duration
	realSince time.Time
	done      bool // named, or reported as missing
}

// summaryCheck compares the health summaries of all nodes with the faults that a test has injected. It has a real-time
// limit, so only the tests of "make test-scenarios" may use it.
type summaryCheck struct {
	t         *testing.T
	await     func(what string, check func() error)
	clients   map[string]*controltest.Client // by node name
	clock     func() time.Duration           // pauses while a node waits for a CPU
	faults    func() map[expectation]bool    // derives expectations from the state of the test; may be nil
	tolerated []string                       // kinds of problems that the test's setup causes
	nodeIDs   map[string]string              // by name; watch queries them if nil

	mu          sync.Mutex
	declared    map[expectation]bool       // by expect
	expected    map[expectation]*detection // nil while the check is not running
	named       int
	kinds       map[string]bool // of the problems that named a fault
	slowest     time.Duration
	slowestReal time.Duration // including CPU waits
}

// newSummaryCheck returns a check of the cluster's nodes that has no clock yet.
func newSummaryCheck(c *harness.Cluster) *summaryCheck {
	s := &summaryCheck{t: c.T, await: c.Await, clients: map[string]*controltest.Client{}}
	for _, n := range c.Nodes {
		s.clients[n.Name] = n.Client()
	}
	return s
}

// responsive returns the nodes that have started, and are neither stopping nor frozen.
func (m *model) responsive() []*harness.Node {
	m.mu.Lock()
	defer m.mu.Unlock()
	return slices.DeleteFunc(slices.Collect(maps.Keys(m.nodes)), func(n *harness.Node) bool { return n.Frozen.Load() })
}

// clock returns the model's time.
func (m *model) clock() time.Duration { return m.stamp(nil).at }

// observableFaults returns what each node must name: every fault that it, or a node that it reaches, can observe.
func (d *scenarioEnv) observableFaults() map[expectation]bool {
	responsive := d.workload.model.responsive()
	faults := map[expectation]bool{}
	reaches := func(a, b *network.Host) bool { return a == b || a.Reaches(b) }
	for _, on := range responsive {
		for _, observer := range responsive {
			if !reaches(on.Host, observer.Host) {
				continue
			}
			for _, other := range d.Nodes {
				if !slices.Contains(responsive, other) || !reaches(observer.Host, other.Host) {
					faults[expectation{on.Name, other.Name}] = true
				}
			}
			for name, addr := range d.Apps {
				if !reaches(observer.Host, d.Hosts[name]) {
					faults[expectation{on.Name, addr}] = true
				}
			}
		}
		if d.net != nil && d.net.losesAllUDP.Load() {
			faults[expectation{on.Name, monitor.KindPacketLoss}] = true
		}
	}
	return faults
}

// expect declares a fault that every node must name, until the next checkClears.
func (s *summaryCheck) expect(faults ...string) {
	for name := range s.clients {
		s.expectOn(name, faults...)
	}
}

// expectOn is like expect, for one node.
func (s *summaryCheck) expectOn(node string, faults ...string) {
	s.mu.Lock()
	for _, fault := range faults {
		s.declared[expectation{node, fault}] = true
	}
	s.mu.Unlock()
	s.pending() // starts the timers
}

// pending updates the expectations, and returns those that are not met yet.
func (s *summaryCheck) pending() map[expectation]*detection {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.expected == nil {
		return nil
	}
	faults := maps.Clone(s.declared)
	pending := map[expectation]*detection{}
	if s.faults != nil {
		maps.Copy(faults, s.faults())
	}
	maps.DeleteFunc(faults, func(e expectation, _ bool) bool { return s.clients[e.on] == nil })
	maps.DeleteFunc(s.expected, func(e expectation, _ *detection) bool { return !faults[e] })
	for e := range faults {
		if s.expected[e] == nil {
			s.expected[e] = &detection{since: s.clock(), realSince: time.Now()}
		}
		if !s.expected[e].done {
			pending[e] = s.expected[e]
		}
	}
	return pending
}

// kindNaming returns the kind of the problem that names the fault of an expectation, or "" if the summary has none. A
// node of a new cluster that restarts without a leader may know the others only by ID.
func (s *summaryCheck) kindNaming(h *monitor.Health, fault string) string {
	for _, p := range slices.Concat(h.Problems, h.Notices) {
		names := strings.HasPrefix(p.ID+"/", fault+"/")
		switch p.Kind {
		case monitor.KindNodeUnreachable, monitor.KindNodeOutOfSync, monitor.KindNodeDraining:
			names = p.ID == fault || p.Object == fault || p.Object == s.nodeIDs[fault]
		case servers.KindServerFailing:
			names = strings.HasSuffix(p.ID, "/"+fault)
		}
		if names {
			return p.Kind
		}
	}
	return ""
}

// poll queries a node if it has a fault to name. The response that names it must arrive before the deadline.
func (s *summaryCheck) poll(ctx context.Context, node string) {
	pending := s.pending()
	maps.DeleteFunc(pending, func(e expectation, _ *detection) bool { return e.on != node })
	if len(pending) == 0 {
		return
	}
	h, err := s.clients[node].Health(ctx)
	now := s.clock()
	current := s.pending()
	s.mu.Lock()
	defer s.mu.Unlock()
	for e, d := range pending {
		switch kind := s.kindNaming(&h, e.fault); {
		case current[e] != d || d.done || ctx.Err() != nil: // the fault has ended meanwhile, or another query was faster
		case now-d.since > maxDetectionTime:
			d.done = true
			s.t.Errorf("the health summary of %s has not named %s in time; after %v it is %+v, %v", node, e.fault, now-d.since, h.Problems, err)
		case kind != "":
			s.kinds[kind] = true
			d.done = true
			s.named = s.named + 1
			s.slowest = max(s.slowest, now-d.since)
			s.slowestReal = max(s.slowestReal, time.Since(d.realSince))
		}
	}
}

// watch checks the summaries until stop is called.
func (s *summaryCheck) watch() (stop func()) {
	s.declared = map[expectation]bool{}
	s.expected = map[expectation]*detection{}
	s.kinds = map[string]bool{}
	s.named = 0
	s.slowest = 0
	s.slowestReal = 0
	if s.nodeIDs == nil {
		s.nodeIDs = map[string]string{}
		for name, client := range s.clients {
			s.await("the ID of "+name, func() error {
				status, err := client.Status(s.t.Context())
				s.nodeIDs[name] = status.ID
				return err
			})
		}
	}
	ctx, cancel := context.WithCancel(s.t.Context())
	var watching sync.WaitGroup
	watching.Go(func() {
		for ; ctx.Err() == nil; sleepCtx(ctx, summaryInterval) {
			for name := range s.clients {
				watching.Go(func() { s.poll(ctx, name) }) // queries overlap: one may wait 1.5 s for an unreachable node
			}
		}
	})
	return func() {
		cancel()
		watching.Wait()
		s.expected = nil
	}
}

// watchUntilCleanup checks the summaries until the test ends, by a clock that pauses while one of the processes waits
// for a CPU.
func (s *summaryCheck) watchUntilCleanup(pids func() []int) {
	var now atomic.Int64
	var ticking sync.WaitGroup
	s.clock = func() time.Duration { return time.Duration(now.Load()) }
	ticking.Go(func() {
		sampleCPUWait(s.t.Context().Done(), pids, func(elapsed, waited time.Duration) { now.Add(int64(elapsed - waited)) })
	})
	s.t.Cleanup(ticking.Wait)
	s.t.Cleanup(s.watch())
}

// result describes the detections so far.
func (s *summaryCheck) result() string {
	s.mu.Lock()
	defer s.mu.Unlock()
	return fmt.Sprintf("faults named %d times within %.1f s (%.1f s with CPU waits)", s.named, s.slowest.Seconds(), s.slowestReal.Seconds())
}

// awaitDetection delays a repair until the current faults have been checked; most would otherwise end before their
// deadline. It does nothing on a nil summaryCheck.
func (s *summaryCheck) awaitDetection() {
	if s == nil {
		return
	}
	s.await("the health summaries to name the faults", func() error {
		for e := range s.pending() {
			return fmt.Errorf("%s does not name %s", e.on, e.fault)
		}
		return nil
	})
}

// checkClears ends the declared faults, and waits until no node reports a problem.
func (s *summaryCheck) checkClears() {
	s.t.Helper()
	s.mu.Lock()
	clear(s.declared)
	s.mu.Unlock()
	for name, client := range s.clients {
		s.await("a healthy summary on "+name, func() error {
			h, err := client.Health(s.t.Context())
			if slices.ContainsFunc(h.Problems, func(p admin.Problem) bool { return !slices.Contains(s.tolerated, p.Kind) }) {
				sleepCtx(s.t.Context(), summaryInterval)
				err = fmt.Errorf("%+v", h.Problems)
			}
			return err
		})
	}
}

// scenarioNetwork is a network whose faults the summaryCheck sees before they are repaired.
type scenarioNetwork struct {
	*network.Network
	summary     *summaryCheck
	losesAllUDP atomic.Bool
}

func (n *scenarioNetwork) SetPacketLoss(percent int, udpOnly bool) {
	n.Network.SetPacketLoss(percent, udpOnly)
	n.losesAllUDP.Store(percent == 100)
}

func (n *scenarioNetwork) Heal() {
	n.summary.awaitDetection()
	n.losesAllUDP.Store(false)
	n.Network.Heal()
}

// checkCounts compares each node's statistics and history with its access log, which begins when the node last started.
// Requests to the API are in neither.
func (d *scenarioEnv) checkCounts() (summary string) {
	d.T.Helper()
	var requests, failed uint64
	for _, n := range d.Nodes {
		if _, err := n.Fetch("workload.test", "/fail"); err != nil { // most scenarios cause no error
			d.T.Error(err)
		}
		var logged, counted, recorded [2]uint64
		d.Await("the counts of "+n.Name+" to equal its access log", func() error {
			var routes monitor.RouteStatsList
			var past monitor.TimeSeries
			text, err := os.ReadFile(n.Path("access.log"))
			err = errors.Join(err, n.QueryAPI("workload.test", "routes?kind=total&node="+n.Name, &routes),
				n.QueryAPI("workload.test", "history?range=24h&by=node&columns=", &past))
			logged = [2]uint64{uint64(strings.Count(string(text), "\n")), uint64(strings.Count(string(text), "status=5"))}
			for _, r := range routes.Routes {
				counted = [2]uint64{r.Requests, r.Errors}
			}
			for _, s := range past.Series {
				if s.Node == n.Name {
					recorded = [2]uint64{s.Total.Requests, s.Total.Errors}
				}
			}
			if n.Outages.Load() > 0 { // the history also has the requests before a restart
				recorded = [2]uint64{min(recorded[0], logged[0]), min(recorded[1], logged[1])}
			}
			if err == nil && (counted != logged || recorded != logged) {
				err = fmt.Errorf("requests and errors: %v logged, %v counted, %v in the history", logged, counted, recorded)
			}
			return err
		})
		requests = requests + logged[0]
		failed = failed + logged[1]
	}
	return fmt.Sprintf("%d requests and %d errors as logged", requests, failed)
}
