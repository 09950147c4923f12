package node

import (
	"context"
	"errors"

	"github.com/weir-lb/weir/lb"
	"github.com/weir-lb/weir/node/feature/purge"
)

// newPurgeService returns the service that propagates cache purges between nodes, or nil on a standalone node. The
// cluster must not be open yet.
func (n *Node) newPurgeService(plane *dataPlane) *purge.Service {
	if n.cluster.Config() == nil {
		return nil
	}
	s := purge.New(purge.Options{
		SelfID: string(n.cluster.SelfID()), DataDir: n.cluster.DataDir(), Store: n.cluster.Store(), Log: n.logger.errorLogger(),
		OtherNodeIDs: func() []string { return n.admin.OtherNodeIDs() },
		CallNode: func(ctx context.Context, node string, body []byte) error {
			_, err := n.cluster.Call(ctx, node, purge.PurgeRPC, body)
			return err
		},
		PurgeLocalCache: func(p purge.Purge) error {
			_, err := plane.replication.ApplyPurge(lb.Purge{Zone: p.Zone, Key: p.Key, Explicit: true})
			if errors.Is(err, lb.ErrUnknownCacheZone) {
				return nil
			}
			return err
		},
	})
	n.cluster.HandleMembersOnly(purge.PurgeRPC, s.HandleRPC)
	enqueue := func(zone string, key []byte) { s.Enqueue(purge.Purge{Zone: zone, Key: key}) }
	plane.OnPurgeRequest(enqueue)
	plane.replication.OnReplicaPurge = enqueue
	n.cluster.AddBeforeServingHook(s.CatchUp)
	return s
}

// startPurgeService runs the purge service until the cluster is closed. A configuration must be active.
func (n *Node) startPurgeService() {
	if n.cachePurgeService != nil {
		n.cachePurgeService.Start(n.cluster.Context(), func(loop func()) { n.cluster.Go("cache purge replication", loop) })
	}
}
