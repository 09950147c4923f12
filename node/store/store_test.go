package store_test

import (
	"bytes"
	"encoding/gob"
	"encoding/json"
	"errors"
	"fmt"
	"slices"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/weir-lb/weir/consensus/state"
	"github.com/weir-lb/weir/node/store"
	"github.com/weir-lb/weir/node/store/storetest"
	"github.com/weir-lb/weir/node/transport"
)

const privateKey = "the private key"

func write(t *testing.T, s *store.Store, writes ...store.Write) uint64 {
	t.Helper()
	revision, err := s.Write(t.Context(), writes...)
	if err != nil {
		t.Fatal(err)
	}
	return revision
}

func writePrivateKey(t *testing.T, s *store.Store) uint64 {
	t.Helper()
	defer synctest.Wait()
	return write(t, s, store.Write{Key: "cert/a", Data: []byte(privateKey), Encrypt: true, IncludeInBackup: true})
}

func wantData(t *testing.T, s *store.Store, key, want string) {
	t.Helper()
	if got, _, err := s.Get(key); err != nil || string(got) != want {
		t.Errorf("Get(%q) = %q, %v; want %q", key, got, err, want)
	}
}

func apply(t *testing.T, l *storetest.Log, c state.Change) state.ResultCode {
	t.Helper()
	result, err := l.Propose(t.Context(), state.Command{Change: c})
	if err != nil {
		t.Fatal(err)
	}
	synctest.Wait()
	return result.Code
}

func rotate(t *testing.T, l *storetest.Log, id uint16) *transport.Secret {
	t.Helper()
	secret := transport.NewSecret()
	apply(t, l, &state.CreateKey{Ring: state.ClusterSecretRing, ID: id, Secret: secret.Bytes()})
	apply(t, l, &state.ActivateKey{Ring: state.ClusterSecretRing, ID: id})
	return secret
}

func TestConditionalWritesAreAtomic(t *testing.T) {
	t.Parallel()
	s := storetest.New(t)
	changed := s.Changed()
	first := write(t, s, store.Write{Key: "a", Data: []byte("1"), IfRevision: new(uint64(0))})
	<-changed
	_, err := s.Write(t.Context(), store.Write{Key: "b", Data: []byte("2")}, store.Write{Key: "a", IfRevision: new(uint64(0))})
	if !errors.Is(err, store.ErrConflict) {
		t.Errorf("creating an existing document: got %v, want ErrConflict", err)
	}
	if got, want := s.List(""), []store.Entry{{Key: "a", Revision: first}}; !slices.Equal(got, want) {
		t.Errorf("after the rejected write: got %v, want %v", got, want)
	}
	write(t, s, store.Write{Key: "a", Delete: true, IfRevision: &first})
	if _, revision, _ := s.Get("a"); revision != 0 {
		t.Errorf("deleted document has revision %d", revision)
	}
}

func TestListSpansTableChunks(t *testing.T) {
	t.Parallel()
	s := storetest.New(t)
	for i := range 900 {
		write(t, s, store.Write{Key: fmt.Sprintf("%c/%d", 'a'+i%3, i)})
	}
	for prefix, want := range map[string]int{"": 900, "a/": 300, "b/": 300, "c/": 300, "b/1": 39, "0": 0, "d": 0} {
		if got := len(s.List(prefix)); got != want {
			t.Errorf("List(%q) has %d entries, want %d", prefix, got, want)
		}
	}
}

func TestWriteSizeLimit(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := storetest.NewLog(t).NewNode(transport.NewSecret())
		write(t, s, store.Write{Key: "a", Data: make([]byte, store.MaxWriteSize), Encrypt: true})
		if _, err := s.Write(t.Context(), store.Write{Key: "a", Data: make([]byte, store.MaxWriteSize+1)}); err == nil {
			t.Error("a write above the limit succeeded")
		}
	})
}

func TestSnapshotAndDeltaCarryDocuments(t *testing.T) {
	t.Parallel()
	l := storetest.NewLog(t)
	s := l.NewNode(nil)
	write(t, s, store.Write{Key: "deleted"}, store.Write{Key: "unchanged", Data: []byte("1")})
	base := l.State()
	write(t, s, store.Write{Key: "deleted", Delete: true}, store.Write{Key: "added", Data: []byte("2")})
	snapshot := func(st *state.State, err error) string {
		var b strings.Builder
		if err != nil || st.WriteSnapshot(&b) != nil {
			t.Fatalf("no snapshot: %v", err)
		}
		return b.String()
	}
	want := snapshot(l.State(), nil)
	if !strings.HasPrefix(want, "weir state 4\n") || snapshot(state.ReadSnapshot(strings.NewReader(want))) != want {
		t.Errorf("snapshot is not version 4 or does not round-trip: %q", want)
	}
	sent, err := l.State().DeltaFrom(base)
	var wire bytes.Buffer
	var received state.StateDelta
	err = errors.Join(err, gob.NewEncoder(&wire).Encode(sent), gob.NewDecoder(&wire).Decode(&received))
	if err != nil {
		t.Fatal(err)
	}
	if got := snapshot(base.ApplyDelta(&received)); got != want || len(received.Documents) != 2 {
		t.Errorf("delta with %d documents gives %q, want 2 and %q", len(received.Documents), got, want)
	}
}

func TestRotationReencrypts(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		l := storetest.NewLog(t)
		configured := transport.NewSecret()
		s := l.NewNode(configured)
		revision := writePrivateKey(t, s)
		before := l.State().Document("cert/a").Data
		if bytes.Contains(before, []byte(privateKey)) {
			t.Error("the document is stored unencrypted")
		}
		if _, _, err := l.NewNode(transport.NewSecret()).Get("cert/a"); err == nil {
			t.Error("another secret decrypts the document")
		}
		newNode := l.NewNode(rotate(t, l, 1)) // knows only the new secret
		wantData(t, newNode, "cert/a", privateKey)
		wantData(t, s, "cert/a", privateKey)
		if doc := l.State().Document("cert/a"); doc.Revision != revision || !doc.Backup || doc.SecretID != 1 {
			t.Errorf("re-encrypted document is %+v, want revision %d, Backup and secret 1", doc, revision)
		}
	})
}

func TestOldSecretOutlivesInterruptedReencryption(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		l := storetest.NewLog(t)
		configured := transport.NewSecret()
		s := l.NewNode(configured)
		_ = l.NewNode(configured)
		rotate(t, l, 1)
		writePrivateKey(t, s)
		l.Leader.Store(-1)
		rotate(t, l, 2)
		time.Sleep(2 * state.OldSecretGracePeriod)
		drop := &state.DropKey{Ring: state.ClusterSecretRing, ID: 1}
		if code := apply(t, l, drop); code != state.Conflict {
			t.Errorf("dropping a secret that is in use: got %q, want a conflict", code)
		}
		l.Leader.Store(1)
		time.Sleep(time.Minute)
		if code := apply(t, l, drop); code != state.Accepted {
			t.Errorf("dropping the secret after a new leader has re-encrypted: got %q", code)
		}
		wantData(t, s, "cert/a", privateKey)
	})
}

func TestStandaloneNodeEncryptsWhenItGetsASecret(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		l := storetest.NewLog(t)
		writePrivateKey(t, l.NewNode(nil))
		l.Leader.Store(1)
		s := l.NewNode(transport.NewSecret())
		synctest.Wait()
		if !l.State().Document("cert/a").Encrypted {
			t.Error("the document is still unencrypted")
		}
		wantData(t, s, "cert/a", privateKey)
	})
}

// export returns an archive after a round trip through JSON.
func export(t *testing.T, l *storetest.Log, s *store.Store) (a *store.Archive) {
	t.Helper()
	exported, err := s.Export(l.State())
	file, _ := json.Marshal(exported)
	err = errors.Join(err, json.Unmarshal(file, &a))
	if err != nil {
		t.Fatal(err)
	}
	if len(a.Documents) != 1 || bytes.Contains(a.Documents[0].Data, []byte(privateKey)) {
		t.Fatalf("got %s, want one encrypted document", file)
	}
	return a
}

func restore(t *testing.T, s *store.Store, a *store.Archive) {
	t.Helper()
	plan, err := s.PlanImport(a)
	if err != nil {
		t.Fatal(err)
	}
	for _, writes := range plan.Batches() {
		write(t, s, writes...)
	}
	wantData(t, s, "cert/a", privateKey)
	if again, _ := s.PlanImport(a); len(again.Batches()) > 0 {
		t.Errorf("a second restore would write %v", again.Batches())
	}
}

func TestRestoreAfterRotations(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		l := storetest.NewLog(t)
		configured := transport.NewSecret()
		s := l.NewNode(configured)
		writePrivateKey(t, s)
		old := export(t, l, s)
		rotate(t, l, 1)
		current := rotate(t, l, 2)
		recent := export(t, l, s)

		write(t, s, store.Write{Key: "cert/a", Delete: true})
		restore(t, l.NewNode(current), old)
		restore(t, storetest.NewLog(t).NewNode(configured), recent)
		restore(t, storetest.NewLog(t).NewNode(current), recent)
		for _, secret := range []*transport.Secret{transport.NewSecret(), nil} {
			if _, err := storetest.NewLog(t).NewNode(secret).PlanImport(recent); err == nil {
				t.Error("a node without the secret can restore the archive")
			}
		}
	})
}

func TestChangesReportsOnlyWhatHasChanged(t *testing.T) {
	t.Parallel()
	s := storetest.New(t)
	var cursor store.Cursor
	expect := func(want ...store.Entry) {
		t.Helper()
		if got := s.Changes(&cursor, "a/"); !slices.Equal(got, want) {
			t.Errorf("got %v, want %v", got, want)
		}
	}
	storetest.Put(t, s, "a/1", "")
	storetest.Put(t, s, "a/2", "")
	storetest.Put(t, s, "b/1", "")
	expect(s.List("a/")...)
	expect()
	if _, err := s.Write(t.Context(), store.Write{Key: "a/1", Delete: true}, store.Write{Key: "a/3"}); err != nil {
		t.Fatal(err)
	}
	expect(store.Entry{Key: "a/1"}, store.Entry{Key: "a/3", Revision: s.Revision("a/3")})
}
