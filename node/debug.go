package node

import (
	"github.com/weir-lb/weir/api"
	"github.com/weir-lb/weir/config"
	"github.com/weir-lb/weir/node/feature/debug"
)

func (n *Node) newDebugFeature(a *api.Admin, plane *dataPlane) *debug.Service {
	return debug.New(a.Env, plane.Balancer, debug.Sources{
		Log:              &n.recentLog,
		GlobalDirectives: n.opts.GlobalDirectives,
		Status:           func() any { return a.Monitor.Status() },
		Generated:        func() *config.Generated { return n.ingress.Config() },
	})
}
