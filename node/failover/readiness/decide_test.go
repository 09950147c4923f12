package readiness

import (
	"testing"
	"time"

	"github.com/weir-lb/weir/node/capability"
	"github.com/weir-lb/weir/node/failover/placement"
)

// timeline runs Decide twice a second on a healthy node with two healthy peers, "b" and "c".
type timeline struct {
	Facts
	history History
	now     time.Time
}

func newTimeline() *timeline {
	l := &timeline{now: time.Unix(1e9, 0)}
	l.PortsListen = true
	l.Cluster = ClusterFacts{
		SettleTime: 3 * time.Second,
		Self:       placement.Node{Capabilities: capability.All},
		Others:     []placement.Node{{ID: "b", Capabilities: capability.All}, {ID: "c", Capabilities: capability.All}},
	}
	l.run(time.Second)
	return l
}

func (l *timeline) run(period time.Duration) (d Decision) {
	for end := l.now.Add(period); l.now.Before(end); {
		l.now = l.now.Add(500 * time.Millisecond)
		d, l.history = Decide(l.Facts, l.history, l.now)
	}
	return d
}

func (l *timeline) missUpstream() {
	l.Service = ServiceFacts{MissesUpstream: "app", HasClients: true, Others: map[string]placement.Difference{"b": {Gain: 1}, "c": {Gain: 1}}}
}

func TestStates(t *testing.T) {
	t.Parallel()
	missMinor := func(b placement.Difference) func(*timeline) {
		return func(l *timeline) {
			l.missUpstream()
			l.Service.IsMinor = true
			l.Service.Others["b"] = b
		}
	}
	for name, c := range map[string]struct {
		change func(*timeline)
		want   State
	}{
		"healthy":                     {func(*timeline) {}, Ready},
		"closed ports":                {func(l *timeline) { l.PortsListen = false }, Starting},
		"no routes":                   {func(l *timeline) { l.Cluster.LacksRoutes = true }, Starting},
		"rejected":                    {func(l *timeline) { l.Cluster.Rejected = true }, Rejected},
		"stopping":                    {func(l *timeline) { l.Stopping = true }, Draining},
		"out of sync":                 {func(l *timeline) { l.Cluster.Self.Capabilities &^= capability.FollowsLog }, OutOfSync},
		"dead link":                   {func(l *timeline) { l.Addresses.LinkProblem = "no gateway" }, NoClientLink},
		"no descriptors":              {func(l *timeline) { l.Service.CannotAccept = "EMFILE" }, CannotAccept},
		"missed upstream":             {(*timeline).missUpstream, MissesUpstream},
		"cut off":                     {func(l *timeline) { l.Addresses.IsCutOff = true }, Ready},
		"minor, alone":                {missMinor(placement.Difference{Gain: 1}), MissesUpstream},
		"minor, on most nodes":        {missMinor(placement.Difference{SharesLoss: true}), Ready},
		"minor, also on an idle node": {missMinor(placement.Difference{SharesLoss: true, IsIdle: true}), MissesUpstream},
		"drained with a fault": {func(l *timeline) {
			l.missUpstream()
			l.Drained = true
		}, Draining},
		"the others may be dead": {func(l *timeline) {
			l.missUpstream()
			l.Cluster.Isolated = true
		}, Ready},
	} {
		l := newTimeline()
		c.change(l)
		if d := l.run(5 * time.Second); d.State != c.want || (d.Reason == "") != d.IsReady() {
			t.Errorf("%s: got %+v, want state %d", name, d, c.want)
		}
	}
}

func TestFailuresAreCountedOnceAndForgotten(t *testing.T) {
	t.Parallel()
	l := newTimeline()
	for range 2 {
		for i, seconds := range []time.Duration{5, 30, 60, 120, 240, 300, 300} {
			l.Addresses.FailedAt = l.now // one fault, which three components notice
			l.Addresses.IsCutOff = true
			l.missUpstream()
			l.run(10 * time.Second)
			l.Addresses.IsCutOff = false
			l.Service = ServiceFacts{}
			d := l.run(time.Millisecond)
			delay := seconds * time.Second
			if got := d.ReturnsAt.Sub(l.now); got != delay {
				t.Fatalf("failure %d: the delay is %v, want %v", i+1, got, delay)
			}
			if d := l.run(delay - time.Second); !d.IsLastChoice || d.IsReady() != (i == 0) {
				t.Errorf("failure %d: before the end of the delay, the decision is %+v", i+1, d)
			}
			if d := l.run(time.Second); d != (Decision{State: Ready}) {
				t.Errorf("failure %d: after the delay, the decision is %+v", i+1, d)
			}
		}
		l.run(failureMemory)
	}
}

func TestInheritedWithdrawalOutlastsRejoining(t *testing.T) {
	t.Parallel()
	l := newTimeline()
	l.history = History{Withdrawn: true, WithdrawnFor: capability.MissesUpstream, IsFaulty: true, Failures: 1, LastFaultAt: l.now}
	l.Cluster.Others = nil
	l.RejoinsUntil = l.now.Add(3 * time.Second)
	if d := l.run(2 * time.Second); d.State != MissesUpstream {
		t.Errorf("while it rejoins, the decision is %+v", d)
	}
	if d := l.run(2 * time.Second); !d.IsReady() {
		t.Errorf("alone, the decision is %+v", d)
	}
}

func FuzzLoss(f *testing.F) {
	f.Add(byte(0), byte(0x80))
	f.Add(byte(0x80|101), byte(1))
	f.Fuzz(func(t *testing.T, x, y byte) {
		a := DecodeLoss(x)
		b := DecodeLoss(y)
		if DecodeLoss(a.Encode()) != a || (a.YieldsTo(b) && b.YieldsTo(a)) || a.YieldsTo(Loss{}) {
			t.Errorf("%+v and %+v are inconsistent", a, b)
		}
	})
}
