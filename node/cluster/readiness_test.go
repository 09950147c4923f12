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
	failedHook := node(0, a)
	failedHook.claims[0].HookFailed = true
	for _, c := range []struct {
		name   string
		self   trafficTaker
		others []trafficTaker
		want   bool
	}{
		{"a healthy node", node(log), []trafficTaker{node(0)}, true},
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
		if got := c.self.canLeaveTrafficTo(c.others); got != c.want {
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
