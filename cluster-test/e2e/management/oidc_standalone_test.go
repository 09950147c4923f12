package management

import (
	"fmt"
	"os/exec"
	"path/filepath"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/weir-lb/weir/cluster-test/harness"
	"github.com/weir-lb/weir/internal/testing/oidctest"
	"github.com/weir-lb/weir/internal/testing/program"
	"github.com/weir-lb/weir/internal/testing/testbuild"
	"github.com/weir-lb/weir/internal/testing/testtier"
)

// TestOIDCStandalone checks that sessions survive an upgrade, and with a data directory a crash.
func TestOIDCStandalone(t *testing.T) {
	testtier.Slow(t)
	t.Parallel()
	for _, data := range []string{"", "data data;"} {
		provider := oidctest.Start(t)
		provider.Behave(oidctest.Behavior{TokenLifetime: 2 * time.Second})
		w := &harness.WeirProcess{Dir: program.PublicTempDir(t), Addr: harness.FreeAddress(t)}
		server := strings.Replace(oidcServer, "LISTEN", w.Addr, 1)
		w.ReplaceConf(t, fmt.Sprintf("error_log error.log; pid weir.pid; %s http { access_log off; %s %s }", data, provider.Block("idp", ""), server))
		w.Start(t)
		b := &oidctest.Browser{User: "ann", Provider: provider.Provider}
		if _, err := b.LogIn(w.Addr, w.Addr, "/"); err != nil {
			t.Fatal(err)
		}
		if data != "" {
			w.Stop(syscall.SIGKILL, harness.Timeout)
			w.Start(t)
		}
		weir := func(args ...string) ([]byte, error) {
			return exec.Command(testbuild.Weir(t), append(args, "-p", w.Dir, "-c", w.ConfPath())...).CombinedOutput()
		}
		pidFile := filepath.Join(w.Dir, "weir.pid")
		err := harness.WaitFor(t.Context(), func() error {
			if harness.ReadPIDFile(pidFile) != w.PID() {
				return fmt.Errorf("%s is outdated", pidFile)
			}
			return nil
		})
		if err != nil {
			t.Fatal(err)
		}
		out, err := weir("upgrade", "--watch", "100ms")
		t.Cleanup(func() { _, _ = weir("-s", "stop") }) // it may have failed to start
		if err != nil {
			t.Fatalf("%v: %s", err, out)
		}
		err = harness.WaitFor(t.Context(), func() error { return harness.ContainsAll(b.Get(w.Addr, "/").String(), "200 ann 2") })
		if stats := provider.Stats(); err != nil || stats.ReusedRefreshTokens > 0 {
			t.Errorf("%q: %v; %+v", data, err, stats)
		}
	}
}
