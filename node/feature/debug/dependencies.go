package debug

import "github.com/weir-lb/weir/config"

// balancer is the part of lb.Balancer that this feature uses.
type balancer interface {
	Config() *config.Config
}
