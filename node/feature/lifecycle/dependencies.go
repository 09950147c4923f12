package lifecycle

import (
	"github.com/weir-lb/weir/config"
	"github.com/weir-lb/weir/lb"
)

// balancerAPI is the part of lb.Balancer that the feature uses.
type balancerAPI interface {
	Config() *config.Config
	Explain(q lb.ExplainRequest) ([]string, error)
}
