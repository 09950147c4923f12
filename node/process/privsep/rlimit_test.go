package privsep

import (
	"fmt"
	"os/exec"
	"strings"
	"testing"

	"github.com/weir-lb/weir/internal/testing/program"
)

// The privileged process raises the serving process's descriptor limit.
func TestRaiseFileLimit(t *testing.T) {
	t.Parallel()
	sleeper := exec.Command("sleep", "60")
	if err := sleeper.Start(); err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() {
		sleeper.Process.Kill() //nolint:errcheck // it cannot have ended
		sleeper.Wait()         //nolint:errcheck // it was killed
	})
	limits := func() (soft, hard int64) {
		t.Helper()
		for line := range strings.Lines(readTestFile(t, fmt.Sprintf("/proc/%d/limits", sleeper.Process.Pid))) {
			if rest, ok := strings.CutPrefix(line, "Max open files"); ok {
				if _, err := fmt.Sscan(rest, &soft, &hard); err != nil {
					t.Fatal(err)
				}
			}
		}
		return soft, hard
	}
	soft, hard := limits()
	if err := raiseFileLimit(sleeper.Process.Pid, hard/2); err != nil {
		t.Fatal(err)
	}
	if s, h := limits(); s != soft || h != hard {
		t.Errorf("a lower limit: %d and %d, were %d and %d", s, h, soft, hard)
	}
	program.SkipIfDenied(t, "raise the limit of open files", raiseFileLimit(sleeper.Process.Pid, hard+1))
	if s, h := limits(); s != soft || h != hard+1 {
		t.Errorf("a higher limit: %d and %d, were %d and %d", s, h, soft, hard)
	}
}
