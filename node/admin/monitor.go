package admin

import (
	"cmp"
	"encoding/gob"
	"io"
	"maps"
	"slices"
	"sync"
	"time"

	"github.com/weir-lb/weir/config"
	"github.com/weir-lb/weir/lb/upstream"
	"github.com/weir-lb/weir/node/cluster"
	"github.com/weir-lb/weir/node/history"
)

// monitor observes this node once a second and for each health query. It records statistics, events and the start time
// of each problem. It contacts other nodes only for a health query or while a problem exists.
type monitor struct {
	svc            *Service
	history        history.History
	problemSources []func() []Problem

	mu                  sync.Mutex
	problemTracker      problemTracker
	lastLostPacketCount uint64
	lastPacketLoss      time.Time
	clockSkewSince      time.Time // when a health query first found the current clock skew

	outOfSyncQueryMu     sync.Mutex
	lastOutOfSyncQueryAt time.Time
	outOfSyncReasons     map[string]string // why each node was out of sync at the last probe, by node ID
}

const (
	// startupGracePeriod is how long a process that has just started needs to find the other nodes. Health changes seen
	// during that time are not recorded as events.
	startupGracePeriod = 5 * time.Second
	// packetLossWindow is how long after a lost gossip ping the node reports packet loss.
	packetLossWindow = 10 * time.Second
)

// The RPC methods of the monitor, with their request and response types.
const (
	rpcHealth        = "health-report"  // takes null, returns healthReport
	rpcHistorySeries = "history-series" // takes history.Query, returns []history.Series
	rpcEvents        = "history-events" // takes EventQuery, returns []history.Event
)

func (svc *Service) registerMonitorRPCs() {
	registerQueryHandler(svc, rpcHealth, func(struct{}) healthReport { return svc.monitor.localHealthReport() })
	registerQueryHandler(svc, rpcHistorySeries, svc.localHistory)
	registerQueryHandler(svc, rpcEvents, svc.localEvents)
}

// RunMonitor records statistics and events until stop is closed. In a binary upgrade, call it only after this process
// has taken over from the old one.
func (svc *Service) RunMonitor(stop <-chan struct{}) {
	m := &svc.monitor
	for {
		select {
		case <-stop:
			return
		case <-time.After(time.Until(time.Now().Truncate(time.Second).Add(time.Second))):
		}
		m.history.Record(time.Now().Add(-time.Second/2), svc.balancer.Stats()) // back-date the sample so that it falls in the second that has just ended
		if svc.cluster.Context().Err() == nil {                                // stop observing once a new process has taken over, which cancels the cluster context
			m.checkLocalHealth(false)
		}
	}
}

// localHealthReport returns this node's part of the health summary.
func (m *monitor) localHealthReport() healthReport {
	findings, quorum := m.checkLocalHealth(true)
	return healthReport{
		Findings:           findings,
		Certificates:       m.svc.fileCertificates(),
		ConfigLoaded:       m.svc.nodeInfo().ConfigLoaded,
		Clock:              time.Now().Round(0),
		Quorum:             quorum,
		FingerprintVersion: config.FingerprintVersion,
	}
}

// queryOutOfSyncNodes returns the reason for each node that is out of sync with the cluster, by node ID. It queries the
// nodes at most twice a second, and only if force is set or such a node is already known.
func (m *monitor) queryOutOfSyncNodes(force bool) map[string]string {
	m.outOfSyncQueryMu.Lock()
	defer m.outOfSyncQueryMu.Unlock()
	if (force || len(m.outOfSyncReasons) > 0) && time.Since(m.lastOutOfSyncQueryAt) > cluster.RPCTimeout {
		m.outOfSyncReasons = m.svc.cluster.NodeProblems()
		m.lastOutOfSyncQueryAt = time.Now()
	}
	return m.outOfSyncReasons
}

// checkLocalHealth returns this node's current health problems and whether it is part of a quorum. It records events for
// what has changed since the last call.
func (m *monitor) checkLocalHealth(probe bool) (findings []nodeProblem, quorum bool) {
	svc, outOfSync := m.svc, m.queryOutOfSyncNodes(probe)
	m.mu.Lock()
	defer m.mu.Unlock()
	o := nodeHealthSnapshot{now: time.Now(), status: svc.localStatus(), members: svc.members(), upstreams: svc.upstreamHealth()}
	o.diskSpaceWarning = svc.raft().DiskSpaceWarning()
	o.taskFailures = svc.opts.Tasks.Failures()
	o.errorCounts = m.history.RecentErrors(o.now, svc.balancer.Stats())
	for i := range o.members {
		o.members[i].Problem = outOfSync[o.members[i].ID]
	}
	if lost := svc.cluster.GossipStats().TCPOnlyPings; lost != m.lastLostPacketCount {
		m.lastLostPacketCount, m.lastPacketLoss = lost, o.now
	}
	o.recentPacketLoss = o.now.Sub(m.lastPacketLoss) < packetLossWindow
	findings = o.evaluate()
	for _, source := range m.problemSources {
		for _, p := range source() {
			findings = append(findings, nodeProblem{Problem: p})
		}
	}
	for _, e := range m.problemTracker.update(&o, findings, o.now.Sub(svc.opts.Started) > startupGracePeriod) {
		svc.RecordEvent(e)
	}
	return findings, o.status.Cluster != nil && o.status.Cluster.Quorum
}

// upstreamHealth returns the state of all upstreams. It is cheap for healthy ones.
func (svc *Service) upstreamHealth() (list []upstreamHealth) {
	resolved := map[config.UpstreamKey]bool{}
	for _, q := range svc.balancer.DNSQueries() {
		resolved[q.Upstream] = true
	}
	for _, u := range svc.balancer.UpstreamConfigs() {
		key := u.Key()
		h := upstreamHealth{name: string(key), peerCount: len(svc.balancer.PeersOf(key)), unavailablePeers: svc.unavailablePeers(key)}
		if resolved[key] {
			h.unresolvedNames, h.emptyDiscoveryServices = svc.unresolvedServers(key)
		}
		if budget := svc.balancer.RetryBudget(key); budget != nil {
			if text, exhausted := budget.Status(); exhausted {
				h.retryBudgetExhaustedText = text
			}
		}
		list = append(list, h)
	}
	return list
}

// unresolvedServers returns the server lines of an upstream that have no address, and which of them use a discovery provider.
func (svc *Service) unresolvedServers(key config.UpstreamKey) (names []string, services map[string]bool) {
	services = map[string]bool{}
	hasPeers := map[upstream.ServerID]bool{}
	for _, p := range svc.balancer.PeersOf(key) {
		hasPeers[p.ServerLineID] = true
	}
	u, _ := svc.balancer.UpstreamServers(key)
	for i := range u.Servers {
		if s := &u.Servers[i]; !hasPeers[s.LineID(key)] {
			names, services[s.Name] = append(names, s.Name), !s.DNSQuery.Discovery.IsZero()
		}
	}
	return names, services
}

// nodeName returns the display name of this node.
func (svc *Service) nodeName() string {
	if conf := svc.cluster.Config(); conf != nil {
		return conf.Node
	}
	return standaloneNodeName
}

// RecordEvent adds an event that happens now on this node to the history. Its severity is "info" by default.
func (svc *Service) RecordEvent(e history.Event) {
	e.Time, e.Severity, e.Nodes = time.Now(), cmp.Or(e.Severity, "info"), []string{svc.nodeName()}
	svc.monitor.history.AddEvent(e)
}

// RecordLifecycleEvent records a start, an upgrade or a reload of this node, which failed if err is not nil. svc may be nil.
func (svc *Service) RecordLifecycleEvent(what string, err error) {
	if svc == nil {
		return
	}
	e := history.Event{Kind: history.ReloadEvent, Object: svc.nodeName(), Text: svc.nodeName() + ": " + what}
	if err != nil { // omit the error text: it may quote the configuration, which the API must not show
		e.Severity, e.Text = string(Warning), e.Text+" failed; see the error log"
	}
	svc.RecordEvent(e)
}

// savedHistory is the statistics and event history that the old process sends to the new one in an upgrade. The field
// names are part of its format (docs/internals/formats.md).
type savedHistory struct {
	History history.Snapshot
	Tracker problemTracker
}

// SaveHistory writes the statistics and event history for the new process of a binary upgrade.
func (svc *Service) SaveHistory(w io.Writer) error {
	m := &svc.monitor
	m.mu.Lock()
	saved := savedHistory{m.history.Save(), problemTracker{maps.Clone(m.problemTracker.Problems), maps.Clone(m.problemTracker.States)}}
	m.mu.Unlock()
	return gob.NewEncoder(w).Encode(&saved)
}

// LoadHistory reads the output of SaveHistory. It must be called before the cluster is open.
func (svc *Service) LoadHistory(r io.Reader) error {
	var saved savedHistory
	if err := gob.NewDecoder(r).Decode(&saved); err != nil {
		return err
	}
	svc.monitor.history.Load(&saved.History)
	svc.monitor.problemTracker = saved.Tracker
	return nil
}

// problemTracker turns successive health observations into problem start times and events. Its field names must not
// change: they are sent to the new process in a binary upgrade.
type problemTracker struct {
	Problems map[string]trackedProblem // keyed by problem ID
	States   map[string]string         // the last known leader, and the holder of each virtual IP
}

type trackedProblem struct {
	Finding  nodeProblem
	Recorded bool // the problem's start event has been recorded
}

// update sets the start time of each finding, and returns events for the problems that began or ended since the last
// call. While settled is false, just after startup, it treats no problem as ended and returns no start events for
// cluster or node problems.
func (t *problemTracker) update(o *nodeHealthSnapshot, findings []nodeProblem, settled bool) (events []history.Event) {
	settled = settled || o.status.Cluster == nil
	before := t.Problems
	t.Problems = map[string]trackedProblem{}
	for i := range findings {
		f := &findings[i]
		old, known := before[f.ID]
		if f.Since = cmp.Or(f.Since, o.now); known && old.Finding.Since.Before(f.Since) {
			f.Since = old.Finding.Since
		}
		e, isEvent := f.problemStartedEvent()
		record := isEvent && (settled || f.Component != "cluster" && f.Component != "node")
		if record && (!old.Recorded || old.Finding.Severity != f.Severity) {
			events = append(events, e)
		}
		t.Problems[f.ID] = trackedProblem{*f, record || old.Recorded}
		if before != nil {
			before[f.ID] = t.Problems[f.ID] // avoid a second event for the same problem ID; two server lines may have the same address
		}
	}
	for _, id := range slices.Sorted(maps.Keys(before)) {
		if _, lasts := t.Problems[id]; lasts || !before[id].Recorded {
			continue
		}
		if old := before[id]; !settled {
			t.Problems[id] = old
		} else if e, ok := o.problemEndedEvent(&old.Finding); ok {
			events = append(events, e)
		}
	}
	if c := o.status.Cluster; c != nil {
		events = append(events, t.clusterEvents(o, c)...)
	}
	return events
}

// problemStartedEvent returns the event that records the start of health problem f. ok is false for notices, and for
// configuration drift, which begins and ends with a reload.
func (f *nodeProblem) problemStartedEvent() (e history.Event, ok bool) {
	e = history.Event{Kind: history.ProblemEvent, Severity: string(f.Severity), Object: f.ID, State: string(f.Severity), Text: f.Description()}
	switch f.Kind {
	case KindServerFailing:
		e.Kind, e.Object, e.State = history.ServerEvent, f.Object, "failing"
		if f.Server != "" {
			e.Object += " " + f.Server
		}
	case KindNodeUnreachable:
		e.Kind, e.Object, e.State = history.NodeEvent, f.Object, "unreachable"
	case KindNodeDraining:
		e.Kind, e.Object, e.State = history.NodeEvent, f.Object, "draining"
	}
	return e, f.Severity != Notice && f.Kind != KindConfigDrift
}

// problemEndedEvent returns the event that records the end of health problem f. ok is false if a node has only gone
// from draining to unreachable, or back.
func (o *nodeHealthSnapshot) problemEndedEvent(f *nodeProblem) (e history.Event, ok bool) {
	e, _ = f.problemStartedEvent()
	e.Severity, e.State, e.Text = "", "resolved", "resolved: "+f.Text
	switch i := slices.IndexFunc(o.members, func(m Node) bool { return m.DisplayName() == f.Object || m.ID == f.Object }); {
	case f.Server != "":
		e.Text = f.Object + ": " + f.Server + " is no longer failing"
	case e.Kind != history.NodeEvent:
	case i < 0:
		e.State, e.Text = "removed", "node "+f.Object+" was removed"
	case !o.members[i].Alive || o.members[i].Draining && !o.members[i].Self:
		return e, false
	default:
		e.State, e.Text = "up", "node "+f.Object+" is up"
	}
	return e, true
}

// clusterEvents returns events for changes of the Raft leader and of the virtual IP holders. The first leader or holder
// that it sees yields an event only if that is this node.
func (t *problemTracker) clusterEvents(o *nodeHealthSnapshot, c *ClusterStatus) (events []history.Event) {
	if t.States == nil {
		t.States = map[string]string{}
	}
	set := func(kind, object, holder, text string) {
		before := t.States[kind+object]
		if t.States[kind+object] = holder; holder != before && (before != "" || holder == o.status.Node) {
			events = append(events, history.Event{Kind: kind, Object: object, State: holder, Text: text})
		}
	}
	if c.Leader != nil && c.Leader.Name != c.Leader.ID {
		set(history.LeaderEvent, c.Name, c.Leader.String(), "node "+c.Leader.String()+" is the leader")
	}
	for _, a := range c.VirtualIPs {
		if len(a.Nodes) == 1 {
			set(history.VirtualIPEvent, a.Address, a.Nodes[0].String(), "virtual IP "+a.Address+" moved to node "+a.Nodes[0].String())
		}
	}
	return events
}
