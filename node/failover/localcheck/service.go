// Package localcheck runs the programs of the local_check directives, and reports their results to package readiness.
//
//	service.go   the checks of the current configuration, and the fact that follows from them
//	check.go     one check and its count of results
//	run.go       running the programs
//	status.go    health problems and metrics
//	handover.go  the state for an upgrade
package localcheck

import (
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/weir-lb/weir/config"
	"github.com/weir-lb/weir/internal/task"
	"github.com/weir-lb/weir/node/admin"
	"github.com/weir-lb/weir/node/failover/readiness"
)

// Service implements the feature. It is safe for concurrent use.
type Service struct {
	admin.BaseFeature
	env           *admin.Env
	failover      failoverAPI
	configChanged chan struct{}
	localConfig   atomic.Pointer[config.Config]

	reportMu task.SlowMutex // keeps an older fact from replacing a newer one
	reported readiness.LocalCheckFacts

	mu         sync.Mutex
	checks     []*check
	isStarting bool // the node has no traffic to keep, and no configuration yet
}

// New returns the Service of a node whose cluster is not open yet. isUpgrade means that the process takes over from another.
func New(env *admin.Env, failover failoverAPI, isUpgrade bool) *Service {
	return &Service{env: env, failover: failover, configChanged: make(chan struct{}, 1), isStarting: !isUpgrade}
}

// ConfigChanged implements admin.ConfigListener. The first call precedes the opening of the ports.
func (svc *Service) ConfigChanged(cfg *config.Config) {
	svc.localConfig.Store(cfg.LocalConfig())
	svc.replaceChecks(cfg)
	svc.report()
	select {
	case svc.configChanged <- struct{}{}:
	default:
	}
}

// replaceChecks adopts the checks of cfg. One with a known command line keeps its state.
func (svc *Service) replaceChecks(cfg *config.Config) {
	svc.mu.Lock()
	defer svc.mu.Unlock()
	removed := svc.checks
	svc.checks = nil
	var added []*check
	for _, conf := range cfg.LocalChecks {
		c := &check{conf: conf}
		if i := slices.IndexFunc(removed, func(old *check) bool { return old.conf.SameCommand(&conf.Program) }); i >= 0 {
			c = removed[i]
			removed = slices.Delete(removed, i, i+1)
		} else {
			added = append(added, c)
		}
		if c.conf.Interval != conf.Interval || c.conf.Timeout != conf.Timeout {
			c.cancel()
		}
		c.conf = conf
		c.name = uniqueName(conf.Path, svc.checks)
		svc.checks = append(svc.checks, c)
	}
	// A new check may be the edited form of a removed one, so the node gains no traffic before it has run.
	isAwaited := svc.isStarting || slices.ContainsFunc(removed, (*check).isAwaited)
	isFailing := slices.ContainsFunc(removed, func(c *check) bool { return c.IsFailing })
	for _, c := range added {
		c.IsUntested = isAwaited || isFailing
		c.IsFailing = isFailing
		c.Cause = "it replaces a failing check, and has no result yet"
	}
	for _, c := range removed {
		c.cancel()
	}
	svc.isStarting = false
}

func (svc *Service) facts() (facts readiness.LocalCheckFacts) {
	svc.mu.Lock()
	defer svc.mu.Unlock()
	for _, c := range svc.checks {
		facts.IsAwaited = facts.IsAwaited || c.isAwaited()
		period := max(c.conf.Interval, c.Duration.Round(100*time.Millisecond))
		if c.IsFailing && (facts.Failure == "" || period < facts.Period) {
			facts.Failure = c.name + ": " + c.Cause
			facts.Period = period
		}
	}
	return facts
}

// report passes the state of the checks to the owner of the node's readiness. A standalone node has nobody to leave its traffic to.
func (svc *Service) report() {
	svc.reportMu.Lock()
	defer svc.reportMu.Unlock()
	facts := svc.facts()
	if facts == svc.reported || svc.env.Cluster.Config() == nil {
		return
	}
	owner := svc.failover.Readiness()
	if svc.reported.IsAwaited && facts.Failure != "" { // the node must have compared itself with the others before its start ends
		owner.Update(func(f *readiness.Facts) {
			f.LocalCheck = facts
			f.LocalCheck.IsAwaited = true
		})
		svc.failover.Refresh()
	}
	owner.Update(func(f *readiness.Facts) { f.LocalCheck = facts })
	svc.reported = facts
}
