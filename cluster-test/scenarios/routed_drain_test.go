package scenarios

import (
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"strconv"
	"strings"
	"sync"
	"syscall"
	"testing"
	"time"

	"github.com/weir-lb/weir/cluster-test/harness"
	"github.com/weir-lb/weir/internal/testing/program"
)

func TestBGPParallelDrainsKeepOneRoute(t *testing.T) {
	program.SkipUnlessScenariosEnabled(t)
	t.Parallel()
	c := startBGPCluster(t, 9*time.Second)
	logged := len(c.router.BIRDLog())
	refused := make(chan *harness.Node, len(c.Nodes))
	var drains sync.WaitGroup
	for _, n := range c.Nodes {
		drains.Go(func() {
			out, err := n.Host.Command(c.Binary, "node", "drain", "--timeout", "5s", "-p", n.Path(""), "-c", "weir.conf").CombinedOutput()
			t.Logf("%s: %s", n.Name, out)
			if err != nil {
				refused <- n
			}
		})
	}
	drains.Wait()
	if len(refused) != 1 {
		t.Fatalf("%d drains were refused, want 1", len(refused))
	}
	last := <-refused
	c.awaitRoute(last)
	if lost := routeLoss.FindAllString(c.router.BIRDLog()[logged:], -1); len(lost) != len(c.Nodes)-1 {
		t.Errorf("want one withdrawal for each drained node, got %q", lost)
	}
	last.Kill()
	c.AwaitProblem("no_ready_node", "", c.others(last)...)
}

// TestCloudHandoverOutlastsUnitStop stops the holder as systemd does: with the unit's ExecStop, and then SIGTERM.
func TestCloudHandoverOutlastsUnitStop(t *testing.T) {
	program.SkipUnlessScenariosEnabled(t)
	t.Parallel()
	unit, err := os.ReadFile(filepath.Join(harness.RepoRoot, "cmd/package/linux/weir.service"))
	if err != nil {
		t.Fatal(err)
	}
	setting := func(pattern string) string { return regexp.MustCompile(pattern).FindStringSubmatch(string(unit))[1] }
	if seconds, _ := strconv.Atoi(setting(`\nTimeoutStopSec=(\d+)`)); seconds < 35 {
		t.Errorf("systemd kills weir %d s after SIGTERM, which is too early for a hook of 30 s", seconds)
	}
	c := startCloudCluster(t)
	holder := c.awaitHolder(c.Nodes[0])
	for _, n := range c.others(holder) {
		if out, err := exec.Command("sed", "-i", "1a sleep 12", c.router.CloudHook(n)).CombinedOutput(); err != nil {
			t.Fatalf("cannot slow the hook down: %v: %s", err, out)
		}
	}
	stop := exec.Command("sh", "-c", strings.ReplaceAll(setting(`\nExecStop=-/bin/sh -c '(.*)'`), "$$", "$"))
	stop.Env = append(os.Environ(), "MAINPID="+strconv.Itoa(holder.CurrentPID()))
	_ = stop.Run() // it times out, which the unit ignores
	holder.Signal(syscall.SIGTERM)
	c.awaitTraffic(holder)
	holder.Quit()
	if err := c.routeLeadsToOneOf(c.others(holder)...)(); err != nil {
		t.Errorf("the holder has exited before the address has moved: %v", err)
	}
}
