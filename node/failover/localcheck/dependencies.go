package localcheck

import "github.com/weir-lb/weir/node/failover/readiness"

// failoverAPI is the part of failover.Service that the feature uses.
type failoverAPI interface {
	Readiness() *readiness.Owner
	Refresh()
}
