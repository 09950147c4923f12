package cluster

import (
	"net/netip"
	"testing"
	"time"

	"github.com/weir-lb/weir/gossip"
	"github.com/weir-lb/weir/node/capability"
	"github.com/weir-lb/weir/node/vip"
)

func TestTrafficIsLeftOnlyToMoreCapableNodes(t *testing.T) {
	t.Parallel()
	node := func(lacks capability.Set, vips ...string) trafficTaker {
		n := trafficTaker{capabilities: capability.All &^ lacks}
		for _, addr := range vips {
			n.claims = append(n.claims, vip.VIPClaim{Addr: netip.MustParseAddr(addr)})
		}
		return n
	}
	announcing := func(n trafficTaker) trafficTaker {
		n.hasBGPSession = true
		return n
	}
	const log, version = capability.FollowsLog, capability.RunsCurrentVersion
	const a, b = "192.0.2.1", "192.0.2.2"
	const overloaded = capability.CannotAccept | capability.Full
	faulty := func(faults capability.Faults) trafficTaker {
		return trafficTaker{capabilities: capability.All, faults: faults}
	}
	reaching := func(n trafficTaker, more, less bool) trafficTaker {
		n.reachesMore = more
		n.reachesLess = less
		return n
	}
	failedHook := node(0, a)
	failedHook.claims[0].HookFailed = true
	for _, c := range []struct {
		name   string
		self   trafficTaker
		others []trafficTaker
		want   bool
	}{
		{"a healthy node", node(log), []trafficTaker{node(0)}, true},
		{"an outdated node reaches more", node(0), []trafficTaker{reaching(node(log), true, false)}, true},
		{"a current node reaches less", node(log), []trafficTaker{reaching(node(0), false, true)}, false},
		{"each reaches another upstream", node(0), []trafficTaker{reaching(node(0), true, true)}, false},
		{"no client link", faulty(capability.NoClientLink), []trafficTaker{reaching(node(log), false, true)}, true},
		{"the other node has no client link", node(log), []trafficTaker{reaching(faulty(capability.NoClientLink), true, false)}, false},
		{"one of two is overloaded", faulty(overloaded), []trafficTaker{node(0)}, true},
		{"two of three are full", faulty(overloaded), []trafficTaker{node(0), faulty(capability.Full)}, false},
		{"two idle nodes cannot accept", faulty(capability.CannotAccept), []trafficTaker{node(0), faulty(capability.CannotAccept)}, true},
		{"cut off", node(log), []trafficTaker{node(capability.All)}, false},
		{"a shared fault", node(log), []trafficTaker{node(log), node(log)}, false},
		{"different faults", node(log), []trafficTaker{node(version)}, false},
		{"one fault more than the others", node(log | version), []trafficTaker{node(log)}, true},
		{"a healthy node that drains", node(log), []trafficTaker{node(capability.ServesClients)}, false},
		{"low disk space is no reason", node(capability.CanStore), []trafficTaker{node(0)}, false},
		{"nobody else can hold the virtual IP", node(log, a), []trafficTaker{node(0), node(log, a)}, false},
		{"two nodes can hold one virtual IP each", node(log, a, b), []trafficTaker{node(0, a), node(0, b)}, true},
		{"the other node's hook fails", node(log, a), []trafficTaker{failedHook}, false},
		{"no healthy node has a BGP session", announcing(node(log)), []trafficTaker{node(0), announcing(node(log))}, false},
		{"a healthy node has a BGP session", announcing(node(log)), []trafficTaker{node(0), announcing(node(0))}, true},
	} {
		if got := c.self.canLeaveTrafficTo(c.others, rankHigher); got != c.want {
			t.Errorf("%s: got %t, want %t", c.name, got, c.want)
		}
	}
}

func TestNodeThatHasJustStartedIsUnproven(t *testing.T) {
	t.Parallel()
	const followTimeout = time.Hour
	ago := func(d time.Duration) *time.Time { return new(time.Now().Add(-d)) }
	for _, c := range []struct {
		name                    string
		appeared, portsOpenedAt *time.Time
		want                    bool
	}{
		{"it has just started", ago(time.Minute), ago(3 * time.Hour), true},
		{"it has had time to check", ago(2 * time.Hour), ago(3 * time.Hour), false},
		{"this node has just started", ago(2 * time.Minute), ago(time.Minute), false},
		{"this node is starting", ago(time.Minute), nil, false},
	} {
		if got := isUnproven(gossip.Member{AliveChangedAt: *c.appeared}, c.portsOpenedAt, followTimeout); got != c.want {
			t.Errorf("%s: got %t, want %t", c.name, got, c.want)
		}
	}
}
