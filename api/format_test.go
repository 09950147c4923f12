package api

import (
	"testing"

	"github.com/weir-lb/weir/internal/testing/golden"
)

// TestReleasedJSON pins weir's additions to the NGINX Plus API. Members may be added but not renamed or removed.
func TestReleasedJSON(t *testing.T) {
	t.Parallel()
	golden.Compare(t, "testdata/json.txt", golden.JSONShape("zone_sync", zoneSyncStatusObject{}))
}
