package consensus

import (
	"testing"

	"github.com/weir-lb/weir/consensus/state"
)

// Nodes that cannot bootstrap report why.
func TestBootstrapWaitReason(t *testing.T) {
	t.Parallel()
	node := func(id string, expect int) helloMessage {
		return helloMessage{ID: state.NodeID(id), Addr: id + ":7947", Cluster: "shop", Expect: expect}
	}
	named := func(id, name string) helloMessage {
		h := node(id, 3)
		h.Name = name
		return h
	}
	formed := node("d", 3)
	outsider := node("e", 3)
	formed.Formed = true
	outsider.Cluster = "library"
	for _, tt := range []struct {
		self   helloMessage
		others []helloMessage
		want   string
	}{
		{node("a", 3), nil, `cluster not formed: found 1 of 3 nodes (this one); no other node responds at the "join" addresses`},
		{node("a", 1), nil, ""},
		{named("a", "web"), []helloMessage{named("b", "lb2"), named("c", "web")},
			`cluster not formed: the nodes at a:7947 and c:7947 are both named "web"; ` +
				`set a unique "node" name in each "cluster" block and restart them`},
		{named("a", "web"), []helloMessage{named("a", "web"), named("b", "lb2"), named("c", "lb3")}, ""},
		{node("a", 3), []helloMessage{node("a", 3), node("b", 3), node("b", 3), outsider}, "cluster not formed: found 2 of 3 nodes, waiting for 1 more"},
		{node("a", 3), []helloMessage{node("b", 3), node("c", 3)}, ""},
		{node("a", 3), []helloMessage{node("b", 3), formed}, ""},
		{node("a", 3), []helloMessage{node("b", 3), node("c", 0)}, "cluster not formed: found 2 of 3 nodes, waiting for 1 more"},
		{node("a", 3), []helloMessage{node("b", 2), node("c", 3)},
			`cluster not formed: "expect" is 3 on this node, but the node at b:7947 has 2; set the same value on all initial nodes`},
		{node("a", 0), nil, `cluster not formed: found no cluster to join, and this node cannot bootstrap one without "expect" in its "cluster" block; ` +
			`if it has lost its data, run "weir cluster remove" on a member and then "weir cluster join" here`},
		{node("a", 0), []helloMessage{node("b", 0), node("c", 0)},
			`cluster not formed: none of the 3 nodes found sets "expect"; add "expect 3;" to their "cluster" blocks and restart them`},
		{node("a", 0), []helloMessage{node("b", 3), node("c", 0)},
			`cluster not formed: waiting for the nodes that set "expect" to bootstrap it (1 found so far)`},
	} {
		if got := bootstrapWaitReason(tt.self, tt.others); got != tt.want {
			t.Errorf("%+v, %+v:\n%s\nwant\n%s", tt.self, tt.others, got, tt.want)
		}
	}
}
