package capability

import (
	"encoding/json"
	"slices"
	"testing"
)

func TestLacksNamesTheCause(t *testing.T) {
	t.Parallel()
	for _, c := range []struct {
		has, need Set
		want      string
	}{
		{All, All, ""},
		{All &^ CanStore, Current, ""},
		{Member | RunsCurrentVersion, All, "cannot store the Raft log"},
		{Member | RunsCurrentVersion, Current, "does not follow the Raft log"},
		{All &^ Member, Current, "is not a member of the cluster"},
		{0, Member, "is unreachable or has not joined the cluster"},
	} {
		if got := c.has.Lacks(c.need); got != c.want {
			t.Errorf("%v lacks of %v: got %q, want %q", c.has.Names(), c.need.Names(), got, c.want)
		}
	}
}

func TestJSONIsListOfNames(t *testing.T) {
	t.Parallel()
	text, err := json.Marshal([]Set{0, Member | ServesClients})
	if want := `[[],["member","serves_clients"]]`; err != nil || string(text) != want {
		t.Errorf("got %s, %v; want %s", text, err, want)
	}
	var s Set
	if err := json.Unmarshal([]byte(`["follows_log","from_a_newer_version"]`), &s); err != nil || s != FollowsLog {
		t.Errorf("got %v, %v", s.Names(), err)
	}
}

func TestPreferKeepsAllNodesIfNoneIsCapable(t *testing.T) {
	t.Parallel()
	self := func(s Set) Set { return s }
	nodes := []Set{Member, Member | CanStore}
	if got := Prefer(nodes, CanStore, self); !slices.Equal(got, nodes[1:]) {
		t.Errorf("with a capable node: %v", got)
	}
	if got := Prefer(nodes, Current, self); !slices.Equal(got, nodes) {
		t.Errorf("without one: %v", got)
	}
}
