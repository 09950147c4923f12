package main

import (
	"os"
	"os/exec"
	"strings"
	"testing"

	"github.com/weir-lb/weir/internal/testing/controltest"
	"github.com/weir-lb/weir/internal/testing/program"
	"github.com/weir-lb/weir/internal/testing/testbuild"
	"github.com/weir-lb/weir/internal/testing/testtier"
)

// TestFewCapabilities checks the commands, and a second start, for root without CAP_DAC_OVERRIDE, CAP_FOWNER and CAP_KILL.
func TestFewCapabilities(t *testing.T) {
	testtier.Slow(t)
	t.Parallel()
	program.RequireRoot(t)
	hardened := []string{program.Require(t, "setpriv"), "--inh-caps=-all", "--bounding-set=-all,+chown,+setuid,+setgid,+net_bind_service"}
	program.SkipIfDenied(t, "drop capabilities", exec.Command(hardened[0], append(hardened[1:], "true")...).Run())
	for _, data := range []string{"", "data DIR/data;"} {
		s := newInstance(t)
		s.write("one", "user nobody;"+data, "")
		run := func(args ...string) {
			t.Helper()
			cmd := exec.Command(hardened[0], append(append(append(hardened[1:], testbuild.Weir(t)), args...), "-c", s.conf)...)
			if out, err := cmd.CombinedOutput(); err != nil {
				t.Fatalf("%q: weir %s: %v: %s\n%s", data, args, err, out, s.read(s.log))
			}
		}
		for _, end := range []string{"quit", "stop"} {
			s.startWithWrapper(hardened...)
			run("-s", "reload")
			run("-s", "reopen")
			run("status")
			run("-t")
			run("-s", end)
			s.waitForExit()
			if err := os.Chown(s.log, nobody, nobody); err != nil { // as logrotate leaves it
				t.Fatal(err)
			}
		}
		if log := s.read(s.log); strings.Contains(log, "[alert]") || !strings.Contains(log, `control socket command from user "`+controltest.Author()) {
			t.Error(log)
		}
	}
}
