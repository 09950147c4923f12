package localcheck

import (
	"github.com/weir-lb/weir/config"
	"github.com/weir-lb/weir/node/failover/readiness"
)

// clusterAPI is the part of cluster.Cluster that the feature uses.
type clusterAPI interface {
	Config() *config.Cluster
	Readiness() *readiness.Owner
	RefreshReadiness()
}
