package keyval

import (
	"fmt"
	"slices"
	"testing"

	"github.com/weir-lb/weir/config"
)

func TestReplicaReceivesOnlyChanges(t *testing.T) {
	t.Parallel()
	primary := open(t, &StoreSet{}, &config.KeyvalZone{Name: "one"})
	replica := open(t, &StoreSet{}, &config.KeyvalZone{Name: "one"})
	var cursor ReplicaCursor
	sync := func(reset bool) {
		t.Helper()
		d := primary.ChangesSince(&cursor)
		replica.ApplyDelta(d)
		if d.Reset != reset || !slices.Equal(replica.SortedEntries(), primary.SortedEntries()) || primary.ChangesSince(&cursor) != nil {
			t.Errorf("after %+v the replica has %v, want %v", d, replica.SortedEntries(), primary.SortedEntries())
		}
	}
	add(t, primary, "a", "1", "b", "2")
	sync(true)
	apply(t, primary, OpDelete, "a", "")
	apply(t, primary, OpEdit, "b", "3")
	add(t, primary, "c", "4")
	sync(false)
	for i := range len(primary.store.changeLog.recentKeys) + 1 {
		add(t, primary, fmt.Sprint(i), "5")
	}
	sync(true)
	if err := primary.Apply(Change{Op: OpClear}); err != nil {
		t.Fatal(err)
	}
	sync(true)
}
