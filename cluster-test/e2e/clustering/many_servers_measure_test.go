package clustering

import (
	"fmt"
	"testing"
	"time"

	"github.com/weir-lb/weir/cluster-test/harness"
	"github.com/weir-lb/weir/internal/testing/measured"
	"github.com/weir-lb/weir/internal/testing/program"
	"github.com/weir-lb/weir/node/feature/servers"
)

// addOneByOne adds servers sequentially through a node and returns the latency of each.
func addOneByOne(n *harness.Node, upstream string, count int) (took measured.Durations) {
	n.Cluster.T.Helper()
	client := n.Client()
	for i := range count {
		startedAt := time.Now()
		server := servers.AddServerRequest{Server: fmt.Sprintf("10.8.%d.%d:80", i>>8, i&255)}
		if _, err := client.AddServer(n.Cluster.T.Context(), upstream, server); err != nil {
			n.Cluster.T.Fatal(err)
		}
		took = append(took, time.Since(startedAt))
	}
	return took
}

// TestMeasureServersOneByOne adds 10,000 servers to one upstream and checks that the last take little longer than the
// first. It then reports the memory of the nodes, of a restarted node, and of a fourth that joins.
func TestMeasureServersOneByOne(t *testing.T) {
	program.SkipUnlessMeasuring(t)
	const some = largeServerCount / 10
	c := harness.NewCluster(t, 3)
	c.StartWithApps("upstream many { zone many 16m; server 127.0.0.1:1; }")
	startedAt := time.Now()
	took := addOneByOne(c.Nodes[0], "many", largeServerCount)
	all := time.Since(startedAt).Round(time.Second)
	first, last := took[:some], took[largeServerCount-some:]
	result := fmt.Sprintf("%s; the first %d: %s; the last: %s", all, some, first, last)
	t.Log(result)
	if last.TailLatency() > 4*first.TailLatency() {
		t.Error("the last writes are much slower than the first")
	}
	measured.Record(t, "10,000 servers added one by one to an upstream of three nodes", 1, result)

	restartAndJoin(c)
	awaitServers(c, "many", largeServerCount)
	<-time.After(memorySettleTime)
	result = ""
	for i, what := range []string{"asked", "another", "restarted", "joined"} {
		result += fmt.Sprintf("%s %.0f MB, ", what, c.Nodes[i].ResidentMB())
	}
	measured.Record(t, "resident memory of four nodes with 10,000 servers that were added one by one", 1, result[:len(result)-2])
}
