package storetest

import (
	"testing"

	"github.com/weir-lb/weir/node/store"
)

// Put stores data under key, as another version of weir may have done.
func Put(t testing.TB, s *store.Store, key, data string) {
	t.Helper()
	if _, err := s.Write(t.Context(), store.Write{Key: key, Data: []byte(data)}); err != nil {
		t.Fatal(err)
	}
}

// Stored is a document as it is in the log of a node without a cluster secret.
type Stored struct {
	Data         string
	Confidential bool
	Backup       bool
}

// Expect fails the test unless the log holds want under key. Tests use it to pin stored formats.
func (l *Log) Expect(key string, want Stored) {
	l.t.Helper()
	doc := l.State().Document(key)
	got := Stored{Data: string(doc.Data), Confidential: doc.Confidential, Backup: doc.Backup}
	if got != want {
		l.t.Errorf("document %q:\n got %+v\nwant %+v", key, got, want)
	}
}
