package release

import (
	"slices"
	"testing"

	"github.com/weir-lb/weir/node/store/storetest"
)

func TestRestoreEndsReleasesThatTheBackupLacks(t *testing.T) {
	t.Parallel()
	s := storetest.New(t)
	storetest.Put(t, s, documentKey, `{"version":1}`)
	plan, err := s.PlanImport(nil)
	if err != nil {
		t.Fatal(err)
	}
	_, err = new(Service).AdjustRestore(plan)
	if writes := slices.Concat(plan.Batches()...); err != nil || len(writes) != 1 || !writes[0].Delete {
		t.Errorf("got %+v, %v, want the deletion of the releases", writes, err)
	}
}
