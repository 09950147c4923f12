package monitor

import (
	"cmp"
	"context"
	"maps"
	"slices"
	"sync"
	"time"

	"github.com/weir-lb/weir/config"
	"github.com/weir-lb/weir/internal/task"
	"github.com/weir-lb/weir/node/admin"
	"github.com/weir-lb/weir/node/history"
	"github.com/weir-lb/weir/node/internal/buildinfo"
	"github.com/weir-lb/weir/node/transport"
)

// observer observes this node once a second and for each health query. It records statistics, events and the start time
// of each problem. It contacts other nodes only for a health query or while a problem exists.
type observer struct {
	svc *Service

	recordedGeneration uint64 // the configuration at the last record; used only by run
	pauses             pauseDetector

	mu                  sync.Mutex
	problemTracker      problemTracker
	logged              problemLog
	withheldSince       map[string]time.Time // by ID, the problems that have yet to last for their MinDuration
	lastLostPacketCount uint64
	lastPacketLoss      time.Time
	clockSkewSince      time.Time // when a health query first found the current clock skew

	outOfSyncQueryMu     task.SlowMutex
	lastOutOfSyncQueryAt time.Time
	outOfSyncReasons     map[string]string // why each node was out of sync at the last probe, by node ID
}

const (
	// startupGracePeriod is how long a process that has just started needs to find the other nodes. Health changes seen
	// during that time are not recorded as events.
	startupGracePeriod = 5 * time.Second
	// startupGracePerNode lengthens that period in a large cluster.
	startupGracePerNode = 600 * time.Millisecond
	// The observer checks the health one second less often for each nodesPerObservedSecond nodes, because the check examines all nodes.
	nodesPerObservedSecond = 32
	// probeIntervalPerNode, times the size of the cluster, is how long a node reuses the probes of its neighbors.
	probeIntervalPerNode = 50 * time.Millisecond
	// packetLossWindow is how long after a lost gossip ping the node reports packet loss.
	packetLossWindow = 10 * time.Second
)

// run records statistics and events until ctx is done.
func (m *observer) run(ctx context.Context) {
	env := m.svc.env
	m.svc.balancer.OnDiscoveryChange(m.svc.recordDiscoveryChange)
	for m.pauses.awaitNextSecond(ctx) {
		// The sample belongs to the second that has just ended. A node that restarts may have recorded its first second before,
		// and an archive accepts each second only once, so those requests count in the next one.
		second := time.Now().Truncate(time.Second).Add(-time.Second)
		if second.Unix() != env.Started.Unix() || m.svc.history.Recorded().Start != 0 {
			m.record(second.Add(time.Second / 2))
		}
		// Stop observing once a new process has taken over, which cancels the cluster context.
		if m.svc.cluster.Context().Err() == nil && second.Unix()%int64(1+m.svc.cluster.NumAliveNodes()/nodesPerObservedSecond) == 0 {
			m.checkLocalHealth(false)
		}
	}
	m.record(time.Now())
}

// record adds the requests since the previous call to the second that contains at.
func (m *observer) record(at time.Time) {
	if generation := m.svc.balancer.ProcessStats().Generation; generation != m.recordedGeneration {
		m.svc.history.ForgetRemovedSeries(m.svc.balancer.HasSeries)
		m.recordedGeneration = generation
	}
	m.svc.history.Record(at, m.svc.balancer)
	m.svc.recordServerErrors(at)
	m.svc.archiver.update()
}

// localHealthReport returns this node's part of the health summary.
func (m *observer) localHealthReport(admin.None) healthReport {
	report := healthReport{FingerprintVersion: config.FingerprintVersion, Version: m.svc.env.Version, Build: buildinfo.ID()}
	report.Findings, report.Quorum = m.checkLocalHealth(true)
	report.Findings = limitFindingsAboutOthers(report.Findings, m.svc.env.SelfName())
	report.Certificates = m.svc.opts.Certs.FileCertificates()
	report.ConfigLoaded = m.svc.opts.Members.LocalInfo().ConfigLoaded
	report.Clock = time.Now().Round(0)
	return report
}

// limitFindingsAboutOthers keeps, of each kind that all nodes see in gossip, the findings about the next few nodes in the order of names.
// The summary still has all, and the reports of a troubled cluster do not grow with the square of its size.
func limitFindingsAboutOthers(findings []nodeProblem, self string) []nodeProblem {
	for _, kind := range []string{KindNodeUnreachable, KindNodeImpaired, KindNodeDraining} {
		var names []string
		isAboutOther := func(f nodeProblem) bool { return f.Kind == kind && f.Object != self }
		for _, f := range findings {
			if isAboutOther(f) {
				names = append(names, f.Object)
			}
		}
		if len(names) <= transport.MaxFullMeshPeers {
			continue
		}
		slices.SortFunc(names, func(a, b string) int { return transport.CompareAfter(self, a, b) })
		kept := names[:transport.MaxFullMeshPeers]
		findings = slices.DeleteFunc(findings, func(f nodeProblem) bool { return isAboutOther(f) && !slices.Contains(kept, f.Object) })
	}
	return findings
}

// queryOutOfSyncNodes returns the reason for each neighbor that is out of sync with the cluster, by node ID. It queries
// them only if force is set or such a node is already known, and at most twice a second; in a large cluster, less often.
func (m *observer) queryOutOfSyncNodes(force bool) map[string]string {
	m.outOfSyncQueryMu.Lock()
	defer m.outOfSyncQueryMu.Unlock()
	interval := max(transport.RPCTimeout, probeIntervalPerNode*time.Duration(m.svc.cluster.NumAliveNodes()))
	if (force || len(m.outOfSyncReasons) > 0) && time.Since(m.lastOutOfSyncQueryAt) > interval {
		m.outOfSyncReasons = m.svc.cluster.NodeProblems(m.svc.cluster.Neighbors())
		m.lastOutOfSyncQueryAt = time.Now()
	}
	return m.outOfSyncReasons
}

// checkLocalHealth returns this node's current health problems and whether it is part of a quorum. It records events for
// what has changed since the last call.
func (m *observer) checkLocalHealth(probe bool) (findings []nodeProblem, quorum bool) {
	svc := m.svc
	outOfSync := m.queryOutOfSyncNodes(probe)
	var messages []string
	defer func() { svc.logHealth(messages) }() // without the lock, because the log may be on a hung disk
	m.mu.Lock()
	defer m.mu.Unlock()
	o := nodeHealthSnapshot{now: time.Now(), status: svc.LocalStatus(), members: svc.env.Nodes()}
	o.criticalLocalities = svc.cluster.CriticalLocalities()
	o.diskSpaceWarning = svc.cluster.Raft().DiskSpaceWarning()
	o.epochMismatch = svc.cluster.Raft().EpochMismatch()
	o.hasLostRaftLog = svc.cluster.Raft().HasLostOnlyLogWithin(24 * time.Hour) // the notice ends after a day, or with a restart
	o.lacksVersion = svc.syncer.AwaitsFirstVersion()
	o.isIsolated = svc.cluster.IsIsolated()
	o.isShortOfCPU = svc.cluster.IsShortOfCPU()
	o.taskFailures = svc.env.Tasks.Failures()
	o.errorCounts = svc.history.RecentErrors(o.now, svc.balancer)
	for i := range o.members {
		o.members[i].Problem = outOfSync[o.members[i].ID]
	}
	if lost := svc.cluster.GossipStats().TCPOnlyPings; lost != m.lastLostPacketCount {
		m.lastLostPacketCount = lost
		m.lastPacketLoss = o.now
	}
	o.recentPacketLoss = o.now.Sub(m.lastPacketLoss) < packetLossWindow
	for _, feature := range svc.env.Features {
		o.featureProblems = append(o.featureProblems, feature.Problems()...)
	}
	o.featureProblems = append(o.featureProblems, svc.upstreams.check(o.now)...)
	o.featureProblems = append(o.featureProblems, svc.stalls.check(o.now)...)
	o.evaluate()
	grace := max(startupGracePeriod, startupGracePerNode*time.Duration(len(o.members)))
	isSettled := o.now.Sub(svc.env.Started) > grace && !svc.cluster.IsAdmittingCrowd()
	if isSettled { // a node that starts is not healthy before it has a leader and its addresses have holders
		m.withholdBriefProblems(&o)
	}
	messages = m.recordChanges(&o, isSettled || o.status.Cluster == nil)
	return o.findings, o.status.Cluster != nil && o.status.Cluster.Quorum
}

// withholdBriefProblems removes the new findings that have not lasted for their MinDuration.
func (m *observer) withholdBriefProblems(o *nodeHealthSnapshot) {
	withheld := map[string]time.Time{}
	var lasting []nodeProblem
	for _, f := range o.findings {
		_, isReported := m.problemTracker.Problems[f.ID]
		since := cmp.Or(m.withheldSince[f.ID], o.now)
		if !isReported && o.now.Sub(since) < f.MinDuration {
			withheld[f.ID] = since
			continue
		}
		f.Since = cmp.Or(f.Since, since)
		lasting = append(lasting, f)
	}
	m.withheldSince = withheld
	o.findings = lasting
}

// recordChanges records events for what has changed since the last snapshot, and returns the messages for the error log.
func (m *observer) recordChanges(o *nodeHealthSnapshot, isSettled bool) (messages []string) {
	holders := maps.Clone(m.problemTracker.States)
	for _, e := range m.problemTracker.update(o, o.findings, isSettled) {
		m.svc.RecordEvent(e)
		previous := holders[e.Kind+e.Object]
		if previous != "" && isSettled {
			messages = append(messages, "cluster change: "+e.Text+", in place of node "+previous)
		}
		if e.Kind != history.VirtualIPEvent || previous != o.status.Node {
			continue
		}
		if cause, ok := m.pauses.explainMove(o, e.Object); ok {
			m.svc.RecordEvent(cause)
			messages = append(messages, "cluster change: "+cause.Text)
		}
	}
	var problems []admin.Problem
	for _, f := range o.findings {
		problems = append(problems, f.Problem)
	}
	return append(m.logged.update(o.now, problems, isSettled), messages...)
}

// RecordLifecycleEvent records a start, an upgrade or a reload of this node, which failed if err is not nil.
func (svc *Service) RecordLifecycleEvent(what string, err error) {
	e := history.Event{Kind: history.ReloadEvent, Object: svc.env.SelfName(), Text: svc.env.SelfName() + ": " + what}
	if err != nil { // omit the error text: it may quote the configuration, which the API must not show
		e.Severity = string(admin.Warning)
		e.Text = e.Text + " failed; see the error log"
	}
	svc.RecordEvent(e)
}
