package statesync

import (
	"context"
	"encoding/json"
	"fmt"
	"io"
	"time"

	"github.com/weir-lb/weir/config"
	"github.com/weir-lb/weir/internal/tick"
	"github.com/weir-lb/weir/lb"
	"github.com/weir-lb/weir/lb/listen"
	"github.com/weir-lb/weir/node/capability"
	"github.com/weir-lb/weir/node/cluster"
)

const (
	// Intervals at which a node checks how well it serves, without and with upstreams to probe.
	idleServiceInterval    = time.Second
	probingServiceInterval = 250 * time.Millisecond
	// minOverloadConns is the number of client connections below which they cannot be why a node is out of descriptors.
	minOverloadConns = 10
	// fullRetention is how long a node counts as full after its clients have left, so that they are not passed back and forth.
	fullRetention = time.Minute
)

// serviceMonitor finds the faults that keep this node from serving clients.
type serviceMonitor struct {
	reachTracker
	done         <-chan struct{} // ends the running monitorService
	wakeup       chan struct{}   // another node has published probe results
	fullAt       time.Time       // guarded by mu, like hasPublished
	hasPublished bool
}

// startServiceMonitor starts monitorService once for each time that the cluster is opened, so that reloads interrupt no probe.
func (f *Syncer) startServiceMonitor() {
	if ctx := f.cluster.Context(); f.service.done != ctx.Done() {
		f.service.done = ctx.Done()
		f.cluster.Go("upstream reachability", func() { f.monitorService(ctx) })
	}
}

// monitorService reports this node's faults to the cluster until ctx is done.
func (f *Syncer) monitorService(ctx context.Context) {
	for {
		interval := idleServiceInterval
		if f.checkService(ctx) {
			interval = probingServiceInterval
		}
		select {
		case <-ctx.Done():
			return
		case <-f.service.wakeup:
		case <-tick.Next(interval):
		}
	}
}

func (f *Syncer) checkService(ctx context.Context) (isProbing bool) {
	records := f.reachRecordsOfOthers()
	cannotAccept := f.AcceptProblem()
	m := &f.service
	m.mu.Lock()
	defer m.mu.Unlock()
	m.trackSuspects()
	var report cluster.ServiceReport
	report.ReachLess = m.trackFailuresOfOthers(records)
	report.ReachMore = m.compareFailures(records)
	m.startProbes(ctx)
	if !f.isClustered() {
		return len(m.states) > 0
	}
	if value := m.record().encode(); value != nil || m.hasPublished {
		f.putGossipRecord(recordKindReach, 0, value)
		m.hasPublished = value != nil
	}
	for _, s := range m.states {
		if s.isMissed() {
			report.Faults = capability.MissesUpstream
			report.Cause = fmt.Sprintf("%s: %s", s.key, s.result.cause)
			break
		}
	}
	if cannotAccept != "" {
		report.Faults |= capability.CannotAccept
		report.Cause = cannotAccept
	}
	if f.Balancer.OpenClientConns() >= minOverloadConns && (cannotAccept != "" || listen.LowOnDescriptors()) {
		m.fullAt = time.Now()
	}
	if time.Since(m.fullAt) < fullRetention {
		report.Faults |= capability.Full
	}
	f.cluster.ReportService(report)
	return len(m.states) > 0
}

// reachRecordsOfOthers returns what the other live nodes have published, by node ID.
func (f *Syncer) reachRecordsOfOthers() map[string]reachRecord {
	if !f.isClustered() {
		return nil
	}
	records := map[string]reachRecord{}
	for _, id := range f.cluster.OtherAliveNodes() {
		if value := f.getGossipRecord(id, recordKindReach, 0); len(value) > 0 {
			records[id] = decodeReachRecord(value)
		}
	}
	return records
}

// AcceptProblem returns the lasting error that keeps this node from accepting or opening connections, or "".
func (f *Syncer) AcceptProblem() string {
	if err := f.Balancer.AcceptFailure(); err != nil {
		return err.Error()
	}
	f.service.mu.Lock()
	defer f.service.mu.Unlock()
	for _, s := range f.service.states {
		if s.result.outcome == probeNoResources && s.result.startedAt.After(s.changedAt) {
			return s.result.cause
		}
	}
	return ""
}

// UnreachableUpstreams returns, with the cause, the upstreams that this node cannot connect to although its clients ask for them or
// another node reaches them.
func (f *Syncer) UnreachableUpstreams() map[config.UpstreamKey]string {
	f.service.mu.Lock()
	defer f.service.mu.Unlock()
	causes := map[config.UpstreamKey]string{}
	for key, s := range f.service.states {
		matters := s.isMissed() || time.Since(s.requestedAt) < failureRetention
		if matters && s.result.outcome == probeUnreachable && s.recoveringSince.IsZero() {
			causes[key] = s.result.cause
		}
	}
	return causes
}

// readinessAfterWithdrawal returns the readiness of a node that has given up its traffic.
func readinessAfterWithdrawal(faults capability.Faults) lb.Readiness {
	switch {
	case faults&capability.NoClientLink != 0:
		return lb.NoClientLink
	case faults&capability.CannotAccept != 0:
		return lb.CannotAccept
	case faults&capability.MissesUpstream != 0:
		return lb.MissesUpstream
	case faults&capability.Flapping != 0:
		return lb.Flapping
	}
	return lb.OutOfSync
}

// savedReadiness is what the old process of an upgrade sends to the new one, which has no traffic from which to learn it.
type savedReadiness struct {
	Withdrawal cluster.Withdrawal            `json:"withdrawal"`
	Missed     map[config.UpstreamKey]string `json:"missed"` // the causes
}

// SaveReadiness writes why this node has given up its traffic, if it ever has, for the new process of an upgrade.
func (f *Syncer) SaveReadiness(w io.Writer) error {
	saved := savedReadiness{Withdrawal: f.cluster.Withdrawal(), Missed: map[config.UpstreamKey]string{}}
	if saved.Withdrawal.LastFaultAt.IsZero() {
		return nil
	}
	f.service.mu.Lock()
	for key, s := range f.service.states {
		if s.isMissed() {
			saved.Missed[key] = s.result.cause
		}
	}
	f.service.mu.Unlock()
	return json.NewEncoder(w).Encode(saved)
}

// LoadReadiness reads the output of SaveReadiness. It must be called before the cluster is open.
func (f *Syncer) LoadReadiness(state []byte) error {
	var saved savedReadiness
	if err := json.Unmarshal(state, &saved); err != nil {
		return fmt.Errorf("cannot read why the old process gave up its traffic, so this one reports ready: %w", err)
	}
	f.cluster.InheritWithdrawal(saved.Withdrawal)
	f.service.mu.Lock()
	defer f.service.mu.Unlock()
	for key, cause := range saved.Missed {
		s := f.service.track(key)
		s.setResult(probeResult{outcome: probeUnreachable, cause: cause})
		s.missedAt = time.Now()
		s.suspectedAt = s.missedAt
	}
	return nil
}
