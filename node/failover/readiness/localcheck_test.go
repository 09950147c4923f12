package readiness

import (
	"testing"
	"time"

	"github.com/weir-lb/weir/node/capability"
	"github.com/weir-lb/weir/node/failover/placement"
)

func (l *timeline) failCheck() {
	l.LocalCheck = LocalCheckFacts{Failure: "test", Period: 2 * time.Second}
}

func (l *timeline) changeOthers(change func(*placement.Node)) {
	for i := range l.Cluster.Others {
		change(&l.Cluster.Others[i])
	}
}

func TestFailingCheckYieldsOnlyToBetterNodes(t *testing.T) {
	t.Parallel()
	for name, c := range map[string]struct {
		others placement.Node
		want   State
	}{
		"healthy":           {placement.Node{Capabilities: capability.All}, FailsLocalCheck},
		"out of sync":       {placement.Node{Capabilities: capability.All &^ capability.FollowsLog}, FailsLocalCheck},
		"missed upstream":   {placement.Node{Capabilities: capability.All, Faults: capability.MissesUpstream}, FailsLocalCheck},
		"failing too":       {placement.Node{Capabilities: capability.All, Faults: capability.FailsLocalCheck}, Ready},
		"without a link":    {placement.Node{Capabilities: capability.All, Faults: capability.NoClientLink}, Ready},
		"draining or ended": {placement.Node{Capabilities: capability.Current}, Ready},
	} {
		l := newTimeline()
		l.failCheck()
		l.changeOthers(func(n *placement.Node) { *n = c.others })
		d := l.run(5 * time.Second)
		if d.State != c.want || d.Faults != capability.FailsLocalCheck || !d.IsLastChoice || d.Problem != "is failing a local check (test)" {
			t.Errorf("%s: got %+v, want state %d", name, d, c.want)
		}
	}
}

func TestNodeWithOtherFaultReturnsIfAllOthersFailChecks(t *testing.T) {
	t.Parallel()
	l := newTimeline()
	l.missUpstream()
	l.run(5 * time.Second)
	l.changeOthers(func(n *placement.Node) { n.Faults = capability.FailsLocalCheck })
	if d := l.run(time.Second); !d.IsReady() {
		t.Errorf("got %+v", d)
	}
}

func TestFailingCheckWaitsForOtherNodesToNotice(t *testing.T) {
	t.Parallel()
	l := newTimeline()
	l.failCheck()
	l.LocalCheck.Period = 20 * time.Second
	if d := l.run(21 * time.Second); !d.IsReady() {
		t.Errorf("within the period, the decision is %+v", d)
	}
	if d := l.run(time.Second); d.State != FailsLocalCheck {
		t.Errorf("after the period, the decision is %+v", d)
	}
}

func TestStartingNodeIsNeverReadyWithFailingCheck(t *testing.T) {
	t.Parallel()
	l := newTimeline()
	l.history = History{}
	l.LocalCheck.IsAwaited = true
	if d := l.run(5 * time.Second); d.State != Starting {
		t.Errorf("without a result, the decision is %+v", d)
	}
	l.failCheck()
	if d := l.run(time.Millisecond); d.State != FailsLocalCheck {
		t.Errorf("after the first result, the decision is %+v", d)
	}
}
