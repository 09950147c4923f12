// Package failover shows how clients reach the nodes: who holds each virtual IP, and what each node announces by BGP. Packages vip and
// bgp move the addresses.
//
//	status.go    the virtual IPs and BGP sessions as this node sees them
//	routes.go    the BGP sessions of all nodes
//	problems.go  health problems
//	metrics.go   Prometheus metrics
package failover

import (
	"github.com/weir-lb/weir/node/admin"
	"github.com/weir-lb/weir/node/failover/bgp"
)

// Service implements the feature. It is safe for concurrent use.
type Service struct {
	admin.BaseFeature
	env      *admin.Env
	cluster  clusterAPI
	speaker  *bgp.Speaker
	bgpQuery *admin.Query[admin.None, []bgp.SessionStatus]
}

// New returns the Service of a node whose cluster is not open yet. speaker is nil without a bgp block.
func New(env *admin.Env, cluster clusterAPI, speaker *bgp.Speaker) *Service {
	svc := &Service{env: env, cluster: cluster, speaker: speaker}
	svc.bgpQuery = admin.NewQuery(env, "bgp-sessions", func(admin.None) []bgp.SessionStatus { return speaker.Status() })
	return svc
}
