package cluster

import (
	"bytes"
	"encoding/json"
	"strings"
	"testing"
	"time"

	"github.com/weir-lb/weir/consensus/state"
	"github.com/weir-lb/weir/gossip"
)

// replacementsAfter returns the replacements after events, which are a second apart: a node joins or returns (+), stops (-),
// crashes (!), is upgraded (^) or is removed (/), or time passes. Node v keeps its vote.
func replacementsAfter(events string) string {
	var r roster
	var byAge []state.NodeID
	members := map[state.NodeID]state.Node{}
	seen := map[string]gossip.Member{}
	now := time.Unix(1e9, 0)
	for event := range strings.FieldsSeq(events) {
		pause, err := time.ParseDuration(event)
		now = now.Add(max(pause, time.Second))
		kind := event[0]
		id := state.NodeID(event[1:])
		if _, known := members[id]; !known && kind == '+' {
			members[id] = state.Node{}
			byAge = append(byAge, id)
		}
		if err != nil {
			meta := gossip.NodeMeta{Restarting: kind == '-' || kind == '^', KeepsServing: kind == '^'}
			seen[string(id)] = gossip.Member{NodeMeta: meta, Alive: kind == '+', AliveChangedAt: now}
		}
		if kind == '/' {
			delete(members, id)
		}
		r = r.observe(members, func(id string) (gossip.Member, bool) { return seen[id], true }, now)
		r.recordJoins(now)
		r.recordReplacements(byAge, []state.NodeID{"v"}, minRedundantSize, now)
	}
	var pairs []string
	for _, id := range byAge {
		if successor := r[id].Departure.ReplacedBy; successor != "" {
			pairs = append(pairs, string(id+">"+successor))
		}
	}
	return strings.Join(pairs, " ")
}

func TestWhichMembersAreReplaced(t *testing.T) {
	t.Parallel()
	for events, want := range map[string]string{
		"-a 1h":                   "",
		"-a 1h +d":                "a>d",
		"-v +d 1h":                "v>d",
		"!v +d 1h":                "",
		"+d -a":                   "a>d",
		"+d ^a":                   "",
		"+d +e +f +g -a":          "",
		"1h +d +e +f +g -a":       "a>d",
		"+d -d":                   "",
		"+d 6m -a":                "",
		"+d !a 1h":                "",
		"1h +d !a 29s":            "",
		"1h +d !a 30s":            "a>d",
		"-b -a +d":                "b>d",
		"-b -a +d /b":             "",
		"+d -a +a -b":             "b>d",
		"1h -a +d -b +e -v +a":    "b>e v>d",
		"1h -a -b +d +e -d +a":    "b>e d>d",
		"1h -a +d -b 1h +e -v +a": "b>e v>d",
		"+d +e -a -b":             "a>d b>e",
		"!a +d !d +e 1m":          "a>d d>e",
		"-a +d +a 1h !a 1m":       "",
	} {
		if got := replacementsAfter("+a +b +v " + events); got != want {
			t.Errorf("%s: got %q, want %q", events, got, want)
		}
	}
}

// A leader with "expect 7" has paired a with h. The next leader has no "expect", and must not take h for an eighth founder.
func TestEarlySuccessorDoesNotEnlargeCluster(t *testing.T) {
	t.Parallel()
	byAge := []state.NodeID{"a", "b", "c", "d", "e", "f", "g", "h", "i"}
	r := roster{}
	for _, id := range byAge[:7] {
		r[id] = rosterEntry{JoinedAt: 1, Established: true}
	}
	r["h"] = rosterEntry{JoinedAt: 10_000}
	r["a"] = rosterEntry{JoinedAt: 1, Departure: departure{At: 20_000, Stopped: true, ReplacedBy: "h"}}
	r["i"] = rosterEntry{JoinedAt: 30_000}
	r["b"] = rosterEntry{JoinedAt: 1, Departure: departure{At: 40_000, Stopped: true}}
	r.recordReplacements(byAge, nil, minRedundantSize, time.UnixMilli(50_000))
	if got := r["b"].Departure.ReplacedBy; got != "i" {
		t.Errorf("b is replaced by %q", got)
	}
}

func TestNodeThatJoinsBeforeCrashIsNoticedIsNoFounder(t *testing.T) {
	t.Parallel()
	byAge := []state.NodeID{"a", "b", "c", "d", "e", "f", "g", "h"}
	r := roster{}
	for _, id := range byAge[:7] {
		r[id] = rosterEntry{JoinedAt: 1, Established: true}
	}
	r["h"] = rosterEntry{JoinedAt: 10_000}
	r["a"] = rosterEntry{JoinedAt: 1, Departure: departure{At: 11_000}}
	r.recordReplacements(byAge, nil, minRedundantSize, time.UnixMilli(50_000))
	if got := r["a"].Departure.ReplacedBy; got != "h" {
		t.Errorf("a is replaced by %q", got)
	}
}

func TestShutdownAppliesToOneStart(t *testing.T) {
	t.Parallel()
	stopped := rosterEntry{Departure: departure{Boot: 1, At: 1, Stopped: true}}
	if d := stopped.Departure.updated(state.Node{Boot: 2}, gossip.Member{}, time.Now()); d.Stopped {
		t.Error("a node that has registered again counts as stopped")
	}
	r := roster{"alive": {}, "same": {Departure: departure{Boot: 1, At: 2}}, "later": {Departure: departure{Boot: 2, At: 2}}}
	r.merge(roster{"alive": stopped, "same": stopped, "later": stopped, "unknown": stopped})
	for id, e := range r {
		if e.Departure.Stopped != (id == "same") {
			t.Errorf("%s: %+v", id, e)
		}
	}
}

func TestMembershipFormat(t *testing.T) {
	t.Parallel()
	const want = `{"voters":{"epoch":1,"index":2,"ids":["b"]},` +
		`"roster":{"a":{"joined_at":3,"established":true,"departure":{"boot":4,"at":5,"stopped":true,"replaced_by":"b"}}}}`
	var m membership
	if err := json.Unmarshal([]byte(want), &m); err != nil {
		t.Fatal(err)
	}
	if got, err := json.Marshal(m); err != nil || string(got) != want {
		t.Errorf("got %s, %v", got, err)
	}
}

func FuzzVoterList(f *testing.F) {
	f.Add([]byte("short"))
	f.Add(bytes.Repeat([]byte{0xab}, voterListHeaderSize+nodeIDSize))
	f.Fuzz(func(t *testing.T, b []byte) {
		if l := decodeVoterList(b); l.IDs != nil && !bytes.Equal(l.encode(), b) {
			t.Errorf("%x decodes to %+v", b, l)
		}
	})
}
