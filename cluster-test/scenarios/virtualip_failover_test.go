package scenarios

import (
	"fmt"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/weir-lb/weir/cluster-test/harness"
	"github.com/weir-lb/weir/cluster-test/network"
	"github.com/weir-lb/weir/internal/testing/measured"
	"github.com/weir-lb/weir/internal/testing/program"
	"github.com/weir-lb/weir/internal/testing/testbuild"
	"github.com/weir-lb/weir/node/failover"
	"github.com/weir-lb/weir/node/monitor"
)

// await polls until check succeeds.
func (f *vipCluster) await(what string, check func() error) {
	f.t.Helper()
	if err := harness.WaitFor(f.t.Context(), check); err != nil {
		f.t.Fatalf("waiting for %s: %v", what, err)
	}
}

// awaitLog waits until a node's error log matches a regular expression.
func (f *vipCluster) awaitLog(n *vipNode, pattern string) {
	f.t.Helper()
	f.await("the log of "+n.Name, func() error {
		text, err := os.ReadFile(filepath.Join(f.dir, n.Name+".log"))
		if err == nil && !regexp.MustCompile(pattern).Match(text) {
			err = fmt.Errorf("no match for %q", pattern)
		}
		return err
	})
}

// cli runs a weir command on a node.
func (f *vipCluster) cli(n *vipNode, args ...string) (output string, err error) {
	out, err := n.Command(testbuild.Weir(f.t), append(args, "-c", filepath.Join(f.dir, n.Name+".conf"))...).CombinedOutput()
	return string(out), err
}

// awaitStatus waits until "weir status" on a node prints a text.
func (f *vipCluster) awaitStatus(n *vipNode, want string) {
	f.t.Helper()
	f.await("the status of "+n.Name, func() error {
		if out, _ := f.cli(n, "status"); !strings.Contains(out, want) {
			return fmt.Errorf("%q is missing in:\n%s", want, out)
		}
		return nil
	})
}

// awaitHealthy waits until no node reports a problem. It resets the statistics.
func (f *vipCluster) awaitHealthy() {
	f.t.Helper()
	f.summary.checkClears()
	f.awaitStable()
}

// awaitHolders waits until exactly count nodes have the address on their interface.
func (f *vipCluster) awaitHolders(count int) (holders []*vipNode) {
	f.t.Helper()
	f.await(fmt.Sprint(count, " holders"), func() error {
		holders = slices.DeleteFunc(slices.Clone(f.nodes), func(n *vipNode) bool { return !n.hasAddr(f.vip) })
		if len(holders) != count {
			return fmt.Errorf("there are %d", len(holders))
		}
		return nil
	})
	return holders
}

// otherNode returns a node that is not n.
func (f *vipCluster) otherNode(n *vipNode) *vipNode {
	return f.nodes[(slices.Index(f.nodes, n)+1)%len(f.nodes)]
}

// checkStaysOn checks that n serves the address without interruption for longer than a failover takes.
func (f *vipCluster) checkStaysOn(what string, n *vipNode) {
	f.t.Helper()
	for end := time.Now().Add(maxFailoverOutage + time.Second); time.Now().Before(end); sleepCtx(f.t.Context(), 20*time.Millisecond) {
		if !n.hasAddr(f.vip) || f.holder() != n {
			f.t.Fatalf("%s: the virtual IP moved away from %s", what, n.Name)
		}
	}
}

// awaitCluster waits until all nodes have joined.
func (f *vipCluster) awaitCluster() {
	f.t.Helper()
	for _, n := range f.nodes {
		f.awaitStatus(n, fmt.Sprintf("nodes: %d, leader", len(f.nodes)))
	}
	f.awaitStable()
}

// TestVirtualIPFirewall checks the failover from a holder that drops all IP packets but still answers ARP.
func TestVirtualIPFirewall(t *testing.T) {
	program.SkipUnlessScenariosEnabled(t)
	t.Parallel()
	for _, c := range []struct {
		nodes         int
		virtual, hook string
	}{
		{3, "10.77.0.200", "input"},
		{2, "10.77.0.200", "input"},
		{3, "10.77.0.200", "output"},
		{3, "fd77::200", "input"},
		{2, "fd77::200", "output"},
	} {
		t.Run(fmt.Sprint(c.nodes, " nodes ", c.virtual, " ", c.hook), func(t *testing.T) {
			t.Parallel()
			f := startVIPCluster(t, c.nodes, c.virtual, "", "")
			f.awaitCluster()
			var removeFirewall func()
			n := f.checkOutage("firewall", maxFailoverOutage, func(n *vipNode) { n.unplugged.Store(true); removeFirewall = n.Firewall(c.hook) }, true)
			f.checkStaysOn("behind the firewall", f.awaitHolders(1)[0])
			f.repair(n, removeFirewall)
		})
	}
}

// TestVirtualIPProcessFailures checks the failover when the privileged process hangs, and when all processes die during
// an upgrade.
func TestVirtualIPProcessFailures(t *testing.T) {
	program.SkipUnlessScenariosEnabled(t)
	t.Parallel()
	f := startVIPCluster(t, 3, "10.77.0.200", "user nobody;", "")
	f.awaitCluster()
	privileged := descendants(f.holder().cmd.Process.Pid)[0]
	t.Cleanup(func() { syscall.Kill(privileged, syscall.SIGCONT) })
	n := f.checkOutage("privileged process stopped", maxFailoverOutage, func(n *vipNode) {
		f.summary.expect(failover.KindCannotHoldVIP + "/" + n.Name)
		syscall.Kill(privileged, syscall.SIGSTOP)
	}, true)
	f.awaitStatus(n, "does not respond")
	f.awaitStatus(f.otherNode(n), "does not respond")
	f.repair(n, func() { syscall.Kill(privileged, syscall.SIGCONT) })

	// The new process blocks when it opens this log, because the pipe has no reader.
	n = f.holder()
	pipe := filepath.Join(f.dir, "pipe")
	conf := filepath.Join(f.dir, n.Name+".conf")
	f.run(n.Host, "mkfifo", "-m", "666", pipe)
	f.run(n.Host, "sed", "-i", "s|access_log off|access_log "+pipe+"|", conf)
	t.Cleanup(n.killProcesses)
	n.cmd.Process.Signal(syscall.SIGUSR2)
	f.await("the handover", func() error {
		_, err := os.Stat(filepath.Join(f.dir, n.Name+".pid.oldbin"))
		return err
	})
	f.checkStaysOn("slow upgrade", n)
	f.restart(f.checkOutage("killed during an upgrade", maxFailoverOutage, (*vipNode).killAll, true))
}

// TestVirtualIPWithoutGateway checks the warnings, and that the last node keeps the address after a clean stop of the other.
func TestVirtualIPWithoutGateway(t *testing.T) {
	program.SkipUnlessScenariosEnabled(t)
	t.Parallel()
	f := startVIPCluster(t, 2, "10.77.0.200", "", "", func(f *vipCluster) { f.noRoute = true })
	f.awaitCluster()
	const warning = "has no gateway"
	if out, err := f.cli(f.nodes[0], "-t"); err != nil || !strings.Contains(out, warning) {
		t.Errorf("weir -t: %v: %s", err, out)
	}
	f.awaitLog(f.nodes[0], warning)
	f.awaitStatus(f.nodes[0], warning)

	last := f.otherNode(f.checkOutage("stopped", maxPlannedOutage, sendSignal(syscall.SIGQUIT), true))
	f.checkStaysOn("alone", last)
	if out, err := f.cli(last, "node", "drain", "--timeout", "0"); err == nil || !strings.Contains(out, "--force") {
		t.Errorf("drain of the last node: %v: %s", err, out)
	}
	f.awaitStable()
	f.upgrade(last)
	f.checkStaysOn("upgraded", last)
	if out, err := f.cli(last, "node", "drain", "--timeout", "0", "--force"); err != nil {
		t.Errorf("forced drain: %v: %s", err, out)
	}
	f.summary.expectOn(last.Name, last.Name, failover.KindVIPUnassigned)
	f.awaitHolders(0)
	f.summary.awaitDetection()
	if out, err := f.cli(last, "node", "up"); err != nil {
		t.Errorf("node up: %v: %s", err, out)
	}
	f.restart(f.otherNode(last))
}

// healPartition isolates a node until both sides hold the address and report the problem, heals the partition, and
// checks that one side releases the address within 2 s.
func (f *vipCluster) healPartition(n *vipNode) {
	f.t.Helper()
	var others []*network.Host
	pids := []int{os.Getpid()}
	for _, o := range f.nodes {
		pids = append(pids, o.cmd.Process.Pid)
		if o != n {
			others = append(others, o.Host)
		}
	}
	f.net.Partition([]*network.Host{n.Host}, others)
	if len(f.nodes) > 2 { // of two nodes only one votes, and it keeps its quorum
		f.summary.expectOn(n.Name, monitor.KindNoQuorum)
	}
	f.awaitHolders(2)
	// A new holder announces often for 5 s, which would hide a missing check.
	quiet := time.Now().Add(6 * time.Second)
	f.summary.awaitDetection()
	sleepCtx(f.t.Context(), time.Until(quiet))
	f.net.Heal()
	begin := time.Now()
	before := measured.ReadRunqueueWaits(pids...)
	winner := f.awaitHolders(1)[0]
	f.await("clients at "+winner.Name, func() error {
		if f.holder() != winner {
			return fmt.Errorf("%s answered last", f.holder().Name)
		}
		return nil
	})
	took := time.Since(begin)
	waited := measured.ReadRunqueueWaits(pids...).Since(before)
	f.t.Logf("one holder %v after the partition healed", took.Round(time.Millisecond))
	if took-min(waited, maxCPUWaitAllowance) > 2*time.Second {
		f.t.Errorf("two holders for %v, of which the nodes waited %v for a processor", took, waited)
	}
	f.summary.checkClears()
	f.awaitCluster()
}

// TestVirtualIPAfterPartition checks that a healed partition leaves one holder.
func TestVirtualIPAfterPartition(t *testing.T) {
	program.SkipUnlessScenariosEnabled(t)
	t.Parallel()
	for _, virtual := range []string{"10.77.0.200", "fd77::200"} {
		t.Run(virtual, func(t *testing.T) {
			t.Parallel()
			f := startVIPCluster(t, 3, virtual, "", "")
			f.awaitCluster()
			f.healPartition(f.holder())
		})
	}
}

// TestVirtualIPOnUnequalNodes checks that a node without IPv6 leaves IPv6 addresses to the others, and that this and
// differing address lines are reported.
func TestVirtualIPOnUnequalNodes(t *testing.T) {
	program.SkipUnlessScenariosEnabled(t)
	t.Parallel()
	f := startVIPCluster(t, 2, "fd77::200", "", "", func(f *vipCluster) {
		f.listen = "[fd77::200]:80"
		f.clusterConf = "address fd77::200/64 dev eth0 prefer=lb1;"
		f.prepare = func(n *vipNode) {
			if n.Name == "lb1" {
				f.run(n.Host, "sh", "-c", "echo 1 >/proc/sys/net/ipv6/conf/eth0/disable_ipv6")
				n.clusterConf = f.clusterConf + " address 10.77.0.201/24;"
			}
		}
	})
	f.summary.expect(failover.KindCannotHoldVIP + "/lb1")
	for _, n := range f.nodes {
		f.awaitStatus(n, "IPv6 is disabled")
		f.awaitStatus(n, `"address 10.77.0.201" in the cluster block`)
	}
	f.repair(f.nodes[0], func() {
		f.run(f.nodes[0].Host, "sh", "-c",
			"echo 0 >/proc/sys/net/ipv6/conf/eth0/disable_ipv6 && ip addr add fd77::1/64 dev eth0 nodad && ip route add default via fd77::254")
	})
}

// TestVirtualIPWithLastRelease checks that a current node shares an address with one of the last release.
func TestVirtualIPWithLastRelease(t *testing.T) {
	program.SkipUnlessScenariosEnabled(t)
	old := testbuild.LastReleaseWeir(t) // before the parallel tests start, which a build would slow down
	t.Parallel()
	for _, virtual := range []string{"10.77.0.200", "fd77::200"} {
		for i := range 2 { // either may have the lower hardware address
			t.Run(fmt.Sprint(virtual, " ", i), func(t *testing.T) { checkMixedPair(t, old, virtual, i) })
		}
	}
}

func checkMixedPair(t *testing.T, old, virtual string, oldIndex int) {
	t.Parallel()
	f := startVIPCluster(t, 2, virtual, "", "", func(f *vipCluster) {
		f.prepare = func(n *vipNode) {
			f.run(n.Host, "ip", "link", "set", "eth0", "address", fmt.Sprint("02:00:00:00:00:0", len(f.nodes)))
			if len(f.nodes) == oldIndex+1 {
				n.binary = old
			}
		}
	})
	f.awaitCluster()
	for _, signal := range []syscall.Signal{syscall.SIGQUIT, syscall.SIGQUIT, syscall.SIGKILL, syscall.SIGKILL} {
		f.restart(f.checkOutage(signal.String(), maxFailoverOutage, sendSignal(signal), true))
	}
	f.healPartition(f.holder())
	if out, _ := f.cli(f.nodes[0], "status"); strings.Contains(out, "cluster block") {
		t.Errorf("equal address lines are reported:\n%s", out)
	}
}
