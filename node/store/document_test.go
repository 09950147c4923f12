package store_test

import (
	"errors"
	"testing"
	"time"

	"github.com/weir-lb/weir/node/store"
	"github.com/weir-lb/weir/node/store/storetest"
)

type counter struct {
	N  int       `json:"n,omitempty"`
	At time.Time `json:"at,omitzero"`
}

var counterDocument = store.Document[counter]{Key: "counter", Version: 2}

func increment(c *counter) ([]store.Write, error) {
	c.N++
	return nil, nil
}

func TestDocumentReadsOlderAndWritesOwnVersion(t *testing.T) {
	t.Parallel()
	s := storetest.New(t)
	write(t, s, counterDocument.Put(&counter{}))
	wantData(t, s, "counter", `{"version":2}`)
	storetest.Put(t, s, "counter", `{"version":1,"n":1,"unknown":true}`)
	if _, err := counterDocument.Update(t.Context(), s, increment); err != nil {
		t.Fatal(err)
	}
	wantData(t, s, "counter", `{"version":2,"n":2}`)
}

func TestUpdateRetriesAfterConcurrentWrite(t *testing.T) {
	t.Parallel()
	s := storetest.New(t)
	got, err := counterDocument.Update(t.Context(), s, func(c *counter) ([]store.Write, error) {
		other := store.Write{Key: "second", Data: []byte("x")}
		if c.N == 0 {
			write(t, s, counterDocument.Put(&counter{N: 10}))
			other.Key = "first"
		}
		c.N++
		return []store.Write{other}, nil
	})
	if err != nil || got.N != 11 {
		t.Errorf("got %d, %v; want 11", got.N, err)
	}
	wantData(t, s, "counter", `{"version":2,"n":11}`)
	wantData(t, s, "first", "")
	wantData(t, s, "second", "x")
}

func TestUpdateWritesNothingIfChangeDeclines(t *testing.T) {
	t.Parallel()
	s := storetest.New(t)
	refused := errors.New("refused")
	for returned, want := range map[error]error{store.ErrUnchanged: nil, refused: refused} {
		_, err := counterDocument.Update(t.Context(), s, func(*counter) ([]store.Write, error) { return nil, returned })
		if err != want || s.List("") != nil {
			t.Errorf("%v: got %v and the documents %v", returned, err, s.List(""))
		}
	}
}

func TestNewerDocumentIsLeftAlone(t *testing.T) {
	t.Parallel()
	const newer = `{"version":3,"n":[]}`
	s := storetest.New(t)
	storetest.Put(t, s, "counter", newer)
	_, _, readErr := counterDocument.Read(s)
	_, updateErr := counterDocument.Update(t.Context(), s, increment)
	_, putErr := s.Write(t.Context(), counterDocument.Put(&counter{}))
	_, deleteErr := s.Write(t.Context(), counterDocument.Delete())
	for name, err := range map[string]error{"Read": readErr, "Update": updateErr, "Put": putErr, "Delete": deleteErr} {
		if version, ok := store.NewerVersion(err); !ok || version != 3 {
			t.Errorf("%s: got %v, want a refusal of version 3", name, err)
		}
	}
	wantData(t, s, "counter", newer)
}

func TestCorruptDocumentCanBeReplaced(t *testing.T) {
	t.Parallel()
	s := storetest.New(t)
	storetest.Put(t, s, "counter", `{"n":1,"at":0}`)
	if got, revision, err := counterDocument.Read(s); err == nil || got.N != 0 || revision == 0 {
		t.Errorf("got %v, revision %d, %v; want the zero value, the revision and an error", got, revision, err)
	}
	write(t, s, counterDocument.Put(&counter{N: 2}))
	wantData(t, s, "counter", `{"version":2,"n":2}`)
}

func TestEncodingErrorFailsTheWrite(t *testing.T) {
	t.Parallel()
	s := storetest.New(t)
	beyondJSON := time.Date(10000, 1, 1, 0, 0, 0, 0, time.UTC)
	if _, err := s.Write(t.Context(), counterDocument.Put(&counter{At: beyondJSON})); err == nil || s.List("") != nil {
		t.Errorf("got %v and the documents %v", err, s.List(""))
	}
}
