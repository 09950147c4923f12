package simulation

import (
	"encoding/json"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/weir-lb/weir/internal/testing/nodetest"
	"github.com/weir-lb/weir/internal/testing/simhost"
	"github.com/weir-lb/weir/internal/testing/testtier"
	"github.com/weir-lb/weir/node/failover/handover"
)

func (s *successorSite) report(via *nodetest.Node) (report handover.Report) {
	s.T.Helper()
	code, out := via.RunWithin(5*time.Second, "cluster", "failover", "-o", "json")
	if err := json.Unmarshal([]byte(out), &report); code != 0 || err != nil {
		s.T.Fatalf("the command exits with %d:\n%s", code, out)
	}
	return report
}

func (s *successorSite) nodeNamed(name string) *nodetest.Node {
	s.T.Helper()
	i := slices.IndexFunc(s.Nodes, func(n *nodetest.Node) bool { return n.Name == name })
	if i < 0 {
		s.T.Fatalf("there is no node %q", name)
	}
	return s.Nodes[i]
}

// checkRow checks what via reports about n and the first address. An empty role matches any.
func (s *successorSite) checkRow(via, n *nodetest.Node, role, canTake, reason string) {
	s.T.Helper()
	rows := s.report(via).Addresses[0].Nodes
	if !slices.ContainsFunc(rows, func(row handover.NodeReport) bool {
		hasRole := role == "" || row.Role == role
		return row.Node == n.Name && hasRole && row.CanTake == canTake && strings.Contains(row.Reason, reason)
	}) {
		s.T.Fatalf("%s does not report %s as %q with %q and %q: %+v", via, n, role, canTake, reason, rows)
	}
}

func TestFailoverReportPredictsWithoutChanging(t *testing.T) {
	testtier.Slow(t)
	runSuccessorSite(t, successorOptions{nodes: 3, clusterLines: addressLine + " prefer=n1;"}, func(s *successorSite) {
		holder := s.Nodes[0]
		s.serve(nodetest.VirtualIP, 100)
		next := s.nodeNamed(s.report(holder).Addresses[0].Next)
		dropPacketsTo(next, s.app)
		time.Sleep(2 * time.Second)
		for _, via := range s.Nodes {
			s.checkRow(via, holder, "holder", "", "prefer=n1")
			s.checkRow(via, next, "next", "no", missesApp)
		}
		out := next.MustRun("cluster", "failover")
		t.Log(out)
		s.checkOutput(out, "CAN-TAKE", nodetest.VirtualIP+"  n1", "acquired it because", "standby  yes")
		checkVIPStaysOn(s.Cluster, holder, 10*time.Second)
		for _, n := range s.Nodes {
			s.checkOutput(n.Get("/ready"), "ready")
		}

		holder.Kill()
		time.Sleep(5 * time.Second)
		checkVIPStaysOn(s.Cluster, next, time.Second)
		s.checkRow(next, next, "holder", "", `node "n1", is unreachable`)
		s.checkRow(next, holder, "standby", "no", "is unreachable")
		if since := time.Since(s.report(next).Addresses[0].Nodes[0].Since); since <= 0 || since > 20*time.Second {
			t.Errorf("%s has had the address for %v", next, since)
		}
	})
}

func TestFailoverReportExplainsEachNode(t *testing.T) {
	testtier.Slow(t)
	runSuccessorSite(t, successorOptions{nodes: 4, clusterLines: addressLine + " prefer=n1;"}, func(s *successorSite) {
		holder := s.Nodes[0]
		drained := s.Nodes[1]
		hung := s.Nodes[2]
		unconfigured := s.Nodes[3]
		unconfigured.Quit()
		time.Sleep(2 * time.Second)
		s.checkRow(holder, unconfigured, "standby", "no", "has stopped")
		startWithEditedConf(unconfigured, s.ClusterLines, "")
		s.AwaitFormed()
		s.serve(nodetest.VirtualIP, 100)
		drained.MustRun("node", "drain")
		hung.Inject(simhost.Fault{Calls: simhost.Traffic, Protocol: "tcp", Hang: true})
		s.app.Machine.Inject(simhost.Fault{Calls: simhost.Traffic, Hang: true})
		s.checkRow(unconfigured, hung, "", "unknown", "does not respond")
		s.checkRow(unconfigured, drained, "standby", "no", "is draining")
		s.checkRow(unconfigured, unconfigured, "standby", "no", `has no "address" directive`)
	})
}

func TestFailoverReportWithoutMajority(t *testing.T) {
	testtier.Slow(t)
	lines := "address " + drainCloudIP + " prefer=n1 mode=cloud run=/usr/local/bin/move-address;"
	runSuccessorSite(t, successorOptions{nodes: 5, clusterLines: lines}, func(s *successorSite) {
		for _, n := range s.Nodes[2:] {
			n.Kill()
		}
		time.Sleep(15 * time.Second)
		s.checkRow(s.Nodes[1], s.Nodes[1], "standby", "no", "no majority")
		if a := s.report(s.Nodes[0]).Addresses[0]; a.Kind != "cloud" || !slices.Equal(a.Holders, []string{"n1"}) || len(a.Nodes) != 5 {
			t.Errorf("got %+v", a)
		}
	})
}

func TestFailoverReportOfStandaloneNode(t *testing.T) {
	t.Parallel()
	nodetest.Run(t, 0, func(c *nodetest.Cluster) {
		n := startAddedNode(c, upstreamOfNewBackend(c, "a"))
		for command, want := range map[string]string{
			"cluster failover":         "this node is standalone",
			"cluster failover -o json": `"standalone": true`,
			"node up":                  "node returned to service",
		} {
			if out := n.MustRun(strings.Fields(command)...); !strings.Contains(out, want) {
				t.Errorf("weir %s prints:\n%s", command, out)
			}
		}
	})
}
