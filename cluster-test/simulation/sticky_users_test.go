package simulation

import (
	"slices"
	"testing"

	"github.com/weir-lb/weir/internal/testing/nodetest"
	"github.com/weir-lb/weir/internal/testing/testtier"
	"github.com/weir-lb/weir/node/feature/members"
)

// stickyUpstream starts three backends, and returns an http block that proxies to them with a "sticky" directive.
func stickyUpstream(c *nodetest.Cluster, sticky string) string {
	lines := ""
	for _, name := range []string{"one", "two", "three"} {
		lines += "server " + c.AddBackend(name).Addr + "; "
	}
	return "upstream app { zone app 64k; " + lines + "sticky " + sticky + "; }" + nodetest.ProxyToApp
}

// awaitStickyKey waits until all nodes have the same active key for cookies, other than previous, and returns its ID.
func awaitStickyKey(c *nodetest.Cluster, previous ...uint16) uint16 {
	c.T.Helper()
	var active []uint16
	awaitCondition(c, "a new sticky key", func() bool {
		active = nil
		for _, n := range c.Running() {
			rings, err := members.KeyRingsEndpoint.Call(c.T.Context(), n.Client(), nil)
			c.Must(err)
			for _, ring := range rings {
				for _, key := range ring.Keys {
					if ring.Name == "sticky" && key.State == "active" && !slices.Contains(previous, key.ID) {
						active = append(active, key.ID)
					}
				}
			}
		}
		return len(active) == len(c.Running()) && slices.Min(active) == slices.Max(active)
	})
	return active[0]
}

// encryptedCookies returns the cookie "srv" of each user.
func encryptedCookies(c *nodetest.Cluster, users []*nodetest.User) (cookies []string) {
	c.T.Helper()
	const encryptedLen = 76
	for _, u := range users {
		if len(u.Cookies["srv"]) != encryptedLen {
			c.T.Fatalf("the cookie %q is not encrypted", u.Cookies["srv"])
		}
		cookies = append(cookies, u.Cookies["srv"])
	}
	return cookies
}

func checkLoginsAcrossRestart(c *nodetest.Cluster, users []*nodetest.User) {
	c.Must(c.CheckLogins(users))
	c.Nodes[0].Stop()
	c.Must(c.CheckLogins(users))
	c.Nodes[0].Start()
	c.AwaitFormed()
	c.Must(c.CheckLogins(users))
}

// Clients keep their server on every node, across restarts and key rotations.
func TestStickyCookiesAcrossNodes(t *testing.T) {
	t.Parallel()
	nodetest.Run(t, 3, func(c *nodetest.Cluster) {
		c.Start(stickyUpstream(c, "cookie srv"))
		firstKey := awaitStickyKey(c)
		users := c.LogIn(10)
		checkLoginsAcrossRestart(c, users)

		before := encryptedCookies(c, users)
		_, err := c.Nodes[1].Client().RotateKeys(c.T.Context(), members.RotateKeysRequest{Rings: []string{"sticky"}})
		c.Must(err)
		awaitStickyKey(c, firstKey)
		c.Must(c.CheckLogins(users))
		for i, cookie := range encryptedCookies(c, users) {
			if cookie == before[i] {
				c.T.Errorf("the cookie of user %d was not renewed", i)
			}
		}
	})
}

func TestLearnedSessionsAcrossNodes(t *testing.T) {
	testtier.Race(t)
	t.Parallel()
	nodetest.Run(t, 3, func(c *nodetest.Cluster) {
		c.Start(stickyUpstream(c, "learn create=$upstream_cookie_sid lookup=$cookie_sid zone=sessions:64k sync"))
		users := c.LogIn(10)
		for _, n := range c.Nodes {
			awaitCondition(c, "all sessions on "+n.Name, func() bool { return readNodeStatus(c, n).Cluster.Sessions.Stored == len(users) })
		}
		checkLoginsAcrossRestart(c, users)
		if lookups := readNodeStatus(c, c.Nodes[0]).Cluster.Sessions.Lookups; lookups > 0 {
			c.T.Errorf("the restarted node lacked %d sessions", lookups)
		}
	})
}

// A client that arrives before the cluster forms keeps its server afterwards, on every node.
func TestStickinessBeforeClusterForms(t *testing.T) {
	t.Parallel()
	nodetest.Run(t, 3, func(c *nodetest.Cluster) {
		http := stickyUpstream(c, "cookie srv")
		c.Nodes[0].HTTP = http
		c.Nodes[0].Start()
		users := c.LogIn(7)
		encryptedCookies(c, users)
		for _, n := range c.Nodes[1:] {
			n.HTTP = http
			n.Start()
		}
		awaitStickyKey(c)
		c.Must(c.CheckLogins(users))
	})
}
