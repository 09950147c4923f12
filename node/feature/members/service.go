// Package members shows the nodes of the cluster and changes the cluster itself.
//
//	routes.go      the operations
//	nodes.go       the nodes, with what each reports about itself, and differences between their configurations
//	membership.go  leadership transfer, node removal and recovery
//	keys.go        key rings and their rotation
package members

import "github.com/weir-lb/weir/node/admin"

// Service implements the feature. It is safe for concurrent use.
type Service struct {
	admin.BaseFeature
	env      *admin.Env
	writer   writerAPI
	cluster  clusterAPI
	syncer   syncerAPI
	balancer balancerAPI
}

// New returns the Service of a node whose cluster is not open yet.
func New(env *admin.Env, cluster clusterAPI, syncer syncerAPI, balancer balancerAPI, writer writerAPI) *Service {
	svc := &Service{env: env, writer: writer, cluster: cluster, syncer: syncer, balancer: balancer}
	env.Cluster.HandleJSON(admin.RPCNodeInfo, svc.handleInfoRPC)
	return svc
}
