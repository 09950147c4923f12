package node

import (
	"context"
	"slices"
	"sync"
	"syscall"
	"time"

	"github.com/weir-lb/weir/consensus"
	"github.com/weir-lb/weir/gossip"
	"github.com/weir-lb/weir/lb/upstream"
	"github.com/weir-lb/weir/node/replica"
)

// replication returns this process's side of package replica. Only a node with the real balancer takes part in an upgrade.
func (n *Node) replication() *replica.Process { return n.balancer.(*dataPlane).replication }

// signalReplicas passes a signal on to the old processes that still have clients, however many upgrades ago they were replaced.
// It leaves out the direct predecessor, which has a connection of its own.
func (n *Node) signalReplicas(sig syscall.Signal) {
	plane, ok := n.balancer.(*dataPlane)
	if !ok {
		return
	}
	for _, pid := range plane.replication.Replicas() {
		if n.oldProc == nil || pid != n.oldProc.greeting.PID {
			_ = syscall.Kill(pid, sig) // it may have just exited
		}
	}
}

// applyReplicated activates a state that the primary has sent while this process is outside the cluster.
func (c *cluster) applyReplicated(s *consensus.State) {
	c.replicated.Store(s)
	c.syncer.applyState(s)
}

const (
	// recentSessionWindow is how far back gossip may not have delivered learned sessions yet.
	recentSessionWindow = 2 * time.Second
	flushTimeout        = 500 * time.Millisecond
)

// flushSessions sends recently learned sessions to the other nodes, before this one leaves and they cannot query it.
func (c *cluster) flushSessions() {
	if !c.syncer.balancer.HasConfig() {
		return
	}
	ctx, cancel := context.WithTimeout(c.lifetime(), flushTimeout)
	defer cancel()
	zones := c.syncer.balancer.SessionsSince(time.Now().Add(-recentSessionWindow))
	var calls sync.WaitGroup
	for zone, list := range zones {
		if _, shared := c.syncer.balancer.FindSession(zone, list[0].Key); !shared {
			continue
		}
		for _, id := range c.aliveNodes()[1:] {
			calls.Go(func() {
				for batch := range slices.Chunk(list, upstream.UpdateBatchSize) {
					if _, err := c.callNode(ctx, id, rpcPushSessions, gossip.EncodeSessions(zone, toGossipSessions(batch))); err != nil {
						return // gossip may still deliver them
					}
				}
			})
		}
	}
	calls.Wait()
}
