package consensus

import (
	"bytes"
	"fmt"
	"os"
	"path/filepath"
	"testing"
	"time"

	"github.com/weir-lb/weir/consensus/state"
	"github.com/weir-lb/weir/internal/host"
)

func withDocument(s *state.State, key string, size int) *state.State {
	write := &state.WriteDocument{Key: key, Document: &state.Document{Data: make([]byte, size)}}
	next, _ := s.Apply(state.Command{Change: write}, s.Index()+1, time.Unix(1, 0))
	return next
}

// savedState is a state that is large enough for a journal, and its files.
type savedState struct {
	t      *testing.T
	dir    string
	state  *state.State
	writer *lastGoodWriter
}

func newSavedState(t *testing.T) *savedState {
	s := &savedState{t: t, dir: t.TempDir(), state: &state.State{}}
	s.writer = newLastGoodWriter(host.Host{}, s.dir)
	s.must((&Options{Dir: s.dir}).makeDirs())
	s.add("large", minJournaledBaseSize)
	return s
}

func (s *savedState) must(err error) {
	s.t.Helper()
	if err != nil {
		s.t.Fatal(err)
	}
}

func (s *savedState) add(key string, size int) {
	s.state = withDocument(s.state, key, size)
	s.must(s.writer.write(s.state))
}

func (s *savedState) file(name string) []byte {
	data, _ := os.ReadFile(filepath.Join(s.dir, name)) // a missing file is empty
	return data
}

func (s *savedState) checkLoaded(documents int) {
	s.t.Helper()
	loaded, _, err := ReadLastGoodState(s.dir)
	s.must(err)
	got := 0
	for range loaded.Documents("") {
		got++
	}
	if got != documents || loaded.Index() != uint64(documents) {
		s.t.Errorf("loaded %d documents at index %d, want %d", got, loaded.Index(), documents)
	}
}

func TestLargeStateIsNotRewrittenForSmallChange(t *testing.T) {
	t.Parallel()
	s := newSavedState(t)
	base := s.file(lastGoodFile)
	for i := range 3 {
		s.add(fmt.Sprint(i), 100)
	}
	if !bytes.Equal(base, s.file(lastGoodFile)) {
		t.Error("the base was rewritten")
	}
	s.checkLoaded(4)

	s.add("too large for the journal", minJournaledBaseSize/4)
	if len(s.file(lastGoodJournal)) > 0 {
		t.Error("the journal has exceeded its limit")
	}
	s.checkLoaded(5)
}

func TestDamagedOrOutdatedJournalIsIgnored(t *testing.T) {
	t.Parallel()
	s := newSavedState(t)
	s.add("a", 100)
	s.add("b", 100)
	journal := s.file(lastGoodJournal)
	path := filepath.Join(s.dir, lastGoodJournal)
	s.must(os.WriteFile(path, journal[:len(journal)-1], 0o600))
	s.checkLoaded(2)

	s.must(s.writer.writeBase(withDocument(s.state, "c", 100)))
	s.must(os.WriteFile(path, journal, 0o600)) // a crash leaves it
	s.checkLoaded(4)
}

func TestFailedAppendIsFollowedByBase(t *testing.T) {
	t.Parallel()
	s := newSavedState(t)
	s.add("a", 100)
	s.must(os.Remove(filepath.Join(s.dir, lastGoodJournal)))
	s.state = withDocument(s.state, "b", 100)
	if s.writer.write(s.state) == nil {
		t.Fatal("a record was appended to a missing journal")
	}
	s.add("c", 100)
	s.checkLoaded(4)
}

func FuzzApplyJournal(f *testing.F) {
	base := withDocument(&state.State{}, "a", 1)
	record, err := encodeJournalRecord(base, withDocument(base, "b", 1))
	if err != nil {
		f.Fatal(err)
	}
	f.Add(append([]byte(journalHeader), record...))
	f.Fuzz(func(t *testing.T, journal []byte) {
		if s, err := applyJournal(base, journal); err != nil || s.Document("a").Revision == 0 {
			t.Errorf("the base is lost: %v", err)
		}
	})
}
