package cluster

import (
	"context"
	"math/rand/v2"
	"net/netip"
	"slices"
	"time"

	"github.com/weir-lb/weir/config"
	"github.com/weir-lb/weir/consensus/state"
	"github.com/weir-lb/weir/gossip"
	"github.com/weir-lb/weir/internal/tick"
	"github.com/weir-lb/weir/node/transport"
)

// When many nodes start together, the leader registers them first, and they enter gossip afterwards. Each node that enters gossip or
// changes its state there makes work for all others. One at a time, 100 nodes would keep each other busy for minutes, and delay the leader.

const (
	// maxSeedWait is how long a new node leaves the bootstrap to the nodes in its "join", unless many others are waiting too.
	maxSeedWait = 30 * time.Second
	// maxCrowdWait is how long it stays out of gossip in that case.
	maxCrowdWait = 90 * time.Second
	// crowdQuietTime is how long the crowd must have been gone, because busy seeds learn of it in parts.
	crowdQuietTime = 3 * time.Second
	// maxStragglers is how many nodes may then still be waiting. The cluster may be rejecting them.
	maxStragglers = 2
	// crowdEntryPerNode, times the size of the cluster, is the time over which the crowd enters gossip.
	crowdEntryPerNode = 80 * time.Millisecond
	// seedStartDelay is how long the seeds may take to open their ports, if all start together.
	seedStartDelay      = 5 * time.Second
	minSeedPollInterval = 10 * time.Millisecond
	seedPollInterval    = 250 * time.Millisecond
	// drawSeconds is the time in which, on average, as many nodes leave the crowd as the seeds need. Each further one delays the bootstrap.
	drawSeconds = 3
	// runningLeaderDelay is how soon a restarted node hears from a leader that has not just been elected.
	runningLeaderDelay = 2 * time.Second
)

// IsAdmittingCrowd reports whether many new nodes are waiting to be admitted.
func (c *Cluster) IsAdmittingCrowd() bool { return c.Raft().NumJoining() > transport.MaxFullMeshPeers }

// numNewCallers returns a recent result of countNewCallers. It is part of every response about Raft.
func (c *Cluster) numNewCallers() int { return c.newCallers.Get(seedPollInterval, c.countNewCallers) }

// countNewCallers returns about how many nodes that are not members are connected to this one. A busy node has not authenticated most of
// them yet, so once there is one, it also counts the handshakes in progress; a new node begins with two.
func (c *Cluster) countNewCallers() int {
	s := c.State()
	ids, handshakes := c.Link().ConnectedNodes()
	ids = slices.DeleteFunc(ids, func(id string) bool {
		_, known := s.Node(state.NodeID(id))
		return known
	})
	if len(ids) == 0 {
		return 0
	}
	return len(ids) + handshakes/2
}

// IsGossipDelayed reports whether this node stays out of gossip for now. It then repeats the health checks of all others.
func (c *Cluster) IsGossipDelayed() bool { return c.isGossipDelayed.Load() }

// delayGossip returns when this node should enter gossip. seeds are the nodes in its "join".
func (c *Cluster) delayGossip(ctx context.Context, seeds []netip.AddrPort) {
	defer c.isGossipDelayed.Store(false)
	var isInCrowd bool
	switch {
	case c.isMemberOfLargeCluster():
		isInCrowd = c.awaitRestartOfAll(ctx)
	case c.State().Cluster().ID == "" && (len(seeds) > gossip.LargeClusterThreshold || !slices.Contains(seeds, c.Config().Listen)):
		c.isGossipDelayed.Store(true)
		isInCrowd = c.awaitAdmission(ctx, seeds)
	}
	if isInCrowd {
		tick.Sleep(ctx, rand.N(1+crowdEntryPerNode*time.Duration(c.NumKnownNodes())))
	}
}

func (c *Cluster) isMemberOfLargeCluster() bool {
	return c.NumKnownNodes() > gossip.LargeClusterThreshold
}

// awaitAdmission waits while the seeds bootstrap the cluster and admit a crowd of new nodes, and reports whether there was one. The seeds
// then need to agree only with each other.
func (c *Cluster) awaitAdmission(ctx context.Context, seeds []netip.AddrPort) bool {
	began := time.Now()
	for !c.IsAdmittingCrowd() {
		waited := time.Since(began)
		if !c.awaitsSeeds(seeds, waited) || !tick.Sleep(ctx, min(minSeedPollInterval+waited/4, seedPollInterval)) {
			return false
		}
	}
	for quietSince := time.Now(); time.Since(quietSince) < crowdQuietTime && time.Since(began) < maxCrowdWait; {
		c.expectCrowd()
		if !tick.Await(ctx, time.Second) || c.isDrawnToBootstrap(seeds) {
			return false
		}
		if c.Raft().NumJoining() > maxStragglers || c.State().Cluster().ID == "" {
			quietSince = time.Now()
		}
	}
	return true
}

// awaitRestartOfAll waits while the nodes of a large cluster, which have all restarted, elect a leader and register. It reports whether
// that was the case. If the cluster is running, its leader or its gossip reaches this node within a second.
func (c *Cluster) awaitRestartOfAll(ctx context.Context) bool {
	began := time.Now()
	for time.Since(began) < maxSeedWait && c.NumAliveNodes() == 1 {
		if leader, _ := c.Raft().Leader(); leader != "" && time.Since(began) < runningLeaderDelay {
			return false
		}
		if c.Raft().IsRegistered() {
			return tick.Sleep(ctx, crowdQuietTime)
		}
		if !tick.Await(ctx, seedPollInterval) {
			return false
		}
	}
	return c.NumAliveNodes() == 1
}

// awaitsSeeds reports whether the seeds have yet to respond, which would show a crowd, or are expected to bootstrap the cluster.
func (c *Cluster) awaitsSeeds(seeds []netip.AddrPort, waited time.Duration) bool {
	if c.State().Cluster().ID != "" || c.Raft().FoundClusterAddr() != "" || len(seeds) == 0 {
		return false
	}
	var addrs []string
	for _, at := range seeds {
		addrs = append(addrs, config.NodeTCPAddr(at).String())
	}
	needed := c.Config().Expect
	if needed < 2 || len(seeds) < needed {
		if c.Raft().HasHeardFromAny(addrs) {
			return false
		}
		needed = 1
	}
	if c.Raft().CountListening(addrs) < needed {
		return waited < seedStartDelay
	}
	return waited < maxSeedWait
}

// isDrawnToBootstrap decides, once a second, whether this node leaves the crowd, because the seeds are too few to bootstrap the cluster
// and find other nodes only through gossip.
func (c *Cluster) isDrawnToBootstrap(seeds []netip.AddrPort) bool {
	missing := c.Config().Expect - len(seeds)
	return missing > 0 && c.Raft().FoundClusterAddr() == "" && rand.IntN(1+drawSeconds*c.Raft().NumJoining()) < missing
}

// expectCrowd prepares gossip for the size that the cluster will have.
func (c *Cluster) expectCrowd() {
	if c.NumKnownNodes()+c.Raft().NumJoining() > gossip.LargeClusterThreshold {
		c.Gossip().ExpectLargeCluster()
	}
}
