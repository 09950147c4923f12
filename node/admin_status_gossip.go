package node

import (
	"github.com/weir-lb/weir/gossip"
	"github.com/weir-lb/weir/lb/upstream"
	"github.com/weir-lb/weir/node/control"
)

// This file reports the status of state outside Raft: health checks, learned sessions, and the gossip that carries
// both.

// checkStatus summarizes the health checks of all upstreams, or returns nil if there are none.
func (o *adminService) checkStatus() *control.CheckStatus {
	var sum control.CheckStatus
	for _, u := range o.balancer.UpstreamConfigs() {
		for _, p := range o.balancer.HealthCheckStatus(u.Key()) {
			sum.Peers++
			if p.IsProber {
				sum.Here++
			}
			if p.Health == upstream.HealthUnhealthy {
				sum.Unhealthy++
			}
			sum.Probes += p.Counts.Checks
			sum.Fails += p.Counts.Fails
		}
	}
	if sum.Peers == 0 {
		return nil
	}
	return &sum
}

// sessionStatus returns statistics on learned sessions, or nil if none are shared.
func (o *adminService) sessionStatus() *control.SessionStatus {
	learning := o.balancer.SessionSyncStats()
	if !learning.Shared {
		return nil
	}
	stats := o.cluster.gossipStats()
	return &control.SessionStatus{
		Kept: learning.Sessions, Room: learning.Capacity, Evicted: learning.Evicted,
		Sent: stats.SessionSent, Waiting: stats.SessionWait, Lost: stats.SessionDrop + learning.DroppedUpdates,
		Asked: learning.Queries, Found: learning.Found, Unasked: learning.SkippedQueries,
	}
}

// gossipStats returns the gossip counters, which are zero until gossip is open.
func (c *cluster) gossipStats() (s gossip.Stats) {
	if g := c.gossip.Load(); g != nil {
		s = g.Stats()
	}
	return s
}

func (c *cluster) gossipStatus() control.GossipStatus {
	s := c.gossipStats()
	return control.GossipStatus{
		Strangers: s.Unauthenticated, Early: s.KeyPending, Outside: s.Disallowed + c.link.Load().BlockedConns(), Malformed: s.Malformed, Oversized: s.Oversized, Unknown: s.Unknown, Replayed: s.Replayed,
		Dropped: s.Dropped, Full: s.Full, TCPOnly: s.LostPackets,
	}
}
