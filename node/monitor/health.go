package monitor

import (
	"cmp"
	"context"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/weir-lb/weir/node/admin"
	"github.com/weir-lb/weir/node/feature/certs"
	"github.com/weir-lb/weir/node/feature/servers"
	"github.com/weir-lb/weir/node/transport"
)

// Health is the health summary of the whole cluster. The CLI, the API, the dashboard and the metrics all show it.
type Health struct {
	Time     time.Time      `json:"time"`
	Healthy  bool           `json:"healthy"`  // there are no problems
	Severity admin.Severity `json:"severity"` // severity of the worst problem, or OK
	Node     string         `json:"node"`     // the node that was queried
	admin.Coverage
	Problems []admin.Problem `json:"problems"` // worst first
	// Notices lists conditions that are intentional or harmless.
	Notices []admin.Problem `json:"notices"`
}

// healthReport is one node's part of the health summary.
type healthReport struct {
	Findings []nodeProblem `json:"findings"`
	certs.FileReport
	Clock  time.Time `json:"clock,omitzero"` // the node's wall clock when it made the report
	Quorum bool      `json:"quorum,omitempty"`

	FingerprintVersion int `json:"fingerprint_version,omitempty"` // the node compares its configuration only within this version

	Version string `json:"version,omitempty"`
	Build   string `json:"build,omitempty"`
}

// healthTimeout is how long Health waits for a node's report. That node may itself spend transport.RPCTimeout querying
// another node.
const healthTimeout = 3 * transport.RPCTimeout

// Health returns the cluster's health summary. It merges what every reachable node observes, so every node returns the
// same summary.
func (svc *Service) Health(ctx context.Context) Health {
	began := time.Now()
	reports, coverage := svc.healthQuery.All(ctx, svc.env.Nodes(), admin.None{})
	escalateRaftStopped(reports)
	clusterWide := svc.observer.clockSkewProblems(began, time.Since(began), reports, coverage.Nodes)
	clusterWide = append(clusterWide, replacedNodeNotices(svc.env.AllNodes())...)
	clusterWide = append(clusterWide, tooOldProblems(reports, coverage.Nodes)...)
	clusterWide = append(clusterWide, mixedBuildNotices(reports, coverage.Nodes)...)
	for _, source := range admin.FeaturesOf[admin.NoticeSource](svc.env) {
		clusterWide = append(clusterWide, source.ReplicatedNotices()...)
	}
	return summarizeHealth(time.Now(), svc.env.SelfName(), reports, coverage, clusterWide)
}

// escalateRaftStopped makes KindRaftStopped critical if no reachable node runs Raft. Changes are then rejected, but no
// node is left to report the lost quorum.
func escalateRaftStopped(reports []healthReport) {
	var stopped []*nodeProblem
	for _, r := range reports {
		if i := slices.IndexFunc(r.Findings, func(f nodeProblem) bool { return f.Kind == KindRaftStopped }); i >= 0 {
			stopped = append(stopped, &r.Findings[i])
		}
	}
	if len(stopped) < len(reports) {
		return
	}
	for _, f := range stopped {
		f.Severity = admin.Critical
	}
}

// maxClockSkew is the clock difference that the synchronization of sticky sessions tolerates.
const maxClockSkew = 5 * time.Second

// clockSkewProblems returns a problem if two reports' clocks differ by more than maxClockSkew plus the duration of the
// query, during which each clock was read.
func (m *observer) clockSkewProblems(began time.Time, took time.Duration, reports []healthReport, nodes []string) []admin.Problem {
	var earliest, latest time.Time
	var behind, ahead string
	for i, r := range reports {
		if !r.Clock.IsZero() && (behind == "" || r.Clock.Before(earliest)) {
			earliest = r.Clock
			behind = nodes[i]
		}
		if r.Clock.After(latest) {
			latest = r.Clock
			ahead = nodes[i]
		}
	}
	m.mu.Lock()
	defer m.mu.Unlock()
	skew := latest.Sub(earliest)
	if skew <= maxClockSkew+took {
		m.clockSkewSince = time.Time{}
		return nil
	}
	m.clockSkewSince = cmp.Or(m.clockSkewSince, began)
	p := problemKinds.New(KindClockSkew, "", "clock skew", fmt.Sprintf("node %s is %v ahead of node %s", ahead, skew.Round(time.Second), behind))
	p.Since = m.clockSkewSince
	return []admin.Problem{p}
}

// summarizeHealth merges the reports that node self has got from the nodes in coverage, and the problems that belong to no node's report.
func summarizeHealth(now time.Time, self string, reports []healthReport, coverage admin.Coverage, clusterWide []admin.Problem) Health {
	var files []certs.FileReport
	for _, r := range reports {
		files = append(files, r.FileReport)
	}
	list := slices.Concat(withoutRedundantNotices(mergeFindings(reports, coverage.Nodes)), certs.OutdatedProblems(files, coverage.Nodes))
	// Do not list a draining server twice; keep its runtime override notice, which shows who drained it and how to undo that.
	list = slices.DeleteFunc(list, func(p admin.Problem) bool {
		return p.Kind == servers.KindServerDraining &&
			slices.ContainsFunc(clusterWide, func(o admin.Problem) bool { return o.ID == servers.KindRuntimeOverride+p.ID[len(p.Kind):] })
	})
	list = addMissingNodes(append(list, clusterWide...), now, self, coverage.Missing)
	slices.SortFunc(list, func(a, b admin.Problem) int {
		return cmp.Or(compareSeverity(a.Severity, b.Severity), cmp.Compare(a.ID, b.ID))
	})
	h := Health{
		Time: now.UTC().Truncate(time.Millisecond), Severity: admin.OK, Node: self, Coverage: coverage,
		Problems: []admin.Problem{}, Notices: []admin.Problem{},
	}
	for _, p := range list {
		p.Since = p.Since.UTC().Truncate(time.Millisecond)
		if p.Severity == admin.Notice {
			h.Notices = append(h.Notices, p)
		} else {
			h.Problems = append(h.Problems, p)
		}
	}
	h.Healthy = len(h.Problems) == 0
	if !h.Healthy {
		h.Severity = h.Problems[0].Severity
	}
	return h
}

// compareSeverity orders severities worst first.
func compareSeverity(a, b admin.Severity) int {
	return cmp.Compare(slices.Index(admin.Severities(), a), slices.Index(admin.Severities(), b))
}

// addMissingNodes adds a problem for each node that has sent no report and that no problem in list mentions. If node self is short of CPU
// time, that is the likelier cause, and it becomes the problem.
func addMissingNodes(list []admin.Problem, now time.Time, self string, missing []admin.MissingNode) []admin.Problem {
	ownShortage := slices.IndexFunc(list, func(p admin.Problem) bool { return p.Kind == KindShortOfCPU && p.Object == self })
	for _, m := range missing {
		switch {
		case slices.ContainsFunc(list, func(p admin.Problem) bool { return p.Component == "cluster" && p.Object == m.Node }):
		case ownShortage >= 0:
			list[ownShortage].Severity = admin.Warning
		default:
			list = append(list, missingNodeProblem(now, m))
		}
	}
	return list
}

// missingNodeProblem returns the problem for a node that has sent no health report.
func missingNodeProblem(now time.Time, m admin.MissingNode) admin.Problem {
	p := problemKinds.New(KindNodeUnreachable, m.Node, unreachableText(m.Node), "the node has not responded to the health query")
	p.Since = now
	return p
}

// mergeFindings returns each problem once, with its worst severity, its earliest start and the nodes that observe it.
func mergeFindings(reports []healthReport, nodes []string) (list []admin.Problem) {
	references := reportsWithMostCommonConfig(reports)
	merged := map[string]*nodeProblem{}
	quorum := slices.ContainsFunc(reports, func(r healthReport) bool { return r.Quorum })
	isAnyShortOfCPU := slices.ContainsFunc(reports, func(r healthReport) bool {
		return slices.ContainsFunc(r.Findings, func(f nodeProblem) bool { return f.Kind == KindShortOfCPU })
	})
	for i, r := range reports {
		for _, f := range r.Findings {
			switch {
			case f.Kind == KindPacketLoss && isAnyShortOfCPU: // its late acks look like lost ones
				continue
			case f.Kind == KindNoQuorum && quorum: // only this node lacks the leader; unless it is starting, the others report it as out of sync
				continue
			case f.Kind == KindConfigDrift && i != references[r.FingerprintVersion]:
				continue
			case f.Kind == KindNodeOutOfSync && nodeConfirmsOutOfSync(reports, nodes, &f):
				continue
			case f.Kind == KindNodeDraining && f.Object != nodes[i] && slices.Contains(nodes, f.Object):
				// Skip a secondhand report from gossip, which may lag; the draining node sent its own.
				continue
			}
			f.Nodes = []string{nodes[i]}
			if merged[f.ID] == nil {
				merged[f.ID] = &f
			} else {
				merged[f.ID].merge(&f)
			}
		}
	}
	for _, f := range merged {
		if f.Kind == KindConfigDrift {
			f.Nodes = nil
		}
		list = append(list, f.Problem)
	}
	return list
}

// merge combines f with o, another node's report of the same health problem.
func (f *nodeProblem) merge(o *nodeProblem) {
	nodes := slices.Compact(append(f.Nodes, o.Nodes...))
	since := f.Since
	requests := f.Requests + o.Requests
	errors := f.Errors + o.Errors
	if o.Since.Before(since) {
		since = o.Since
	}
	if compareSeverity(o.Severity, f.Severity) < 0 || strings.HasSuffix(f.Cause, "reported by other nodes") {
		*f = *o
	}
	f.Nodes = nodes
	f.Since = since
	f.Requests = requests
	f.Errors = errors
	if f.Kind == KindHighErrorRate {
		f.setErrorRateCause()
	}
}

// reportsWithMostCommonConfig returns, for each fingerprint version, the index of the first health report whose node has the most
// common configuration. Each node compares the other nodes' configurations with its own, so the summary takes configuration drift
// only from those reports.
func reportsWithMostCommonConfig(reports []healthReport) map[int]int {
	references := map[int]int{}
	differing := make([]int, len(reports))
	for i, r := range reports {
		for _, f := range r.Findings {
			if f.Kind == KindConfigDrift {
				differing[i]++
			}
		}
		if best, found := references[r.FingerprintVersion]; !found || differing[i] < differing[best] {
			references[r.FingerprintVersion] = i
		}
	}
	return references
}

// nodeConfirmsOutOfSync reports whether the node that f describes as out of sync lists the same cause in its own health
// report.
func nodeConfirmsOutOfSync(reports []healthReport, nodes []string, f *nodeProblem) bool {
	i := slices.Index(nodes, f.Object)
	return i >= 0 && slices.ContainsFunc(reports[i].Findings, func(own nodeProblem) bool {
		return own.Component == "node" && strings.HasSuffix(f.Cause, own.Cause)
	})
}
