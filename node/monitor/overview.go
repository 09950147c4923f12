package monitor

import (
	"context"
	"slices"
	"time"

	"github.com/weir-lb/weir/internal/task"
	"github.com/weir-lb/weir/node/admin"
)

// Prometheus scrapes every node, and each exports the health of the whole cluster. In a large cluster only one node collects it, and the
// others fetch it from there.

const (
	// overviewMaxAge is how long a large cluster reuses an Overview.
	overviewMaxAge = 5 * time.Second
	// overviewTimeout leaves the collecting node time to wait for a silent one, and fits into Prometheus' default timeout of 10 seconds.
	overviewTimeout = 5 * time.Second
)

// Overview is the part of the metrics that needs a query of all nodes. It is a node-to-node format.
type Overview struct {
	Problems  []admin.Problem `json:"problems"`    // of the health summary, with its notices
	OutOfSync int             `json:"out_of_sync"` // the number of nodes in ClusterStatus.OutOfSync
}

// Overview returns the cluster's problems. If the node that collects them does not respond, it returns those that this node observes.
func (svc *Service) Overview(ctx context.Context) Overview {
	if svc.cluster.IsFullMesh() {
		return svc.collectOverview()
	}
	ctx, cancel := context.WithTimeout(ctx, overviewTimeout)
	defer cancel()
	overview, err := svc.overviewQuery.Node(ctx, overviewCollector(svc.env.AliveNodes()), admin.None{})
	if err == nil {
		return overview
	}
	findings, _ := svc.observer.checkLocalHealth(true)
	var local Overview
	for _, f := range findings {
		local.Problems = append(local.Problems, f.Problem)
		if f.Kind == KindNodeOutOfSync {
			local.OutOfSync++
		}
	}
	return local
}

// overviewCollector returns the leader, to which all nodes are connected, or else the first node. alive includes this node.
func overviewCollector(alive []admin.Node) admin.Node {
	return alive[max(0, slices.IndexFunc(alive, func(n admin.Node) bool { return n.Role == admin.RoleLeader }))]
}

func (svc *Service) collectOverview() (overview Overview) {
	var probing task.Group // beside the health query, so that a hung node costs only one timeout
	probing.Go(func() { overview.OutOfSync = len(svc.probeAllNodes()) })
	h := svc.Health(context.Background())
	probing.Wait()
	overview.Problems = slices.Concat(h.Problems, h.Notices)
	return overview
}
