package monitor

import (
	"cmp"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/weir-lb/weir/internal/task"
	"github.com/weir-lb/weir/lb/stats"
	"github.com/weir-lb/weir/node/admin"
	"github.com/weir-lb/weir/node/capability"
	"github.com/weir-lb/weir/node/feature/servers"
	"github.com/weir-lb/weir/node/history"
)

// nodeHealthSnapshot is what one node knows at one time. The rules in this file derive its problems.
type nodeHealthSnapshot struct {
	now              time.Time
	status           Status
	members          []admin.Node // the cluster's nodes, with Node.Problem set for those that are out of sync
	featureProblems  []admin.Problem
	errorCounts      []history.ErrorCount
	recentPacketLoss bool
	isIsolated       bool
	isShortOfCPU     bool
	diskSpaceWarning string
	epochMismatch    string
	hasLostRaftLog   bool
	lacksVersion     bool // see statesync.Syncer.AwaitsFirstVersion
	taskFailures     []task.Failure

	criticalLocalities []string

	findings []nodeProblem
}

// nodeProblem is a health problem as one node sees it. Its field names must not change: they are sent to the new
// process in a binary upgrade.
type nodeProblem struct {
	admin.Problem
	Server string `json:"server,omitempty"` // server address; set only for KindServerFailing
	// Requests, Errors and Location are set only for a KindHighErrorRate problem. Location names the location block
	// with the most errors.
	Requests uint64 `json:"requests,omitempty"`
	Errors   uint64 `json:"errors,omitempty"`
	Location string `json:"location,omitempty"`
}

// addFinding records a health problem and returns a pointer to it, which is valid until the next call.
func (o *nodeHealthSnapshot) addFinding(kind, object, text, cause string, parts ...string) *nodeProblem {
	o.findings = append(o.findings, nodeProblem{Problem: problemKinds.New(kind, object, text, cause, parts...)})
	return &o.findings[len(o.findings)-1]
}

// evaluate returns the health problems and notices found in snapshot o. It sets a problem's Since only if the snapshot
// records when it began.
func (o *nodeHealthSnapshot) evaluate() []nodeProblem {
	o.checkErrorRates()
	o.checkNode()
	o.checkTasks()
	if o.status.Cluster != nil {
		o.checkCluster(o.status.Cluster)
		o.checkLocalities()
	}
	for _, p := range o.featureProblems {
		o.findings = append(o.findings, nodeProblem{Problem: p, Server: servers.FailingServer(&p)})
	}
	return o.findings
}

// Percentages of 5xx responses at which a virtual server is reported as a warning or as critical.
const warningErrorPercent, criticalErrorPercent = 5, 50

// minErrorsToReportLocation is the number of errors at which a mostly failing location is reported even if its virtual server
// is below warningErrorPercent.
const minErrorsToReportLocation = 5

func (o *nodeHealthSnapshot) checkErrorRates() {
	worst := map[string]history.ErrorCount{} // the location with the most errors, by virtual server name
	for _, e := range o.errorCounts {
		if e.Key.Kind == stats.Location && e.Errors > worst[e.Key.Name].Errors {
			worst[e.Key.Name] = e
		}
	}
	for _, e := range o.errorCounts {
		if e.Key.Kind != stats.Server {
			continue
		}
		location := history.ErrorCount{}
		what := "stream sessions fail"
		if e.Key.Protocol == "http" {
			location = worst[e.Key.Name]
			what = "requests fail with 5xx"
		}
		if 2*e.GRPCErrors > e.Errors {
			what = "requests fail with a gRPC error"
		}
		locationFails := location.Errors >= minErrorsToReportLocation && 100*location.Errors >= criticalErrorPercent*location.Requests
		if 100*e.Errors < warningErrorPercent*e.Requests && !locationFails {
			continue
		}
		f := o.addFinding(KindHighErrorRate, e.Key.Name, e.Key.Name+": "+what, "", e.Key.Protocol)
		if 100*e.Errors >= criticalErrorPercent*e.Requests {
			f.Severity = admin.Critical
		}
		f.Requests = e.Requests
		f.Errors = e.Errors
		if locationFails || 2*location.Errors > e.Errors {
			f.Location = location.Key.Location
		}
		f.setErrorRateCause()
	}
}

// setErrorRateCause sets the cause of a KindHighErrorRate finding from its counts.
func (f *nodeProblem) setErrorRateCause() {
	f.Cause = fmt.Sprintf("%d of the last %d requests failed", f.Errors, f.Requests)
	if f.Location != "" && f.Location != stats.NoLocation {
		f.Cause += ", most in location " + f.Location
	}
}

// selfName returns this node's name, and how messages refer to it: "node NAME", or "this node" if it is standalone.
func (o *nodeHealthSnapshot) selfName() (name, subject string) {
	if o.status.Node == "" {
		return admin.StandaloneNodeName, "this node"
	}
	return o.status.Node, "node " + o.status.Node
}

const nodeDrainingCause = "an operator has drained it, or it is shutting down"

func (o *nodeHealthSnapshot) checkNode() {
	name, subject := o.selfName()
	if why := o.status.PortsClosed; why != "" {
		o.addFinding(KindClientPortsClosed, name, subject+" is not accepting connections", why)
	}
	if o.status.Draining {
		o.addFinding(KindNodeDraining, name, subject+" is draining", nodeDrainingCause)
	}
	if why := o.status.RaftStopped; why != "" {
		o.addFinding(KindRaftStopped, name, "Raft is stopped on "+subject, why)
	}
	if o.diskSpaceWarning != "" {
		o.addFinding(KindLowDiskSpace, name, subject+" is low on disk space", o.diskSpaceWarning)
	}
	if o.hasLostRaftLog {
		o.addFinding(kindRaftLogLost, name, subject+" may have lost recent changes", "its Raft log was corrupt")
	}
	if o.isShortOfCPU {
		o.addFinding(KindShortOfCPU, name, subject+" is short of CPU time", "its timers keep running late")
	}
	if o.recentPacketLoss {
		o.addFinding(KindPacketLoss, "", "UDP packets between nodes are lost", "gossip pings succeed only over TCP")
	}
}

func (o *nodeHealthSnapshot) checkTasks() {
	name, subject := o.selfName()
	for _, failure := range o.taskFailures {
		text := fmt.Sprintf("background task %q has crashed on %s", failure.Task, subject)
		cause := "it panicked at " + admin.FormatUTC(failure.Last)
		if failure.Panics > 1 {
			cause = fmt.Sprintf("it panicked %d times, last at %s", failure.Panics, admin.FormatUTC(failure.Last))
		}
		o.addFinding(KindTaskPanic, name, text, cause, failure.Task).Since = failure.First
	}
}

func (o *nodeHealthSnapshot) isLoneWitness() bool {
	return o.status.Witness && !slices.ContainsFunc(o.members, func(m admin.Node) bool { return m.Alive && !m.Witness })
}

// electionTime is how long a transfer of leadership, or the rejoining after a recovery, may take before it is a problem.
const electionTime = 3 * time.Second

func (o *nodeHealthSnapshot) checkCluster(c *ClusterStatus) {
	if o.epochMismatch != "" {
		o.addFinding(kindEpochMismatch, "", "nodes serve different states after a recovery", o.epochMismatch).MinDuration = electionTime
	}
	if c.WaitingFor != "" {
		text, cause, _ := strings.Cut(c.WaitingFor, ": ")
		o.addFinding(KindClusterNotFormed, "", text, cause)
	} else if !c.Quorum && o.status.RaftStopped == "" {
		cause := "no leader is elected"
		minDuration := electionTime
		if o.isIsolated { // no election can help
			minDuration = 0
		}
		if c.Voters > 0 && 2*len(c.Unreachable) >= c.Voters {
			cause = fmt.Sprintf("%d of %d voters are unreachable", len(c.Unreachable), c.Voters)
			minDuration = 0
		}
		if impaired := admin.DescribeVotersWithoutStorage(o.members); impaired != "" {
			cause += "; " + impaired
		}
		f := o.addFinding(KindNoQuorum, "", "no quorum: traffic is still served, but changes are rejected", cause)
		f.MinDuration = minDuration
		f.Action = cmp.Or(c.RecoveryAdvice, f.Action)
		if o.isLoneWitness() {
			f.Text = "no quorum: the witness reaches no node that serves clients, so the site may be down"
		}
	}
	for _, m := range o.members {
		name := m.String()
		switch {
		case m.Stopped:
			o.addFinding(KindNodeUnreachable, name, unreachableText(name), "the node was shut down").Since = m.Since
		case !m.Alive:
			o.addFinding(KindNodeUnreachable, name, unreachableText(name), "it does not respond to gossip pings").Since = m.Since
		case m.Problem != "":
			o.addFinding(KindNodeOutOfSync, name, fmt.Sprintf("out of sync: node %s", name), m.Problem)
		}
		if m.IsImpaired() && !m.Draining {
			reason := cmp.Or(m.NotReadyReason, m.Capabilities.Lacks(capability.Current))
			f := o.addFinding(KindNodeImpaired, name, "node "+name+" takes no traffic", "it "+reason)
			if reason == capability.FailsLocalCheck.Reason() {
				f.Action = "repair what the local check tests; the node takes traffic again once the check passes"
			}
		}
		if m.Alive && m.Draining && !m.Self {
			o.addFinding(KindNodeDraining, name, "node "+name+" is draining", nodeDrainingCause)
		}
	}
	for _, voter := range c.Unreachable { // also report voters missing from o.members, as after a restart while there is no leader
		if !slices.ContainsFunc(o.members, func(m admin.Node) bool { return m.ID == voter.ID }) {
			o.addFinding(KindNodeUnreachable, voter.String(), unreachableText(voter.String()), "that node has not been seen since this node started")
		}
	}
	for _, text := range c.ConfigDiffs {
		name, diff, _ := strings.Cut(text, ": ")
		p := o.addFinding(KindConfigDrift, name, fmt.Sprintf("configuration differs on node %s", name), diff)
		// Until the first version, other sites keep a node from the virtual IPs. A version does not replace the cluster block.
		if o.lacksVersion && len(c.VirtualIPs) > 0 && !strings.Contains(diff, "in the cluster block") {
			p.Action = `the nodes share no configuration yet; run "weir config apply FILE" with the sites that all of them should serve; ` +
				`until then, a node that has joined with other sites is the last choice for virtual IPs without "prefer="`
		}
	}
	for _, n := range c.Outdated {
		o.addFinding(KindNodeOutdated, n.String(), fmt.Sprintf("node %s runs an older version", n), "changes that need the newer version are rejected")
	}
}

func unreachableText(node string) string { return fmt.Sprintf("node %s is unreachable", node) }
