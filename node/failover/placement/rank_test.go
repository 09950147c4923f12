package placement

import (
	"net/netip"
	"testing"

	"github.com/weir-lb/weir/node/capability"
)

func TestTrafficIsLeftOnlyToMoreCapableNodes(t *testing.T) {
	t.Parallel()
	node := func(lacks capability.Set, vips ...string) Candidate {
		n := Candidate{Node: Node{Capabilities: capability.All &^ lacks}}
		for _, addr := range vips {
			n.Claims = append(n.Claims, Claim{Addr: netip.MustParseAddr(addr)})
		}
		return n
	}
	announcing := func(n Candidate) Candidate {
		n.HasBGPSession = true
		return n
	}
	const log, version = capability.FollowsLog, capability.RunsCurrentVersion
	const a, b = "192.0.2.1", "192.0.2.2"
	const overloaded = capability.CannotAccept | capability.Full
	faulty := func(faults capability.Faults) Candidate {
		return Candidate{Node: Node{Capabilities: capability.All, Faults: faults}}
	}
	reaching := func(n Candidate, gain, cost float64) Candidate {
		n.Gain = gain
		n.Cost = cost
		return n
	}
	for _, c := range []struct {
		name   string
		self   Candidate
		others []Candidate
		want   bool
	}{
		{"a healthy node", node(log), []Candidate{node(0)}, true},
		{"an outdated node reaches more", node(0), []Candidate{reaching(node(log), 1, 0)}, true},
		{"a current node reaches less", node(log), []Candidate{reaching(node(0), 0, 1)}, false},
		{"each reaches another upstream", node(0), []Candidate{reaching(node(0), 3, 2)}, false},
		{"the other node lacks a little used upstream", node(0), []Candidate{reaching(node(0), 30, 2)}, true},
		{"no client link", faulty(capability.NoClientLink), []Candidate{reaching(node(log), 0, 1)}, true},
		{"the other node has no client link", node(log), []Candidate{reaching(faulty(capability.NoClientLink), 1, 0)}, false},
		{"one of two is overloaded", faulty(overloaded), []Candidate{node(0)}, true},
		{"two of three are full", faulty(overloaded), []Candidate{node(0), faulty(capability.Full)}, false},
		{"two idle nodes cannot accept", faulty(capability.CannotAccept), []Candidate{node(0), faulty(capability.CannotAccept)}, true},
		{"cut off", node(log), []Candidate{node(capability.All)}, false},
		{"a shared fault", node(log), []Candidate{node(log), node(log)}, false},
		{"different faults", node(log), []Candidate{node(version)}, false},
		{"one fault more than the others", node(log | version), []Candidate{node(log)}, true},
		{"a healthy node that drains", node(log), []Candidate{node(capability.ServesClients)}, false},
		{"low disk space is no reason", node(capability.CanStore), []Candidate{node(0)}, false},
		{"nobody else can hold the virtual IP", node(log, a), []Candidate{node(0), node(log, a)}, false},
		{"two nodes can hold one virtual IP each", node(log, a, b), []Candidate{node(0, a), node(0, b)}, true},
		{"no healthy node has a BGP session", announcing(node(log)), []Candidate{node(0), announcing(node(log))}, false},
		{"a healthy node has a BGP session", announcing(node(log)), []Candidate{node(0), announcing(node(0))}, true},
	} {
		if got := c.self.CanLeaveTrafficTo(c.others, RankHigher); got != c.want {
			t.Errorf("%s: got %t, want %t", c.name, got, c.want)
		}
	}
}
