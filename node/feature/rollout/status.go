package rollout

import (
	"context"

	"github.com/weir-lb/weir/node/capability"
)

// Status returns the versions, the latest rollout and the state of each node.
func (s *Service) Status(ctx context.Context) (Status, error) {
	nodes := s.collectNodeReports(ctx, 0)
	c, err := readCatalog(s.Store)
	if err != nil {
		return Status{}, err
	}
	status := Status{Current: c.Current, Nodes: []NodeStatus{}, Versions: []Version{}, NodeDirs: s.nodeDirs()}
	status.Stale = s.checkFollowsLog() != nil
	newest := c.revision
	for _, n := range nodes {
		if n.report != nil && n.report.Revision > newest && n.report.Current != 0 {
			newest = n.report.Revision
			status.Current = n.report.Current
		}
	}
	if r := c.latestRollout(); r != nil && status.Current == c.Current {
		status.Rollout = &r.Rollout
		switch r.Phase { // nodes may have recovered or failed since the rollout ended
		case Done:
			r.Unconfirmed = nodesNotRunning(nodes, r.Version)
		case RolledBack:
			r.Unconfirmed = nodesNotRunning(withSharedConfig(nodes), r.Previous)
		}
	}
	for _, v := range c.Versions {
		status.Versions = append(status.Versions, v.Version)
	}
	for _, n := range nodes {
		status.Nodes = append(status.Nodes, c.nodeStatus(n, status.Current))
	}
	return status, nil
}

// nodeStatus returns the state of a node. current is the cluster's current version, which differs from c's if c is stale.
func (c *versionCatalog) nodeStatus(n observedNode, current int) NodeStatus {
	if n.report == nil {
		status := NodeStatus{Node: n.name, State: NodeUnreachable}
		if n.alive {
			status.Error = "the node " + n.explainAbsence()
		}
		return status
	}
	status := NodeStatus{Node: n.name, Version: n.report.Active.Number, State: NodeOnCurrentVersion, Error: n.report.Error}
	runsTarget := n.report.Active == c.targetVersion(n.id).id()
	if current != c.Current {
		runsTarget = n.runs(current)
	}
	switch r := c.runningRollout(); {
	case !n.report.Shared:
		status.State = NodeUsesLocalConfig
	case n.report.Error != "":
		status.State = NodeFailed
	case !runsTarget && !n.capabilities.Has(capability.FollowsLog):
		status.State = NodeOutOfSync
		status.Error = "the node " + n.explainAbsence()
	case !runsTarget:
		status.State = NodeUpdating
	case r != nil && r.Phase == WatchingCanary && r.CanaryID == n.id:
		status.State = NodeCanary
	}
	return status
}
