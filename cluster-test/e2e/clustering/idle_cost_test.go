package clustering

import (
	"errors"
	"fmt"
	"os"
	"strconv"
	"strings"
	"testing"
	"time"

	"github.com/weir-lb/weir/cluster-test/harness"
	"github.com/weir-lb/weir/internal/testing/measured"
	"github.com/weir-lb/weir/internal/testing/program"
	"github.com/weir-lb/weir/internal/testing/testtier"
)

// Per-node resource limits for clustering.
const (
	maxIdleCPUPercent = 4.0 // of one CPU
	largeServerCount  = 10_000
	maxExtraMB        = 60 // RSS with largeServerCount servers
)

// cpuTime returns the CPU time that the node has used.
func cpuTime(n *harness.Node) time.Duration {
	n.Cluster.T.Helper()
	text, err := os.ReadFile(fmt.Sprintf("/proc/%d/stat", n.PID()))
	if err != nil {
		n.Cluster.T.Fatal(err)
	}
	_, rest, _ := strings.Cut(string(text), ") ") // skip the command name, which may contain anything
	fields := strings.Fields(rest)
	const user, system = 11, 12 // in hundredths of a second, proc_pid_stat(5)
	a, errA := strconv.Atoi(fields[user])
	b, errB := strconv.Atoi(fields[system])
	if err := errors.Join(errA, errB); err != nil {
		n.Cluster.T.Fatal(err)
	}
	return time.Duration(a+b) * 10 * time.Millisecond
}

// idleCPUPercent returns the CPU usage of the busiest node while the cluster is idle.
func idleCPUPercent(c *harness.Cluster, watched time.Duration) (most float64) {
	c.T.Helper()
	var before []time.Duration
	for _, n := range c.Nodes {
		before = append(before, cpuTime(n))
	}
	startedAt := time.Now()
	<-time.After(watched)
	for i, n := range c.Nodes {
		most = max(most, 100*float64(cpuTime(n)-before[i])/float64(time.Since(startedAt)))
	}
	return most
}

// startIdle starts three nodes without traffic.
func startIdle(t *testing.T) *harness.Cluster {
	t.Helper()
	c := harness.NewCluster(t, 3)
	c.WriteConf(fmt.Sprintf("upstream app { zone app 1m; server %s; }", harness.FreeAddress(t)))
	c.Start()
	<-time.After(3 * time.Second) // let the activity of cluster formation end
	return c
}

// TestClusterIdleCPU checks that an idle cluster uses almost no CPU. Parallel tests slow down a shared CPU, so the
// minimum of several periods counts.
func TestClusterIdleCPU(t *testing.T) {
	testtier.Slow(t)
	t.Parallel()
	c := startIdle(t)
	got := idleCPUPercent(c, 3*time.Second)
	for stretch := 1; stretch < 5 && got > maxIdleCPUPercent*3/2; stretch++ {
		got = min(got, idleCPUPercent(c, 3*time.Second))
	}
	t.Logf("%.1f %% of a processor", got)
	if got > maxIdleCPUPercent*3/2 {
		t.Errorf("%.1f %% of a processor", got)
	}
}

// TestMeasureClusterIdle is a longer version of TestClusterIdleCPU.
func TestMeasureClusterIdle(t *testing.T) {
	program.SkipUnlessMeasuring(t)
	got := idleCPUPercent(startIdle(t), 20*time.Second)
	t.Logf("%.2f %% of a processor", got)
	if got > maxIdleCPUPercent {
		t.Errorf("%.2f %% of a processor", got)
	}
	measured.Record(t, "CPU usage of each of three idle nodes over 20 s", 1, fmt.Sprintf("%.2f %% of one CPU", got))
}

// memorySettleTime lets the runtime collect garbage and release memory, which it does every two minutes.
const memorySettleTime = 150 * time.Second

// startWithServers starts a cluster or a standalone node with many committed servers, and returns the largest RSS once
// memory has settled.
func startWithServers(t *testing.T, nodes, servers int) (c *harness.Cluster, mb float64) {
	t.Helper()
	c = harness.NewCluster(t, nodes)
	var lines strings.Builder
	for i := range servers {
		fmt.Fprintf(&lines, "server 10.8.%d.%d:80;\n", i>>8, i&255)
	}
	c.WriteConf("upstream app { zone app 16m; state app.state; }")
	for _, n := range c.Nodes {
		if err := os.WriteFile(n.Path("app.state"), []byte(lines.String()), 0o600); err != nil {
			t.Fatal(err)
		}
		if nodes == 1 {
			writeStandaloneConf(n)
		}
		n.Start()
	}
	if nodes > 1 {
		c.AwaitFormed()
		awaitServers(c, "app", servers)
	}
	<-time.After(memorySettleTime)
	for _, n := range c.Nodes {
		mb = max(mb, n.ResidentMB())
	}
	return c, mb
}

// awaitServers waits until all nodes have the given number of committed servers.
func awaitServers(c *harness.Cluster, upstream string, servers int) {
	c.T.Helper()
	for _, n := range c.Nodes {
		c.Await("all servers committed on "+n.Name, func() error { return checkServerCount(n, upstream, servers) })
	}
}

// restartAndJoin restarts the last node and then adds a new one.
func restartAndJoin(c *harness.Cluster) (restarted, joined *harness.Node) {
	c.T.Helper()
	restarted = c.Nodes[len(c.Nodes)-1]
	restarted.Quit()
	restarted.Start()
	joined = c.NewNode(len(c.Nodes) + 1)
	joined.HTTP = strings.ReplaceAll(restarted.HTTP, restarted.Addr, joined.Addr)
	joined.WriteConf()
	c.Nodes = append(c.Nodes, joined)
	joined.Start()
	return restarted, joined
}

// writeStandaloneConf writes the node's configuration without a cluster block.
func writeStandaloneConf(n *harness.Node) {
	text := program.KeepRoot() + fmt.Sprintf("worker_processes 1; error_log error.log notice; pid weir.pid; events {}\nhttp { access_log off; %s }\n", n.HTTP)
	if err := os.WriteFile(n.Path("weir.conf"), []byte(text), 0o600); err != nil {
		n.Cluster.T.Fatal(err)
	}
}

// checkServerCount returns an error unless the upstream has the given number of committed servers.
func checkServerCount(n *harness.Node, upstream string, servers int) error {
	u, err := n.Client().Upstream(n.Cluster.T.Context(), upstream)
	if err != nil {
		return err
	}
	committed := 0
	for _, s := range u.Servers {
		if s.Source == "added" {
			committed++
		}
	}
	if committed != servers {
		return fmt.Errorf("%d of %d servers are committed", committed, servers)
	}
	return nil
}

// TestMeasureClusterMemory checks that with 10,000 servers a cluster node uses at most 60 MB more than a standalone
// one. This includes a node that has restarted and one that has joined.
func TestMeasureClusterMemory(t *testing.T) {
	program.SkipUnlessMeasuring(t)
	_, alone := startWithServers(t, 1, largeServerCount)
	c, together := startWithServers(t, 3, largeServerCount)
	again, fourth := restartAndJoin(c)
	awaitServers(c, "app", largeServerCount)
	<-time.After(memorySettleTime)
	restarted := again.ResidentMB()
	joined := fourth.ResidentMB()
	result := fmt.Sprintf("%.0f MB more (%.0f MB, %.0f MB without a cluster); restarted %.0f MB, newly joined %.0f MB",
		together-alone, together, alone, restarted, joined)
	t.Log(result)
	if max(together, restarted, joined)-alone > maxExtraMB {
		t.Error("more than", maxExtraMB, "MB")
	}
	measured.Record(t, "resident memory of a node of three with 10,000 servers", 1, result)
}
