package state

import (
	"bytes"
	"errors"
	"fmt"
	"math/rand/v2"
	"reflect"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/weir-lb/weir/config"
	"github.com/weir-lb/weir/internal/testing/testtier"
)

// applyEncoded applies a change as it would come from the log.
func applyEncoded(t *testing.T, s *State, c Change) (*State, Result) {
	t.Helper()
	entry, err := (&Command{Actor: "alice", Change: c}).Encode()
	if err != nil {
		t.Fatal(err)
	}
	command, err := Decode(entry)
	if err != nil {
		t.Fatal(err)
	}
	return s.Apply(command, s.appliedIndex+1, time.UnixMilli(s.lastLogTimestampMillis+1))
}

func randomState(t *testing.T, r *rand.Rand, changes, servers int) *State {
	s := &State{}
	for range changes {
		n := 1 + r.IntN(servers)
		at := Target{Upstream: config.UpstreamKey("ab"[n%2:][:1]), ID: ServerID(n), InConfig: n%3 == 0}
		key := fmt.Sprint(n)
		s, _ = applyEncoded(t, s, []Change{
			&AddServer{Target: at, Server: config.ServerLine{Address: key, ServerParams: config.DefaultServerParams()}},
			&EditServer{Target: at, Edit: config.ServerEdit{Weight: &n}},
			&RemoveServer{at},
			&SetAddressAdminState{SetAdminState{Target: at, State: AdminStateDown}, key},
			&AddKeyvals{Zone: "z", Entries: map[string]KeyvalEntry{key: {Value: strings.Repeat("v", r.IntN(2000))}}},
		}[r.IntN(5)])
	}
	return s
}

func saveAll(s *State) *SavedState {
	saved := &SavedState{Upstreams: s.ExportUpstreams(), KeyvalZones: map[string]map[string]KeyvalEntry{"z": {}}}
	s.DiffKeyvals(&State{}, func(zone, key string, p *KeyvalEntry) { saved.KeyvalZones[zone][key] = *p })
	return saved
}

// TestImportMakesStatesEqual also covers the order of added servers, and differences that need several commands.
func TestImportMakesStatesEqual(t *testing.T) {
	testtier.NoRace(t)
	t.Parallel()
	for seed := range uint64(30) {
		r := rand.New(rand.NewPCG(seed, 0))
		changes := 40
		servers := 12
		if seed == 0 {
			changes, servers = 3000, 5000
		}
		want := saveAll(randomState(t, r, changes, servers))
		s := randomState(t, r, changes, servers)
		plan := s.PlanImport(want)
		if (len(plan) > 1) != (seed == 0) {
			t.Errorf("seed %d: %d commands", seed, len(plan))
		}
		for _, c := range plan {
			var result Result
			s, result = applyEncoded(t, s, c)
			if result.Code != Accepted {
				t.Fatalf("seed %d: %+v", seed, result)
			}
		}
		if !reflect.DeepEqual(saveAll(s), want) || len(s.PlanImport(want)) > 0 {
			t.Fatalf("seed %d: the states differ", seed)
		}
	}
}

func TestImportedKeysRetire(t *testing.T) {
	t.Parallel()
	key := func(id uint16, state KeyState, since int64) Key {
		return Key{ID: id, State: state, Since: since, Secret: bytes.Repeat([]byte{byte(id)}, 32)}
	}
	now := (100 * 24 * time.Hour).Milliseconds()
	s := &State{lastLogTimestampMillis: now}
	s.keyRings[StickyKeyRing] = KeyRing{key(9, KeyActive, now)}
	saved := KeyRing{key(1, KeyRetiring, 0), key(2, KeyRetiring, now-5), key(3, KeyActive, now-5), key(4, KeyNext, now)}
	s, _ = applyEncoded(t, s, s.PlanImport(&SavedState{
		KeyRings: map[KeyRingKind]KeyRing{StickyKeyRing: saved, TLSTicketKeyRing: saved, ClusterSecretRing: saved},
	})[0])
	var got []string
	for _, ring := range s.keyRings {
		for _, k := range ring {
			got = append(got, fmt.Sprint(k.ID, " ", k.State))
		}
	}
	if want := "2 retiring, 3 retiring, 9 active, 2 retiring, 3 active"; strings.Join(got, ", ") != want {
		t.Errorf("got %q, want %s", got, want)
	}
}

// Every new standalone node numbers its keys from 1, and a cookie refers to its key by that number.
func TestImportedKeyWithTakenID(t *testing.T) {
	t.Parallel()
	now := (100 * 24 * time.Hour).Milliseconds()
	own := bytes.Repeat([]byte{1}, 32)
	saved := bytes.Repeat([]byte{2}, 32)
	for since, want := range map[int64][]byte{now - 5: saved, 0: own} { // a key that would have expired by now is not imported
		s := &State{lastLogTimestampMillis: now}
		s.keyRings[StickyKeyRing] = KeyRing{{ID: 1, State: KeyActive, Since: now, Secret: own}}
		before := s
		for _, c := range s.PlanImport(&SavedState{
			KeyRings: map[KeyRingKind]KeyRing{StickyKeyRing: {{ID: 1, State: KeyActive, Since: since, Secret: saved}}},
		}) {
			s, _ = applyEncoded(t, s, c)
		}
		r := s.keyRings[StickyKeyRing]
		if len(r) != 1 || r[0].State != KeyActive || !bytes.Equal(r[0].Secret, want) ||
			!bytes.Equal(before.keyRings[StickyKeyRing][0].Secret, own) {
			t.Errorf("key from %d: %v, secret %x", since, r, []byte(r[0].Secret))
		}
	}
}

// Older versions must reject an address state, which they would not apply, and nothing else.
func TestAddressStateNeedsNewerVersion(t *testing.T) {
	t.Parallel()
	at := Target{Upstream: "app", ID: 1}
	change := &SetAddressAdminState{SetAdminState{Target: at, State: AdminStateDown}, "192.0.2.1:80"}
	entry, err := (&Command{Change: change}).Encode()
	_, old := slices.DeleteFunc(NewCodec(), func(k ChangeKind) bool { return k.FeatureLevel > FeatureLevelKeyval }).Decode(entry)
	if err != nil || !errors.Is(old, ErrNewerFormat) {
		t.Errorf("level 3 decodes it: %v, %v", err, old)
	}
	set, _ := applyEncoded(t, &State{}, change)
	cleared, _ := applyEncoded(t, set, &SetAdminState{Target: at})
	if set.snapshotVersion() != 3 || cleared.snapshotVersion() != 1 {
		t.Errorf("snapshot versions %d and %d", set.snapshotVersion(), cleared.snapshotVersion())
	}
}
