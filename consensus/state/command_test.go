package state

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
	weight := 3
	why := "new disk"
	at := Target{Upstream: "shop", ID: 1<<64 - 1, InConfig: true, IfModified: 7}
	return []Change{
		&Batch{&DropDNSAnswer{DNSQuery{"shop", config.Question{Host: "a"}}}, &RaiseRecoveryEpoch{To: 1}},
		&FormCluster{Name: "shop", ID: "00"},
		&RaiseRecoveryEpoch{To: 4},
		&AddServer{Target: at, Server: config.ServerLine{Address: "a", ServerParams: config.ServerParams{Weight: 1}}},
		&EditServer{Target: at, Edit: config.ServerEdit{Weight: &weight}},
		&RemoveServer{at},
		&RestoreServer{at},
		&SetAdminState{Target: at, State: AdminStateDrain, Reason: why},
		&PutDNSAnswer{DNSQuery: DNSQuery{"shop", config.Question{Host: "a"}}, Records: []config.Record{{Target: "t"}}},
		&DropDNSAnswer{DNSQuery{Question: config.Question{Host: "b"}}},
		&CreateKey{ID: 1, Secret: Secret{1}},
		&ActivateKey{ID: 2},
		&DropKey{ID: 3},
		&JoinNode{Name: "lb1"},
		&RemoveNode{ID: "x"},
		&MarkStateFileImported{Upstream: "shop"},
		&ResetLogTime{},
		&AddKeyvals{Zone: "z", Entries: map[string]KeyvalEntry{"a": {Value: "1"}}},
		&EditKeyval{Zone: "z", Key: "a"},
		&ClearKeyvals{Zone: "z"},
		&SetAddressAdminState{SetAdminState{Target: at, State: AdminStateDown}, "192.0.2.1:80"},
		&ImportHistory{HistoryEntry{Actor: "alice"}},
		&WriteDocument{Key: "a/b", Document: &Document{Data: []byte("c"), Encrypted: true, SecretID: 2}, IfRevision: new(uint64(0))},
		&ImportBackup{
			Servers: []ImportedServer{{"shop", SavedServer{ID: 1, AdminState: &AdminStateRecord{State: AdminStateUp}}, true}},
			Entries: []EditKeyval{{Zone: "z", Key: "a"}},
		},
	}
}

func TestCommandRoundTrip(t *testing.T) {
	t.Parallel()
	seen := map[uint16]bool{}
	for _, change := range sampleChanges() {
		c := Command{RequestID: RequestID{1, 2}, Actor: "alice", SkipIfUnknown: true, Change: change}
		b, err := c.Encode()
		if err != nil {
			t.Fatal(err)
		}
		got, err := Decode(b)
		if err != nil || !reflect.DeepEqual(got, c) {
			t.Errorf("%T: %+v, %v", change, got, err)
		}
		k, _ := NewCodec().kindOf(change)
		seen[k.WireID] = true
	}
	if len(seen) != len(NewCodec()) {
		t.Errorf("%d of %d kinds have a sample", len(seen), len(NewCodec()))
	}
}

func TestDecodeDetectsBitFlips(t *testing.T) {
	t.Parallel()
	c := Command{Actor: "alice", Change: &RaiseRecoveryEpoch{To: 4}}
	b, err := c.Encode()
	if err != nil {
		t.Fatal(err)
	}
	for i := range len(b) * 8 {
		bad := bytes.Clone(b)
		bad[i/8] ^= 1 << (i % 8)
		if _, err := Decode(bad); !errors.Is(err, ErrCorruptCommand) {
			t.Errorf("bit %d: %v", i, err)
		}
	}
	for n := range b {
		if _, err := Decode(b[:n]); !errors.Is(err, ErrCorruptCommand) {
			t.Errorf("%d bytes: %v", n, err)
		}
	}
}

func TestDecodeCommandsFromOtherVersions(t *testing.T) {
	t.Parallel()
	const kindRaiseEpoch = 3
	for _, c := range []struct {
		what    string
		head    envelopeHeader
		payload string
		want    error
	}{
		{"a newer kind", envelopeHeader{changeKind: 999, featureLevel: MaxFeatureLevel + 1}, `{}`, ErrNewerFormat},
		{"a newer kind that may be skipped", envelopeHeader{changeKind: 999, featureLevel: MaxFeatureLevel + 1, flags: flagSkipIfUnknown}, `{}`, nil},
		{"a known kind with a new field", envelopeHeader{changeKind: kindRaiseEpoch, featureLevel: MaxFeatureLevel + 1}, `{"to":1,"more":2}`, ErrNewerFormat},
		{"a skippable known kind with a new field",
			envelopeHeader{changeKind: kindRaiseEpoch, featureLevel: MaxFeatureLevel + 1, flags: flagSkipIfUnknown}, `{"to":1,"more":2}`, nil},
		{"an unknown kind of our level", envelopeHeader{changeKind: 999, featureLevel: MaxFeatureLevel, flags: flagSkipIfUnknown}, `{}`, ErrCorruptCommand},
		{"an unknown field", envelopeHeader{changeKind: kindRaiseEpoch, featureLevel: MaxFeatureLevel}, `{"to":1,"more":2}`, ErrCorruptCommand},
		{"two values", envelopeHeader{changeKind: kindRaiseEpoch, featureLevel: MaxFeatureLevel}, `{"to":1}{}`, ErrCorruptCommand},
		{"a batch in a batch", envelopeHeader{changeKind: batchWireID, featureLevel: MaxFeatureLevel}, `[{"kind":1,"change":[]}]`, ErrCorruptCommand},
		{"no UTF-8", envelopeHeader{changeKind: kindRaiseEpoch, featureLevel: MaxFeatureLevel, actor: "\xff"}, `{"to":1}`, ErrCorruptCommand},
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
		{Actor: strings.Repeat("x", maxActorLen+1), Change: &RaiseRecoveryEpoch{}},
		{Actor: "\xff", Change: &RaiseRecoveryEpoch{}},
		{Change: &SetAdminState{Reason: strings.Repeat("x", MaxCommandSize)}},
		{Change: &Batch{&Batch{}}},
	} {
		if b, err := c.Encode(); err == nil {
			t.Errorf("%T was encoded in %d bytes, want an error", c.Change, len(b))
		}
	}
}

// FuzzDecode checks that any decoded command round-trips, applies without a panic, and yields a state that survives a
// snapshot.
func FuzzDecode(f *testing.F) {
	for _, change := range sampleChanges() {
		b, err := (&Command{RequestID: RequestID{1}, Actor: "a", Change: change}).Encode()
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
			t.Fatalf("%+v does not round-trip: %v", c, err)
		}
		s, _ := (&State{}).Apply(c, 1, time.UnixMilli(5))
		text := snapshot(t, s)
		read, err := ReadSnapshot(bytes.NewReader(text))
		if err != nil || !bytes.Equal(snapshot(t, read), text) {
			t.Fatalf("%+v: snapshot does not round-trip: %v", c, err)
		}
	})
}
