package acme

import (
	"errors"
	"sync"
	"sync/atomic"
	"time"

	"github.com/weir-lb/weir/node/admin"
	"github.com/weir-lb/weir/node/feature/certs"
)

// KindOnDemand is the kind of the problem that on-demand certificates are not ordered.
const KindOnDemand = "certificate_on_demand"

var problemKinds = admin.ProblemKinds{
	KindOnDemand: {
		Severity:  admin.Warning,
		Component: "certificate",
		Action:    `check "weir cert on-demand" and the error log`,
	},
}

const (
	// problemDuration is how long a problem is reported after a handshake has met it.
	problemDuration    = 5 * time.Minute
	problemLogInterval = time.Minute
)

// OnDemandStats describes the on-demand certificates, as one node sees them.
type OnDemandStats struct {
	Stored, PendingOrders, WaitingHandshakes int
	// The handshakes that found no valid certificate, by result.
	Issued, Refused, Limited, TimedOut, Failed uint64
}

type onDemandStats struct {
	issued, refused, limited, timedOut, failed atomic.Uint64

	mu                          sync.Mutex
	cause                       string // of the last problem
	since, lastSeen, lastLogged time.Time
}

func (s *onDemandStats) recordResult(err error) {
	switch {
	case err == nil:
		s.issued.Add(1)
	case errors.Is(err, errNotApproved):
		s.refused.Add(1)
	case errors.Is(err, errLimit):
		s.limited.Add(1)
	case errors.Is(err, errWaitTimeout):
		s.timedOut.Add(1)
	default:
		s.failed.Add(1)
	}
}

// recordProblem records a problem, and reports whether to log it.
func (s *onDemandStats) recordProblem(cause string, now time.Time) (shouldLog bool) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if now.Sub(s.lastSeen) > problemDuration {
		s.since = now
	}
	s.cause = cause
	s.lastSeen = now
	shouldLog = now.Sub(s.lastLogged) >= problemLogInterval
	if shouldLog {
		s.lastLogged = now
	}
	return shouldLog
}

// Problems returns the problem that clients have met lately, if any.
func (d *OnDemand) Problems() []admin.Problem {
	s := &d.stats
	s.mu.Lock()
	defer s.mu.Unlock()
	if time.Since(s.lastSeen) > problemDuration {
		return nil
	}
	p := problemKinds.New(KindOnDemand, "on-demand", "on-demand certificates cannot be obtained", s.cause)
	p.Since = s.since
	return []admin.Problem{p}
}

// Stats returns the current numbers, and reports whether the configuration has acme_on_demand.
func (d *OnDemand) Stats() (stats OnDemandStats, isUsed bool) {
	if cfg := d.manager.config.Load(); cfg == nil || len(cfg.approvers) == 0 {
		return stats, false
	}
	return OnDemandStats{
		Stored:            certs.CountOnDemand(d.manager.opts.Store),
		PendingOrders:     d.manager.opts.Store.Count(requestKeyPrefix),
		WaitingHandshakes: min(int(d.waiting.Load()), maxWaitingHandshakes),
		Issued:            d.stats.issued.Load(),
		Refused:           d.stats.refused.Load(),
		Limited:           d.stats.limited.Load(),
		TimedOut:          d.stats.timedOut.Load(),
		Failed:            d.stats.failed.Load(),
	}, true
}
