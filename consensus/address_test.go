package consensus

import (
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/weir-lb/weir/consensus/state"
)

// restartAt stops all nodes and restarts them at new addresses.
func (n *network) restartAt(where func(i int) string) {
	for _, node := range n.all() {
		node.stop()
	}
	for i, node := range n.all() {
		node.addr = where(i)
		node.o.Addr = node.addr
	}
	for _, node := range n.all() {
		node.start()
	}
	n.waitStable()
}

// All nodes restart at once with new addresses, even each other's. Vote requests go to the current addresses.
func TestAllAddressesChange(t *testing.T) {
	inFakeTime(t, func(t *testing.T) {
		w := startCluster(t, 3, t.TempDir)
		w.all()[0].addServers(t, 1, 1)
		w.restartAt(func(i int) string { return fmt.Sprintf("10.9.9.%d:7946", i+1) })
		w.all()[1].addServers(t, 2, 1)
		w.restartAt(func(i int) string { return fmt.Sprintf("10.9.9.%d:7946", (i+1)%3+1) })
		w.all()[2].addServers(t, 3, 1)
		w.eventually("all nodes have the server", func() bool { return w.statesEqual() && hasServer(w.all()[0].up().State(), 3) })
	})
}

// The Raft configuration converges to the node table in single steps, and never has duplicate addresses.
func TestNextAddrChange(t *testing.T) {
	t.Parallel()
	for _, c := range []struct{ log, table, want string }{ // each node's address, in order of registration
		{"1 2 3", "1 2 3", "1 2 3"},
		{"1 2 3", "4 5 6", "4 5 6"},
		{"1 2 3", "2 3 1", "2 3 1"},
		{"1 2 3", "1 3 3", "1 b 3"}, // the last node gets the address, the earlier one a dummy
	} {
		s := &state.State{}
		log := []raftServer{}
		for i, addr := range strings.Fields(c.table) {
			id := state.NodeID(strings.Repeat(string(rune('a'+i)), 32))
			s = withNode(t, s, state.JoinNode{ID: id, Name: string(id), Addr: addr})
			log = append(log, raftServer{id, strings.Fields(c.log)[i], i > 0})
		}
		for range 2 * len(log) {
			next, due := nextAddrChange(s, log)
			if !due {
				break
			}
			i := int(next.id[0] - 'a')
			log[i] = next
			for k, other := range log {
				if (k != i && other.addr == next.addr) || next.voter != (i > 0) {
					t.Errorf("%+v: after a step %+v", c, log)
				}
			}
		}
		if got := fmt.Sprintf("%.1s %.1s %.1s", log[0].addr, log[1].addr, log[2].addr); got != c.want {
			t.Errorf("%+v: %s", c, got)
		}
	}
}

// A new node takes over the address of a dead node that was not removed, and eventually its vote. Requests meant for
// the dead node do not count for the new one.
func TestNewNodeAtAnOldAddress(t *testing.T) {
	inFakeTime(t, func(t *testing.T) {
		w := startCluster(t, 3, t.TempDir)
		dead := w.all()[2]
		dead.kill()
		next := w.add(t.TempDir(), 3)
		next.o.Addr = dead.addr
		next.addr = dead.addr
		next.start()
		w.waitStable()
		w.all()[0].addServers(t, 1, 1)
		w.eventually("the new node has the server", w.statesEqual)
		if s := w.all()[0].up().Status(); len(s.Voters) != 3 || len(s.Unreachable) != 1 {
			t.Errorf("%+v", s)
		}
		<-time.After(deadVoterReplaceDelay)
		w.eventually("the new node is a voter", func() bool { return next.up().Status().Role != RoleNonVoter })
	})
}

// Nodes killed right after bootstrap still know their cluster ID, so that one of them can be recovered.
func TestRecoverNewlyFormedCluster(t *testing.T) {
	inFakeTime(t, func(t *testing.T) {
		w := startCluster(t, 3, t.TempDir)
		id := w.all()[0].up().State().Cluster().ID
		for _, node := range w.all() {
			node.kill()
			if err := os.Remove(filepath.Join(node.o.Dir, lastGoodFile)); err != nil { // as if it had no time to save one
				t.Fatal(err)
			}
		}
		left := w.all()[1].start().up()
		<-time.After(time.Second)
		if got := left.Status().Cluster; got.ID != id || got.Name != "shop" {
			t.Errorf("wrong cluster: %+v", got)
		}
		if err := left.Recover(id); err != nil {
			t.Fatal(err)
		}
		w.all()[1].addServers(t, 1, 1)
		if left.State().Cluster().ID != id {
			t.Errorf("wrong cluster: %+v", left.State().Cluster())
		}
	})
}
