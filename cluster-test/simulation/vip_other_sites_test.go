package simulation

import (
	"errors"
	"fmt"
	"os"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/weir-lb/weir/internal/host"
	"github.com/weir-lb/weir/internal/testing/nodetest"
	"github.com/weir-lb/weir/internal/testing/testtier"
	"github.com/weir-lb/weir/node/transport"
)

const (
	workingSite = "server { listen 80; return 200 shop; }"
	welcomeSite = "server { listen 80; return 200 welcome; }"
)

var twoVirtualIPs = []string{nodetest.VirtualIP, "10.77.0.199"}

// joinWithSite starts a node with workingSite and two addresses, and joins another.
func joinWithSite(c *nodetest.Cluster, mainConf, site string) (first, joiner *nodetest.Node) {
	first, joiner = prepareJoin(c, mainConf, site)
	joiner.Start()
	return first, joiner
}

// prepareJoin is like joinWithSite, but does not start the second node.
func prepareJoin(c *nodetest.Cluster, mainConf, site string) (first, joiner *nodetest.Node) {
	c.ClusterLines = fmt.Sprintf("address %s/24; address %s/24;", twoVirtualIPs[0], twoVirtualIPs[1])
	first = c.Nodes[0]
	first.MainConf = mainConf
	c.Start(workingSite)
	awaitAddressCount(c, first, 2)
	joiner = c.AddNode()
	joiner.Join = []*nodetest.Node{first}
	joiner.MainConf = mainConf
	joiner.HTTP = site
	return first, joiner
}

func checkAddressCount(c *nodetest.Cluster, n *nodetest.Node, want int) error {
	held := slices.DeleteFunc(slices.Clone(twoVirtualIPs), func(ip string) bool { return !slices.Equal(c.Holders(ip), []*nodetest.Node{n}) })
	if len(held) != want {
		return fmt.Errorf("%v holds %q, want %d addresses", n, held, want)
	}
	return nil
}

func awaitAddressCount(c *nodetest.Cluster, n *nodetest.Node, want int) {
	c.T.Helper()
	c.Await("the addresses", func() error { return checkAddressCount(c, n, want) })
}

func checkAddressCountStays(c *nodetest.Cluster, n *nodetest.Node, want int) {
	c.T.Helper()
	for end := time.Now().Add(10 * time.Second); time.Now().Before(end); time.Sleep(50 * time.Millisecond) {
		c.Must(checkAddressCount(c, n, want))
	}
}

func awaitStatusAdvice(c *nodetest.Cluster, want string) {
	c.T.Helper()
	c.AwaitOnAll("the advice", func(n *nodetest.Node) error {
		if _, out := n.Run("status"); !strings.Contains(out, want) {
			return errors.New(out)
		}
		return nil
	})
}

func TestJoiningNodeWithOtherSitesTakesNoAddressBeforeFirstVersion(t *testing.T) {
	t.Parallel()
	nodetest.Run(t, 1, func(c *nodetest.Cluster) {
		first, joiner := joinWithSite(c, "shared_config {}", welcomeSite)
		checkAddressCountStays(c, first, 2)
		awaitStatusAdvice(c, "weir config apply")
		awaitStatusAdvice(c, "last choice for virtual IPs")
		joiner.Quit()
		joiner.Start()
		checkAddressCountStays(c, first, 2)

		first.Kill() // the last node serves what it has, until the other returns
		awaitAddressCount(c, joiner, 2)
		first.Start()
		awaitAddressCount(c, first, 2)
		checkAddressCountStays(c, first, 2)

		first.MustRun("config", "apply", first.WriteFile("site.conf", "http { access_log off; "+workingSite+" }"))
		awaitAddressCount(c, joiner, 1)
	})
}

func TestJoiningNodeWithoutSharedConfigTakesAddress(t *testing.T) {
	t.Parallel()
	nodetest.Run(t, 1, func(c *nodetest.Cluster) {
		_, joiner := joinWithSite(c, "", welcomeSite)
		awaitAddressCount(c, joiner, 1)
		awaitStatusAdvice(c, "copy the same configuration")
	})
}

func TestJoiningNodeWithSameSitesKeepsAddressWhenFilesDiverge(t *testing.T) {
	t.Parallel()
	nodetest.Run(t, 1, func(c *nodetest.Cluster) {
		first, joiner := joinWithSite(c, "shared_config {}", workingSite)
		awaitAddressCount(c, joiner, 1)
		first.HTTP = welcomeSite
		first.WriteConf()
		first.MustRun("-s", "reload")
		awaitStatusAdvice(c, "configuration differs")
		checkAddressCountStays(c, joiner, 1)
	})
}

// Two nodes may serve different sites on purpose, each on its own address.
func TestNodeWithOtherSitesTakesAddressThatPrefersIt(t *testing.T) {
	testtier.Slow(t)
	t.Parallel()
	nodetest.Run(t, 2, func(c *nodetest.Cluster) {
		c.ClusterLines = fmt.Sprintf("address %s/24 prefer=n1; address %s/24 prefer=n2;", twoVirtualIPs[0], twoVirtualIPs[1])
		for i, site := range []string{workingSite, welcomeSite} {
			c.Nodes[i].MainConf = "shared_config {}"
			c.Nodes[i].HTTP = site
			c.Nodes[i].Start()
		}
		c.AwaitFormed()
		for i, n := range c.Nodes {
			n.Quit()
			awaitAddressCount(c, c.Nodes[1-i], 2)
			n.Start()
			awaitAddressCount(c, n, 1)
		}
	})
}

// markAsLastRunByOlderRelease changes the identity file of a stopped node as a start of 0.2.0 does.
func markAsLastRunByOlderRelease(c *nodetest.Cluster, n *nodetest.Node) {
	c.T.Helper()
	identity, err := os.ReadFile(n.Path("data/node.json"))
	c.Must(err)
	n.WriteFile("data/node.json", strings.Replace(string(identity), "legacy_boot", "dropped", 1))
}

// With 0.2.0, the nodes of an active-active pair may have files that differ, for example in a header with the node's name.
func TestUpgradedMemberWithOtherSitesKeepsItsShare(t *testing.T) {
	testtier.Slow(t)
	t.Parallel()
	nodetest.Run(t, 1, func(c *nodetest.Cluster) {
		first, member := joinWithSite(c, "shared_config {}", welcomeSite)
		checkAddressCountStays(c, first, 2)
		member.Quit()
		markAsLastRunByOlderRelease(c, member)
		for range 2 {
			member.Start()
			awaitAddressCount(c, member, 1)
			checkAddressCountStays(c, member, 1)
			member.Quit()
			awaitAddressCount(c, first, 2)
		}
	})
}

func TestUpgradedMachineWithOtherSitesTakesNoAddressWhenItJoins(t *testing.T) {
	testtier.Slow(t)
	t.Parallel()
	nodetest.Run(t, 1, func(c *nodetest.Cluster) {
		first, joiner := prepareJoin(c, "shared_config {}", welcomeSite)
		c.Must(os.Mkdir(joiner.Path("data"), 0o700))
		identity, err := transport.OpenIdentity(host.Host{}, joiner.Path("data"), transport.FileOwner{UID: -1, GID: -1}, true)
		c.Must(err)
		c.Must(identity.Close())
		markAsLastRunByOlderRelease(c, joiner)
		for range 2 {
			joiner.Start()
			checkAddressCountStays(c, first, 2)
			joiner.Quit()
		}
	})
}
