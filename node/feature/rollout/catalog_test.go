package rollout

import (
	"fmt"
	"testing"

	"github.com/weir-lb/weir/node/store/storetest"
)

func TestCatalogFormat(t *testing.T) {
	t.Parallel()
	const version = `{"version":2,"previous":1,"created":"2026-01-01T00:00:00Z","author":"ann","why":"w","files":3,"bytes":4,` +
		`"state":"rolled_back","reason":"r","digest":"d","manifest":["m"]}`
	const rollout = `{"id":"i","version":2,"previous":1,"phase":"watching","dry_run":true,"watch_ms":5,"canary":"lb1",` +
		`"started":"2026-01-01T00:00:00Z","author":"ann","why":"w","reason":"r","note":"n","skipped":["lb2"],` +
		`"errors":[{"node":"lb3","text":"t"}],"warnings":["w"],"candidate":` + version +
		`,"uploader_id":"u","canary_id":"c","ready_ids":["r"],"abort_id":"a"}`
	const stored = `{"version":1,"current":1,"last_number":2,"versions":[` + version + `],"rollouts":[` + rollout + `]}`
	log := storetest.NewLog(t)
	s := log.NewNode(nil)
	storetest.Put(t, s, "config/state", stored)
	if _, err := updateCatalog(t.Context(), s, func(*versionCatalog) error { return nil }); err != nil {
		t.Fatal(err)
	}
	log.Expect("config/state", storetest.Stored{Data: stored, Confidential: true, Backup: true})
}

func TestUnreadableCatalogErrors(t *testing.T) {
	t.Parallel()
	for stored, want := range map[string]string{
		`{"version":2,"current":[]}`: "the stored catalog of shared configurations has format version 2, " +
			"but this binary supports only up to 1; upgrade this node",
		`{`: "unexpected end of JSON input",
	} {
		s := storetest.New(t)
		storetest.Put(t, s, catalogKey, stored)
		if _, err := readCatalog(s); fmt.Sprint(err) != "read the shared configuration: "+want {
			t.Errorf("%s: got %v, want %s", stored, err, want)
		}
	}
}
