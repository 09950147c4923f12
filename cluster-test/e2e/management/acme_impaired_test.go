package management

import (
	"errors"
	"fmt"
	"os/exec"
	"slices"
	"strings"
	"testing"

	"github.com/weir-lb/weir/cluster-test/harness"
	"github.com/weir-lb/weir/internal/testing/program"
	"github.com/weir-lb/weir/internal/testing/testtier"
)

// stopRaftOnFollower makes all writes to the files of a follower fail, so that its Raft stops at the next change.
func stopRaftOnFollower(c *harness.Cluster) (impaired *harness.Node, healthy []*harness.Node) {
	c.T.Helper()
	leader := c.Leader()
	i := slices.IndexFunc(c.Nodes, func(n *harness.Node) bool { return n != leader })
	program.Require(c.T, "prlimit")
	if out, err := exec.Command("prlimit", "--fsize=1:", "--pid", fmt.Sprint(c.Nodes[i].CurrentPID())).CombinedOutput(); err != nil {
		c.T.Fatalf("prlimit: %v: %s", err, out)
	}
	return c.Nodes[i], slices.Delete(slices.Clone(c.Nodes), i, i+1)
}

// TestACMERenewsWithImpairedNode renews with each challenge type while the CA validates only at a node whose Raft has stopped, and
// then while that node is frozen.
func TestACMERenewsWithImpairedNode(t *testing.T) {
	testtier.Slow(t)
	t.Parallel()
	c := newACMECluster(t, nil)
	c.Start()
	c.configure(autoServer("TLS", "web.test", "") + autoServer("TLS", "alpn.test", "alpn") + autoServer("TLS", "dns.test", "dns"))
	c.reload(c.Nodes...)
	serials := map[string]string{}
	for _, name := range []string{"web.test", "alpn.test", "dns.test"} {
		serials[name] = c.awaitServed(name)
	}
	impaired, healthy := stopRaftOnFollower(c.Cluster)
	renewAll := func() {
		t.Helper()
		for name := range serials {
			healthy[0].CLI("cert", "renew", name)
		}
		for name, old := range serials {
			c.Await("the renewal of "+name, func() error {
				chain, err := c.ca.handshake(c.tlsAddr[healthy[1]], name)
				if err != nil {
					return err
				}
				serials[name] = chain[0].SerialNumber.String()
				if serials[name] == old {
					return errors.New(healthy[0].CLI("cert", "list"))
				}
				return nil
			})
		}
	}

	added := newTestCertificate(t, "added.test")
	out := healthy[0].CLI("cert", "add", "shop", added.chainFile, added.keyFile)
	if !strings.Contains(out, "not yet in effect on all nodes: "+impaired.Name) || strings.Contains(out, ", n") {
		t.Errorf("weir cert add does not name exactly %s: %s", impaired.Name, out)
	}
	impaired.AwaitOutput(fmt.Sprintf("warning: node %s ", impaired.Name), "cert", "list")
	c.validateAt([]*harness.Node{impaired})
	renewAll()

	impaired.Freeze()
	c.validateAt(healthy)
	renewAll()
}
