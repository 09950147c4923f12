package consensus

import (
	"slices"
	"strings"
	"testing"
	"time"
)

// parseNodes parses one word per node: L (leader), V (voter) or N (non-voter), in lower case if leaving, then how long
// it has been alive, or dead if negative. The IDs are a, b, c, ...
func parseNodes(t *testing.T, text string) (nodes []ServerHealth) {
	t.Helper()
	for i, word := range strings.Fields(text) {
		d, err := time.ParseDuration(word[1:])
		if err != nil {
			t.Fatal(err)
		}
		kind := strings.ToUpper(word[:1])
		nodes = append(nodes, ServerHealth{
			ID: NodeID(rune('a' + i)), Voter: kind != "N", Leader: kind == "L", Alive: d >= 0, For: d.Abs(), Leaving: kind != word[:1],
		})
	}
	return nodes
}

func TestNextVoterStep(t *testing.T) {
	t.Parallel()
	names := map[StepKind]string{StepNone: "nothing", StepPromote: "promote ", StepDemote: "demote ", StepRemove: "remove "}
	for _, c := range []struct{ what, nodes, want string }{
		{"alone", "L1h", "nothing"},
		{"two: one vote is as good as two", "L1h N1h", "nothing"},
		{"a third makes votes for all", "L1h N1h N1h", "promote b"},
		{"and for the last", "L1h V1h N10s", "promote c"},
		{"where two are a majority without it, whoever has just come", "L1h V1h N0s", "promote c"},
		{"else who has just come waits", "L1h N9s N9s", "nothing"},
		{"three are enough for four", "L1h V1h V1h N1h", "nothing"},
		{"five of seven vote", "L1h V1h V1h V1h N1h N1h N1h", "promote e"},
		{"not six", "L1h V1h V1h V1h V1h N1h N1h", "nothing"},
		{"a voter that is briefly away keeps its vote", "L1h V1h V-29s N1h", "nothing"},
		{"one that is dead is replaced", "L1h V1h V-30s N1h", "promote d"},
		{"and then loses its vote", "L1h V1h V-40s V10s", "demote c"},
		{"not without a replacement", "L1h V1h V-1h", "nothing"},
		{"one that leaves is replaced at once", "L1h V1h v1h N0s", "promote d"},
		{"and then gives its vote", "L1h V1h v1h V0s", "demote c"},
		{"the leader gives it when another leads", "l1h V1h V1h V0s", "nothing"},
		{"one that has left first gives its vote", "L1h V1h v-1s N0s", "demote c"},
		{"which then goes to who has just come", "L1h V1h n-2s N0s", "promote d"},
		{"not where nobody else is there", "L1h V1h v-1s N-1s", "nothing"},
		{"nor where the majority would depend on who has just come", "L1h v1h V-1s N9s", "nothing"},
		{"but on who has been there for a while", "L1h v1h V-1s N10s", "promote d"},
		{"the dead go after a day", "L1h V1h V1h N-24h", "remove d"},
		{"not before", "L1h V1h V1h N-23h", "nothing"},
		{"two of three that are left: the dead first", "L1h V1h V-24h", "demote c"},
		{"then the one too many, which does not lead", "V1h L1h N-24h", "demote a"},
		{"then the dead leave", "N1h L1h N-24h", "remove c"},
		{"a minority does nothing", "L1h V-1h V-1h N1h", "nothing"},
		{"half is no majority", "L1h V-1h N1h N1h", "nothing"},
	} {
		s := NextVoterStep(parseNodes(t, c.nodes))
		if got := names[s.Kind] + string(s.ID); got != c.want {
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
			text += " " + raftLog[i%9]
		}
		nodes := parseNodes(t, text)
		was := hasLiveMajority(nodes)
		for steps := 0; ; steps++ {
			s := NextVoterStep(nodes)
			if s.Kind == StepNone {
				break
			}
			i := int(s.ID[0] - 'a')
			switch s.Kind {
			case StepRemove:
				nodes[i] = ServerHealth{ID: s.ID, Alive: true} // a new node that has just joined
			default:
				nodes[i].Voter = s.Kind == StepPromote
			}
			if was && !hasLiveMajority(nodes) || steps > 20 {
				t.Fatalf("%s: step %d, %v: %v", text, steps, s, nodes)
			}
		}
	}
}

func hasLiveMajority(nodes []ServerHealth) bool {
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
	seen := &healthTracker{since: map[NodeID]liveness{"a": {true, now.Add(-time.Hour)}}}
	got := seen.serverHealth(map[NodeID]server{"b": {id: "b"}, "a": {id: "a", voter: true}}, "a", now)
	want := []ServerHealth{{ID: "a", Voter: true, Leader: true, Alive: true, For: time.Hour}, {ID: "b"}}
	if !slices.Equal(got, want) || NextVoterStep(got).Kind != StepNone {
		t.Errorf("%+v", got)
	}
}
