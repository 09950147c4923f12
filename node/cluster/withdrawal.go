package cluster

import (
	"sync"
	"time"

	"github.com/weir-lb/weir/node/capability"
)

const (
	// A node flaps if it fails within flapWindow, plus twice its last delay, of taking traffic back. Each flap doubles the delay.
	flapWindow     = 2 * time.Minute
	minReturnDelay = 10 * time.Second
	maxReturnDelay = 5 * time.Minute
	// inheritedWithdrawalTime is how long the new process of an upgrade needs to find the other nodes and their probe results.
	inheritedWithdrawalTime = 3 * time.Second
)

// ServiceReport says how well this node serves clients.
type ServiceReport struct {
	Faults capability.Faults
	Cause  string // details for the log
	// ReachMore holds the IDs of the nodes that reach an upstream that this one does not, and ReachLess the opposite.
	ReachMore, ReachLess map[string]bool
}

// Withdrawal is the history of the traffic that this node has given up because of capability.Faults. An upgrade passes it on as JSON.
type Withdrawal struct {
	Faults      capability.Faults `json:"faults"`       // why the node takes no traffic, or 0
	LastFaultAt time.Time         `json:"last_fault"`   // when it last had a fault other than capability.Flapping
	ReturnDelay time.Duration     `json:"return_delay"` // how long after that it stays without traffic
	ReturnedAt  time.Time         `json:"returned"`     // when it took traffic back; zero if it had not recovered then
}

// isWaiting reports whether a node without faults should still take no traffic.
func (w *Withdrawal) isWaiting(now time.Time) bool {
	return w.Faults != 0 && now.Sub(w.LastFaultAt) < w.ReturnDelay
}

// update records the node's faults, and whether it takes no traffic now.
func (w *Withdrawal) update(faults capability.Faults, gaveUp bool, now time.Time) {
	hasFault := faults.Reason() != ""
	switch {
	case gaveUp && hasFault:
		if !w.ReturnedAt.IsZero() {
			w.ReturnDelay = w.nextReturnDelay(now)
		}
		w.ReturnedAt = time.Time{}
		w.Faults = faults
		w.LastFaultAt = now
	case gaveUp && w.isWaiting(now):
		w.Faults = capability.Flapping
	default:
		if !hasFault && w.ReturnedAt.IsZero() && !w.LastFaultAt.IsZero() {
			w.ReturnedAt = now
		}
		w.Faults = 0
	}
}

func (w *Withdrawal) nextReturnDelay(now time.Time) time.Duration {
	if now.Sub(w.ReturnedAt) > flapWindow+2*w.ReturnDelay {
		return 0
	}
	return min(max(2*w.ReturnDelay, minReturnDelay), maxReturnDelay)
}

// serviceState holds the inputs and the history of the decision to give up traffic.
type serviceState struct {
	mu          sync.Mutex
	report      ServiceReport
	withdrawal  Withdrawal
	isInherited bool

	cannotAcceptAt time.Time // of the last report with capability.CannotAccept
}

// ReportService records how well this node serves clients. The caller reports only faults that have lasted.
func (c *Cluster) ReportService(r ServiceReport) {
	c.service.mu.Lock()
	defer c.service.mu.Unlock()
	c.service.report = r
	if r.Faults&capability.CannotAccept != 0 {
		c.service.cannotAcceptAt = time.Now()
	}
}

// LastFaultAt returns when clients last had to leave this node: it had given up its traffic, or their connections were not accepted.
func (c *Cluster) LastFaultAt() time.Time {
	c.service.mu.Lock()
	defer c.service.mu.Unlock()
	if c.service.cannotAcceptAt.After(c.service.withdrawal.LastFaultAt) {
		return c.service.cannotAcceptAt
	}
	return c.service.withdrawal.LastFaultAt
}

// serviceReport returns the argument of ReportService, with the state of the link to the clients.
func (c *Cluster) serviceReport() ServiceReport {
	c.service.mu.Lock()
	r := c.service.report
	c.service.mu.Unlock()
	if cause := c.outdatedCause(); cause != "" {
		r.Faults |= capability.Outdated
		r.Cause = cause
	}
	if problem := c.vipAgent.Load().ClientLinkProblem(); problem != "" {
		r.Faults |= capability.NoClientLink
		r.Cause = problem
	}
	return r
}

// Withdrawal returns the history of the traffic that this node has given up.
func (c *Cluster) Withdrawal() Withdrawal {
	c.service.mu.Lock()
	defer c.service.mu.Unlock()
	return c.service.withdrawal
}

func (c *Cluster) setWithdrawal(w Withdrawal) {
	c.service.mu.Lock()
	defer c.service.mu.Unlock()
	c.service.withdrawal = w
}

// InheritWithdrawal continues the Withdrawal of the old process of an upgrade. It must be called before Open.
func (c *Cluster) InheritWithdrawal(w Withdrawal) {
	if c.Config() == nil {
		return
	}
	c.setWithdrawal(w)
	c.service.isInherited = w.Faults != 0
	c.faults.Store(uint32(w.Faults))
	c.gaveUpTraffic.Store(w.Faults != 0)
}

// keepsInheritedWithdrawal reports whether it is too early to revise the old process's decision.
func (c *Cluster) keepsInheritedWithdrawal() bool {
	openedAt := c.portsOpenedAt.Load()
	return c.service.isInherited && (openedAt == nil || time.Since(*openedAt) < inheritedWithdrawalTime)
}
