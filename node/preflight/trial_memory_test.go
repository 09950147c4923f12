//go:build !race

// The race detector's own memory would exhaust the limit of the subprocess first.

package preflight

import (
	"fmt"
	"strings"
	"testing"
)

func TestTrialRefusesVersionThatIsTooLarge(t *testing.T) {
	t.Parallel()
	const want = "can spare only 64 MB beside its current configuration (limited by the test)"
	if _, err := newTrial(t, "load", largeVersion).Run(t.Context()); !strings.Contains(fmt.Sprint(err), want) {
		t.Errorf("got %v, want %q", err, want)
	}
}
