package consensus

import (
	"slices"
	"sync"
	"testing"
	"time"

	"github.com/weir-lb/weir/consensus/state"
)

func TestFollowsLogOutlastsAnElectionButNotAPartition(t *testing.T) {
	inFakeTime(t, func(t *testing.T) {
		w := startCluster(t, 3, inMemory)
		leader, others := w.leader()
		w.isolate(leader)
		heartbeat := leader.up().opts.Timeouts.Heartbeat
		for range 20 * followTimeout {
			<-time.After(heartbeat / 10)
			if !others[0].up().FollowsLog() || !others[1].up().FollowsLog() {
				t.Fatal("a node of the majority does not follow the log")
			}
		}
		if leader.up().FollowsLog() {
			t.Error("the isolated node follows the log")
		}
		w.heal(leader)
		w.eventually("the node follows again", leader.up().FollowsLog)
	})
}

func TestFollowsLogLastsLongerDuringCongestion(t *testing.T) {
	inFakeTime(t, func(t *testing.T) {
		w := newNetwork(t)
		for range 3 {
			w.add("", 3).o.IsCongested = func() bool { return true }
		}
		for _, node := range w.all() {
			node.start()
		}
		w.waitStable()
		_, others := w.leader()
		node := others[0].up()
		w.isolate(others[0])
		<-time.After((congestionTimeoutFactor - 2) * node.FollowTimeout())
		if !node.FollowsLog() {
			t.Error("the node has stopped following during congestion")
		}
		<-time.After(2 * node.FollowTimeout())
		if node.FollowsLog() {
			t.Error("the node still follows after the longer timeout")
		}
		w.heal(others[0])
		w.eventually("the node follows again", node.FollowsLog)
	})
}

func TestNodeWithFullDiskNeitherStoresNorFollows(t *testing.T) {
	inFakeTime(t, func(t *testing.T) {
		w, free := nodesWithFreeSpace(t, 1<<40)
		for _, node := range w.all() {
			node.start()
		}
		w.waitStable()
		_, others := w.leader()
		node := others[0]
		free[node].Store(minFreeDiskToLead - 1)
		w.eventually("low disk space", func() bool { return !node.up().CanStore() && node.up().FollowsLog() })
		free[node].Store(0)
		w.eventually("a full disk", func() bool { return !node.up().CanStore() && !node.up().FollowsLog() })
		free[node].Store(1 << 40)
		w.eventually("the repair", func() bool { return node.up().CanStore() && node.up().FollowsLog() })
	})
}

// impairedNodes is a set of nodes that a test marks as impaired.
type impairedNodes struct{ ids sync.Map }

func (s *impairedNodes) list() (ids []state.NodeID) {
	for id := range s.ids.Range {
		ids = append(ids, id.(state.NodeID))
	}
	return ids
}

func (s *impairedNodes) isFit(id state.NodeID) bool { return !slices.Contains(s.list(), id) }

func TestLeadershipMovesToAFitVoter(t *testing.T) {
	inFakeTime(t, func(t *testing.T) {
		w := newNetwork(t)
		var impaired impairedNodes
		for range 3 {
			w.add("", 3).o.CanLead = impaired.isFit
		}
		for _, node := range w.all() {
			node.start()
		}
		w.waitStable()
		leader, others := w.leader()
		impaired.ids.Store(leader.o.ID, true)
		impaired.ids.Store(others[0].o.ID, true)
		w.eventually("the fit node leads", func() bool { return others[1].up().Status().Role == RoleLeader })

		impaired.ids.Store(others[1].o.ID, true)
		term := others[1].instance().raft.CurrentTerm()
		<-time.After(time.Minute)
		leader.addServers(t, 1, 1)
		if now := others[1].instance().raft.CurrentTerm(); now != term {
			t.Errorf("%d leader changes while no node was fit", now-term)
		}
	})
}

func TestVoterThatDoesNotFollowIsReplaced(t *testing.T) {
	inFakeTime(t, func(t *testing.T) {
		w := newNetwork(t)
		var impaired impairedNodes
		for range 4 {
			w.add("", 3).o.NodesNotFollowing = impaired.list
		}
		for _, node := range w.all() {
			node.start()
		}
		w.waitStable()
		leader, _ := w.leader()
		voters := slices.DeleteFunc(leader.up().Status().Voters, func(id state.NodeID) bool { return id == leader.o.ID })
		impaired.ids.Store(voters[0], true)
		<-time.After(deadVoterReplaceDelay)
		w.eventually("three other voters", func() bool {
			now := leader.up().Status().Voters
			return len(now) == 3 && !slices.Contains(now, voters[0])
		})
	})
}

func TestImpairedNodeIsNeverRemoved(t *testing.T) {
	t.Parallel()
	for _, text := range []string{"L1h V1h V1h N-24h", "L1h V1h V-24h"} {
		nodes := parseNodes(t, text)
		nodes[len(nodes)-1].Reachable = true
		if step := nextMembershipStep(nodes); step.Kind != stepNone {
			t.Errorf("%s: %+v", text, step)
		}
	}
}
