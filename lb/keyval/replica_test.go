package keyval

import (
	"fmt"
	"slices"
	"testing"

	"github.com/weir-lb/weir/config"
)

func TestReplicaReceivesOnlyChanges(t *testing.T) {
	t.Parallel()
	primary, replica := open(t, &Set{}, &config.KeyvalZone{Name: "one"}), open(t, &Set{}, &config.KeyvalZone{Name: "one"})
	var cursor Cursor
	sync := func(reset bool) {
		t.Helper()
		d := primary.Changes(&cursor)
		replica.Patch(d)
		if d.Reset != reset || !slices.Equal(replica.All(), primary.All()) || primary.Changes(&cursor) != nil {
			t.Errorf("after %+v the replica has %v, want %v", d, replica.All(), primary.All())
		}
	}
	add(t, primary, "a", "1", "b", "2")
	sync(true)
	apply(t, primary, Drop, "a", "")
	apply(t, primary, Edit, "b", "3")
	add(t, primary, "c", "4")
	sync(false)
	for i := range len(primary.store.log.keys) + 1 {
		add(t, primary, fmt.Sprint(i), "5")
	}
	sync(true)
	if err := primary.Apply(Change{Op: Clear}); err != nil {
		t.Fatal(err)
	}
	sync(true)
}
