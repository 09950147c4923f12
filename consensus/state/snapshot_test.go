package state

import (
	"bytes"
	"crypto/sha256"
	"errors"
	"fmt"
	"slices"
	"strings"
	"testing"
	"testing/iotest"
	"time"

	"github.com/weir-lb/weir/config"
	"github.com/weir-lb/weir/internal/testing/testtier"
)

// populatedState returns a state with data of every type.
func populatedState(t testing.TB, servers int) *State {
	t.Helper()
	s := &State{}
	at := time.UnixMilli(1000)
	do := func(c Change) {
		next, r := s.Apply(Command{RequestID: RequestID{byte(s.appliedIndex), byte(s.appliedIndex >> 8), 1}, Actor: "a", Change: c}, s.appliedIndex+1, at)
		if r.Code != Accepted {
			t.Fatal(r)
		}
		s = next
	}
	id := "000102030405060708090a0b0c0d0e0f"
	do(&FormCluster{Name: "shop", ID: id})
	for i := range servers {
		do(&AddServer{
			Target: Target{Upstream: "shop", ID: ServerID(i + 1)},
			Server: config.ServerLine{Address: fmt.Sprint("a", i), ServerParams: config.ServerParams{Weight: 1}},
		})
	}
	do(&SetAdminState{Target: Target{Upstream: "shop", ID: 1}, State: AdminStateDown})
	do(&PutDNSAnswer{DNSQuery: DNSQuery{"shop", config.Question{Host: "a"}}, Records: []config.Record{{Target: "t"}}})
	do(&CreateKey{ID: 1, Secret: make(Secret, 32)})
	do(&JoinNode{ID: NodeID(id), Name: "lb1", PublicKey: make([]byte, 32), Addr: "a:1", Boot: 1})
	return s
}

func TestDamagedSnapshotsAreRefused(t *testing.T) {
	testtier.NoRace(t)
	t.Parallel()
	text := snapshot(t, populatedState(t, 2))
	for i := range text {
		bad := bytes.Clone(text)
		bad[i] ^= 0x10
		if _, err := ReadSnapshot(bytes.NewReader(bad)); !errors.Is(err, ErrCorruptSnapshot) {
			t.Errorf("byte %d: %v", i, err)
		}
		if _, err := ReadSnapshot(bytes.NewReader(text[:i])); !errors.Is(err, ErrCorruptSnapshot) {
			t.Errorf("%d bytes: %v", i, err)
		}
	}
	if _, err := ReadSnapshot(bytes.NewReader(append(bytes.Clone(text), 0))); !errors.Is(err, ErrCorruptSnapshot) {
		t.Errorf("trailing byte: %v", err)
	}
	if _, err := ReadSnapshot(iotest.ErrReader(errors.New("disk"))); err == nil || errors.Is(err, ErrCorruptSnapshot) {
		t.Errorf("I/O error: %v", err)
	}
}

// A snapshot with a valid checksum but unknown content is from a newer version, not corrupt.
func TestNewerSnapshotsAreRefusedAsSuch(t *testing.T) {
	t.Parallel()
	text := string(snapshot(t, populatedState(t, 2)))
	text = text[:len(text)-sha256.Size]
	end := len(text) - 5 - len("null")
	for what, newer := range map[string]string{
		"a version":  strings.Replace(text, " 1\n", " 12\n", 1),
		"a field":    strings.Replace(text, `"weight"`, `"height"`, 1),
		"a kind":     text[:end] + "\x09\x00\x00\x00\x02{}" + text[end:],
		"a key ring": strings.Replace(text, `{"kind":0,`, `{"kind":9,`, 1),
	} {
		sum := sha256.Sum256([]byte(newer))
		_, err := ReadSnapshot(strings.NewReader(newer + string(sum[:])))
		if newer == text || !errors.Is(err, ErrNewerFormat) || errors.Is(err, ErrCorruptSnapshot) {
			t.Errorf("%s: %v", what, err)
		}
	}
}

// failingWriter fails after n bytes.
type failingWriter struct{ n int }

func (f *failingWriter) Write(b []byte) (int, error) {
	f.n -= len(b)
	if f.n < 0 {
		return 0, errors.New("disk full")
	}
	return len(b), nil
}

func TestSnapshotReportsWriteError(t *testing.T) {
	testtier.NoRace(t)
	t.Parallel()
	s := populatedState(t, 2)
	for n := range len(snapshot(t, s)) {
		if err := s.WriteSnapshot(&failingWriter{n}); err == nil {
			t.Fatalf("no error after %d bytes", n)
		}
	}
}

// States derived from the same state do not affect it or each other.
func TestApplyDoesNotMutateState(t *testing.T) {
	t.Parallel()
	s := populatedState(t, 2)
	before := snapshot(t, s)
	next := func(epoch uint32) *State {
		n, _ := s.Apply(Command{RequestID: RequestID{byte(epoch), 9}, Change: &RaiseRecoveryEpoch{To: epoch}}, s.appliedIndex+1, time.UnixMilli(2000))
		return n
	}
	one := next(1)
	text := snapshot(t, one)
	next(2)
	if !bytes.Equal(snapshot(t, s), before) || !bytes.Equal(snapshot(t, one), text) {
		t.Error("Apply modified an existing state")
	}
	if _, r := s.Apply(Command{Change: &RaiseRecoveryEpoch{To: 9}}, s.appliedIndex, time.UnixMilli(0)); r.Code != Invalid {
		t.Errorf("index already applied: %+v", r)
	}
}

func TestResultCacheIsBounded(t *testing.T) {
	t.Parallel()
	s := &State{}
	for i := range uint64(maxCachedResults + 1) {
		s, _ = s.Apply(Command{RequestID: RequestID{1, byte(i), byte(i >> 8)}, Change: &Batch{}}, i+1, time.UnixMilli(0))
		if _, ok := s.CachedResult(RequestID{1}); ok != (i < maxCachedResults) {
			t.Errorf("after %d requests, first result cached = %t", i+1, ok)
		}
	}
	if n := len(slices.Concat(s.recentResults.resultByLogIndex...)); n != maxCachedResults || len(slices.Concat(s.recentResults.indexByRequest...)) != n {
		t.Errorf("%d results", n)
	}
	if r, ok := s.CachedResult(RequestID{1, 1}); !ok || r.Index != 2 {
		t.Errorf("the second: %+v, %t", r, ok)
	}
}

func TestRingNextChange(t *testing.T) {
	t.Parallel()
	fresh := Key{ID: 9, Secret: make(Secret, 32)}
	hours := func(h float64) time.Time { return time.UnixMilli(int64(h * 3600e3)) }
	active := Key{ID: 1, State: KeyActive}
	next := Key{ID: 2, State: KeyNext, Index: 5}
	for _, c := range []struct {
		what    string
		ring    KeyRing
		now     time.Time
		applied uint64
		want    string
	}{
		{"an empty ring gets a key", nil, hours(0), 0, "*state.CreateKey"},
		{"an active key that is young stays", KeyRing{active}, hours(23.9), 9, "<nil>"},
		{"a day-old key is rotated", KeyRing{active}, hours(24), 9, "*state.CreateKey"},
		{"no activation until all nodes have the next key", KeyRing{active, next}, hours(48), 4, "<nil>"},
		{"activation once all nodes have it", KeyRing{active, next}, hours(48), 5, "*state.ActivateKey"},
		{"a retiring key is kept", KeyRing{{ID: 3, State: KeyRetiring}, {ID: 1, State: KeyActive, Since: hours(720).UnixMilli()}}, hours(720), 9, "<nil>"},
		{"an expired key is dropped", KeyRing{{ID: 3, State: KeyRetiring}, active}, hours(721), 9, "*state.DropKey"},
	} {
		if got := fmt.Sprintf("%T", c.ring.NextRotationStep(StickyKeyRing, c.now, c.applied, fresh)); got != c.want {
			t.Errorf("%s: %s, not %s", c.what, got, c.want)
		}
	}
}

func TestAdmission(t *testing.T) {
	t.Parallel()
	s := populatedState(t, 0)
	id := NodeID("000102030405060708090a0b0c0d0e0f")
	key := make([]byte, 32)
	if !s.IsMemberWithKey(id, key) || s.IsMemberWithKey(id, key[:31]) || s.IsMemberWithKey("x", key) {
		t.Error("Admits must match both ID and key")
	}
	s, _ = s.Apply(Command{Change: &RemoveNode{ID: id}}, s.appliedIndex+1, time.UnixMilli(0))
	if s.IsMemberWithKey(id, key) {
		t.Error("a removed node is admitted")
	}
}

func BenchmarkApply(b *testing.B) {
	s := populatedState(b, 5000)
	weight := 1
	for b.Loop() {
		weight = weight%9 + 1
		s, _ = s.Apply(Command{Change: &EditServer{Target: Target{Upstream: "shop", ID: 50}, Edit: config.ServerEdit{Weight: &weight}}},
			s.appliedIndex+1, time.UnixMilli(0))
	}
}
