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

	nodes    []*node
	previous []*node // those of the last step
	faults   []*fault

	backends       []*nodetest.Backend
	listed, killed []*nodetest.Backend
	limited        *nodetest.Backend // see slots_test.go; nil without sync
	users          []*user
	rounds         int // of requests
	changes        []*change
	recovered      bool

	promises promises
	outage   outage
}

// observeInterval is the time between two rounds of requests. It is more than the second without clients that a drain waits for.
const observeInterval = 1300 * time.Millisecond

func runHistory(t *testing.T, h history) {
	nodetest.Run(t, h.cluster.number("nodes"), func(c *nodetest.Cluster) {
		c.LogLines = 400
		r := &run{Cluster: c, settings: h.cluster, entry: h.cluster.get("entry")}
		r.startSite()
		for _, s := range h.steps {
			r.logf("%s", s)
			operations()[s[0]].run(r, s[1:])
		}
		r.observeFor(time.Until(r.promises.servedFrom) + observeInterval)
		r.writeThroughEachSide()
		r.logf("repair everything")
		r.repairAll()
		r.checkRepaired()
	})
}

// logf adds a line to the transcript, with the time of the nodes' logs.
func (r *run) logf(format string, args ...any) {
	fmt.Fprintln(r.T.Output(), time.Now().Format("15:04:05.0"), fmt.Sprintf(format, args...))
}

// observeFor lets clients use the site for a while.
func (r *run) observeFor(duration time.Duration) {
	r.observeWhile(func() { time.Sleep(duration) }) // simulated
}

// observeWhile lets clients use the site until action returns. The action must not change r.
func (r *run) observeWhile(action func()) {
	done := make(chan struct{})
	go func() {
		defer close(done)
		action()
	}()
	defer func() { <-done }() // after a violation
	for pause := 10 * time.Millisecond; ; pause = observeInterval {
		select {
		case <-done:
			return
		case <-time.After(pause):
		}
		r.flap()
		r.checkClients()
	}
}

// writeThroughEachSide makes a change through a node that should have a quorum, and through one that need not.
func (r *run) writeThroughEachSide() {
	promised := filter(r.running(), r.promises.hasQuorum)
	for _, side := range [][]*node{promised, without(r.running(), promised)} {
		if len(side) > 0 {
			r.setKey(side[0])
		}
	}
}

// repairAll undoes what the history has done to the machines. The nodes that were replaced stay away.
func (r *run) repairAll() {
	for len(r.faults) > 0 {
		r.repairOldestFault()
	}
	for _, b := range r.killed {
		b.Start()
	}
	r.killed = nil
	r.observeFor(time.Second)
	r.startStoppedNodes()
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
