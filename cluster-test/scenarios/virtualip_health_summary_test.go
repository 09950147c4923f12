package scenarios

import (
	"path/filepath"
	"syscall"

	"github.com/weir-lb/weir/cluster-test/harness"
	"github.com/weir-lb/weir/internal/testing/controltest"
	"github.com/weir-lb/weir/node/control"
	"github.com/weir-lb/weir/node/monitor"
)

// watchSummary checks until the test ends that the health summaries name the faults of nodes in time.
func (f *vipCluster) watchSummary() {
	f.summary = &summaryCheck{t: f.t, await: f.await, faults: f.observableFaults, clients: map[string]*controltest.Client{}}
	f.summary.tolerated = []string{monitor.KindConfigDrift} // each node responds with its own name
	for _, n := range f.nodes {
		f.summary.clients[n.Name] = controltest.NewClient(control.SocketPath(filepath.Join(f.dir, n.Name)))
	}
	f.summary.watchUntilCleanup(func() (pids []int) {
		for _, n := range f.nodes {
			pids = append(pids, harness.ReadPIDFile(filepath.Join(f.dir, n.Name+".pid")))
		}
		return pids
	})
	f.t.Cleanup(func() {
		f.t.Log(f.summary.result())
		if !f.t.Failed() && len(f.observableFaults()) > 0 {
			f.t.Error("the test must repair its faults and check that the health summary clears")
		}
	})
}

// observableFaults returns what each running node must name: the nodes that are down or that it cannot reach.
func (f *vipCluster) observableFaults() map[expectation]bool {
	faults := map[expectation]bool{}
	for _, on := range f.nodes {
		for _, other := range f.nodes {
			if on != other && !on.down.Load() && (other.down.Load() || on.unplugged.Load() || other.unplugged.Load() || !on.Reaches(other.Host)) {
				faults[expectation{on.Name, other.Name}] = true
			}
		}
	}
	return faults
}

// sendSignal returns a function that stops, kills or freezes a node with a signal.
func sendSignal(signal syscall.Signal) func(n *vipNode) {
	return func(n *vipNode) {
		n.down.Store(true)
		n.cmd.Process.Signal(signal)
	}
}

// repair ends a node's fault by calling undo, once the health summaries have named it. They must then clear.
func (f *vipCluster) repair(n *vipNode, undo func()) {
	f.t.Helper()
	f.summary.awaitDetection()
	undo()
	n.down.Store(false)
	n.unplugged.Store(false)
	f.summary.checkClears()
}
