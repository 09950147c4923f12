package rollout

import (
	"context"
	"time"

	"github.com/weir-lb/weir/node/admin"
)

// NewFeature returns the Service of a clustered node whose cluster is not open yet.
func NewFeature(env *admin.Env, cluster clusterAPI, writer writerAPI, host Host) *Service {
	nodes := envCluster{envAPI: env, writerAPI: writer, cluster: cluster}
	s := New(Options{Store: cluster.Store(), Host: host, Cluster: nodes, Log: env.Log, Tasks: env.Tasks, Audit: env.Audit})
	env.Cluster.HandleJSON(ReportRPC, s.HandleReportRPC)
	env.Cluster.HandleJSON(ForwardRPC, s.HandleForwardRPC)
	env.Cluster.HandleJSON(conditionalForwardRPC, s.HandleForwardRPC)
	cluster.SetVersionSource(s.versionState)
	return s
}

// envCluster implements Cluster.
type envCluster struct {
	envAPI
	writerAPI
	cluster clusterAPI
}

func (c envCluster) SelfID() string { return string(c.cluster.SelfID()) }

// unreachableNodeGracePeriod is how long a rollout waits for a node that gossip has declared unreachable. A node that is merely
// slow, perhaps from loading the version, must neither be left out of the validation nor cause a rollback.
const unreachableNodeGracePeriod = 3 * time.Second

func (c envCluster) Members() (list []Member) {
	for _, n := range c.ServingNodes() {
		m := Member{ID: n.ID, Name: n.DisplayName(), Alive: n.Alive, Capabilities: n.Capabilities}
		if !n.Alive && !n.Stopped && time.Since(n.Since) < unreachableNodeGracePeriod {
			m.Alive = true
			m.Capabilities = needsToTakePart
		}
		list = append(list, m)
	}
	return list
}

func (c envCluster) Call(ctx context.Context, nodeID, method, request string, response any) error {
	return c.CallNode(ctx, admin.Node{NodeName: admin.NodeName{ID: nodeID}}, method, []byte(request), response)
}
