package consensus

import (
	"strings"
	"sync/atomic"
	"testing"
	"time"
)

// nodesWithFreeSpace returns three stopped nodes and the adjustable free space of each.
func nodesWithFreeSpace(t *testing.T, left uint64) (w *network, free map[*testNode]*atomic.Uint64) {
	t.Helper()
	w = newNetwork(t)
	free = map[*testNode]*atomic.Uint64{}
	for range 3 {
		node := w.add(t.TempDir(), 3)
		capacity := &atomic.Uint64{}
		capacity.Store(left)
		free[node] = capacity
		node.o.freeSpace = func(string) (uint64, error) { return capacity.Load(), nil }
	}
	return w, free
}

// If all disks are low on space, one node still leads steadily and logs that once. The same holds after it dies or all
// nodes restart.
func TestAllDisksAreAlmostFull(t *testing.T) {
	inFakeTime(t, func(t *testing.T) {
		w, free := nodesWithFreeSpace(t, minFreeDiskToLead-1)
		for _, node := range w.all() {
			node.start()
		}
		w.waitStable()
		leader, others := w.leader()
		term := leader.instance().raft.CurrentTerm()
		<-time.After(time.Minute)
		leader.addServers(t, 1, 1)
		if now := leader.instance().raft.CurrentTerm(); now != term || leader.countLines("low disk space on the leader") != 1 {
			t.Errorf("%d leader changes; log: %q", now-term, leader.lines())
		}
		leader.kill()
		others[0].addServers(t, 2, 1)
		leader.start()
		for _, node := range w.all() {
			node.stop()
		}
		for _, node := range w.all() {
			node.start()
		}
		w.waitStable()
		w.all()[0].addServers(t, 3, 1)

		_, others = w.leader()
		free[others[1]].Store(1 << 40)
		w.eventually("the node with free space leads", func() bool { return others[1].up().Status().Role == RoleLeader })

		for node, capacity := range free {
			if node != others[1] {
				capacity.Store(0)
			}
		}
		w.eventually("the remaining node logs the stopped voters", func() bool {
			return others[1].hasLogged("2 of 3 voters are unreachable or not running Raft: ")
		})
	})
}

// Nodes that cannot bootstrap for lack of disk space report that.
func TestNoSpaceForACluster(t *testing.T) {
	inFakeTime(t, func(t *testing.T) {
		w, free := nodesWithFreeSpace(t, minFreeDiskToWrite)
		for _, node := range w.all() {
			node.start()
		}
		<-time.After(time.Minute)
		for _, node := range w.all() {
			why := node.up().Status().StopReason
			if !strings.Contains(why, "16 MiB free") || !strings.Contains(why, "32 MiB") || node.countLines("free up disk space") != 1 {
				t.Errorf("status %q, log %q", why, node.lines())
			}
			free[node].Store(1 << 40)
		}
		<-time.After(maxStoreReopenDelay)
		w.waitStable()
	})
}
