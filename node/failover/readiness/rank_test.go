package readiness

import (
	"net/netip"
	"testing"

	"github.com/weir-lb/weir/node/capability"
)

func TestTrafficIsLeftOnlyToMoreCapableNodes(t *testing.T) {
	t.Parallel()
	node := func(lacks capability.Set, vips ...string) candidate {
		n := candidate{Node: Node{Capabilities: capability.All &^ lacks}}
		for _, addr := range vips {
			n.Addresses = append(n.Addresses, netip.MustParseAddr(addr))
		}
		return n
	}
	announcing := func(n candidate) candidate {
		n.HasBGPSession = true
		return n
	}
	const log, version = capability.FollowsLog, capability.RunsCurrentVersion
	const a, b = "192.0.2.1", "192.0.2.2"
	const overloaded = capability.CannotAccept | capability.Full
	faulty := func(faults capability.Faults) candidate {
		return candidate{Node: Node{Capabilities: capability.All, Faults: faults}}
	}
	reaching := func(n candidate, gain, cost float64) candidate {
		n.Gain = gain
		n.Cost = cost
		return n
	}
	for _, c := range []struct {
		name   string
		self   candidate
		others []candidate
		want   bool
	}{
		{"a healthy node", node(log), []candidate{node(0)}, true},
		{"an outdated node reaches more", node(0), []candidate{reaching(node(log), 1, 0)}, true},
		{"a current node reaches less", node(log), []candidate{reaching(node(0), 0, 1)}, false},
		{"each reaches another upstream", node(0), []candidate{reaching(node(0), 3, 2)}, false},
		{"the other node lacks a little used upstream", node(0), []candidate{reaching(node(0), 30, 2)}, true},
		{"no client link", faulty(capability.NoClientLink), []candidate{reaching(node(log), 0, 1)}, true},
		{"the other node has no client link", node(log), []candidate{reaching(faulty(capability.NoClientLink), 1, 0)}, false},
		{"one of two is overloaded", faulty(overloaded), []candidate{node(0)}, true},
		{"two of three are full", faulty(overloaded), []candidate{node(0), faulty(capability.Full)}, false},
		{"two idle nodes cannot accept", faulty(capability.CannotAccept), []candidate{node(0), faulty(capability.CannotAccept)}, true},
		{"cut off", node(log), []candidate{node(capability.All)}, false},
		{"a shared fault", node(log), []candidate{node(log), node(log)}, false},
		{"different faults", node(log), []candidate{node(version)}, false},
		{"one fault more than the others", node(log | version), []candidate{node(log)}, true},
		{"a healthy node that drains", node(log), []candidate{node(capability.ServesClients)}, false},
		{"low disk space is no reason", node(capability.CanStore), []candidate{node(0)}, false},
		{"nobody else can hold the virtual IP", node(log, a), []candidate{node(0), node(log, a)}, false},
		{"two nodes can hold one virtual IP each", node(log, a, b), []candidate{node(0, a), node(0, b)}, true},
		{"no healthy node has a BGP session", announcing(node(log)), []candidate{node(0), announcing(node(log))}, false},
		{"a healthy node has a BGP session", announcing(node(log)), []candidate{node(0), announcing(node(0))}, true},
	} {
		if got := c.self.canLeaveTrafficTo(c.others, rankHigher); got != c.want {
			t.Errorf("%s: got %t, want %t", c.name, got, c.want)
		}
	}
}
