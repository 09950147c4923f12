package failover

import (
	"github.com/weir-lb/weir/config"
	"github.com/weir-lb/weir/node/cluster"
)

// clusterAPI is the part of cluster.Cluster that the feature uses.
type clusterAPI interface {
	Config() *config.Cluster
	OtherNodeAnnounces() bool
	VIPStatus() []cluster.VIPStatus
}
