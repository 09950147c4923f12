package consensus

import (
	"bytes"
	"fmt"
	"strings"
	"testing"
	"time"
)

// TestPairs: what becomes of pairs, command after command, and that snapshots have them.
func TestPairs(t *testing.T) {
	t.Parallel()
	s, at := &State{}, time.UnixMilli(1_000_000)
	one := func(zone, key, value string, until int64) *AddPairs {
		return &AddPairs{Zone: zone, Pairs: map[string]Pair{key: {value, until}}}
	}
	two := &AddPairs{Zone: "b", Pairs: map[string]Pair{"x": {Value: "1"}, "y": {Value: "2"}}}
	for i, c := range []struct {
		change Change
		want   Code
		pairs  string // all, behind the change
	}{
		{one("a", "k", "1", 0), Accepted, "a/k=1"},
		{one("a", "k", "2", 0), Exists, "a/k=1"},
		{two, Accepted, "a/k=1 b/x=1 b/y=2"},
		{two, Conflict, "a/k=1 b/x=1 b/y=2"},
		{&EditPair{Zone: "b", Key: "x", Pair: &Pair{Value: "3"}}, Accepted, "a/k=1 b/x=3 b/y=2"},
		{&EditPair{Zone: "b", Key: "z"}, Missing, "a/k=1 b/x=3 b/y=2"},
		{&EditPair{Zone: "b", Key: "x"}, Accepted, "a/k=1 b/y=2"},
		{&ClearPairs{Zone: "b"}, Accepted, "a/k=1"},
		{&AddPairs{Zone: "b"}, Invalid, "a/k=1"},
		{one("a", "short", "1", at.Add(time.Second).UnixMilli()), Accepted, "a/k=1 a/short=1"},
		{one("a", "short", "2", 0), Accepted, "a/k=1 a/short=2"}, // a minute later
	} {
		before := s
		var r Result
		s, r = s.Apply(Command{Change: c.change}, s.Index()+1, at.Add(time.Duration(i/10)*time.Minute))
		var got []string
		s.PairChanges(&State{}, func(zone, key string, p *Pair) { got = append(got, zone+"/"+key+"="+p.Value) })
		if text := strings.Join(got, " "); r.Code != c.want || text != c.pairs {
			t.Errorf("%d: %q, %s; want %q, %s", i, r.Code, text, c.want, c.pairs)
		}
		s.PairChanges(before, func(string, string, *Pair) {
			if r.Code != Accepted {
				t.Errorf("%d: refused, and changed", i)
			}
		})
		var file bytes.Buffer
		if err := s.WriteSnapshot(&file); err != nil {
			t.Fatal(err)
		}
		again, err := ReadSnapshot(&file)
		if err != nil {
			t.Fatal(err)
		}
		again.PairChanges(s, func(zone, key string, p *Pair) { t.Errorf("%d: %s/%s is %v after a snapshot", i, zone, key, p) })
	}
}

// TestPairsExpire: what has expired does not stay for ever.
func TestPairsExpire(t *testing.T) {
	t.Parallel()
	s := &State{}
	for i := range 2 * pairsSwept {
		c := &AddPairs{Zone: "a", Pairs: map[string]Pair{fmt.Sprint(i): {Until: int64(i + 1)}}}
		s, _ = s.Apply(Command{Change: c}, s.Index()+1, time.UnixMilli(int64(i)))
	}
	n := 0
	s.PairChanges(&State{}, func(string, string, *Pair) { n++ })
	if n > pairsSwept {
		t.Errorf("%d pairs are left, of which one has not expired", n)
	}
}

// TestPairSweepSharesPieces checks that removing expired entries does not copy the rest of a large zone, which would
// make PairChanges compare all of it.
func TestPairSweepSharesPieces(t *testing.T) {
	t.Parallel()
	var list []pair[string, Pair]
	for i := range 100 * maxPiece {
		list = append(list, pair[string, Pair]{pairKey("a", fmt.Sprintf("%06d", i)), &Pair{}})
	}
	list[500].Value.Until = 1
	before := &State{pairs: tableOf(list)}
	for name, c := range map[string]Change{
		"add":        &AddPairs{Zone: "a", Pairs: map[string]Pair{"x": {}}},
		"add many":   &AddPairs{Zone: "b", Pairs: map[string]Pair{"x": {}, "y": {}}},
		"clear zone": &ClearPairs{Zone: "b"},
	} {
		after, r := before.Apply(Command{Change: c}, pairsSwept, time.UnixMilli(2))
		if was, is := unshared(before.pairs, after.pairs); r.Code != Accepted || len(was)+len(is) > 5*maxPiece {
			t.Errorf("%s: %+v, %d and %d entries are not shared", name, r, len(was), len(is))
		}
	}
}
