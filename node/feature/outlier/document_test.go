package outlier

import (
	"fmt"
	"testing"

	"github.com/weir-lb/weir/node/store/storetest"
)

func TestDocumentFormat(t *testing.T) {
	t.Parallel()
	const stored = `{"version":1,"ejections":[{"addr":"a","reason":"r","since":"2026-01-01T00:00:00Z","until":"2026-01-01T00:01:00Z"}]}`
	log := storetest.NewLog(t)
	s := log.NewNode(nil)
	d := NewDetector(Options{Store: s})
	storetest.Put(t, s, "outlier/app", stored)
	doc, revision, err := storedEjections("app").Read(s)
	if err != nil {
		t.Fatal(err)
	}
	d.writeEjections(t.Context(), "copy", &doc, 0)
	log.Expect("outlier/copy", storetest.Stored{Data: stored})

	doc.Records = nil
	d.writeEjections(t.Context(), "app", &doc, revision)
	if list := s.List("outlier/app"); list != nil {
		t.Errorf("a document without ejections was kept: %v", list)
	}
}

func TestNewerDocumentError(t *testing.T) {
	t.Parallel()
	const want = "the outlier ejections were stored by a newer version of weir (format 2); upgrade this node"
	s := storetest.New(t)
	storetest.Put(t, s, "outlier/app", `{"version":2}`)
	if _, _, err := storedEjections("app").Read(s); fmt.Sprint(err) != want {
		t.Errorf("got %v, want %s", err, want)
	}
}
