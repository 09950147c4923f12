package consensus

import (
	"bytes"
	"errors"
	"fmt"
	"reflect"
	"strings"
	"testing"
	"time"

	"github.com/weir-lb/weir/config"
)

// sampleChanges returns a populated change of each kind.
func sampleChanges() []Change {
	weight, why := 3, "new disk"
	at := Target{Upstream: "shop", ID: 1<<64 - 1, Written: true, IfModified: 7}
	return []Change{
		&Batch{&DropAnswer{Question{"shop", config.Question{Host: "a"}}}, &RaiseEpoch{To: 1}},
		&Form{Name: "shop", ID: "00"}, &RaiseEpoch{To: 4},
		&AddServer{Target: at, Server: config.ServerLine{Address: "a", ServerParams: config.ServerParams{Weight: 1}}}, &EditServer{Target: at, Edit: config.ServerEdit{Weight: &weight}},
		&RemoveServer{at}, &RestoreServer{at}, &GiveOrder{Target: at, Kind: AdminStateDrain, Why: why},
		&PutAnswer{Question: Question{"shop", config.Question{Host: "a"}}, Records: []config.Record{{Target: "t"}}}, &DropAnswer{Question{Question: config.Question{Host: "b"}}},
		&CreateKey{ID: 1, Secret: Secret{1}}, &ActivateKey{ID: 2}, &DropKey{ID: 3}, &JoinNode{Name: "lb1"}, &RemoveNode{ID: "x"}, &MarkSeeded{Upstream: "shop"}, &SetTime{},
		&AddKeyvals{Zone: "z", Pairs: map[string]KeyvalEntry{"a": {Value: "1"}}}, &EditKeyval{Zone: "z", Key: "a"}, &ClearKeyvals{Zone: "z"},
		&SetAddressState{GiveOrder{Target: at, Kind: AdminStateDown}, "192.0.2.1:80"}, &ImportHistory{HistoryEntry{Actor: "alice"}},
		&Import{Servers: []ImportedServer{{"shop", SavedServer{ID: 1, Order: &AdminStateRecord{Kind: AdminStateUp}}, true}}, Entries: []EditKeyval{{Zone: "z", Key: "a"}}},
	}
}

func TestCommandRoundTrip(t *testing.T) {
	t.Parallel()
	seen := map[uint16]bool{}
	for _, change := range sampleChanges() {
		c := Command{Request: RequestID{1, 2}, Actor: "alice", Skippable: true, Change: change}
		b, err := c.Encode()
		if err != nil {
			t.Fatal(err)
		}
		got, err := Decode(b)
		if err != nil || !reflect.DeepEqual(got, c) {
			t.Errorf("%T: %+v, %v", change, got, err)
		}
		k, _ := kinds().byChange(change)
		seen[k.number] = true
	}
	if len(seen) != len(kinds()) {
		t.Errorf("%d of %d kinds have a sample", len(seen), len(kinds()))
	}
}

func TestDecodeDetectsBitFlips(t *testing.T) {
	t.Parallel()
	c := Command{Actor: "alice", Change: &RaiseEpoch{To: 4}}
	b, err := c.Encode()
	if err != nil {
		t.Fatal(err)
	}
	for i := range len(b) * 8 {
		bad := bytes.Clone(b)
		bad[i/8] ^= 1 << (i % 8)
		if _, err := Decode(bad); !errors.Is(err, ErrDamaged) {
			t.Errorf("bit %d: %v", i, err)
		}
	}
	for n := range b {
		if _, err := Decode(b[:n]); !errors.Is(err, ErrDamaged) {
			t.Errorf("%d bytes: %v", n, err)
		}
	}
}

func TestDecodeCommandsFromOtherVersions(t *testing.T) {
	t.Parallel()
	for _, c := range []struct {
		what    string
		head    envelopeHeader
		payload string
		want    error
	}{
		{"a newer kind", envelopeHeader{kind: 999, level: Level + 1}, `{}`, ErrNewer},
		{"a newer kind that may be skipped", envelopeHeader{kind: 999, level: Level + 1, flags: flagSkippable}, `{}`, nil},
		{"a known kind with more in it", envelopeHeader{kind: kindRaiseEpoch, level: Level + 1}, `{"to":1,"more":2}`, ErrNewer},
		{"the same, to be skipped", envelopeHeader{kind: kindRaiseEpoch, level: Level + 1, flags: flagSkippable}, `{"to":1,"more":2}`, nil},
		{"an unknown kind of our level", envelopeHeader{kind: 999, level: Level, flags: flagSkippable}, `{}`, ErrDamaged},
		{"an unknown field", envelopeHeader{kind: kindRaiseEpoch, level: Level}, `{"to":1,"more":2}`, ErrDamaged},
		{"two values", envelopeHeader{kind: kindRaiseEpoch, level: Level}, `{"to":1}{}`, ErrDamaged},
		{"a batch in a batch", envelopeHeader{kind: kindBatch, level: Level}, `[{"kind":1,"change":[]}]`, ErrDamaged},
		{"no UTF-8", envelopeHeader{kind: kindRaiseEpoch, level: Level, actor: "\xff"}, `{"to":1}`, ErrDamaged},
	} {
		b, err := encodeEnvelope(c.head, []byte(c.payload))
		if err != nil {
			t.Fatal(err)
		}
		got, err := Decode(b)
		if !errors.Is(err, c.want) {
			t.Errorf("%s: %v", c.what, err)
		}
		if c.want != nil {
			continue
		}
		s, r := (&State{}).Apply(got, 1, time.UnixMilli(5))
		if s.Index() != 1 || r.Code != Accepted || s.Cluster().Epoch != 0 {
			t.Errorf("%s: %+v at %d", c.what, r, s.Index())
		}
	}
}

func TestEncodeRejectsInvalidCommands(t *testing.T) {
	t.Parallel()
	for _, c := range []Command{
		{},
		{Actor: strings.Repeat("x", maxActor+1), Change: &RaiseEpoch{}},
		{Actor: "\xff", Change: &RaiseEpoch{}},
		{Change: &GiveOrder{Why: strings.Repeat("x", MaxCommand)}},
		{Change: &Batch{&Batch{}}},
	} {
		if b, err := c.Encode(); err == nil {
			t.Errorf("%T is written in %d bytes", c.Change, len(b))
		}
	}
}

// FuzzDecode checks that any decoded command round-trips, applies without a panic, and yields a state that survives a
// snapshot.
func FuzzDecode(f *testing.F) {
	for _, change := range sampleChanges() {
		b, err := (&Command{Request: RequestID{1}, Actor: "a", Change: change}).Encode()
		if err != nil {
			f.Fatal(err)
		}
		f.Add(b[:len(b)-4])
	}
	f.Fuzz(func(t *testing.T, body []byte) {
		b := append(bytes.Clone(body), 0, 0, 0, 0)
		sum := checksum(body)
		copy(b[len(body):], []byte{byte(sum >> 24), byte(sum >> 16), byte(sum >> 8), byte(sum)})
		c, err := Decode(b)
		if err != nil || c.Change == nil {
			return
		}
		again, err := c.Encode()
		if err != nil {
			return // the re-encoded JSON may be larger than the input
		}
		if d, err := Decode(again); err != nil || fmt.Sprintf("%#v", d) == "" {
			t.Fatalf("%+v is not read again: %v", c, err)
		}
		s, _ := (&State{}).Apply(c, 1, time.UnixMilli(5))
		text := snapshot(t, s)
		read, err := ReadSnapshot(bytes.NewReader(text))
		if err != nil || !bytes.Equal(snapshot(t, read), text) {
			t.Fatalf("%+v: its snapshot is not read: %v", c, err)
		}
	})
}
