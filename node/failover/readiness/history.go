package readiness

import (
	"time"

	"github.com/weir-lb/weir/internal/retry"
	"github.com/weir-lb/weir/node/capability"
)

const (
	// firstDelay is how long addresses stay away after a first failure. Faults that are less far apart count as one failure.
	firstDelay = 5 * time.Second
	// The delay after further failures doubles from minDelay to maxDelay.
	minDelay = 30 * time.Second
	maxDelay = 5 * time.Minute
	// failureMemory is the time without a fault after which the failures are forgotten.
	failureMemory = 10 * time.Minute
	// rediscoveryTime is how long a new process may need to find the fault that the last one had.
	rediscoveryTime = 30 * time.Second
)

// History is what Decide remembers.
type History struct {
	Failures    int       // the recent ones
	LastFaultAt time.Time // now, while IsFaulty
	IsFaulty    bool      // traffic has left the node or would have, and the cause persists
	ResumedAt   time.Time // when this process took over from one with a fault; zero once it has found one itself

	Withdrawn      bool              // the node leaves its traffic to the others
	WithdrawnFor   capability.Faults // 0 if it is only out of sync
	ClientsLeftAt  time.Time         // when it was last withdrawn for a fault, or could not accept
	OutrankedSince time.Time         // zero while no other node could take its traffic
	HasListened    bool              // an earlier decision had Facts.PortsListen, and awaited no local check
}

// Delay returns how long after its last fault traffic returns to the node.
func (h *History) Delay() time.Duration {
	if h.Failures <= 1 {
		return firstDelay
	}
	return retry.Backoff{Min: minDelay, Max: maxDelay}.Delay(h.Failures - 1)
}

func (h *History) returnsAt() time.Time { return h.LastFaultAt.Add(h.Delay()) }

// CountFailure counts a failure, however soon it follows the last one.
func (h *History) CountFailure(at time.Time) {
	if at.Sub(h.LastFaultAt) > failureMemory {
		h.Failures = 0
	}
	h.Failures++
	h.LastFaultAt = at
}

// recordFault records a fault that begins, unless one is known at or after that time.
func (h *History) recordFault(at time.Time) {
	if !at.After(h.LastFaultAt) {
		return
	}
	isKnown := h.IsFaulty || at.Sub(h.ResumedAt) < rediscoveryTime
	if !isKnown && at.Sub(h.LastFaultAt) >= firstDelay {
		h.CountFailure(at)
	}
	h.LastFaultAt = at
	h.ResumedAt = time.Time{}
}

func (h *History) extendFault(until time.Time) {
	if until.After(h.LastFaultAt) {
		h.LastFaultAt = until
	}
}

func (h *History) setFaulty(isFaulty bool, now time.Time) {
	if isFaulty || h.IsFaulty {
		h.recordFault(now)
	}
	h.IsFaulty = isFaulty
}

// keepsWaiting reports whether a node that has recovered still leaves all of its traffic to the others.
func (h *History) keepsWaiting(now time.Time) bool {
	return h.WithdrawnFor != 0 && h.Failures > 1 && (h.IsFaulty || now.Before(h.returnsAt()))
}
