package consensus

import (
	"maps"
	"slices"
	"time"

	"github.com/weir-lb/weir/consensus/state"
)

// forgetRemovedNodes drops what this node has noted about nodes that have left both the cluster and the Raft configuration.
func (c *Consensus) forgetRemovedNodes(i *raftInstance, health *livenessTracker) {
	if c.HasSupersededState() { // the removal may have been undone
		return
	}
	s := c.State()
	servers := i.servers()
	isGone := func(id state.NodeID) bool {
		n, _ := s.Node(id)
		return n.Removed && !slices.ContainsFunc(servers, func(server raftServer) bool { return server.id == id })
	}
	maps.DeleteFunc(health.nodes, func(id state.NodeID, _ nodeLiveness) bool { return isGone(id) })
	i.closeObsoleteConns(isGone)
	i.heartbeats.forget(isGone)
	c.reportedAddrs.forget(isGone)
	c.leavingNodes.forget(isGone)
	c.fence.forget(isGone, epochReportTTL*c.opts.Timeouts.Heartbeat)
	for id := range c.warnedClockSkewNodes.Range {
		if isGone(id.(state.NodeID)) {
			c.warnedClockSkewNodes.Delete(id)
		}
	}
}

// obsoleteConnDelay lets the last requests to a removed node end, and several removals share one reconnection.
const obsoleteConnDelay = 30 * time.Second

// closeObsoleteConns closes the pooled connections to nodes that are gone, each of which holds a descriptor and 256 KB. hashicorp/raft
// can only close all connections, so the others are dialed again.
func (i *raftInstance) closeObsoleteConns(isGone func(state.NodeID) bool) {
	t, ok := i.trans.(*transport)
	if ok && t.hasObsoleteConns.Update(i.streamLayer.hasDialed(isGone)) >= obsoleteConnDelay {
		t.CloseStreams()
		t.hasObsoleteConns.Update(false)
	}
}

// hasDialed reports whether l has an outbound connection to a node that matches.
func (l *streamLayer) hasDialed(match func(state.NodeID) bool) bool {
	l.mu.Lock()
	defer l.mu.Unlock()
	for c := range l.conns {
		if dialed, ok := c.Conn.(*dialedConn); ok && match(dialed.to) {
			return true
		}
	}
	return false
}

func (h *heartbeatTracker) forget(isGone func(state.NodeID) bool) {
	h.mu.Lock()
	defer h.mu.Unlock()
	maps.DeleteFunc(h.accepted, func(id state.NodeID, _ uint64) bool { return isGone(id) })
}

func (b *selfReportedAddrs) forget(isGone func(state.NodeID) bool) {
	b.mu.Lock()
	defer b.mu.Unlock()
	maps.DeleteFunc(b.helloByNode, func(id state.NodeID, _ helloMessage) bool { return isGone(id) })
}

func (l *leavingNodes) forget(isGone func(state.NodeID) bool) {
	l.mu.Lock()
	defer l.mu.Unlock()
	maps.DeleteFunc(l.bootCounts, func(id state.NodeID, _ uint64) bool { return isGone(id) })
}

// forget keeps the reports that are younger than ttl, because a removed node may still run.
func (f *epochFence) forget(isGone func(state.NodeID) bool, ttl time.Duration) {
	f.mu.Lock()
	defer f.mu.Unlock()
	maps.DeleteFunc(f.reports, func(id state.NodeID, r epochReport) bool { return isGone(id) && time.Since(r.at) > ttl })
}
