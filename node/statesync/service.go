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
	"github.com/weir-lb/weir/node/cluster"
	"github.com/weir-lb/weir/node/failover/reach"
	"github.com/weir-lb/weir/node/failover/readiness"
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
	tracker *reach.Tracker
	done    <-chan struct{} // ends the running monitorService
	wakeup  chan struct{}   // see CheckServiceNow
	fullAt  time.Time       // used only by checkService
}

// Reach returns the tracker of the upstreams that this node reaches.
func (f *Syncer) Reach() *reach.Tracker { return f.service.tracker }

// CheckServiceNow wakes monitorService, because this node has entered service, or another has changed its state or its probe results.
// f may be nil.
func (f *Syncer) CheckServiceNow() {
	if f != nil {
		notify(f.service.wakeup)
	}
}

// startServiceMonitor starts monitorService once for each time that the cluster is opened, so that reloads interrupt no probe.
func (f *Syncer) startServiceMonitor() {
	if ctx := f.cluster.Context(); f.service.done != ctx.Done() {
		f.service.done = ctx.Done()
		f.service.tracker.Start()
		f.cluster.Go("upstream reachability", func() { f.monitorService(ctx) })
	}
}

// monitorService reports this node's faults until ctx is done.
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
	service, isProbing := f.service.tracker.Update(ctx)
	if !f.isClustered() {
		return isProbing
	}
	service.CannotAccept = f.AcceptProblem()
	if f.Balancer.OpenClientConns() >= minOverloadConns && (service.CannotAccept != "" || listen.LowOnDescriptors()) {
		f.service.fullAt = time.Now()
	}
	service.IsFull = time.Since(f.service.fullAt) < fullRetention
	f.cluster.Readiness().Update(func(facts *readiness.Facts) { facts.Service = service })
	return isProbing
}

// AcceptProblem returns the lasting error that keeps this node from accepting or opening connections, or "".
func (f *Syncer) AcceptProblem() string {
	if err := f.Balancer.AcceptFailure(); err != nil {
		return err.Error()
	}
	return f.service.tracker.ResourceProblem()
}

// UnreachableUpstreams calls reach.Tracker.Unreachable.
func (f *Syncer) UnreachableUpstreams() map[config.UpstreamKey]string {
	return f.service.tracker.Unreachable()
}

// DisregardedUpstreams returns, with the cause, the upstreams that only other nodes reach, and that are hardly used.
func (f *Syncer) DisregardedUpstreams() map[config.UpstreamKey]string {
	return f.service.tracker.Disregarded()
}

// readinessOf returns a state as the balancer names it.
func readinessOf(s readiness.State) lb.Readiness {
	return [...]lb.Readiness{
		readiness.Starting:        lb.Starting,
		readiness.Ready:           lb.Ready,
		readiness.Rejected:        lb.RefusedByCluster,
		readiness.Draining:        lb.Draining,
		readiness.OutOfSync:       lb.OutOfSync,
		readiness.NoClientLink:    lb.NoClientLink,
		readiness.CannotAccept:    lb.CannotAccept,
		readiness.MissesUpstream:  lb.MissesUpstream,
		readiness.Flapping:        lb.Flapping,
		readiness.Witness:         lb.Starting, // it has no "ready" location
		readiness.FailsLocalCheck: lb.FailsLocalCheck,
	}[s]
}

// savedReadiness is what the old process of an upgrade sends to the new one.
type savedReadiness struct {
	Withdrawal cluster.Withdrawal `json:"withdrawal"`
	reach.Handover
}

// SaveReadiness writes this node's failures and the use of its upstreams, for the new process of an upgrade.
func (f *Syncer) SaveReadiness(w io.Writer) error {
	if !f.isClustered() {
		return nil
	}
	return json.NewEncoder(w).Encode(savedReadiness{Withdrawal: f.cluster.Withdrawal(), Handover: f.service.tracker.Save()})
}

// LoadReadiness reads the output of SaveReadiness. It must be called before the cluster is open.
func (f *Syncer) LoadReadiness(state []byte) error {
	var saved savedReadiness
	if err := json.Unmarshal(state, &saved); err != nil {
		return fmt.Errorf("cannot read why the old process gave up its traffic, so this one reports ready: %w", err)
	}
	f.cluster.InheritWithdrawal(saved.Withdrawal)
	f.service.tracker.Load(saved.Handover)
	return nil
}
