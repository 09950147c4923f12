package consensus

import (
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/weir-lb/weir/consensus/state"
)

// parseNodes parses one word per node: L (leader), V (voter), N (non-voter) or W (non-voting witness), in lower case if leaving,
// then how long it has been alive, or dead if negative, and optionally @ and its locality. The IDs are a, b, c, ...
func parseNodes(t *testing.T, text string) (nodes []raftServerHealth) {
	t.Helper()
	for i, word := range strings.Fields(text) {
		word, locality, _ := strings.Cut(word, "@")
		d, err := time.ParseDuration(word[1:])
		if err != nil {
			t.Fatal(err)
		}
		kind := strings.ToUpper(word[:1])
		nodes = append(nodes, raftServerHealth{
			ID: state.NodeID(rune('a' + i)), Voter: kind == "L" || kind == "V", Leader: kind == "L", Alive: d >= 0, TimeSinceAliveChanged: d.Abs(),
			Leaving: kind != word[:1], Locality: locality, Witness: kind == "W",
		})
	}
	return nodes
}

func TestNextVoterStep(t *testing.T) {
	t.Parallel()
	names := map[membershipStepKind]string{stepNone: "nothing", stepPromote: "promote ", stepDemote: "demote ", stepRemove: "remove "}
	for _, c := range []struct{ what, nodes, want string }{
		{"alone", "L1h", "nothing"},
		{"two nodes need one voter", "L1h N1h", "nothing"},
		{"leaving voter of a pair is replaced", "l1h N1h", "promote b"},
		{"witness does not become the only voter", "l1h W1h", "nothing"},
		{"witness becomes one of three voters", "L1h V1h W1h", "promote c"},
		{"three nodes are all promoted", "L1h N1h N1h", "promote b"},
		{"the last of three is promoted", "L1h V1h N10s", "promote c"},
		{"new node is promoted if the others are a majority", "L1h V1h N0s", "promote c"},
		{"new node waits if the majority would depend on it", "L1h N9s N9s", "nothing"},
		{"four nodes need three voters", "L1h V1h V1h N1h", "nothing"},
		{"seven nodes need five voters", "L1h V1h V1h V1h N1h N1h N1h", "promote e"},
		{"no sixth voter", "L1h V1h V1h V1h V1h N1h N1h", "nothing"},
		{"briefly unreachable voter keeps its vote", "L1h V1h V-29s N1h", "nothing"},
		{"dead voter is replaced", "L1h V1h V-30s N1h", "promote d"},
		{"replaced dead voter is demoted", "L1h V1h V-40s V10s", "demote c"},
		{"no demotion without a replacement", "L1h V1h V-1h", "nothing"},
		{"leaving voter is replaced immediately", "L1h V1h v1h N0s", "promote d"},
		{"replaced leaving voter is demoted", "L1h V1h v1h V0s", "demote c"},
		{"leaving leader is not demoted", "l1h V1h V1h V0s", "nothing"},
		{"voter that has left is demoted first", "L1h V1h v-1s N0s", "demote c"},
		{"new node then gets that vote", "L1h V1h n-2s N0s", "promote d"},
		{"no demotion without a candidate", "L1h V1h v-1s N-1s", "nothing"},
		{"no promotion if the majority would depend on a new node", "L1h v1h V-1s N9s", "nothing"},
		{"stable node is promoted in that case", "L1h v1h V-1s N10s", "promote d"},
		{"dead node is removed after a day", "L1h V1h V1h N-24h", "remove d"},
		{"dead node is kept for a day", "L1h V1h V1h N-23h", "nothing"},
		{"shrinking: dead voter is demoted first", "L1h V1h V-24h", "demote c"},
		{"shrinking: then the surplus follower", "V1h L1h N-24h", "demote a"},
		{"shrinking: then dead nodes are removed", "N1h L1h N-24h", "remove c"},
		{"gone members do not raise the number", "L1h V1h V1h N1h N-1s N-1h", "nothing"},
		{"nor from one voter", "L1h N1h N-1h", "nothing"},
		{"five voters outlast a restart", "L1h V1h V1h V1h V-29s", "nothing"},
		{"and an upgrade", "L1h V1h V1h V1h v-1s", "nothing"},
		{"four live nodes shrink to three voters", "L1h V1h V1h V1h V-30s", "demote e"},
		{"shrinking keeps the live voters", "L1h V1h V1h V-1s N-30s", "demote d"},
		{"promotion prefers a new locality", "L1h@a V1h@b V-1h@c N1h@a N1h@c", "promote e"},
		{"vote moves to a new locality", "L1h@a V1h@b V1h@a N10s@c", "promote d"},
		{"from the one with most", "L1h@a V1h@b V1h@a V10s@c", "demote c"},
		{"no swap without a gain", "L1h@a V1h@b V1h@a N1h@b", "nothing"},
		{"no swap to an unknown locality", "L1h@a V1h@a V1h@a N1h", "nothing"},
		{"no swap from an unknown locality", "L1h V1h V1h N1h@a", "nothing"},
		{"no swap while a voter is down", "L1h@a V1h@a V-1s@a N1h@b", "nothing"},
		{"no step in a minority", "L1h V-1h V-1h N1h", "nothing"},
		{"no step with half of the voters", "L1h V-1h N1h N1h", "nothing"},
	} {
		s := nextMembershipStep(parseNodes(t, c.nodes))
		if got := names[s.Kind] + string(s.NodeID); got != c.want {
			t.Errorf("%s: %s: %s, not %s", c.what, c.nodes, got, c.want)
		}
	}
}

// Every step keeps a live majority, and the steps terminate.
func TestStepsKeepTheMajority(t *testing.T) {
	t.Parallel()
	raftLog := []string{"V1h", "N1h", "V-40s", "N-25h", "V-25h", "V-1s", "v1h", "v-1s", "N1s"}
	for n := range 9 * 9 * 9 * 9 * 9 {
		text := "L1h"
		for i := n; i > 0; i /= 9 {
			text += " " + raftLog[i%9] + []string{"", "@a", "@a", "@b", "@c"}[i%5]
		}
		nodes := parseNodes(t, text)
		was := hasLiveMajority(nodes)
		for steps := 0; ; steps++ {
			s := nextMembershipStep(nodes)
			if s.Kind == stepNone {
				break
			}
			i := int(s.NodeID[0] - 'a')
			switch s.Kind {
			case stepRemove:
				nodes[i] = raftServerHealth{ID: s.NodeID, Alive: true} // a new node that has just joined
			default:
				nodes[i].Voter = s.Kind == stepPromote
			}
			if (was && !hasLiveMajority(nodes)) || steps > 20 {
				t.Fatalf("%s: step %d, %v: %v", text, steps, s, nodes)
			}
		}
	}
}

func hasLiveMajority(nodes []raftServerHealth) bool {
	alive, voters := 0, 0
	for _, n := range nodes {
		if n.Voter {
			voters++
			if n.Alive {
				alive++
			}
		}
	}
	return alive > voters/2
}

// A server added since the leader's last health update is not treated as dead since the zero time.
func TestHealthOfNewlyAddedServer(t *testing.T) {
	t.Parallel()
	now := time.Unix(1e9, 0)
	seen := &livenessTracker{nodes: map[state.NodeID]nodeLiveness{"a": {alive: true, since: now.Add(-time.Hour)}}}
	got := seen.list(map[state.NodeID]raftServer{"b": {id: "b"}, "a": {id: "a", voter: true}}, "a", now)
	want := []raftServerHealth{{ID: "a", Voter: true, Leader: true, Alive: true, TimeSinceAliveChanged: time.Hour}, {ID: "b"}}
	if !slices.Equal(got, want) || nextMembershipStep(got).Kind != stepNone {
		t.Errorf("%+v", got)
	}
}

func TestNodeOfPairIsKeptForAWeek(t *testing.T) {
	t.Parallel()
	for text, want := range map[string]membershipStepKind{
		"L1h N-100h":          stepNone,
		"L1h N-100h W1h":      stepNone,
		"L1h N-168h W1h":      stepRemove,
		"L1h N1h W-24h":       stepRemove,
		"L1h N-100h N-1h W1h": stepRemove,
	} {
		nodes := parseNodes(t, text)
		postponeRemovalFromPair(nodes)
		if got := nextMembershipStep(nodes).Kind; got != want {
			t.Errorf("%s: step %d, want %d", text, got, want)
		}
	}
}
