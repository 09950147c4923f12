package health

import (
	"fmt"
	"math/rand/v2"
	"time"

	"github.com/weir-lb/weir/lb/errorlog"
	"github.com/weir-lb/weir/lb/upstream"
)

// healthUpdates collects health changes to be applied together.
type healthUpdates map[*upstream.Upstream][]upstream.HealthUpdate

// add records the peer's current health status.
func (j *healthUpdates) add(s *checkedPeer) {
	if *j == nil {
		*j = healthUpdates{}
	}
	(*j)[s.group.upstream] = append((*j)[s.group.upstream], upstream.HealthUpdate{Peer: s.id, Health: s.health})
}

// apply passes the updates to their upstreams.
func (j healthUpdates) apply() {
	for upstream, list := range j {
		upstream.SetHealth(list...)
	}
}

// probe runs one probe and handles its result.
func (c *Checker) probe(t *probeTask, check *Check) {
	defer c.wg.Done()
	began := time.Now()
	f := check.Prober.Probe(c.ctx, t.endpoint)
	f.Latency = time.Since(began)
	c.handleResult(t, f)
}

// handleResult records a probe result and schedules the next probe. Any health change is applied before it returns.
func (c *Checker) handleResult(t *probeTask, f Result) {
	c.mu.Lock()
	defer c.mu.Unlock()
	t.busy = false
	s := t.peer
	if t.canceled || !s.isProbing() {
		c.idleTask(t)
		return
	}
	now := time.Now()
	c.recordResult(t, f, now)
	if t.passedSinceDisabled = f.Passed() && !t.repeat; s.passesAll() {
		c.reinstate(s)
	}
	if s.extra && !s.assigned && s.confirmsCluster(f) {
		c.stopProbing(s)
	} else {
		c.schedule(t, c.nextProbeTime(t, now, rand.N(t.check.Jitter+1)))
		if s.local != s.report.Status && s.local != StatusUnknown || t.reportRequested && f.Passed() {
			c.publish(s, s.local, f)
		}
	}
	t.reportRequested = t.reportRequested && t.repeat
	if c.updateHealth(s) {
		var change healthUpdates
		change.add(s)
		change.apply()
		c.logProbeChange(t, f)
	}
}

// confirmsCluster reports whether this node's checks agree with the cluster's status for the peer.
func (s *checkedPeer) confirmsCluster(f Result) bool {
	if s.cluster == StatusDown {
		return !f.Passed()
	}
	return s.local == StatusUp && !s.isDisabled()
}

// recordResult adds a probe result to the task's tally and counters.
func (c *Checker) recordResult(t *probeTask, f Result, now time.Time) {
	s, before := t.peer, t.tally.status
	t.tally.add(f.Passed(), t.check.Fails, t.check.Passes)
	t.counts.add(f, before, t.tally.status)
	if f.Passed() {
		s.passedAt = now
	} else {
		s.lastFailure = t.describeFailure(f)
	}
	s.setLocal(statusOf(s.targets))
	switch {
	case !t.tally.isChanging():
		t.urgent = false
	case !f.Passed() && !c.nodes.isStandalone():
		t.urgent = true
	}
}

// setLocal records the result of this node's checks.
func (s *checkedPeer) setLocal(status Status) {
	if s.local != status {
		s.local, s.localSince = status, time.Now()
	}
	if status == StatusDown && s.cluster == StatusDown {
		s.confirmedDown = true
	}
}

// publish sends this node's report on a peer to the other nodes.
func (c *Checker) publish(s *checkedPeer, status Status, f Result) {
	if s.group.isLocal() && !c.nodes.isStandalone() {
		return
	}
	c.seq++
	s.report = Report{Peer: s.id, Boot: c.boot, Seq: c.seq, Status: status, Reason: f.Reason, Since: time.Now(), Latency: f.Latency}
	if c.o.Report != nil {
		c.o.Report(s.report)
	}
}

// retract withdraws this node's report on a peer.
func (c *Checker) retract(s *checkedPeer) {
	if s.report.Status != StatusUnknown {
		c.publish(s, StatusUnknown, Result{})
	}
}

// updateHealth recomputes a peer's health status and reports whether it changed.
func (c *Checker) updateHealth(s *checkedPeer) bool {
	now := time.Now()
	e := c.evidence(s, now)
	cluster := e.ClusterStatus()
	if cluster != s.cluster {
		before := s.cluster
		s.cluster, s.clusterSince, s.confirmedDown = cluster, now, cluster == StatusDown && s.local == StatusDown
		c.updateDamping(s, before, now)
		e.LocalOverride = false
		switch {
		case cluster == StatusDown && s.local != StatusDown:
			c.verify(s, now)
		case cluster != StatusDown && s.local != StatusDown && s.extra && !s.assigned:
			c.stopProbing(s)
			e.Local = s.local
		}
	}
	health := e.LocalHealth(cluster)
	s.reason = c.reasonOf(s, now, health)
	if health == s.health {
		return false
	}
	if s.health == upstream.HealthUnhealthy && health == upstream.HealthUsable {
		c.reinstate(s)
	}
	s.health, s.since = health, now
	return true
}

// logProbeChange logs a health change caused by a local probe.
func (c *Checker) logProbeChange(t *probeTask, f Result) {
	s := t.peer
	if !f.Passed() != (s.health == upstream.HealthUnhealthy) { // other nodes' reports decided it
		c.logClusterChange(s)
		return
	}
	level, state, suffix := errorlog.Notice, "healthy", ""
	if s.health == upstream.HealthUnhealthy {
		level, state, suffix = errorlog.Error, "unhealthy ("+f.describe()+")", t.logSuffix()
	}
	c.o.Log.Log(level, 0, fmt.Sprintf("peer is %s, health check %q of peer %s in upstream %q%s", state, t.check.Name, s.id.Addr, s.id.Upstream, suffix))
}

// logSuffix returns the check's description after a comma, or "" if it has none.
func (t *probeTask) logSuffix() string {
	if t.check.Description == "" {
		return ""
	}
	return ", " + t.check.Description
}

func (t *probeTask) describeFailure(f Result) string { return f.describe() + t.logSuffix() }

// logClusterChange logs a health change caused by other nodes' reports.
func (c *Checker) logClusterChange(s *checkedPeer) {
	level, state := errorlog.Notice, "healthy"
	switch s.health {
	case upstream.HealthUnhealthy:
		level, state = errorlog.Error, "unhealthy ("+s.reason.String()+")"
	case upstream.HealthChecking:
		state = "unknown"
	}
	c.o.Log.Log(level, 0, fmt.Sprintf("peer is %s, reports of other nodes on peer %s in upstream %q", state, s.id.Addr, s.id.Upstream))
}
