package consensus

import (
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"
)

// Each node logs once its membership, the leader, the loss of the leader with the missing voters, and the next leader.
func TestLeaderChangesAreLogged(t *testing.T) {
	inFakeTime(t, func(t *testing.T) {
		w := newNetwork(t)
		for range 3 { // on disk: a restarted in-memory node has lost its log and its vote
			w.add(t.TempDir(), 3).o.Timeouts.Write = 300 * time.Millisecond
		}
		for _, node := range w.all() {
			node.start()
		}
		w.waitStable()
		leader, others := w.leader()
		w.eventually("the leader logs its role", func() bool { return leader.hasLogged("cluster: this node is the leader") })
		for _, node := range w.all() {
			w.eventually("membership is logged", func() bool {
				return node.hasLogged(`this node is a member of cluster \"shop\" (ID ` + leader.up().State().Cluster().ID)
			})
		}
		left, other := others[0], others[1]
		w.eventually("the leader's name is logged", func() bool { return left.hasLogged(fmt.Sprintf(`node \"%s\" is the leader`, leader.o.Name)) })
		leader.stop()
		other.stop()
		w.eventually("the missing leader is logged", func() bool { return left.lastLeaderLineHas("cluster: no leader") })
		// The node's own logger may have started waiting before any node stopped.
		late := leaderLogger{loggedClusterMembership: true, noLeaderSince: time.Now().Add(-time.Hour)}
		late.logNoLeader(left.up())
		if !left.hasLogged("2 of 3 voters are unreachable or not running Raft: ") || !late.loggedNoLeader {
			t.Errorf("%q", left.lines())
		}
		before := left.countLines("cluster: no leader")
		for range 3 {
			late.logNoLeader(left.up())
		}
		if again := left.countLines("cluster: no leader"); again != before {
			t.Errorf("logged %d more times, want 0", again-before)
		}
		other.start()
		w.eventually("a leader is logged", func() bool { return left.lastLeaderLineHas("is the leader") })
	})
}

// lines returns the node's log lines.
func (n *testNode) lines() []string {
	n.mu.Lock()
	defer n.mu.Unlock()
	return slices.Clone(n.log)
}

// countLines returns the number of log lines that contain text.
func (n *testNode) countLines(text string) (lines int) {
	for _, line := range n.lines() {
		if strings.Contains(line, text) {
			lines++
		}
	}
	return lines
}

// lastLeaderLineHas reports whether the last log line about the leader contains text.
func (n *testNode) lastLeaderLineHas(text string) bool {
	lines := n.lines()
	for i := len(lines) - 1; i >= 0; i-- {
		if strings.Contains(lines[i], "leader") {
			return strings.Contains(lines[i], text)
		}
	}
	return false
}

// A node logs a warning if its configuration and its data name different clusters.
func TestRenamedCluster(t *testing.T) {
	inFakeTime(t, func(t *testing.T) {
		w := newNetwork(t)
		node := w.add(t.TempDir(), 1).start()
		w.waitStable()
		node.stop()
		node.o.Cluster = "store"
		node.start()
		w.eventually("the name mismatch is logged", func() bool {
			return node.hasLogged(`the data directory belongs to cluster \"shop\", but the configuration says \"store\"`)
		})
	})
}
