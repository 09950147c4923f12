package request

import (
	"testing"

	"github.com/weir-lb/weir/lb/client"
)

func TestCachedVarsAreClearedForEachRequest(t *testing.T) {
	t.Parallel()
	var r Request
	for _, slots := range []int{3, 3, 1, 8, 3} {
		r.Reset(&client.ConnInfo{}, slots)
		if r.CloneDetached().CachedVar(slots - 1).Valid {
			t.Fatal("a detached copy has a value of the previous request")
		}
		for slot := range slots {
			if r.CachedVar(slot).Valid {
				t.Fatalf("slot %d of %d has the value of the previous request", slot, slots)
			}
			r.CachedVar(slot).Valid = true
		}
	}
}

func TestSubrequestSharesUnusedCachedVars(t *testing.T) {
	t.Parallel()
	var r, s Request
	r.Reset(&client.ConnInfo{}, 2)
	r.InitSubrequest(&s, nil, nil)
	s.CachedVar(1).Valid = true
	s.EndSubrequest()
	if !r.CachedVar(1).Valid {
		t.Error("the parent lacks the value that its subrequest has cached")
	}
}
