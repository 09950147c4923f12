package release

import (
	"fmt"
	"testing"

	"github.com/weir-lb/weir/lb/lbtest"
	"github.com/weir-lb/weir/node/store/storetest"
)

func TestDocumentFormat(t *testing.T) {
	t.Parallel()
	const stored = `{"version":1,"releases":[{"id":"1","upstream":"app","to":"v2","steps":[5,100],"interval_ms":1000,"min_requests":10,` +
		`"latency_ratio":1.5,"state":"paused","step":1,"step_started":"2026-01-01T00:00:00Z",` +
		`"log":[{"time":"2026-01-01T00:00:00Z","state":"paused","text":"t","actor":"ann","request":"r"}]}]}`
	log := storetest.NewLog(t)
	s := log.NewNode(nil)
	storetest.Put(t, s, "release/all", stored)
	c := NewController(Options{Store: s, Balancer: lbtest.Start(t, "http {}").Balancer})
	if _, err := c.ApplyAction(t.Context(), CommandOrigin{}, "app", "pause"); err != nil {
		t.Fatal(err)
	}
	log.Expect("release/all", storetest.Stored{Data: stored, Backup: true})
}

func TestUnreadableDocumentIsLeftAlone(t *testing.T) {
	t.Parallel()
	balancer := lbtest.Start(t, "http {}").Balancer
	for stored, want := range map[string]string{
		`{"version":2,"releases":{}}`: "the releases were stored by a newer version of weir (format 2); upgrade this node",
		`{"releases":[null]}`:         "invalid stored releases: a release has an invalid current step or an empty event log",
		`{`:                           "invalid stored releases: unexpected end of JSON input",
	} {
		log := storetest.NewLog(t)
		s := log.NewNode(nil)
		storetest.Put(t, s, documentKey, stored)
		c := NewController(Options{Store: s, Balancer: balancer})
		if _, err := c.ApplyAction(t.Context(), CommandOrigin{}, "app", "abort"); fmt.Sprint(err) != want {
			t.Errorf("%s: got %v, want %s", stored, err, want)
		}
		log.Expect(documentKey, storetest.Stored{Data: stored})
	}
}
