package simulation

import (
	"bytes"
	"errors"
	"fmt"
	"os"
	"strings"
	"testing"
	"time"

	"github.com/weir-lb/weir/internal/testing/nodetest"
	"github.com/weir-lb/weir/internal/testing/testtier"
	"github.com/weir-lb/weir/node/feature/lifecycle"
	"github.com/weir-lb/weir/node/feature/members"
	"github.com/weir-lb/weir/node/feature/servers"
)

// A change made on one node applies on all, even across a restart.
func TestClusterReplicatesChanges(t *testing.T) {
	t.Parallel()
	nodetest.Run(t, 3, func(c *nodetest.Cluster) {
		c.Start("upstream app { zone app 64k; server " + c.AddBackend("one").Addr + " down; }" + nodetest.ProxyToApp)
		addAppServer(c, c.Nodes[1], c.AddBackend("two").Addr)
		c.AwaitBackends("two")

		c.Nodes[2].Stop()
		for _, n := range c.Running() {
			n.AwaitLog(`node "n3" is shutting down`)
		}
		last := addAppServer(c, c.Nodes[0], c.AddBackend("three").Addr, "drain")
		c.Must(c.Nodes[1].CheckBackends("two"))

		c.Nodes[2].Start()
		c.AwaitFormed()
		awaitCondition(c, "n3 to catch up", func() bool { return readNodeStatus(c, c.Nodes[2]).Applied >= last.Index })
		c.AwaitBackends("two")
	})
}

// A change sent to any node applies on all. Without a quorum the error names the unreachable voters, and one node can recover.
func TestAdminCluster(t *testing.T) {
	testtier.Slow(t)
	testtier.Race(t)
	t.Parallel()
	nodetest.Run(t, 3, func(c *nodetest.Cluster) {
		one := c.AddBackend("one").Addr
		two := c.AddBackend("two").Addr
		upstream := "upstream app { zone app 64k; server " + one + "; }"
		for _, n := range c.Nodes {
			n.MainConf = "stream { " + upstream + " server { listen 9000; proxy_pass app; } }"
		}
		c.Start(upstream + nodetest.ProxyToApp)
		addAppServer(c, c.Nodes[0], two)
		drain := "drain"
		down := "down"
		if _, err := c.Nodes[2].Client().AddServer(c.T.Context(), "stream/app", servers.AddServerRequest{Server: two}); err != nil {
			c.T.Fatal(err)
		}
		if _, err := c.Nodes[0].Client().EditServer(c.T.Context(), "stream/app", one, servers.ServerEdit{AdminState: &down}); err != nil {
			c.T.Fatal(err)
		}
		if _, err := c.Nodes[1].Client().EditServer(c.T.Context(), "app", one, servers.ServerEdit{AdminState: &drain, Reason: "work"}); err != nil {
			c.T.Fatal(err)
		}
		c.AwaitBackends("two")
		for _, n := range c.Nodes {
			for range 2 {
				if got := c.Get(n.Addr.String()+":9000", "/"); got != "two" {
					c.T.Errorf("a stream session on %s reaches %s", n, got)
				}
			}
			client := n.Client()
			client.LinearizableReads = true
			u, err := client.Upstream(c.T.Context(), "app")
			if err != nil || len(u.Servers) != 2 || u.Servers[0].AdminState == nil ||
				!strings.HasSuffix(u.Servers[0].AdminState.Actor, " on n2") || u.Servers[0].AdminState.Reason != "work" {
				c.T.Errorf("%s: %+v, %v", n, u, err)
			}
		}
		before := readNodeStatus(c, c.Nodes[0])
		transfer, err := c.Nodes[2].Client().TransferLeadership(c.T.Context())
		c.Must(err)
		if before.Cluster.Voters != 3 || transfer.Leader == before.Cluster.Leader.Name || !strings.HasPrefix(transfer.Leader, "n") {
			c.T.Fatalf("the transfer in %+v returns %+v", before.Cluster, transfer)
		}
		awaitCondition(c, "another leader", func() bool {
			after, err := c.Nodes[0].Client().Status(c.T.Context())
			return err == nil && after.Cluster.Leader != nil && after.Cluster.Leader.ID != before.Cluster.Leader.ID
		})
		_, err = c.Nodes[0].Client().RemoveNode(c.T.Context(), "n9")
		if adminErrorText(err) != "NodeNotFound: node \"n9\" not found; choose from: n1, n2, n3" {
			c.T.Error(err)
		}
		c.Nodes[1].Stop()
		c.Nodes[2].Stop()
		now := time.Duration(0)
		client := c.Nodes[0].Client()
		client.LeaderWaitTimeout = &now
		awaitCondition(c, "no quorum", func() bool { // long before gossip detects both failures
			_, err = client.EditServer(c.T.Context(), "app", two, servers.ServerEdit{AdminState: &down})
			return strings.HasPrefix(adminErrorText(err), "NoQuorum: no quorum: 2 of 3 voters are unreachable (n2, n3)")
		})
		if got := c.Nodes[0].Get("/"); got != "two" {
			c.T.Errorf("without a quorum: %s", got)
		}
		// It may have been added on another node.
		if _, err := client.RemoveServer(c.T.Context(), "app", "127.0.0.1:9"); !strings.HasPrefix(adminErrorText(err),
			`NoQuorum: no quorum: 2 of 3 voters are unreachable (n2, n3); `+
				`in this node's possibly stale state, upstream "app" has no server "127.0.0.1:9"`) {
			c.T.Errorf("%s", adminErrorText(err))
		}
		client.LinearizableReads = true
		if _, err := client.Upstreams(c.T.Context()); adminErrorText(err) != "NoQuorum: no quorum: 2 of 3 voters are unreachable (n2, n3); "+
			"this node's state may be stale; client traffic is still served" {
			c.T.Errorf("%s", adminErrorText(err))
		}
		client.LinearizableReads = false
		status, err := client.Status(c.T.Context())
		if err != nil || status.Cluster.Quorum {
			c.T.Errorf("%+v, %v", status.Cluster, err)
		}
		_, err = client.RecoverQuorum(c.T.Context(), members.RecoverRequest{Cluster: "another"})
		if !strings.HasPrefix(adminErrorText(err), "Conflict: ") {
			c.T.Error(err)
		}
		if _, err := client.RecoverQuorum(c.T.Context(), members.RecoverRequest{Cluster: status.Cluster.ID}); err != nil {
			c.T.Error(err)
		}
		awaitCondition(c, "a quorum of one", func() bool {
			_, err = client.EditServer(c.T.Context(), "app", two, servers.ServerEdit{AdminState: &down})
			return err == nil
		})
	})
}

// A change acknowledged by one node can be edited on another immediately.
func TestReadYourWritesAcrossNodes(t *testing.T) {
	t.Parallel()
	nodetest.Run(t, 3, func(c *nodetest.Cluster) {
		c.Start(upstreamOfNewBackend(c, "one"))
		weighted := servers.AddServerRequest{Server: "127.0.0.1:3", Parameters: servers.Parameters{Weight: new(5)}}
		for i := range 30 {
			one := c.Nodes[i%3].Client()
			next := c.Nodes[(i+1)%3].Client()
			other := make(chan error)
			go func() {
				_, err := next.AddServer(c.T.Context(), "app", weighted)
				other <- err
			}()
			_, err := one.AddServer(c.T.Context(), "app", servers.AddServerRequest{Server: "127.0.0.1:3"})
			both := fmt.Sprint(err, <-other)
			if !strings.Contains(both, "<nil>") || !strings.Contains(both, `upstream "app" already has server "127.0.0.1:3"`) {
				c.T.Fatalf("%d: concurrent adds returned %s, want one success and one conflict", i, both)
			}
			if _, err := next.AddServer(c.T.Context(), "app", weighted); err == nil || !strings.Contains(err.Error(), "already has") {
				c.T.Fatalf("%d: adding a duplicate: %v", i, err)
			}
			route := fmt.Sprint("r", i) // changes its ID
			edit := servers.ServerEdit{Parameters: servers.Parameters{Route: &route}}
			if _, err := one.EditServer(c.T.Context(), "app", "127.0.0.1:3", edit); err != nil {
				c.T.Fatalf("%d: %v", i, err)
			}
			if _, err := next.RemoveServer(c.T.Context(), "app", "127.0.0.1:3"); err != nil {
				c.T.Fatalf("%d: %v", i, err)
			}
		}
	})
}

// Nodes log when their configurations differ, and when they match again.
func TestConfigDriftIsLogged(t *testing.T) {
	t.Parallel()
	nodetest.Run(t, 2, func(c *nodetest.Cluster) {
		for i, n := range c.Nodes {
			n.HTTP = fmt.Sprintf("upstream app { zone app 64k; server 127.0.0.1:1 weight=%d; }", i+1)
			n.Start()
		}
		first, second := c.Nodes[0], c.Nodes[1]
		first.AwaitLog(`the configuration of node "n2" differs from this node's: upstream "app"`)
		second.AwaitLog(`the configuration of node "n1" differs from this node's: upstream "app"`)
		if got := readNodeStatus(c, first).Cluster.ConfigDiffs; len(got) != 1 {
			c.T.Errorf("the status lists the differences %q, want one", got)
		}
		second.HTTP = first.HTTP
		second.WriteConf()
		reloadThroughSocket(c, second)
		first.AwaitLog(`node "n2" matches this node's again`)
	})
}

func reloadThroughSocket(c *nodetest.Cluster, n *nodetest.Node) {
	c.T.Helper()
	_, err := lifecycle.ReloadEndpoint.Call(c.T.Context(), n.Client(), nil)
	c.Must(err)
}

// Nodes switch to a new secret and save it for the operator.
func TestSecretRotation(t *testing.T) {
	t.Parallel()
	nodetest.Run(t, 3, func(c *nodetest.Cluster) {
		c.Start(upstreamOfNewBackend(c, "one"))
		original, err := os.ReadFile(c.SecretFile())
		c.Must(err)
		result, err := c.Nodes[1].Client().RotateKeys(c.T.Context(), members.RotateKeysRequest{Rings: []string{"secret"}})
		if err != nil || result.Index == 0 {
			c.T.Fatalf("the rotation returns %+v, %v", result, err)
		}
		const savedFile = "data/cluster.secret"
		c.AwaitOnAll("the new secret", func(n *nodetest.Node) error {
			first, _ := os.ReadFile(c.Nodes[0].Path(savedFile))
			saved, err := os.ReadFile(n.Path(savedFile))
			if err == nil && (bytes.Equal(saved, original) || !bytes.Equal(saved, first)) {
				return errors.New("it has saved another one")
			}
			return err
		})
		added := c.AddNode()
		startWithEditedConf(added, c.SecretFile(), c.Nodes[0].Path(savedFile))
		c.AwaitFormed()
		addAppServer(c, added, c.AddBackend("two").Addr)
		c.AwaitBackends("one two")
	})
}
