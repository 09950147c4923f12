package consensus

import (
	"testing"
)

// Nodes that cannot bootstrap report why.
func TestBootstrapWaitReason(t *testing.T) {
	t.Parallel()
	node := func(id string, expect int) hello {
		return hello{ID: NodeID(id), Addr: id + ":7947", Cluster: "shop", Expect: expect}
	}
	named := func(id, name string) hello {
		h := node(id, 3)
		h.Name = name
		return h
	}
	formed, stranger := node("d", 3), node("e", 3)
	formed.Formed, stranger.Cluster = true, "library"
	for _, tt := range []struct {
		self   hello
		others []hello
		want   string
	}{
		{node("a", 3), nil, `no cluster is formed yet: 1 of 3 nodes is there, this one, and "join" leads to no other that answers`},
		{node("a", 1), nil, ""},
		{named("a", "web"), []hello{named("b", "lb2"), named("c", "web")}, `no cluster is formed: the nodes at a:7947 and c:7947 are both named "web"; give each a name of its own, by "node" in its "cluster" block, and start it again`},
		{named("a", "web"), []hello{named("a", "web"), named("b", "lb2"), named("c", "lb3")}, ""},
		{node("a", 3), []hello{node("a", 3), node("b", 3), node("b", 3), stranger}, "no cluster is formed yet: 2 of 3 nodes are there, waiting for 1 more"},
		{node("a", 3), []hello{node("b", 3), node("c", 3)}, ""},
		{node("a", 3), []hello{node("b", 3), formed}, ""},
		{node("a", 3), []hello{node("b", 3), node("c", 0)}, "no cluster is formed yet: 2 of 3 nodes are there, waiting for 1 more"},
		{node("a", 3), []hello{node("b", 2), node("c", 3)}, `no cluster is formed: here "expect" is 3, on the node at b:7947 it is 2; it has to be the same on all nodes that form one`},
		{node("a", 0), nil, `no cluster is found to join, and this node forms none: its "cluster" block has no "expect"`},
		{node("a", 0), []hello{node("b", 0), node("c", 0)}, `no cluster is formed: none of the 3 nodes that are there has "expect" in its "cluster" block; write there how many nodes form it, "expect 3;", and start them again`},
		{node("a", 0), []hello{node("b", 3), node("c", 0)}, `no cluster is formed yet: nodes that have "expect" do it, of which 1 wait`},
	} {
		if got := bootstrapWaitReason(tt.self, tt.others); got != tt.want {
			t.Errorf("%+v, %+v:\n%s\nwant\n%s", tt.self, tt.others, got, tt.want)
		}
	}
}
