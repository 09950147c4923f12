package simulation

import (
	"context"
	"fmt"
	"net/netip"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/weir-lb/weir/internal/testing/nodetest"
	"github.com/weir-lb/weir/internal/testing/simhost"
	"github.com/weir-lb/weir/internal/testing/testtier"
	"github.com/weir-lb/weir/node/admin"
)

// scalingGroup is a cluster with a cloud address, whose nodes come and go without "weir cluster remove".
type scalingGroup struct{ *nodetest.Cluster }

func runScalingGroup(t *testing.T, nodes int, test func(g scalingGroup)) {
	t.Parallel()
	nodetest.Run(t, nodes, func(c *nodetest.Cluster) {
		for _, n := range c.Nodes {
			c.ClusterLines = "address " + nodetest.VirtualIP + " mode=cloud run=" + n.CloudHook() + ";"
			n.MainConf = "locality a;"
		}
		c.Start(upstreamOfNewBackend(c, "one"))
		g := scalingGroup{c}
		g.awaitService()
		test(g)
	})
}

// launch starts a new node that joins through a running one. edits are pairs of old and new text for its configuration.
func (g scalingGroup) launch(locality string, edits ...string) *nodetest.Node {
	n := g.AddNode()
	n.CloudHook()
	n.MainConf = "locality " + locality + ";"
	edits = append(edits, "join "+g.Nodes[0].ClusterAddr().String(), "join "+g.Running()[len(g.Running())-1].ClusterAddr().String())
	startWithEditedConf(n, edits...)
	g.AwaitFormed()
	return n
}

func (g scalingGroup) awaitService() {
	g.T.Helper()
	g.AwaitWithin(15*time.Second, "the address to serve", func() error {
		if got := g.Get(nodetest.VirtualIP, "/"); got != "one" {
			return fmt.Errorf("got %q", got)
		}
		return nil
	})
}

func (g scalingGroup) awaitOutput(limit time.Duration, n *nodetest.Node, command, want string) {
	g.T.Helper()
	g.AwaitWithin(limit, fmt.Sprintf("%q on %s", want, n), func() error {
		if _, got := n.Run(strings.Fields(command)...); !strings.Contains(got, want) {
			return fmt.Errorf("got %s", got)
		}
		return nil
	})
}

// find returns the first running node that matches.
func (g scalingGroup) find(match func(admin.Node) bool) *nodetest.Node {
	g.T.Helper()
	list, err := g.Leader().Client().Members(g.T.Context())
	g.Must(err)
	for _, m := range list {
		if m.Alive && match(m.Node) {
			return g.Nodes[slices.IndexFunc(g.Nodes, func(n *nodetest.Node) bool { return n.Name == m.Name })]
		}
	}
	g.T.Fatalf("no match in %+v", list)
	return nil
}

func (g scalingGroup) holder() *nodetest.Node {
	time.Sleep(time.Second) // a claim spreads after its hook has run
	return g.find(func(n admin.Node) bool { return len(n.VirtualIPs) > 0 })
}

func TestReplacedClusterToleratesCrash(t *testing.T) {
	testtier.Slow(t)
	runScalingGroup(t, 3, func(g scalingGroup) {
		for _, old := range g.Running() {
			g.launch("a")
			old.Quit()
			time.Sleep(5 * time.Second)
		}
		last := g.Nodes[5]
		g.awaitOutput(0, last, "cluster status", "yes, 3 voters")
		g.awaitOutput(0, last, "status", "tolerates 1 more failure")
		g.awaitOutput(0, last, "status", "node n1 was replaced")
		if out := last.MustRun("status"); strings.Contains(out, "incomplete") {
			t.Error(out)
		}

		holder := g.holder()
		holder.Kill()
		g.awaitService()
		survivor := g.Leader()
		g.awaitOutput(time.Second, survivor, "status", "tolerates 0 more failures") // the new holder may have noticed the crash first
		g.Nodes[0].Start()
		g.awaitOutput(45*time.Second, survivor, "status", "tolerates 1 more failure")
		survivor.MustRun("cluster", "remove", "n2")
		g.launch("a", "node n7", "node n3") // a host name that comes from a reused IP address
	})
}

func TestCloudAddressMovesWhileRaftHasQuorum(t *testing.T) {
	testtier.Slow(t)
	runScalingGroup(t, 3, func(g scalingGroup) {
		g.Nodes[0].Kill()
		time.Sleep(5 * time.Second)
		g.launch("a")
		time.Sleep(35 * time.Second)
		holder := g.holder()
		holder.Kill()
		g.awaitService()
		awaitExactProblems(g.Cluster, g.Leader(), "warning node_unreachable/"+holder.Name)
	})
}

func TestCleanShutdownIsRemembered(t *testing.T) {
	testtier.Slow(t)
	runScalingGroup(t, 3, func(g scalingGroup) {
		g.Nodes[0].Quit()
		late := g.launch("a")
		g.awaitOutput(3*time.Second, late, "cluster members -o json", `"stopped": true`)
		g.Nodes[1].Quit()
		g.Nodes[2].Quit()
		late.Quit()
		g.Network.Route(netip.MustParseAddr(nodetest.VirtualIP), g.Nodes[0].Machine)
		late.Start()
		g.awaitService()
	})
}

// Two nodes still have the list of five voters when a third one, which knows better, changes to their side.
func TestStaleVoterListGivesNoMajority(t *testing.T) {
	testtier.Slow(t)
	runScalingGroup(t, 5, func(g scalingGroup) {
		g.awaitOutput(15*time.Second, g.Nodes[0], "status", "tolerates 2 more failures")
		repair := g.Partition(g.Nodes[3:]...)
		for range 4 { // new leaders do not start the 30 seconds again
			time.Sleep(10 * time.Second)
			g.Nodes[0].MustRun("cluster", "transfer")
		}
		g.awaitOutput(time.Second, g.Nodes[0], "cluster status", "yes, 3 voters")
		g.awaitOutput(0, g.Nodes[0], "status", "node n5 is unreachable")
		g.Partition(g.Nodes[2:]...)
		time.Sleep(3 * time.Second)
		for _, n := range g.Nodes[3:] {
			n.InstallHook(n.CloudHook(), func(context.Context, []string) (string, error) {
				g.T.Errorf("%s runs the hook", n)
				return "", nil
			})
		}
		repair()
		g.Nodes[2].MustRun("node", "drain", "--force") // so that the address is assigned to one of the two
		time.Sleep(10 * time.Second)
	})
}

func TestOnlyVoterTakesCloudAddress(t *testing.T) {
	testtier.Slow(t)
	runScalingGroup(t, 2, func(g scalingGroup) {
		if g.holder() == g.Leader() {
			g.Leader().MustRun("cluster", "transfer")
			time.Sleep(3 * time.Second)
		}
		g.holder().Kill()
		g.awaitService()
	})
}

func TestVotesSpreadOverLocalities(t *testing.T) {
	testtier.Slow(t)
	runScalingGroup(t, 3, func(g scalingGroup) {
		other := g.launch("b")
		g.awaitOutput(15*time.Second, other, "status", "the quorum depends on locality a")
		time.Sleep(15 * time.Second)
		spare := g.find(func(n admin.Node) bool { return n.Role == admin.RoleNonVoter })
		if spare == other {
			t.Fatal("locality b has no vote")
		}
		spare.MainConf = "locality c;"
		spare.Quit()
		spare.Start()
		time.Sleep(15 * time.Second)
		if out := other.MustRun("status"); strings.Contains(out, "depends on locality") {
			t.Error(out)
		}
		g.Partition(other, spare)
		time.Sleep(10 * time.Second)
		addAppServer(g.Cluster, other, "127.0.0.1:3")
	})
}

// Five voters are split two to two, and the one that still reaches both sides stops.
func TestHalfOfVotesIsNoMajority(t *testing.T) {
	runScalingGroup(t, 5, func(g scalingGroup) {
		g.awaitOutput(15*time.Second, g.Nodes[0], "status", "tolerates 2 more failures")
		half := g.Nodes[:2]
		for _, n := range half {
			for _, other := range g.Nodes[2:4] {
				n.Inject(simhost.Fault{Calls: simhost.Traffic, Peer: other.Machine, Hang: true})
			}
		}
		g.Nodes[4].Inject(simhost.Fault{Calls: simhost.Traffic, Port: nodetest.RaftPort, Hang: true})
		time.Sleep(3 * time.Second) // no leader is left to change the voters
		g.Nodes[4].Quit()
		time.Sleep(10 * time.Second)
		holder := g.Holder(nodetest.VirtualIP)
		for _, n := range g.Others(holder) {
			n.InstallHook(n.CloudHook(), func(context.Context, []string) (string, error) {
				g.T.Errorf("%s takes the address from %s", n, holder)
				return "", nil
			})
		}
		if exitCode, output := holder.Run("node", "drain"); exitCode == 0 {
			g.T.Errorf("the drain succeeds: %s", output)
		}
	})
}
