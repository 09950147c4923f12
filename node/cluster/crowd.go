package cluster

import (
	"context"
	"math/rand/v2"
	"net/netip"
	"slices"
	"sync"
	"time"

	"github.com/weir-lb/weir/config"
	"github.com/weir-lb/weir/consensus/state"
	"github.com/weir-lb/weir/gossip"
	"github.com/weir-lb/weir/internal/tick"
)

// When many new nodes start together, the leader admits them first, and they enter gossip afterwards. Each node that enters gossip
// makes work for all others. One at a time, 100 nodes would keep each other busy for minutes, and delay the leader.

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
	seedStartDelay   = 5 * time.Second
	seedPollInterval = 250 * time.Millisecond
)

// IsAdmittingCrowd reports whether many new nodes are waiting to be admitted.
func (c *Cluster) IsAdmittingCrowd() bool { return c.Raft().NumJoining() > MaxFullMeshPeers }

// newCallerCount caches the result of numNewCallers, which is part of every response about Raft.
type newCallerCount struct {
	mu        sync.Mutex
	count     int
	countedAt time.Time
}

// numNewCallers returns about how many nodes that are not members are connected to this one. A busy node has not authenticated most of
// them yet, so once there is one, it also counts the handshakes in progress; a new node begins with two.
func (c *Cluster) numNewCallers() int {
	cache := &c.newCallers
	cache.mu.Lock()
	defer cache.mu.Unlock()
	if time.Since(cache.countedAt) < seedPollInterval {
		return cache.count
	}
	s := c.State()
	ids, handshakes := c.Link().ConnectedNodes()
	cache.count = len(slices.DeleteFunc(ids, func(id string) bool {
		_, known := s.Node(state.NodeID(id))
		return known
	}))
	if cache.count > 0 {
		cache.count += handshakes / 2
	}
	cache.countedAt = time.Now()
	return cache.count
}

// IsGossipDelayed reports whether this node is new and stays out of gossip for now. It then repeats the health checks of all others.
func (c *Cluster) IsGossipDelayed() bool { return c.isGossipDelayed.Load() }

// delayGossip keeps a node that has no cluster yet out of gossip while the seeds, the nodes in its "join", bootstrap the cluster and admit
// the others. The seeds then need to agree only with each other.
func (c *Cluster) delayGossip(ctx context.Context, seeds []netip.AddrPort) {
	if c.State().Cluster().ID != "" || len(seeds) > MaxFullMeshPeers || slices.Contains(seeds, c.Config().Listen) {
		return
	}
	c.isGossipDelayed.Store(true)
	defer c.isGossipDelayed.Store(false)
	began := time.Now()
	for !c.IsAdmittingCrowd() {
		if !c.awaitsSeeds(seeds, time.Since(began)) || !awaitTick(ctx, seedPollInterval) {
			return
		}
	}
	for quietSince := time.Now(); time.Since(quietSince) < crowdQuietTime && time.Since(began) < maxCrowdWait; {
		c.expectCrowd()
		if !awaitTick(ctx, time.Second) {
			return
		}
		if c.Raft().NumJoining() > maxStragglers || c.State().Cluster().ID == "" {
			quietSince = time.Now()
		}
	}
	select {
	case <-time.After(rand.N(1 + crowdEntryPerNode*time.Duration(c.NumKnownNodes()))):
	case <-ctx.Done():
	}
}

// awaitTick waits for tick.Next, and returns false if ctx is done first.
func awaitTick(ctx context.Context, interval time.Duration) bool {
	select {
	case <-tick.Next(interval):
		return true
	case <-ctx.Done():
		return false
	}
}

// awaitsSeeds reports whether the seeds are expected to bootstrap the cluster without this node.
func (c *Cluster) awaitsSeeds(seeds []netip.AddrPort, waited time.Duration) bool {
	expect := c.Config().Expect
	if c.State().Cluster().ID != "" || expect < 2 || len(seeds) < expect {
		return false
	}
	var addrs []string
	for _, at := range seeds {
		addrs = append(addrs, config.NodeTCPAddr(at).String())
	}
	switch {
	case c.Raft().FoundClusterAddr() != "":
		return false
	case c.Raft().CountListening(addrs) < expect:
		return waited < seedStartDelay
	}
	return waited < maxSeedWait
}

// expectCrowd prepares gossip for the size that the cluster will have.
func (c *Cluster) expectCrowd() {
	if c.NumKnownNodes()+c.Raft().NumJoining() > gossip.LargeClusterThreshold {
		c.Gossip().ExpectLargeCluster()
	}
}
