package cluster

import (
	"time"

	"github.com/weir-lb/weir/node/capability"
	"github.com/weir-lb/weir/node/failover/readiness"
)

// Withdrawal is the form in which an upgrade passes on a readiness.History, as JSON.
type Withdrawal struct {
	Faults      capability.Faults `json:"faults"`     // why the node takes no traffic, or 0
	LastFaultAt time.Time         `json:"last_fault"` // when it last had a fault other than capability.Flapping
	Failures    int               `json:"failures,omitempty"`
}

// Withdrawal returns the history of this node's failures.
func (c *Cluster) Withdrawal() Withdrawal {
	h := c.readiness.History()
	return Withdrawal{Faults: h.WithdrawnFor, LastFaultAt: h.LastFaultAt, Failures: h.Failures}
}

// InheritWithdrawal continues the Withdrawal of the old process of an upgrade. It must be called before Open.
func (c *Cluster) InheritWithdrawal(w Withdrawal) {
	if c.Config() == nil || w.LastFaultAt.IsZero() {
		return
	}
	c.readiness.Restore(func(h *readiness.History) {
		h.Failures = max(w.Failures, 1)
		h.LastFaultAt = w.LastFaultAt
		h.Withdrawn = w.Faults != 0
		h.WithdrawnFor = w.Faults
		h.IsFaulty = h.Withdrawn && w.Faults != capability.Flapping
	})
}
