package search

import (
	"fmt"
	"sync"
	"testing"
	"time"

	"github.com/weir-lb/weir/internal/testing/nodetest"
)

// run is the state of one history. Only the test's goroutine changes it.
type run struct {
	*nodetest.Cluster
	settings  settings
	entry     string
	addresses []string // the virtual IPs

	nodes     []*node
	witnesses []*node // at most one
	previous  []*node // those of the last step
	faults    []*fault
	strike    *strike // that waits for its time
	recovered bool

	pool           pool
	deployment     deployment
	release        canaryRelease
	minor          []*minorUpstream
	slots          slots
	users          []*user
	downloads      []*download
	connections    []*connection
	transferServer *nodetest.Backend
	clients        int // the users and visitors so far
	rounds         int // of requests
	changes        changes
	purges         purges

	promises promises
	offers   offers
	outage   outage
	moves    map[string]*addressMoves
	traffic  traffic
	tally    tally

	failoverTimer *failoverTimer // of the last failure, until it is judged
}

// stepSource passes the steps of a history to yield, which runs them.
type stepSource func(r *run, yield func(step))

// strike is a step that interrupts another.
type strike struct {
	plan *plan
	step step
	at   time.Time
}

// observeInterval is the time between two rounds of requests. It is more than the second without clients that a drain waits for.
const observeInterval = 1300 * time.Millisecond

func runHistory(t *testing.T, cluster settings, steps stepSource) tally {
	counts := tally{}
	nodetest.Run(t, numMachines(cluster), func(c *nodetest.Cluster) {
		c.LogLines = 400
		r := &run{Cluster: c, settings: cluster, entry: cluster.get("entry"), tally: counts}
		r.startSite()
		var interruption step
		steps(r, func(s step) {
			if s[0] == interrupt {
				interruption = s
				return
			}
			r.runStep(s, interruption)
			interruption = nil
		})
		r.observeFor(time.Until(r.promises.servedFrom) + observeInterval)
		r.awaitConnections()
		r.writeThroughEachSide()
		r.logf("repair everything")
		r.traffic.commands++
		r.repairAll()
		r.checkRepaired()
	})
	return counts
}

// runStep runs a step, and meanwhile an interruption, which may be nil.
func (r *run) runStep(s, interruption step) {
	p := r.prepare(s)
	if p == nil {
		r.logf("%s: skipped", s)
		return
	}
	if s[0] != "wait" {
		r.startDownloads()
	}
	r.startConnections()
	if len(p.nodes) > 0 {
		r.previous = p.nodes
		r.occupySlots(without(r.running(), p.nodes))
	}
	if interruption != nil && operations()[s[0]].delays != nil {
		if strikePlan := r.prepare(interruption[2:]); strikePlan != nil {
			r.strike = &strike{plan: strikePlan, step: interruption[2:], at: time.Now().Add(r.duration(interruption[1]))}
			r.tally.countStep(s[0], interrupted)
		}
	}
	r.runPlan(s, p)
	r.runStrike()
}

func (r *run) runPlan(s step, p *plan) {
	r.logf("%s %v", s, p.nodes)
	r.tally.countStep(s[0], drawn)
	isCommand := s[0] != "break" && s[0] != "repair" && s[0] != "wait"
	if isCommand {
		r.traffic.commands++
	}
	if p.run() {
		r.tally.countStep(s[0], effective)
	}
	if isCommand {
		r.traffic.commands--
		r.traffic.commandedAt = time.Now()
	}
}

func (r *run) runStrike() {
	if s := r.strike; s != nil {
		r.strike = nil
		r.previous = s.plan.nodes
		r.runPlan(s.step, s.plan)
	}
}

// postponeStrike stops the clock of the strike, if there is one, until resume is called.
func (r *run) postponeStrike() (resume func()) {
	s := r.strike
	if s == nil {
		return func() {}
	}
	delay := time.Until(s.at)
	r.strike = nil
	return func() {
		s.at = time.Now().Add(delay)
		r.strike = s
	}
}

// clockFormat is that of the nodes' logs.
const clockFormat = "15:04:05.000"

// logf adds a line to the transcript.
func (r *run) logf(format string, args ...any) {
	fmt.Fprintln(r.T.Output(), time.Now().Format(clockFormat), fmt.Sprintf(format, args...))
}

// observeFor lets clients use the site for a while.
func (r *run) observeFor(duration time.Duration) {
	r.observeWhile(func() { time.Sleep(duration) }) // simulated
}

// observeWhile lets clients use the site until action returns, and runs a strike that is due. The action must not change r.
func (r *run) observeWhile(action func()) {
	done := make(chan struct{})
	go func() {
		defer close(done)
		action()
	}()
	defer func() { <-done }() // after a violation
	nextRound := time.After(10 * time.Millisecond)
	for {
		var strikes <-chan time.Time
		if r.strike != nil {
			strikes = time.After(time.Until(r.strike.at))
		}
		select {
		case <-done:
			return
		case <-strikes:
			r.runStrike()
		case <-nextRound:
			r.flap()
			r.checkClients()
			nextRound = time.After(r.pauseBetweenRounds())
		}
	}
}

// pauseBetweenRounds is short after a planned change, which must not let even a few requests fail.
func (r *run) pauseBetweenRounds() time.Duration {
	if len(r.addresses) > 0 && time.Since(r.promises.changedAt) < time.Second && time.Now().After(r.promises.servedFrom) {
		return 170 * time.Millisecond
	}
	return observeInterval
}

// writeThroughEachSide makes a change through a node that should have a quorum, and through one that need not.
func (r *run) writeThroughEachSide() {
	withQuorum := filter(r.running(), r.promises.hasQuorum)
	for _, side := range [][]*node{withQuorum, without(r.running(), withQuorum)} {
		if len(side) > 0 {
			r.setKey(side[0])
		}
	}
}

// repairAll undoes what the history has done to the machines. The nodes that were replaced stay away.
func (r *run) repairAll() {
	for len(r.faults) > 0 {
		r.repair(r.faults[0])
	}
	for _, b := range r.brokenBackends() {
		r.repairBackend(b)
	}
	r.correctDNS()
	r.observeFor(time.Second)
	r.startWitness()
	r.start(r.stoppedNodes()...)
	r.undrain()
	r.retryInterruptedLoads()
}

func inParallel[T any](list []T, f func(i int, item T)) {
	var all sync.WaitGroup
	for i, item := range list {
		all.Go(func() { f(i, item) })
	}
	all.Wait()
}
