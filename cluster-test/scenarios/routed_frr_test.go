package scenarios

import (
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"syscall"
	"testing"

	"github.com/weir-lb/weir/cluster-test/harness"
	"github.com/weir-lb/weir/internal/testing/process"
	"github.com/weir-lb/weir/internal/testing/program"
	"github.com/weir-lb/weir/node/failover"
)

// frrScript runs FRR with all its files in temporary file systems.
const frrScript = `
for dir in /run /var/tmp /etc/frr; do mount -t tmpfs tmpfs $dir; done
install -d -o frr -g frr /run/frr
touch /etc/frr/vtysh.conf /etc/frr/zebra.conf /etc/frr/bgpd.conf
/usr/lib/frr/zebra --daemon --vty_port 0 --limit-fds 1024
/usr/lib/frr/bgpd --daemon --vty_port 0 --limit-fds 1024
echo FRR is running
exec sleep infinity`

// startFRR runs FRR on the router, and returns a function that runs lines in its shell.
func (c *routedCluster) startFRR() (vtysh func(lines string) string) {
	t := c.T
	t.Helper()
	program.Require(t, "vtysh")
	log := filepath.Join(c.Dir, "frr.output")
	p, err := process.Start(process.Options{
		Name:    "FRR",
		Program: "unshare",
		Args:    []string{"--mount", "--pid", "--kill-child", "sh", "-ec", frrScript},
		LogFile: log,
		Command: c.router.Command,
	})
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { p.Stop(syscall.SIGKILL, harness.Timeout) })
	err = p.AwaitReady(t.Context(), harness.Timeout, func() error {
		text, err := os.ReadFile(log)
		return errors.Join(err, harness.ContainsAll(string(text), "FRR is running"))
	})
	if err != nil {
		t.Fatal(err)
	}
	return func(lines string) string {
		t.Helper()
		cmd := c.router.Command("nsenter", "--mount", "--target", fmt.Sprint(p.PID()), "vtysh", "-c", lines)
		cmd.Env = append(cmd.Environ(), "HOME=/run", "VTYSH_HISTFILE=/dev/null")
		out, err := cmd.CombinedOutput()
		if err != nil {
			t.Fatalf("%s: %v: %s", lines, err, out)
		}
		return string(out)
	}
}

// TestBGPWithFRR runs the guide's example, and checks what the guide says about policies and hold times.
func TestBGPWithFRR(t *testing.T) {
	program.SkipUnlessScenariosEnabled(t)
	t.Parallel()
	c := newRoutedCluster(t)
	vtysh := c.startFRR()
	configureBGP := func(lines string) { vtysh("configure\nrouter bgp 65000\n" + lines) }
	example := harness.CodeBlocks(t, "docs/guides/bgp.md", "### FRR")[0].Text
	vtysh("configure\n" + strings.NewReplacer("10.0.1.21", "10.77.1.1", "10.0.1.22", "10.77.2.1").Replace(example))
	configureBGP("neighbor 10.77.3.1 remote-as 65001\nneighbor 10.77.3.1 passive") // without a policy
	configureBGP("neighbor 10.77.2.1 extended-optional-parameters\nneighbor 10.77.1.1 capability dynamic")
	for i, n := range c.Nodes {
		n.MainConf += fmt.Sprintf("bgp { local_as 65001; announce %s; neighbor %s as=65000; }\n", routedAddr, gatewayOf(i+1))
	}
	c.start()
	accepted := c.Nodes[:2]
	c.Nodes[2].AwaitOutput("announcing "+routedAddr, "cluster", "status")
	c.AwaitHealthy()
	c.awaitRoute(accepted...)
	c.startVisitors()
	c.awaitTraffic(accepted...)
	if err := errors.Join(harness.ContainsAll(vtysh("show bgp summary"), "(Policy)"), c.router.CheckRoute(routedAddr, accepted...)); err != nil {
		t.Error(err)
	}

	n := c.Nodes[1]
	n.Upgrade()
	c.awaitTraffic(accepted...)
	if failed := c.takeBrokenRequests(); len(failed) > 0 {
		t.Errorf("requests broke off: %v", failed)
	}
	n.CLI("node", "drain", "--timeout", "0")
	c.awaitRoute(c.Nodes[0])
	n.CLI("node", "up")
	configureBGP("address-family ipv4 unicast\nneighbor 10.77.3.1 prefix-list weir in") // FRR requests a route refresh
	c.awaitRoute(c.Nodes...)
	if out := vtysh("show bgp neighbors"); strings.Count(out, "Connections established 1; dropped 0") != len(c.Nodes) {
		t.Errorf("a session was lost:\n%s", out)
	}

	configureBGP("bgp minimum-holdtime 20\ndo clear bgp 10.77.1.1")
	c.AwaitProblem(failover.KindBGPSessionDown+"/n1/"+gatewayOf(1), "hold_time", c.Nodes[0])
}
