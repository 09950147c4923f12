package failover

import (
	"context"
	"time"

	"github.com/weir-lb/weir/config"
	"github.com/weir-lb/weir/internal/tick"
	"github.com/weir-lb/weir/lb/listen"
	"github.com/weir-lb/weir/node/failover/reach"
	"github.com/weir-lb/weir/node/failover/readiness"
)

// This file finds the faults that keep this node from serving clients: upstreams that it does not reach, and a lack of resources.

const (
	// Intervals at which a node checks how well it serves, without and with upstreams to probe.
	idleServiceInterval    = time.Second
	probingServiceInterval = 250 * time.Millisecond
	// minOverloadConns is the number of client connections below which they cannot be why a node is out of descriptors.
	minOverloadConns = 10
	// fullRetention is how long a node counts as full after its clients have left, so that they are not passed back and forth.
	fullRetention = time.Minute
)

// Reach returns the tracker of the upstreams that this node reaches.
func (s *Service) Reach() *reach.Tracker { return s.reach }

// StartProbing starts monitorService once for each time that the cluster is opened, so that reloads interrupt no probe. It is called
// when a configuration has been activated.
func (s *Service) StartProbing() {
	if ctx := s.cluster.Context(); s.probingDone != ctx.Done() {
		s.probingDone = ctx.Done()
		s.reach.Start()
		s.cluster.Go("upstream reachability", func() { s.monitorService(ctx) })
	}
}

// monitorService reports this node's faults until ctx is done.
func (s *Service) monitorService(ctx context.Context) {
	for {
		interval := idleServiceInterval
		if s.checkService(ctx) {
			interval = probingServiceInterval
		}
		select {
		case <-ctx.Done():
			return
		case <-s.reachChanged:
		case <-tick.Next(interval):
		}
	}
}

func (s *Service) checkService(ctx context.Context) (isProbing bool) {
	service, isProbing := s.reach.Update(ctx)
	if s.cluster.Config() == nil {
		return isProbing
	}
	service.CannotAccept = s.AcceptProblem()
	if s.balancer.OpenClientConns() >= minOverloadConns && (service.CannotAccept != "" || listen.LowOnDescriptors()) {
		s.fullAt = time.Now()
	}
	service.IsFull = time.Since(s.fullAt) < fullRetention
	s.readiness.Update(func(facts *readiness.Facts) { facts.Service = service })
	return isProbing
}

// AcceptProblem returns the lasting error that keeps this node from accepting or opening connections, or "".
func (s *Service) AcceptProblem() string {
	if err := s.balancer.AcceptFailure(); err != nil {
		return err.Error()
	}
	return s.reach.ResourceProblem()
}

// UnreachableUpstreams calls reach.Tracker.Unreachable.
func (s *Service) UnreachableUpstreams() map[config.UpstreamKey]string { return s.reach.Unreachable() }

// DisregardedUpstreams returns, with the cause, the upstreams that only other nodes reach, and that are hardly used.
func (s *Service) DisregardedUpstreams() map[config.UpstreamKey]string { return s.reach.Disregarded() }
