package placement

import (
	"fmt"
	"math/rand/v2"
	"net/netip"
	"slices"
	"strings"
	"testing"
)

// parseNodes parses "a:1*,2 b:1,2! c-:3": node a holds 10.0.0.1 and can also hold 10.0.0.2, b is preferred for
// 10.0.0.2, and c is not ready.
func parseNodes(text string) (nodes []Node) {
	for _, word := range strings.Fields(text) {
		id, list, _ := strings.Cut(word, ":")
		n := Node{ID: strings.TrimSuffix(id, "-"), Ready: !strings.HasSuffix(id, "-")}
		for a := range strings.SplitSeq(list, ",") {
			if a != "" {
				n.Claims = append(n.Claims, Claim{
					Addr:            netip.MustParseAddr("10.0.0." + strings.TrimRight(a, "*!")),
					Held:            strings.Contains(a, "*"),
					NodeIsPreferred: strings.Contains(a, "!"),
				})
			}
		}
		nodes = append(nodes, n)
	}
	return nodes
}

func TestAssign(t *testing.T) {
	t.Parallel()
	for _, c := range []struct{ why, nodes, want string }{
		{"nobody", "", ""},
		{"one takes all", "a:1,2,3", "1a 2a 3a"},
		{"each gets one", "a:1*,2 b:1,2", "1a 2b"},
		{"it stays though a comes back", "a:1 b:1*", "1b"},
		{"a node that is not ready holds none", "a-:1* b:1", "1b"},
		{"no node is ready", "a-:1* b-:1", ""},
		{"the preferred one has it", "a:1! b:1*", "1a"},
		{"unless it is not ready", "a-:1! b:1*", "1b"},
		{"the others follow", "a:1!,2* b:1*,2", "1a 2b"},
		{"a node never gets an address that it does not configure", "a:1*,2*,3* b: c:3", "1a 2a 3c"},
		{"an added address does not displace the old one", "a:1*,2 b:1 c:1", "1a 2a"},
		{"not even once it is held", "a:1*,2* b:1 c:1", "1a 2a"},
		{"the added address moves when another node has it too", "a:1*,2* b:1,2 c:1", "1a 2b"},
		{"the address that was acquired last moves", "a:2*,1* b:1,2", "1b 2a"},
		{"a node that comes gets its share", "a:1*,2*,3,4 b:1,2,3*,4* c:1,2,3,4", "1a 2c 3b 4b"},
		{"of two that have it one keeps it", "a:1* b:1*", "1a"},
	} {
		got := AssignVIPs(parseNodes(c.nodes))
		var list []string
		for a, id := range got {
			list = append(list, fmt.Sprintf("%d%s", a.As4()[3], id))
		}
		slices.Sort(list)
		if text := strings.Join(list, " "); text != c.want {
			t.Errorf("%s: %s: got %q, want %q", c.why, c.nodes, text, c.want)
		}
	}
}

// TestAssignInvariants checks, as nodes join and leave, that every address has one eligible holder, no node has two
// more than another, an applied assignment is stable, and no more addresses move than necessary.
func TestAssignInvariants(t *testing.T) {
	t.Parallel()
	for seed := range uint64(300) {
		r := rand.New(rand.NewPCG(seed, 0))
		addresses := 1 + r.IntN(12)
		nodes := make([]Node, 1+r.IntN(6))
		for i := range nodes {
			nodes[i] = Node{ID: fmt.Sprint("node", i, "-", seed), Ready: true}
			for a := range addresses {
				nodes[i].Claims = append(nodes[i].Claims, Claim{Addr: netip.AddrFrom4([4]byte{10, 0, 0, byte(a)})})
			}
		}
		applyAssignment(nodes, AssignVIPs(nodes))
		for step := range 20 {
			before := AssignVIPs(nodes)
			changed := &nodes[r.IntN(len(nodes))]
			changed.Ready = !changed.Ready
			after := AssignVIPs(nodes)
			loads := map[string]int{}
			ready := 0
			for _, id := range after {
				loads[id]++
			}
			least := addresses
			most := 0
			for _, n := range nodes {
				if n.Ready {
					ready++
					least = min(least, loads[n.ID])
					most = max(most, loads[n.ID])
				} else if loads[n.ID] > 0 {
					t.Fatalf("seed %d, step %d: node %s is not ready and holds something", seed, step, n.ID)
				}
			}
			if ready == 0 {
				if len(after) > 0 {
					t.Fatalf("seed %d, step %d: no node is ready, but assigned %v", seed, step, after)
				}
				changed.Ready = true
				continue
			}
			if len(after) != addresses || most-least > 1 {
				t.Fatalf("seed %d, step %d: %d of %d addresses are held, by nodes with %d to %d", seed, step, len(after), addresses, least, most)
			}
			moved, had := 0, 0
			for a, id := range before {
				if after[a] != id {
					moved++
				}
				if id == changed.ID {
					had++
				}
			}
			if need := max(had, loads[changed.ID]); moved > need {
				t.Fatalf("seed %d, step %d: %d addresses moved where %d had to", seed, step, moved, need)
			}
			shuffled := slices.Clone(nodes)
			r.Shuffle(len(shuffled), func(i, j int) { shuffled[i], shuffled[j] = shuffled[j], shuffled[i] })
			applyAssignment(nodes, after)
			for a, id := range AssignVIPs(nodes) {
				if after[a] != id {
					t.Fatalf("seed %d, step %d: %v moved without a change", seed, step, a)
				}
			}
			for a, id := range AssignVIPs(shuffled) {
				if after[a] != id {
					t.Fatalf("seed %d, step %d: the assignment depends on the order of the nodes", seed, step)
				}
			}
		}
	}
}

// applyAssignment updates the nodes' claims to match owners.
func applyAssignment(nodes []Node, owners map[netip.Addr]string) {
	for i := range nodes {
		for j := range nodes[i].Claims {
			c := &nodes[i].Claims[j]
			c.Held = owners[c.Addr] == nodes[i].ID
		}
	}
}

func TestClaims(t *testing.T) {
	t.Parallel()
	list := []Claim{
		{Addr: netip.MustParseAddr("192.168.33.20"), Held: true}, {Addr: netip.MustParseAddr("2001:db8::20"), NodeIsPreferred: true},
		{Addr: netip.MustParseAddr("203.0.113.21"), IsNodeOwnAddr: true},
	}
	text := EncodeClaims(list)
	if got := DecodeClaims(text); !slices.Equal(got, list) {
		t.Errorf("%v became %v", list, got)
	}
	if got := DecodeClaims(text[:len(text)-1]); !slices.Equal(got, list[:2]) {
		t.Errorf("truncated claims were decoded as %v", got)
	}
}
