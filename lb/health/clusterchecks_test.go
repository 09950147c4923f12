package health

import (
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"
)

const firstServer = "10.0.0.1:80"

// In a cluster of any size, three nodes check a server. All nodes use their result, and each logs one line.
func TestClusterAgreesOnHealth(t *testing.T) {
	runCluster(t, 7, func(c *testCluster) {
		c.configure(1, newCheck(nil))
		c.advance(20 * time.Second)
		on, _ := c.probers(firstServer)
		if len(on) != 3 {
			t.Fatalf("nodes %v check the server", on)
		}
		c.takeProbeCount()
		c.advance(60 * time.Second)
		if n := c.takeProbeCount(); n < 34 || n > 38 {
			t.Errorf("%d probes in 12 intervals", n)
		}
		c.setFailure(firstServer, ReasonRefused)
		c.advance(3 * time.Second)
		c.expect(firstServer, repeatWord(7, "unhealthy"))
		c.setFailure(firstServer, ReasonNone)
		c.advance(6 * time.Second)
		c.expect(firstServer, repeatWord(7, "up"))
		for i, n := range c.nodes {
			if len(n.log) != 2 || !strings.Contains(n.log[0], "error: peer is unhealthy (refused), ") ||
				!strings.Contains(n.log[1], "notice: peer is healthy, ") {
				t.Errorf("node %d: %q", i, n.log)
			}
		}
	})
}

// A failed request on any node makes the server's probers probe it immediately.
func TestClusterProbesAfterFailedRequest(t *testing.T) {
	runCluster(t, 5, func(c *testCluster) {
		c.configure(1, newCheck(func(c *Check) {
			c.Interval = time.Hour
			c.FailThreshold = 3
		}))
		c.advance(time.Second)
		_, off := c.probers(firstServer)
		c.takeProbeCount()
		c.setFailure(firstServer, ReasonRefused)
		c.nodes[off[0]].suspect(firstServer)
		c.advance(50 * time.Millisecond)
		c.expect(firstServer, repeatWord(5, "up"))
		c.advance(350 * time.Millisecond) // the suspect report, three probes 100 ms apart, the down report
		c.expect(firstServer, repeatWord(5, "unhealthy"))
		if n := c.takeProbeCount(); n < 12 || n > 14 { // three each from the probers and the suspecting node, plus one per verifying node
			t.Errorf("%d probes", n)
		}
	})
}

// An unconfirmed suspicion causes at most one probe per node and is not reported repeatedly.
func TestClusterFalseSuspicion(t *testing.T) {
	runCluster(t, 5, func(c *testCluster) {
		c.configure(1, newCheck(func(c *Check) { c.Interval = time.Hour }))
		c.advance(time.Second)
		_, off := c.probers(firstServer)
		c.takeProbeCount()
		c.reported = 0
		for range 20 {
			c.nodes[off[0]].suspect(firstServer)
		}
		c.advance(time.Second)
		c.expect(firstServer, repeatWord(5, "up"))
		if n := c.takeProbeCount(); n < 1 || n > 4 {
			t.Errorf("%d probes", n)
		}
		before := c.reported
		if before < 2 || before > 5 { // the suspect report, the responses to it, and its retraction
			t.Errorf("%d reports", before)
		}
		c.advance(15 * time.Second)
		if n := c.reported - before + c.takeProbeCount(); n != 0 {
			t.Errorf("got %d further reports and probes, want 0", n)
		}
	})
}

// If only one node cannot reach a server, only that node marks it unhealthy, for as long as the problem lasts. A node
// that is not a prober does so after a failed request.
func TestClusterOneNodeCannotReachServer(t *testing.T) {
	for _, prober := range []bool{true, false} {
		t.Run(fmt.Sprint("prober ", prober), func(t *testing.T) {
			runCluster(t, 5, func(c *testCluster) {
				c.configure(1, newCheck(func(c *Check) {
					c.FailThreshold = 2
					c.PassThreshold = 2
				}))
				c.advance(10 * time.Second)
				on, off := c.probers(firstServer)
				cut := on[1]
				if !prober {
					cut = off[1]
				}
				c.setFailure(c.nodes[cut].id+" "+firstServer, ReasonTimeout)
				if !prober {
					c.nodes[cut].suspect(firstServer)
				}
				c.advance(6 * time.Second)
				want := strings.Fields(repeatWord(5, "up"))
				want[cut] = "unhealthy"
				for range 100 {
					c.expect(firstServer, strings.Join(want, " "))
					c.advance(time.Second)
				}
				c.setFailure(c.nodes[cut].id+" "+firstServer, ReasonNone)
				c.advance(10 * time.Second)
				c.expect(firstServer, repeatWord(5, "up"))
				if now, _ := c.probers(firstServer); len(now) != 3 {
					t.Errorf("probers = %v, want 3 nodes", now)
				}
			})
		})
	}
}

// Recovery needs consecutive passes on two of the three probers.
func TestClusterRecoveryNeedsMajority(t *testing.T) {
	runCluster(t, 5, func(c *testCluster) {
		c.configure(1, newCheck(func(c *Check) { c.PassThreshold = 2 }))
		c.advance(10 * time.Second)
		on, _ := c.probers(firstServer)
		c.setFailure(firstServer, ReasonBadStatus)
		c.advance(10 * time.Second)
		c.expect(firstServer, repeatWord(5, "unhealthy"))
		for _, i := range on {
			c.setFailure(c.nodes[i].id+" "+firstServer, ReasonBadStatus)
		}
		c.setFailure(firstServer, ReasonNone)
		c.setFailure(c.nodes[on[0]].id+" "+firstServer, ReasonNone) // one of three
		c.advance(5500 * time.Millisecond)
		c.expect(firstServer, repeatWord(5, "unhealthy"))
		c.setFailure(c.nodes[on[1]].id+" "+firstServer, ReasonNone)
		c.advance(7 * time.Second)
		want := strings.Fields(repeatWord(5, "up"))
		want[on[2]] = "unhealthy" // it still cannot reach it
		c.expect(firstServer, strings.Join(want, " "))
	})
}

// A node that can reach a server that the others report down keeps using it, and checks it until the others agree.
func TestLocalChecksOverrideCluster(t *testing.T) {
	runCluster(t, 6, func(c *testCluster) {
		c.configure(1, newCheck(nil))
		c.advance(10 * time.Second)
		on, off := c.probers(firstServer)
		for _, i := range on {
			c.setFailure(c.nodes[i].id+" "+firstServer, ReasonUnreachable)
		}
		c.setFailure(c.nodes[off[0]].id+" "+firstServer, ReasonUnreachable)
		c.advance(20 * time.Second)
		want := strings.Fields(repeatWord(6, "unhealthy"))
		want[off[1]] = "up"
		want[off[2]] = "up"
		c.expect(firstServer, strings.Join(want, " "))
		if now, _ := c.probers(firstServer); len(now) != 5 || !slices.Contains(now, off[1]) {
			t.Errorf("probers = %v, want 5 nodes", now)
		}
		for _, i := range on {
			c.setFailure(c.nodes[i].id+" "+firstServer, ReasonNone)
		}
		c.advance(10 * time.Second)
		c.expect(firstServer, repeatWord(6, "up"))
		if now, _ := c.probers(firstServer); len(now) != 3 {
			t.Errorf("probers = %v, want 3 nodes", now)
		}
	})
}

// In a network partition, each side checks all servers.
func TestClusterPartitionedNodeChecksAll(t *testing.T) {
	runCluster(t, 5, func(c *testCluster) {
		c.configure(40, newCheck(nil))
		c.advance(20 * time.Second)
		c.setIsolated(true, 0)
		c.updateMembership()
		c.takeProbeCount()
		c.advance(60 * time.Second)
		if n := c.takeProbeCount(); n < 40*4*11 || n > 40*4*13 { // three probers on the four-node side, one on the other
			t.Errorf("%d probes in 12 intervals", n)
		}
		c.setFailure(c.nodes[0].id+" "+firstServer, ReasonRefused)
		c.advance(6 * time.Second)
		c.expect(firstServer, "unhealthy "+repeatWord(4, "up"))
		c.setFailure(c.nodes[0].id+" "+firstServer, ReasonNone)
		c.setFailure("10.0.0.2:80", ReasonRefused)
		c.advance(6 * time.Second)
		c.expect(firstServer, repeatWord(5, "up"))
		c.expect("10.0.0.2:80", repeatWord(5, "unhealthy"))
		c.setIsolated(false, 0)
		c.updateMembership()
		c.advance(30 * time.Second)
		c.expect(firstServer, repeatWord(5, "up"))
		c.expect("10.0.0.2:80", repeatWord(5, "unhealthy"))
	})
}

// Membership changes reassign checks without a burst of probes or a change of status.
func TestClusterReassignsChecks(t *testing.T) {
	runCluster(t, 5, func(c *testCluster) {
		c.setFailure(firstServer, ReasonBadStatus)
		c.configure(400, newCheck(nil))
		c.advance(20 * time.Second)
		for _, gone := range []bool{true, false} {
			c.setIsolated(gone, 4)
			c.updateMembership()
			c.takeProbeCount()
			c.expect(firstServer, repeatWord(5, "unhealthy"))
			// The 240 checks of one node (400*3/5) move to the four others. The partitioned node then runs all 400
			// itself.
			c.advance(500 * time.Millisecond)
			if n := c.takeProbeCount(); n > 2*160 {
				t.Errorf("gone %v: %d probes in half a second, 160 would be even", gone, n)
			}
			c.advance(10 * time.Second)
			c.expect(firstServer, repeatWord(5, "unhealthy"))
			c.expect("10.0.0.2:80", repeatWord(5, "up"))
		}
		for i, n := range c.nodes {
			if len(n.log) != 1 {
				t.Errorf("node %d: %q", i, n.log)
			}
		}
	})
}

// Setting the same nodes again neither restarts the settling period nor triggers probes.
func TestSetNodesIsIdempotent(t *testing.T) {
	runCluster(t, 4, func(c *testCluster) {
		c.configure(10, newCheck(nil))
		c.advance(20 * time.Second)
		settled := c.nodes[0].checker.newProberReportDeadline
		c.takeProbeCount()
		c.updateMembership()
		c.nodes[0].checker.SetNodes(ClusterNodes{SelfID: c.nodes[0].id, AliveIDs: []string{c.nodes[3].id, c.nodes[1].id, c.nodes[2].id}})
		if n := c.takeProbeCount(); n > 0 || c.nodes[0].checker.newProberReportDeadline != settled {
			t.Errorf("%d probes, settled at %s instead of %s", n, c.nodes[0].checker.newProberReportDeadline, settled)
		}
		c.nodes[0].checker.SetNodes(ClusterNodes{SelfID: c.nodes[0].id})
		if c.nodes[0].checker.newProberReportDeadline != settled || !c.nodes[0].checker.nodes.isStandalone() {
			t.Error("a standalone node waits for other nodes")
		}
	})
}

// A server that is new to a node starts with the status that the others report.
func TestNewPeerStartsWithClusterStatus(t *testing.T) {
	runCluster(t, 3, func(c *testCluster) {
		c.setIsolated(true, 0)
		c.updateMembership()
		c.setFailure(firstServer, ReasonBadStatus)
		mandatory := newCheck(func(c *Check) { c.Mandatory = true })
		late, now := c.nodes[0], c.nodes[1:]
		c.configureOn(now, 2, mandatory)
		c.advance(3 * time.Second)
		c.setIsolated(false, 0)
		c.updateMembership()
		for _, n := range now {
			for _, st := range n.checker.Status("u") {
				r := n.checker.findPeer(st.Peer).lastSentReport
				r.Node = n.id
				late.checker.ReceiveReports([]PeerReport{r})
			}
		}
		c.takeProbeCount()
		c.configureOn(c.nodes[:1], 2, mandatory)
		c.expect(firstServer, "unhealthy unhealthy unhealthy")
		c.expect("10.0.0.2:80", "up up up")
		if n := c.takeProbeCount(); n != 0 {
			t.Errorf("%d probes at once", n)
		}
		c.advance(5 * time.Second)
		if late.probes[firstServer] == 0 {
			t.Error("the node never ran its own probe")
		}
	})
}

// With `local`, every node checks independently and uses only its own results.
func TestClusterLocalChecks(t *testing.T) {
	runCluster(t, 5, func(c *testCluster) {
		c.configure(1, newCheck(func(c *Check) { c.IsNodeLocal = true }))
		c.advance(10 * time.Second)
		if on, _ := c.probers(firstServer); len(on) != 5 {
			t.Errorf("probers = %v, want 5 nodes", on)
		}
		c.setFailure(c.nodes[2].id+" "+firstServer, ReasonRefused)
		c.advance(6 * time.Second)
		c.expect(firstServer, "up up unhealthy up up")
		if c.reported != 0 {
			t.Errorf("%d reports", c.reported)
		}
	})
}

func TestSilentNodeReportsExpire(t *testing.T) {
	runCluster(t, 3, func(c *testCluster) {
		c.configure(1, newCheck(nil))
		c.advance(20 * time.Second)
		c.setIsolated(true, 1, 2) // without marking them as dead
		c.setFailure(c.nodes[0].id+" "+firstServer, ReasonRefused)
		c.advance(25 * time.Second)
		c.expect(firstServer, "unhealthy up up")
		c.setIsolated(false, 1, 2)
		c.advance(3 * time.Second)
		e := c.nodes[0].checker.collectHealthInputs(c.nodes[0].checker.findPeer(c.nodes[0].checker.Status("u")[0].Peer), time.Now())
		if e.RemoteVotes[0] != StatusUp {
			t.Errorf("evidence %+v after heartbeats", e)
		}
	})
}

// The status shows why and since when a server is unhealthy, even for an unknown reason from a node with a later
// version.
func TestClusterStatusShowsReason(t *testing.T) {
	runCluster(t, 4, func(c *testCluster) {
		c.configure(1, newCheck(func(c *Check) { c.Description = `request: "GET / HTTP/1.1"` }))
		c.advance(20 * time.Second)
		c.setFailure(firstServer, FailureReason(99))
		c.advance(10 * time.Second)
		on, off := c.probers(firstServer)
		for i, want := range map[int]string{on[0]: `reason 99, request: "GET / HTTP/1.1"`, off[0]: "reason 99, reported by other nodes"} {
			st := c.nodes[i].checker.Status("u")[0]
			if st.Detail != want {
				t.Errorf("%q, want %q", st.Detail, want)
			}
			if ago := time.Since(st.Since); ago < 5*time.Second || ago > 10*time.Second {
				t.Errorf("since %v", ago)
			}
		}
	})
}

func TestThinningSkipsProbesOfHealthyPeers(t *testing.T) {
	runCluster(t, 1, func(c *testCluster) {
		c.configure(1, newCheck(nil))
		c.advance(20 * time.Second)
		c.nodes[0].checker.SetThinning(6)
		c.takeProbeCount()
		c.advance(60 * time.Second)
		if n := c.takeProbeCount(); n < 1 || n > 2 {
			t.Errorf("%d probes in 12 intervals, want one in 6", n)
		}
		c.nodes[0].checker.SetThinning(1)
		c.setFailure(firstServer, ReasonRefused)
		c.advance(10 * time.Second)
		c.expect(firstServer, "unhealthy")
	})
}
