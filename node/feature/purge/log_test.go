package purge

import (
	"fmt"
	"testing"

	"github.com/weir-lb/weir/internal/durable"
	"github.com/weir-lb/weir/node/store/storetest"
)

func TestLogFormat(t *testing.T) {
	t.Parallel()
	const entry = `{"version":1,"id":"i","purges":[{"zone":"z","key":"Lw=="}],"confirmed":["a"],"current_keys":true}`
	log := storetest.NewLog(t)
	s := log.NewNode(nil)
	storetest.Put(t, s, "purge/0000000000000009", entry)
	storetest.Put(t, s, "purge/head", `{"version":1,"trimmed":8,"last":9,"size":1048576}`) // full: the next entry replaces the oldest
	b := &batch{Version: formatVersion, ID: "i", Purges: []Purge{{Zone: "z", Key: []byte("/")}}, Confirmed: []string{"a"}}
	if err := New(Options{Store: s, Files: &durable.Dir{}}).appendToLog(t.Context(), b); err != nil {
		t.Fatal(err)
	}
	log.Expect("purge/head", storetest.Stored{Data: `{"version":1,"trimmed":9,"last":10,"size":1048576,"trimmed_zones":{"z":9}}`})
	log.Expect("purge/0000000000000009", storetest.Stored{})
	log.Expect("purge/000000000000000a", storetest.Stored{Data: entry})
}

func TestNewerLogError(t *testing.T) {
	t.Parallel()
	const want = "read replicated document purge/head: written by a newer version of weir: format version 2, this binary supports up to 1"
	s := storetest.New(t)
	storetest.Put(t, s, purgeLogHeaderKey, `{"version":2}`)
	if err := New(Options{Store: s, Files: &durable.Dir{}}).appendToLog(t.Context(), &batch{}); fmt.Sprint(err) != want {
		t.Errorf("got %v, want %s", err, want)
	}
}
