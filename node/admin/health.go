package admin

import (
	"cmp"
	"context"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/weir-lb/weir/consensus/state"
	"github.com/weir-lb/weir/node/cluster"
)

// healthReport is one node's part of the health summary.
type healthReport struct {
	Findings     []nodeProblem `json:"findings"`
	Certificates []Certificate `json:"certificates"`
	ConfigLoaded time.Time     `json:"configuration_since"`
	Clock        time.Time     `json:"clock,omitzero"` // the node's wall clock when it made the report
	Quorum       bool          `json:"quorum,omitempty"`

	FingerprintVersion int `json:"fingerprint_version,omitempty"` // the node compares its configuration only within this version
}

// healthTimeout is how long Health waits for a node's report. That node may itself spend cluster.RPCTimeout querying
// another node.
const healthTimeout = 3 * cluster.RPCTimeout

// Health returns the cluster's health summary. It merges what every reachable node observes, so every node returns the
// same summary.
func (svc *Service) Health(ctx context.Context) Health {
	ctx, cancel := context.WithTimeout(ctx, healthTimeout)
	defer cancel()
	began := time.Now()
	reports, coverage := queryAll(ctx, svc.members(), newNodeQueryFunc(svc, rpcHealth, nil, svc.monitor.localHealthReport))
	escalateRaftStopped(reports, coverage)
	skew := svc.monitor.clockSkewProblems(began, time.Since(began), reports, coverage.Nodes)
	h := summarizeHealth(time.Now(), reports, coverage, slices.Concat(skew, svc.overrideNotices(), svc.canaryReleaseNotices()))
	h.Node = svc.nodeName()
	return h
}

// escalateRaftStopped makes KindRaftStopped critical if no reachable node runs Raft. Changes are then rejected, but no
// node is left to report the lost quorum.
func escalateRaftStopped(reports []healthReport, coverage Coverage) {
	var stopped []*nodeProblem
	for _, r := range reports {
		if i := slices.IndexFunc(r.Findings, func(f nodeProblem) bool { return f.Kind == KindRaftStopped }); i >= 0 {
			stopped = append(stopped, &r.Findings[i])
		}
	}
	if len(stopped) < len(reports) || slices.ContainsFunc(coverage.Missing, func(m MissingNode) bool { return m.Reason == ReasonOlderVersion }) {
		return
	}
	for _, f := range stopped {
		f.Severity = Critical
	}
}

// maxClockSkew is the clock difference that the synchronization of sticky sessions tolerates.
const maxClockSkew = 5 * time.Second

// clockSkewProblems returns a problem if two reports' clocks differ by more than maxClockSkew plus the duration of the
// query, during which each clock was read.
func (m *monitor) clockSkewProblems(began time.Time, took time.Duration, reports []healthReport, nodes []string) []Problem {
	var earliest, latest time.Time
	var behind, ahead string
	for i, r := range reports {
		if !r.Clock.IsZero() && (behind == "" || r.Clock.Before(earliest)) {
			earliest, behind = r.Clock, nodes[i]
		}
		if r.Clock.After(latest) {
			latest, ahead = r.Clock, nodes[i]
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
	p := newProblem(KindClockSkew, "", "clock skew", fmt.Sprintf("node %s is %v ahead of node %s", ahead, skew.Round(time.Second), behind))
	p.Since = m.clockSkewSince
	return []Problem{p}
}

// HealthFromStatus derives the health summary from the status of one node, for a node whose version is too old to compute the
// summary itself.
func HealthFromStatus(now time.Time, status Status, members []Node, upstreams []Upstream) Health {
	o := nodeHealthSnapshot{now: now, status: status, members: members}
	for _, u := range upstreams {
		h := upstreamHealth{name: u.Name}
		for _, s := range u.Servers {
			if h.peerCount += len(s.Peers); len(s.Peers) == 0 {
				h.unresolvedNames = append(h.unresolvedNames, s.Server)
			}
			h.unavailablePeers = append(h.unavailablePeers, slices.DeleteFunc(slices.Clone(s.Peers), func(p Peer) bool { return p.State == "up" })...)
		}
		o.upstreams = append(o.upstreams, h)
	}
	name, _ := o.selfName()
	h := summarizeHealth(now, []healthReport{{Findings: o.evaluate()}}, Coverage{[]string{name}, []MissingNode{}}, nil)
	h.Node = name
	return h
}

// summarizeHealth merges the reports of the nodes in coverage, and the problems that belong to no node's report.
func summarizeHealth(now time.Time, reports []healthReport, coverage Coverage, clusterWide []Problem) Health {
	list := slices.Concat(mergeFindings(reports, coverage.Nodes), outdatedCertificateProblems(reports, coverage.Nodes))
	list = slices.DeleteFunc(list, func(p Problem) bool { // do not list a draining server twice; keep its runtime override notice, which shows who drained it and how to undo that
		return p.Kind == KindServerDraining && slices.ContainsFunc(clusterWide, func(o Problem) bool { return o.ID == KindRuntimeOverride+p.ID[len(p.Kind):] })
	})
	list = append(list, clusterWide...)
	for _, m := range coverage.Missing {
		if !slices.ContainsFunc(list, func(p Problem) bool { return p.Component == "cluster" && p.Object == m.Node }) {
			list = append(list, missingNodeProblem(now, m))
		}
	}
	slices.SortFunc(list, func(a, b Problem) int {
		return cmp.Or(compareSeverity(a.Severity, b.Severity), cmp.Compare(a.ID, b.ID))
	})
	h := Health{Time: now.UTC().Truncate(time.Millisecond), Severity: OK, Coverage: coverage, Problems: []Problem{}, Notices: []Problem{}}
	for _, p := range list {
		if p.Since = p.Since.UTC().Truncate(time.Millisecond); p.Severity == Notice {
			h.Notices = append(h.Notices, p)
		} else {
			h.Problems = append(h.Problems, p)
		}
	}
	if h.Healthy = len(h.Problems) == 0; !h.Healthy {
		h.Severity = h.Problems[0].Severity
	}
	return h
}

// compareSeverity orders severities worst first.
func compareSeverity(a, b Severity) int {
	return cmp.Compare(slices.Index(Severities(), a), slices.Index(Severities(), b))
}

// missingNodeProblem returns the problem for a node that sent no health report and that no other problem mentions.
func missingNodeProblem(now time.Time, m MissingNode) Problem {
	p := newProblem(KindNodeUnreachable, m.Node, unreachableText(m.Node), "the node has not responded to the health query")
	if p.Since = now; m.Reason == ReasonOlderVersion {
		p = newProblem(KindNodeOutdated, m.Node, "node "+m.Node+" runs an older version", "the health summary omits problems that only that node can detect")
		p.Severity = Notice
	}
	return p
}

// mergeFindings returns each problem once, with its worst severity, its earliest start and the nodes that observe it.
func mergeFindings(reports []healthReport, nodes []string) (list []Problem) {
	references := reportsWithMostCommonConfig(reports)
	merged := map[string]*nodeProblem{}
	quorum := slices.ContainsFunc(reports, func(r healthReport) bool { return r.Quorum })
	for i, r := range reports {
		for _, f := range r.Findings {
			switch {
			case f.Kind == KindNoQuorum && quorum: // only this node lacks the leader; unless it is starting, the others report it as out of sync
				continue
			case f.Kind == KindConfigDrift && i != references[r.FingerprintVersion], f.Kind == KindNodeOutOfSync && nodeConfirmsOutOfSync(reports, nodes, &f):
				continue
			case f.Kind == KindNodeDraining && f.Object != nodes[i] && slices.Contains(nodes, f.Object): // skip a secondhand report from gossip, which may lag; the draining node sent its own
				continue
			}
			if f.Nodes = []string{nodes[i]}; merged[f.ID] == nil {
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
	nodes, since, requests, errors := slices.Compact(append(f.Nodes, o.Nodes...)), f.Since, f.Requests+o.Requests, f.Errors+o.Errors
	if o.Since.Before(since) {
		since = o.Since
	}
	if compareSeverity(o.Severity, f.Severity) < 0 || strings.HasSuffix(f.Cause, "reported by other nodes") {
		*f = *o
	}
	if f.Nodes, f.Since, f.Requests, f.Errors = nodes, since, requests, errors; f.Kind == KindHighErrorRate {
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

// maxCertExpiryDiffAcrossNodes is how far the expiry times of a certificate may differ between nodes and be only a notice, since
// each node may have obtained its own.
const maxCertExpiryDiffAcrossNodes = time.Hour

// certsByNodeIndependentKey indexes a node's certificates by keys that are the same on other nodes, whose files may be in
// other directories. Certificates for the same names, such as an RSA and an ECDSA one, are numbered by path.
func certsByNodeIndependentKey(list []Certificate) map[string]Certificate {
	byKey, seen := map[string]Certificate{}, map[string]int{}
	for _, c := range slices.SortedFunc(slices.Values(list), func(a, b Certificate) int { return cmp.Compare(a.File, b.File) }) {
		names := strings.Join(slices.Sorted(slices.Values(c.Names)), " ")
		seen[names]++
		byKey[fmt.Sprint(names, " ", seen[names])] = c
	}
	return byKey
}

// outdatedCertificateProblems reports the nodes that serve a certificate which another node has replaced.
func outdatedCertificateProblems(reports []healthReport, nodes []string) (list []Problem) {
	type source struct {
		report int
		expiry time.Time
	}
	newest := map[string]source{}
	for i, r := range reports {
		for key, c := range certsByNodeIndependentKey(r.Certificates) {
			if c.NotAfter.After(newest[key].expiry) {
				newest[key] = source{i, c.NotAfter}
			}
		}
	}
	for i, r := range reports {
		for key, c := range certsByNodeIndependentKey(r.Certificates) {
			n := newest[key]
			if !c.NotAfter.Before(n.expiry) {
				continue
			}
			p := newProblem(KindOutdatedCertificate, c.File, fmt.Sprintf("node %s serves an older certificate in %s", nodes[i], c.label()),
				fmt.Sprintf("this certificate is valid until %s, while the one on node %s is valid until %s", formatUTC(c.NotAfter), nodes[n.report], formatUTC(n.expiry)), nodes[i])
			if p.Since = reports[n.report].ConfigLoaded; n.expiry.Sub(c.NotAfter) < maxCertExpiryDiffAcrossNodes {
				p.Severity = Notice
			}
			list = append(list, p)
		}
	}
	return list
}

// maxOverridesListed limits how many runtime server changes the health summary lists: automation may have added
// thousands of servers.
const maxOverridesListed = 50

// overrideNotices returns a health notice for each runtime change that overrides the configuration.
func (svc *Service) overrideNotices() (list []Problem) {
	overrides := slices.DeleteFunc(svc.Overrides(), func(o Override) bool { return o.Inactive })
	if len(overrides) == 0 {
		return nil
	}
	changes, last := svc.raft().History(), map[string]*state.HistoryEntry{}
	for i := range changes {
		for _, s := range changes[i].Servers {
			last[FormatServerID(s.ID)] = &changes[i]
		}
	}
	for _, o := range overrides[:min(len(overrides), maxOverridesListed)] {
		p := newProblem(KindRuntimeOverride, o.Upstream, o.String(), "changed at runtime", o.Server)
		if c := last[o.ID]; c != nil {
			p.Since, p.Cause = time.UnixMilli(c.At), strings.TrimSuffix("changed by "+c.Actor+": "+c.Reason, ": ")
		}
		list = append(list, p)
	}
	if more := len(overrides) - len(list); more > 0 {
		list = append(list, newProblem(KindRuntimeOverride, "", fmt.Sprint(more, " more servers have runtime changes"), `"weir upstream list" shows all`))
	}
	return list
}
