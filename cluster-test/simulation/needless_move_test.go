package simulation

import (
	"errors"
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/weir-lb/weir/internal/testing/nodetest"
	"github.com/weir-lb/weir/internal/testing/simhost"
	"github.com/weir-lb/weir/internal/testing/testtier"
)

// checkNoLogHas fails if the error log of a node contains text.
func checkNoLogHas(c *nodetest.Cluster, text string, nodes ...*nodetest.Node) {
	c.T.Helper()
	for _, n := range nodes {
		for line := range strings.Lines(n.Log()) {
			if strings.Contains(line, text) {
				c.T.Errorf("%s has logged: %s", n, line)
			}
		}
	}
}

// leadFrom makes a node the leader.
func leadFrom(c *nodetest.Cluster, n *nodetest.Node) {
	c.T.Helper()
	c.Await("the leadership of "+n.Name, func() error {
		if leader := c.Leader(); leader != n {
			_, output := leader.Run("cluster", "transfer")
			return errors.New(output)
		}
		return nil
	})
	time.Sleep(3 * time.Second)
}

func awaitOnlyHolder(c *nodetest.Cluster, limit time.Duration, want *nodetest.Node) {
	c.T.Helper()
	(&readinessSite{Cluster: c}).awaitMove(limit, c.Others(want)...)
}

func TestHolderPartedFromLeaderYieldsOnlyForMissedChange(t *testing.T) {
	testtier.Slow(t)
	t.Parallel()
	runPairWithWitness(t, func(c *pairWithWitness) {
		time.Sleep(15 * time.Second)
		holder := c.Holder(nodetest.VirtualIP)
		leader := c.pair[1-slices.Index(c.pair, holder)]
		part := func() (repair func()) {
			leadFrom(c.Cluster, leader)
			return holder.Inject(simhost.Fault{Calls: simhost.Traffic, Peer: leader.Machine, Hang: true})
		}
		repair := part()
		checkVIPStaysOn(c.Cluster, holder, 30*time.Second)
		repair()
		checkVIPStaysOn(c.Cluster, holder, 30*time.Second)
		checkNoLogHas(c.Cluster, "leaves its traffic", holder)

		part()
		checkVIPStaysOn(c.Cluster, holder, 10*time.Second)
		leader.MustRun("upstream", "down", "app", c.backends[0].Addr)
		awaitOnlyHolder(c.Cluster, 15*time.Second, leader)
	})
}

func TestAddressStaysOutOfUnreachableEpoch(t *testing.T) {
	testtier.Slow(t)
	deadPort := simhost.Fault{Calls: simhost.Traffic, Protocol: "tcp", Port: nodetest.RaftPort, Hang: true}
	for _, preferred := range []string{"n1", "n2"} {
		t.Run("prefer "+preferred, func(t *testing.T) {
			t.Parallel()
			nodetest.Run(t, 3, func(c *nodetest.Cluster) {
				c.ClusterLines = "address " + nodetest.VirtualIP + "/24 prefer=" + preferred + ";"
				c.Start(upstreamOfNewBackend(c, "a"))
				recovered := c.Nodes[0]
				leadFrom(c, c.Nodes[1])
				time.Sleep(10 * time.Second)
				if preferred == "n2" { // the recovered node gets the address
					c.Nodes[2].MustRun("node", "drain")
					c.Nodes[1].MustRun("node", "drain")
				}
				repair := recovered.Inject(deadPort)
				time.Sleep(20 * time.Second)
				holder := c.Holder(nodetest.VirtualIP)
				recovered.MustRun("cluster", "recover", "--cluster-id", readNodeStatus(c, recovered).Cluster.ID)
				time.Sleep(3 * time.Second)
				c.Nodes[1].MustRun("node", "up")
				checkVIPStaysOn(c, holder, 40*time.Second)
				repair()
				time.Sleep(30 * time.Second)
				c.Await("the preferred node", func() error {
					if got := c.Holder(nodetest.VirtualIP); got.Name != preferred {
						return fmt.Errorf("%s has the address", got)
					}
					return nil
				})
			})
		})
	}
}

func TestSurvivorIsNotBlamedForCrashesOfOthers(t *testing.T) {
	testtier.Slow(t)
	for _, nodes := range []int{2, 3} {
		t.Run(fmt.Sprint(nodes, " nodes"), func(t *testing.T) {
			runToolSite(t, nodes, "", func(s *toolSite) {
				others := s.Others(s.first)
				for range 3 {
					leadFrom(s.Cluster, others[0])
					for _, n := range others {
						n.Kill()
					}
					time.Sleep(12 * time.Second)
					for _, n := range others {
						n.Launch()
					}
					s.AwaitFormed()
					checkVIPStaysOn(s.Cluster, s.first, 12*time.Second)
				}
				checkNoLogHas(s.Cluster, "recent failures", s.first)
				s.first.MustRun("node", "drain")
				s.first.MustRun("node", "up")
				s.awaitHolder(5*time.Second, s.first)
			})
		})
	}
}

func TestPlannedMovesAreNoCriticalProblem(t *testing.T) {
	testtier.Slow(t)
	runToolSite(t, 3, "", func(s *toolSite) {
		time.Sleep(10 * time.Second)
		for _, n := range s.Nodes { // the nodes learn of a release and of an acquisition at different times
			n.Inject(simhost.Fault{Calls: simhost.Send, Port: nodetest.GossipPort, Delay: 50 * time.Millisecond})
		}
		for range 10 {
			s.first.MustRun("node", "drain", "--timeout", "0")
			s.checkNothingIsCritical(3 * time.Second)
			s.first.MustRun("node", "up")
			s.checkNothingIsCritical(3 * time.Second)
			s.awaitHolder(5*time.Second, s.first)
			s.Leader().MustRun("cluster", "transfer")
			s.checkNothingIsCritical(time.Second)
		}
	})
}

func (s *toolSite) checkNothingIsCritical(period time.Duration) {
	s.T.Helper()
	for end := time.Now().Add(period); time.Now().Before(end); time.Sleep(100 * time.Millisecond) {
		if _, status := s.first.Run("status"); strings.Contains(status, "critical") {
			s.T.Fatalf("the status is:\n%s", status)
		}
	}
}

func TestAddressThatStaysUnassignedIsCritical(t *testing.T) {
	testtier.Slow(t)
	runToolSite(t, 2, "", func(s *toolSite) {
		for _, n := range s.Nodes {
			n.MustRun("node", "drain", "--force", "--timeout", "0")
		}
		s.AwaitWithin(2*time.Second, "the problem", func() error {
			if findHealthProblem(s.Cluster, s.first, "virtual_ip_unassigned") == nil {
				return fmt.Errorf("%s does not report it", s.first)
			}
			return nil
		})
	})
}
