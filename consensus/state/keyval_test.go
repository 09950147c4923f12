package state

import (
	"bytes"
	"fmt"
	"strings"
	"testing"
	"time"
)

// TestKeyvalCommands applies a sequence of keyval commands, and checks that snapshots include the entries.
func TestKeyvalCommands(t *testing.T) {
	t.Parallel()
	s := &State{}
	at := time.UnixMilli(1_000_000)
	one := func(zone, key, value string, until int64) *AddKeyvals {
		return &AddKeyvals{Zone: zone, Entries: map[string]KeyvalEntry{key: {value, until}}}
	}
	two := &AddKeyvals{Zone: "b", Entries: map[string]KeyvalEntry{"x": {Value: "1"}, "y": {Value: "2"}}}
	for i, c := range []struct {
		change Change
		want   ResultCode
		pairs  string // all entries after the change
	}{
		{one("a", "k", "1", 0), Accepted, "a/k=1"},
		{one("a", "k", "2", 0), AlreadyExists, "a/k=1"},
		{two, Accepted, "a/k=1 b/x=1 b/y=2"},
		{two, Conflict, "a/k=1 b/x=1 b/y=2"},
		{&EditKeyval{Zone: "b", Key: "x", Entry: &KeyvalEntry{Value: "3"}}, Accepted, "a/k=1 b/x=3 b/y=2"},
		{&EditKeyval{Zone: "b", Key: "z"}, NotFound, "a/k=1 b/x=3 b/y=2"},
		{&EditKeyval{Zone: "b", Key: "x"}, Accepted, "a/k=1 b/y=2"},
		{&ClearKeyvals{Zone: "b"}, Accepted, "a/k=1"},
		{&AddKeyvals{Zone: "b"}, Invalid, "a/k=1"},
		{one("a", "short", "1", at.Add(time.Second).UnixMilli()), Accepted, "a/k=1 a/short=1"},
		{one("a", "short", "2", 0), Accepted, "a/k=1 a/short=2"}, // a minute later
	} {
		before := s
		var r Result
		s, r = s.Apply(Command{Change: c.change}, s.Index()+1, at.Add(time.Duration(i/10)*time.Minute))
		var got []string
		s.DiffKeyvals(&State{}, func(zone, key string, p *KeyvalEntry) { got = append(got, zone+"/"+key+"="+p.Value) })
		if text := strings.Join(got, " "); r.Code != c.want || text != c.pairs {
			t.Errorf("%d: %q, %s; want %q, %s", i, r.Code, text, c.want, c.pairs)
		}
		s.DiffKeyvals(before, func(string, string, *KeyvalEntry) {
			if r.Code != Accepted {
				t.Errorf("%d: a rejected command changed the entries", i)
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
		again.DiffKeyvals(s, func(zone, key string, p *KeyvalEntry) { t.Errorf("%d: %s/%s is %v after a snapshot", i, zone, key, p) })
	}
}

// Expired entries are eventually removed.
func TestKeyvalExpiry(t *testing.T) {
	t.Parallel()
	s := &State{}
	for i := range 2 * logEntriesPerKeyvalSweep {
		c := &AddKeyvals{Zone: "a", Entries: map[string]KeyvalEntry{fmt.Sprint(i): {Until: int64(i + 1)}}}
		s, _ = s.Apply(Command{Change: c}, s.Index()+1, time.UnixMilli(int64(i)))
	}
	n := 0
	s.DiffKeyvals(&State{}, func(string, string, *KeyvalEntry) { n++ })
	if n > logEntriesPerKeyvalSweep {
		t.Errorf("%d entries remain, but only one has not expired", n)
	}
}

// TestKeyvalSweepSharesChunks checks that removing expired entries does not copy the rest of a large zone, which would
// make DiffKeyvals compare all of it.
func TestKeyvalSweepSharesChunks(t *testing.T) {
	t.Parallel()
	var list []tableEntry[string, KeyvalEntry]
	for i := range 100 * maxChunkLen {
		list = append(list, tableEntry[string, KeyvalEntry]{keyvalKey("a", fmt.Sprintf("%06d", i)), &KeyvalEntry{}})
	}
	list[500].Value.Until = 1
	before := &State{keyvals: tableOf(list)}
	for name, c := range map[string]Change{
		"add":        &AddKeyvals{Zone: "a", Entries: map[string]KeyvalEntry{"x": {}}},
		"add many":   &AddKeyvals{Zone: "b", Entries: map[string]KeyvalEntry{"x": {}, "y": {}}},
		"clear zone": &ClearKeyvals{Zone: "b"},
	} {
		after, r := before.Apply(Command{Change: c}, logEntriesPerKeyvalSweep, time.UnixMilli(2))
		if was, is := possiblyChangedEntries(before.keyvals, after.keyvals); r.Code != Accepted || len(was)+len(is) > 5*maxChunkLen {
			t.Errorf("%s: %+v, %d and %d entries are not shared", name, r, len(was), len(is))
		}
	}
}
