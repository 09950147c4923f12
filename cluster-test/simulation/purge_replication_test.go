package simulation

import (
	"os"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/weir-lb/weir/internal/durable"
	"github.com/weir-lb/weir/internal/testing/nodetest"
	"github.com/weir-lb/weir/internal/testing/simhost"
	"github.com/weir-lb/weir/node/admin"
	"github.com/weir-lb/weir/node/feature/purge"
	"github.com/weir-lb/weir/node/monitor"
)

// cachingSite is a cluster whose nodes cache the responses of one backend. The query "?purge=1" purges a path.
type cachingSite struct {
	*nodetest.Cluster
	backend *nodetest.Backend
}

// startCachingSite starts the nodes, and has each cache /1, /2 and /3.
func startCachingSite(c *nodetest.Cluster) *cachingSite {
	s := &cachingSite{Cluster: c, backend: c.AddBackend("a")}
	c.Start(`proxy_cache_path cache keys_zone=z:64k use_temp_path=off;
		proxy_cache z; proxy_cache_key $uri; proxy_cache_valid 1h; proxy_cache_purge $arg_purge;
		upstream app { server ` + s.backend.Addr + "; }" + nodetest.ProxyToApp)
	for _, n := range c.Nodes {
		s.expectMisses(n, "/1", "/2", "/3")
	}
	return s
}

// expectMisses checks which of the paths the node has not cached. Afterwards it has cached all.
func (s *cachingSite) expectMisses(n *nodetest.Node, want ...string) {
	s.T.Helper()
	var misses []string
	for _, path := range []string{"/1", "/2", "/3"} {
		if !s.isCached(n, path) {
			misses = append(misses, path)
		}
	}
	if !slices.Equal(misses, want) {
		s.T.Errorf("the cache of %s lacks %q, want %q", n, misses, want)
	}
}

func (s *cachingSite) isCached(n *nodetest.Node, path string) bool {
	s.T.Helper()
	before := s.backend.Requests.Load()
	if got := n.Get(path); got != s.backend.Name {
		s.T.Fatalf("%s on %s: %s", path, n, got)
	}
	return s.backend.Requests.Load() == before
}

func (s *cachingSite) purge(n *nodetest.Node, key string) purge.Result {
	s.T.Helper()
	result, err := n.Client().PurgeCache(s.T.Context(), purge.Request{Zone: "z", Key: key})
	s.Must(err)
	return result
}

// purgeAsClient purges with a request to the site, which does not wait for the other nodes.
func (s *cachingSite) purgeAsClient(n *nodetest.Node, path string) {
	s.T.Helper()
	if got := n.Get(path + "?purge=1"); !strings.HasPrefix(got, "204") {
		s.T.Fatalf("the purge of %s on %s: %s", path, n, got)
	}
}

func TestConfirmedPurgeBypassesRaft(t *testing.T) {
	t.Parallel()
	nodetest.Run(t, 3, func(c *nodetest.Cluster) {
		s := startCachingSite(c)
		const notUTF8 = "/%ff"
		for _, n := range c.Nodes {
			n.Get(notUTF8)
		}
		time.Sleep(3 * time.Second) // a new leader creates keys
		before := readNodeStatus(c, c.Leader()).Applied
		s.purgeAsClient(c.Nodes[0], notUTF8)
		time.Sleep(2 * time.Second)
		for _, n := range c.Nodes {
			if s.isCached(n, notUTF8) {
				c.T.Errorf("%s has not purged the response", n)
			}
			s.expectMisses(n)
		}
		if writes := readNodeStatus(c, c.Leader()).Applied - before; writes > 0 {
			c.T.Errorf("the purge has caused %d Raft writes", writes)
		}
	})
}

func TestKilledNodeAppliesMissedPurgesOnce(t *testing.T) {
	t.Parallel()
	nodetest.Run(t, 3, func(c *nodetest.Cluster) {
		s := startCachingSite(c)
		killed := c.Follower()
		killed.Kill()
		others := c.Running()
		if r := s.purge(others[0], "/1"); len(r.Missing) != 1 || r.Missing[0].Node != killed.Name || r.Uncommitted != "" {
			c.T.Errorf("the purge returns %+v", r)
		}
		s.purgeAsClient(others[1], "/2*")
		time.Sleep(time.Second)
		for _, n := range others {
			s.expectMisses(n, "/1", "/2")
		}
		killed.Start()
		s.expectMisses(killed, "/1", "/2")
		killed.Stop()
		killed.Start()
		time.Sleep(2 * time.Second)
		for _, n := range c.Nodes {
			s.expectMisses(n)
		}
	})
}

func TestHungStateFileBlocksNeitherPurgeNorExit(t *testing.T) {
	t.Parallel()
	nodetest.Run(t, 3, func(c *nodetest.Cluster) {
		s := startCachingSite(c)
		stopped := c.Follower()
		stopped.Stop()
		n := c.Follower()
		simhost.Disk{Machine: n.Machine, Dir: n.Path("data/.purges.json")}.Hang() // its temporary files; Raft keeps working
		start := time.Now()
		if r := s.purge(n, "/1"); r.Uncommitted != "" || time.Since(start) > 4*time.Second {
			c.T.Errorf("after %v the purge returns %+v", time.Since(start), r)
		}
		n.AwaitLog("cannot save pending purges, retrying")
		stopped.Start()
		s.expectMisses(stopped, "/1")

		start = time.Now()
		n.Stop()
		if waited := time.Since(start); waited > 16*time.Second { // 3 s for a running save, 10 s for the last one, and 2 s for all files
			c.T.Errorf("the shutdown took %v", waited)
		}
	})
}

func TestFileNotSavedWarningEndsAfterRepair(t *testing.T) {
	t.Parallel()
	for cause, fail := range map[string]func(simhost.Disk) (repair func()){
		"no space left on device":         simhost.Disk.Fill,
		durable.Cause(durable.ErrTimeout): simhost.Disk.Hang,
	} {
		nodetest.Run(t, 3, func(c *nodetest.Cluster) {
			s := startCachingSite(c)
			stopped := c.Follower()
			stopped.Stop() // only a purge that a node has missed is saved
			n := c.Follower()
			repair := fail(n.Disk)
			s.purgeAsClient(n, "/1")
			time.Sleep(3 * time.Second)
			if p := findHealthProblem(c, n, monitor.KindFileNotSaved); p != nil {
				c.T.Errorf("a brief failure is reported: %+v", p)
			}
			for _, asked := range c.Running() {
				awaitCondition(c, "the warning", func() bool { return findHealthProblem(c, asked, monitor.KindFileNotSaved) != nil })
				p := findHealthProblem(c, asked, monitor.KindFileNotSaved)
				if p.Severity != admin.Warning || p.Text != "node "+n.Name+" cannot save purges.json" || !strings.Contains(p.Cause, cause) {
					c.T.Errorf("%s reports %+v, want the cause %q", asked, p, cause)
				}
			}
			repair()
			for _, asked := range c.Running() {
				awaitCondition(c, "the warning to end", func() bool { return findHealthProblem(c, asked, monitor.KindFileNotSaved) == nil })
			}
			_, err := os.Stat(n.Path("data/purges.json"))
			c.Must(err)
			stopped.Start()
			awaitCondition(c, "the purge to arrive", func() bool { return !s.isCached(stopped, "/1") })
		})
	}
}
