package api

import (
	"testing"

	"github.com/weir-lb/weir/node/admin"
)

// TestEventStreamIgnoresFields checks that the "fields" parameter has no effect on an event stream.
func TestEventStreamIgnoresFields(t *testing.T) {
	t.Parallel()
	if o, err := filterFields(admin.Stream{}, []string{"node"}); err != nil || o == nil {
		t.Errorf("%v, %v", o, err)
	}
}
