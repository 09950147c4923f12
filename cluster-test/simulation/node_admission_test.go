package simulation

import (
	"fmt"
	"os"
	"regexp"
	"strings"
	"testing"
	"time"

	"github.com/weir-lb/weir/internal/testing/nodetest"
	"github.com/weir-lb/weir/internal/testing/simhost"
	"github.com/weir-lb/weir/internal/testing/testtier"
	"github.com/weir-lb/weir/node/cluster"
	"github.com/weir-lb/weir/node/transport"
)

// callWithoutJoining calls an RPC method of a node from a new machine, which has the cluster secret.
func callWithoutJoining(c *nodetest.Cluster, n *nodetest.Node, method string) (from *simhost.Machine, err error) {
	c.T.Helper()
	secret, err := transport.ReadSecret(c.SecretFile())
	c.Must(err)
	from = c.Network.AddMachine()
	machine := from.NewProcess().Host()
	listener, err := machine.Listen("tcp", fmt.Sprint(from.Addr, ":", nodetest.RaftPort))
	c.Must(err)
	link, err := transport.Open(transport.Options{
		Host:     machine,
		Listener: listener,
		Identity: transport.NewIdentity(),
		Cluster:  "shop",
		Secrets:  []*transport.Secret{secret},
		Log:      func(string) {},
	})
	c.Must(err)
	defer link.Close()
	_, err = link.Call(c.T.Context(), fmt.Sprint(n.Addr, ":", nodetest.RaftPort), method, []byte("{}"))
	return from, err
}

func expectMemberCount(c *nodetest.Cluster, want int, nodes ...*nodetest.Node) {
	c.T.Helper()
	for _, n := range nodes {
		if total, _ := countMembers(c, n); total != want {
			c.T.Errorf("%s lists %d nodes, want %d", n, total, want)
		}
	}
}

// A node with another secret or cluster name is rejected, and the log says why. A node that has not joined gets no data.
func TestUnauthenticatedNodesRejected(t *testing.T) {
	t.Parallel()
	nodetest.Run(t, 1, func(c *nodetest.Cluster) {
		c.Start(upstreamOfNewBackend(c, "one"))
		member := c.Nodes[0]
		n := c.AddNode()
		otherSecret := n.WriteFile("secret", string(transport.NewSecret().Format()))
		startWithEditedConf(n, c.SecretFile(), otherSecret, "expect 1;", "expect 2;")
		member.AwaitLog("[warn]")
		member.AwaitLog("cluster secret or cluster name differs")
		startWithEditedConf(c.AddNode(), "name shop", "name bank", "expect 1;", "expect 2;")
		time.Sleep(3 * time.Second)
		expectMemberCount(c, 1, c.Nodes...)

		for _, method := range []string{"find-key", "find-session", "name", "config"} {
			if _, err := callWithoutJoining(c, member, method); !strings.Contains(fmt.Sprint(err), "has not joined") {
				c.T.Errorf("%s: got %v, want a rejection", method, err)
			}
		}
	})
}

// A node that claims another's name learns why it is rejected, and never becomes a member.
func TestDuplicateNodeNameRejected(t *testing.T) {
	t.Parallel()
	nodetest.Run(t, 1, func(c *nodetest.Cluster) {
		c.Start(upstreamOfNewBackend(c, "one"))
		startWithEditedConf(c.AddNode(), "node n2", "node n1", "expect 1;", "")
		for _, n := range c.Nodes {
			n.AwaitLog(`node name "n1" is already in use`)
		}
		expectMemberCount(c, 1, c.Nodes[0])
	})
}

// Nodes on the allow list form a cluster. Any other node is refused on both ports even with the secret, which is counted and logged.
func TestClusterAllowList(t *testing.T) {
	t.Parallel()
	nodetest.Run(t, 2, func(c *nodetest.Cluster) {
		allowed := c.Nodes
		c.ClusterLines = fmt.Sprintf("allow %v; allow %v/32;", allowed[0].Addr, allowed[1].Addr)
		c.Start(upstreamOfNewBackend(c, "one"))
		addAppServer(c, allowed[0], c.AddBackend("two").Addr)

		caller, err := callWithoutJoining(c, allowed[0], cluster.RPCPing)
		if err == nil {
			c.T.Error("the call succeeded, want an error")
		}
		allowed[0].AwaitLog(fmt.Sprintf("cluster: rejected traffic from %v: source address is not permitted", caller.Addr))
		outsider := c.AddNode()
		startWithEditedConf(outsider, c.ClusterLines, "")
		for _, n := range allowed {
			n.AwaitLog(fmt.Sprintf("gossip: rejected traffic from %v:", outsider.Addr))
			n.AwaitLog("address is not in the cluster's allow list")
		}
		if count := readNodeStatus(c, allowed[0]).Cluster.Gossip.Disallowed; count < 2 {
			c.T.Errorf("%d rejections are counted, want at least 2", count)
		}
		expectMemberCount(c, 2, allowed...)
		expectMemberCount(c, 1, outsider)
	})
}

// A node that returns at a new address, and whose "join" targets are gone, finds the others at their known addresses, even if they
// start later.
func TestRejoinAfterAddressChange(t *testing.T) {
	testtier.Slow(t)
	t.Parallel()
	nodetest.Run(t, 3, func(c *nodetest.Cluster) {
		c.Start(upstreamOfNewBackend(c, "one"))
		addAppServer(c, c.Nodes[2], "127.0.0.1:1")
		for _, n := range c.Nodes {
			n.Stop()
		}
		moved := c.AddNode()
		c.Must(os.Rename(c.Nodes[2].Disk.Dir, moved.Disk.Dir))
		join := regexp.MustCompile(`join [^;]+`).FindString(moved.Conf())
		startWithEditedConf(moved, "node n4", "node n3", join, "join "+c.Network.AddMachine().Addr.String())
		c.Nodes[0].Start()
		c.AwaitFormed()
		addAppServer(c, moved, "127.0.0.1:2")
	})
}
