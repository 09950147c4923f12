package consensus

import (
	"errors"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/weir-lb/weir/consensus/state"
)

// A leadership transfer barely delays concurrent writes.
func TestTransferBarelyDelaysWrites(t *testing.T) {
	inFakeTime(t, func(t *testing.T) {
		w := startCluster(t, 3, inMemory)
		for range 3 {
			gap := w.transfer()
			if gap > 200*time.Millisecond {
				t.Errorf("a write took %v", gap)
			}
		}
	})
}

// transfer transfers leadership, and returns the highest latency of a concurrent write on a follower.
func (n *network) transfer() (gap time.Duration) {
	n.t.Helper()
	leader, others := n.leader()
	n.eventually("all nodes know the leader", func() bool { id, _ := others[1].up().Leader(); return id == leader.o.ID })
	stop := make(chan struct{})
	var writer sync.WaitGroup
	end := sync.OnceFunc(func() { close(stop); writer.Wait() })
	defer end()
	writer.Go(func() {
		for id := state.ServerID(1); ; id++ {
			select {
			case <-stop:
				return
			default:
			}
			from := time.Now()
			if r, err := others[0].up().Propose(n.t.Context(), addServer(id)); err != nil || r.Code != state.Accepted {
				n.t.Errorf("%+v, %v", r, err)
			}
			gap = max(gap, time.Since(from))
			<-time.After(250 * time.Microsecond) // in fake time a write takes no time
		}
	})
	<-time.After(20 * time.Millisecond)
	if id, err := others[1].up().TransferLeadership(n.t.Context()); err != nil || (id != others[0].o.ID && id != others[1].o.ID) {
		n.t.Errorf("%q leads, %v", id, err)
	}
	n.eventually("a new leader", func() bool { return leader.up().Status().Role != RoleLeader })
	<-time.After(20 * time.Millisecond)
	end()
	return gap
}

// A request retried on any node gets its original result and is not applied again.
func TestRetriesAreDeduplicated(t *testing.T) {
	inFakeTime(t, func(t *testing.T) {
		w := startCluster(t, 3, inMemory)
		cmd := addServer(1)
		cmd.RequestID = NewRequestID()
		want, err := w.all()[0].up().Propose(t.Context(), cmd)
		if err != nil {
			t.Fatal(err)
		}
		remove := state.Command{Change: &state.RemoveServer{Target: state.Target{Upstream: "app", ID: 1}}}
		removed, err := w.all()[1].up().Propose(t.Context(), remove)
		if err != nil || removed.Code != state.Accepted {
			t.Fatalf("%+v, %v", removed, err)
		}
		for _, node := range w.all() {
			if err := node.up().WaitIndex(t.Context(), removed.Index); err != nil {
				t.Fatal(err)
			}
			if r, err := node.up().Propose(t.Context(), cmd); err != nil || r != want || hasServer(node.up().State(), 1) {
				t.Errorf("%s: %+v, %v", node.o.Name, r, err)
			}
			if r, ok := node.up().State().CachedResult(cmd.RequestID); !ok || r != want {
				t.Errorf("%s remembers %+v", node.o.Name, r)
			}
		}
	})
}

// Without a quorum, writes fail fast and name the missing voters, and the last state is still served.
func TestNoQuorum(t *testing.T) {
	inFakeTime(t, func(t *testing.T) {
		w := startCluster(t, 3, t.TempDir)
		all := w.all()
		if _, err := all[0].up().Propose(t.Context(), addServer(1)); err != nil {
			t.Fatal(err)
		}
		w.eventually("the same state everywhere", w.statesEqual)
		all[0].kill()
		all[1].kill()
		left := all[2].up()
		w.eventually("no leader", func() bool { id, _ := left.Leader(); return id == "" })
		var none *NoQuorumError
		from := time.Now()
		_, err := left.ProposeWithLeaderTimeout(t.Context(), addServer(2), 0)
		if !errors.As(err, &none) || !slices.Equal(none.Unreachable, []state.NodeID{all[0].o.ID, all[1].o.ID}) ||
			none.VoterCount != 3 || time.Since(from) > 5*time.Second {
			t.Errorf("after %v: %v, %+v", time.Since(from), err, none)
		}
		if _, err := left.ProposeWithLeaderTimeout(t.Context(), addServer(2), 100*time.Millisecond); !errors.As(err, &none) {
			t.Errorf("with a leader timeout: %v", err)
		}
		if _, err := left.Read(timeoutCtx(t, 100*time.Millisecond)); !errors.As(err, &none) {
			t.Errorf("read: %v", err)
		}
		if s := left.Status(); !hasServer(left.State(), 1) || s.HasQuorum() || s.Role != RoleFollower {
			t.Errorf("%+v", s)
		}
		waiting := make(chan error, 1)
		go func() { _, err := left.Propose(t.Context(), addServer(3)); waiting <- err }()
		all[1].start()
		if err := <-waiting; err != nil {
			t.Errorf("write that waits for a leader: %v", err)
		}
	})
}

// A leader that is partitioned during a write reports an unknown outcome.
func TestOutcomeUnknown(t *testing.T) {
	inFakeTime(t, func(t *testing.T) {
		w := startCluster(t, 3, inMemory)
		leader, others := w.leader()
		w.waitLeaderKnown(leader)
		w.isolate(leader)
		cmd := addServer(1)
		cmd.RequestID = NewRequestID()
		_, err := leader.up().Propose(timeoutCtx(t, time.Second), cmd)
		var unknown *OutcomeUnknownError
		if !errors.As(err, &unknown) || unknown.Request != cmd.RequestID {
			t.Fatalf("%v", err)
		}
		if _, err := leader.up().Read(timeoutCtx(t, time.Second)); err == nil {
			t.Error("Read succeeded on a partitioned leader")
		}
		// A retry on another node applies it once, and the old leader learns the result.
		r, err := others[0].up().Propose(t.Context(), cmd)
		if err != nil || r.Code != state.Accepted {
			t.Fatalf("%+v, %v", r, err)
		}
		w.heal(leader)
		w.eventually("the same state everywhere", w.statesEqual)
		if again, err := leader.up().Propose(t.Context(), cmd); err != nil || again != r {
			t.Errorf("%+v, %v, not %+v", again, err, r)
		}
	})
}

// A node that cannot reach the leader writes and reads through a relay.
func TestRelay(t *testing.T) {
	inFakeTime(t, func(t *testing.T) {
		w := startCluster(t, 3, inMemory)
		// The log too reaches only nodes connected to the leader. So the partitioned node must know the leader from
		// before, which it does for a while.
		leader, others := w.leader()
		w.waitLeaderKnown(leader)
		far := others[0]
		id := leader.o.ID
		e, _ := far.up().engine()
		w.cut(far, leader)
		entry, err := func() ([]byte, error) { c := addServer(1); return c.Encode() }()
		if err != nil {
			t.Fatal(err)
		}
		m := rpcRequest{Kind: rpcPropose, Entry: entry, Hops: 1}
		r, err := far.up().relayToLeader(t.Context(), e, id, m)
		if err != nil || r.Result == nil || r.Result.Code != state.Accepted {
			t.Fatalf("%+v, %v", r, err)
		}
		m.Hops = maxForwardHops
		if _, err := others[1].up().callLeaderOnce(t.Context(), m); !errors.Is(err, errNoLeader) {
			t.Errorf("forwarding is not limited: %v", err)
		}
		if _, err := leader.up().Propose(t.Context(), addServer(2)); err != nil {
			t.Errorf("the leader: %v", err)
		}
		<-time.After(10 * time.Second) // long enough to forget the leader
		if id, _ := far.up().Leader(); id != "" {
			t.Errorf("node still reports leader %s", id)
		}
		if r, err := far.up().Propose(t.Context(), addServer(3)); err != nil || r.Code != state.Accepted {
			t.Errorf("without a leader: %+v, %v", r, err)
		}
		w.heal(far)
		w.eventually("the same state everywhere", w.statesEqual)
	})
}

// An entry from a newer version stops only the node that cannot decode it, with one log line. A skippable entry is
// skipped.
func TestEntryFromNewerVersion(t *testing.T) {
	inFakeTime(t, func(t *testing.T) {
		w := startCluster(t, 3, t.TempDir)
		entry, err := futureCodec().Encode(&state.Command{SkipIfUnknown: true, Change: &futureChange{}})
		if err != nil {
			t.Fatal(err)
		}
		leader, others := w.leader()
		if _, err := leader.up().callLeader(t.Context(), rpcRequest{Kind: rpcPropose, Entry: entry}, 10*time.Second); err != nil {
			t.Errorf("skippable command: %v", err)
		}
		old := others[0]
		old.stop()
		old.o.decodeCommand = func(b []byte) (state.Command, error) { // as if the others ran a newer version
			c, err := state.Decode(b)
			if _, ok := c.Change.(*state.AddServer); ok {
				err = state.ErrNewerFormat
			}
			return c, err
		}
		old.start()
		w.waitStable()
		if r, err := others[1].up().Propose(t.Context(), addServer(1)); err != nil || r.Code != state.Accepted {
			t.Fatalf("%+v, %v", r, err)
		}
		w.eventually("Raft stops on the old node", func() bool { return strings.Contains(old.up().Status().StopReason, state.ErrNewerFormat.Error()) })
		if r, err := others[1].up().Propose(t.Context(), addServer(2)); err != nil || r.Code != state.Accepted {
			t.Errorf("write on the other nodes: %+v, %v", r, err)
		}
		text := strings.Join(old.lines(), "")
		if strings.Count(text, state.ErrNewerFormat.Error()) != 1 || old.up().State().Cluster().ID == "" {
			t.Errorf("unexpected log: %s", text)
		}
	})
}
