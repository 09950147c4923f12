package tracing

import (
	"github.com/weir-lb/weir/config"
	"github.com/weir-lb/weir/lb"
)

// balancerAPI is the part of lb.Balancer that the feature uses.
type balancerAPI interface {
	Config() *config.Config
	SetTraceRule(rule *lb.TraceRule)
	UpstreamConfigs() []*config.Upstream
}
