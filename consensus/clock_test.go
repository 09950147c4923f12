package consensus

import (
	"sync/atomic"
	"testing"
	"time"

	"github.com/hashicorp/raft"

	"github.com/weir-lb/weir/consensus/state"
	"github.com/weir-lb/weir/internal/testing/testtier"
)

// skewedStore shifts the timestamps of log entries to simulate a leader with a wrong clock.
type skewedStore struct {
	raftStore
	skew *atomic.Int64 // in nanoseconds
}

func (s skewedStore) StoreLogs(logs []*raft.Log) error {
	for _, l := range logs {
		l.AppendedAt = l.AppendedAt.Add(time.Duration(s.skew.Load()))
	}
	return s.raftStore.StoreLogs(logs)
}

// After the leader's clock briefly jumps ahead, log time and key timestamps return to the majority's time. A leader
// whose own clock is behind resets nothing.
func TestLogTimeResetAfterLeaderClockSkew(t *testing.T) {
	testtier.NoRace(t)
	inFakeTime(t, func(t *testing.T) {
		w := newNetwork(t)
		by := map[*testNode]*atomic.Int64{}
		late := map[*testNode]*atomic.Int64{}
		for range 3 {
			node := w.add("", 3)
			ahead := &atomic.Int64{}
			behind := &atomic.Int64{}
			by[node] = ahead
			late[node] = behind
			node.o.Timeouts = Timeouts{}
			node.o.wrapStore = func(s raftStore) raftStore { return skewedStore{s, ahead} }
			node.o.now = func() time.Time { return time.Now().Add(-time.Duration(behind.Load())) }
			node.start()
		}
		w.waitStable()
		leader, _ := w.leader()
		const years = 10 * 365 * 24 * time.Hour
		by[leader].Store(int64(years))
		key := NewKey(leader.up().State().KeyRing(state.StickyKeyRing))
		r, err := leader.up().Propose(t.Context(), state.Command{
			Change: &state.CreateKey{Ring: state.StickyKeyRing, ID: key.ID, Secret: key.Secret},
		})
		if err != nil || r.Code != state.Accepted {
			t.Fatalf("%+v, %v", r, err)
		}
		w.eventually("the key is active", func() bool { return leader.up().State().KeyRing(state.StickyKeyRing)[1].State == state.KeyActive })
		by[leader].Store(0)
		ahead := func() bool { return time.Until(leader.up().State().LogTime()) > state.MaxClockSkew }
		if !ahead() {
			t.Fatal("log time is not ahead")
		}
		<-time.After(futureLogTimeResetDelay / 2)
		if !ahead() {
			t.Error("log time was reset before the delay")
		}
		<-time.After(futureLogTimeResetDelay)
		leader.addServers(t, 1, 1)
		w.eventually("all states are equal", w.statesEqual)
		for _, k := range leader.up().State().KeyRing(state.StickyKeyRing) {
			if ahead() || time.UnixMilli(k.Since).After(time.Now()) {
				t.Errorf("at %v a key is %s since %v", time.Now(), k.State, time.UnixMilli(k.Since))
			}
		}

		late[leader].Store(int64(years))
		<-time.After(3 * futureLogTimeResetDelay)
		leader.addServers(t, 2, 1)
		if time.Since(leader.up().State().LogTime()) > state.MaxClockSkew {
			t.Errorf("a skewed leader reset log time to %v", leader.up().State().LogTime())
		}
	})
}

// A node with a skewed clock logs one warning for each other node.
func TestClockSkewIsLoggedOnce(t *testing.T) {
	inFakeTime(t, func(t *testing.T) {
		w := startCluster(t, 3, t.TempDir)
		late := w.all()[2]
		late.stop()
		late.o.now = func() time.Time { return time.Now().Add(-time.Hour) }
		late.start()
		w.waitStable()
		w.eventually("the clock skew is logged", func() bool { return late.countLines("clock skew") == 2 })
		<-time.After(time.Minute)
		for i, want := range []int{0, 0, 2} {
			if got := w.all()[i].countLines("clock skew"); got != want {
				t.Errorf("node %d logged the skew %d times: %q", i+1, got, w.all()[i].lines())
			}
		}
	})
}
