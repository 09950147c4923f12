package consensus

import (
	"sync/atomic"
	"testing"
	"time"

	"github.com/hashicorp/raft"
)

// skewedStore shifts the timestamps of log entries to simulate a leader with a wrong clock.
type skewedStore struct {
	store
	skew *atomic.Int64 // in nanoseconds
}

func (s skewedStore) StoreLogs(logs []*raft.Log) error {
	for _, l := range logs {
		l.AppendedAt = l.AppendedAt.Add(time.Duration(s.skew.Load()))
	}
	return s.store.StoreLogs(logs)
}

// After the leader's clock briefly jumps ahead, log time and key timestamps return to the majority's time. A leader
// whose own clock is behind resets nothing.
func TestLogTimeResetAfterLeaderClockSkew(t *testing.T) {
	inFakeTime(t, func(t *testing.T) {
		w := newNetwork(t)
		by, late := map[*testNode]*atomic.Int64{}, map[*testNode]*atomic.Int64{}
		for range 3 {
			node := w.add("", 3)
			ahead, behind := &atomic.Int64{}, &atomic.Int64{}
			by[node], late[node] = ahead, behind
			node.o.Timeouts = Timeouts{}
			node.o.wrapStore = func(s store) store { return skewedStore{s, ahead} }
			node.o.now = func() time.Time { return time.Now().Add(-time.Duration(behind.Load())) }
			node.start()
		}
		w.waitStable()
		leader, _ := w.leader()
		const years = 10 * 365 * 24 * time.Hour
		by[leader].Store(int64(years))
		key := NewKey(leader.up().State().Ring(StickyRing))
		if r, err := leader.up().Propose(t.Context(), Command{Change: &CreateKey{Ring: StickyRing, ID: key.ID, Secret: key.Secret}}); err != nil || r.Code != Accepted {
			t.Fatalf("%+v, %v", r, err)
		}
		w.eventually("it is in use", func() bool { return leader.up().State().Ring(StickyRing)[1].State == KeyActive })
		by[leader].Store(0)
		ahead := func() bool { return time.Until(leader.up().State().Now()) > maxClockSkew }
		if !ahead() {
			t.Fatal("the clock was right")
		}
		<-time.After(clockResetDelay / 2)
		if !ahead() {
			t.Error("the time of the log is set at once")
		}
		<-time.After(clockResetDelay)
		leader.addServers(t, 1, 1)
		w.eventually("all have it", w.statesEqual)
		for _, k := range leader.up().State().Ring(StickyRing) {
			if ahead() || time.UnixMilli(k.Since).After(time.Now()) {
				t.Errorf("at %v a key is %s since %v", time.Now(), k.State, time.UnixMilli(k.Since))
			}
		}

		late[leader].Store(int64(years))
		<-time.After(3 * clockResetDelay)
		leader.addServers(t, 2, 1)
		if time.Since(leader.up().State().Now()) > maxClockSkew {
			t.Errorf("a wrong clock sets the time of the log to %v", leader.up().State().Now())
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
		w.eventually("it says so", func() bool { return late.countLines("set the one that is wrong") == 2 })
		<-time.After(time.Minute)
		for i, want := range []int{0, 0, 2} {
			if got := w.all()[i].countLines("set the one that is wrong"); got != want {
				t.Errorf("node %d says it %d times: %q", i+1, got, w.all()[i].lines())
			}
		}
	})
}
