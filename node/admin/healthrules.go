package admin

import (
	"cmp"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/weir-lb/weir/internal/task"
	"github.com/weir-lb/weir/lb/stats"
	"github.com/weir-lb/weir/node/history"
)

// nodeHealthSnapshot is what one node knows at one time. The rules in this file derive its problems.
type nodeHealthSnapshot struct {
	now              time.Time
	status           Status
	members          []Node // the cluster's nodes, with Node.Problem set for those that are out of sync
	upstreams        []upstreamHealth
	errorCounts      []history.ErrorCount
	recentPacketLoss bool
	diskSpaceWarning string
	taskFailures     []task.Failure

	findings []nodeProblem
}

// upstreamHealth is what the health summary needs to know about an upstream. It omits the healthy peers, of which there
// may be thousands.
type upstreamHealth struct {
	name                     string
	peerCount                int
	unavailablePeers         []Peer
	unresolvedNames          []string
	retryBudgetExhaustedText string          // description of the retry counts if the retry budget is exhausted, or ""
	emptyDiscoveryServices   map[string]bool // the unresolvedNames that are Consul or Kubernetes services
}

// nodeProblem is a health problem as one node sees it. Its field names must not change: they are sent to the new
// process in a binary upgrade.
type nodeProblem struct {
	Problem
	Server string `json:"server,omitempty"` // server address; set only for KindServerFailing
	// Requests, Errors and Location are set only for a KindHighErrorRate problem. Location names the location block
	// with the most errors.
	Requests uint64 `json:"requests,omitempty"`
	Errors   uint64 `json:"errors,omitempty"`
	Location string `json:"location,omitempty"`
}

// addFinding records a health problem and returns a pointer to it, which is valid until the next call.
func (o *nodeHealthSnapshot) addFinding(kind, object, text, cause string, parts ...string) *nodeProblem {
	o.findings = append(o.findings, nodeProblem{Problem: newProblem(kind, object, text, cause, parts...)})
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
		o.checkVirtualIPs(o.status.Cluster.VirtualIPs)
	}
	for i := range o.upstreams {
		o.checkUpstream(&o.upstreams[i])
	}
	for _, text := range o.status.DNSProblems {
		upstream, text, _ := strings.Cut(text, ": ")
		what, cause, found := strings.Cut(text, ": ")
		if !found {
			what, cause, _ = strings.Cut(text, "; ")
		}
		lookup, _, _ := strings.Cut(what, " on ") // strip the varying " on NODES" suffix, so that the problem ID stays stable
		if f := o.addFinding(KindDiscoveryFailing, upstream, upstream+": "+what, cause, lookup); strings.Contains(what, "(discovery=") {
			f.Action = `check Consul or Kubernetes, and the "discovery" block; the last known servers stay in use`
		}
	}
	for _, c := range slices.Concat(o.status.Certificates, o.status.PendingCertificates) {
		o.checkCertificate(&c)
		o.checkCertificateState(&c)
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
		location, what := history.ErrorCount{}, "stream sessions fail"
		if e.Key.Protocol == "http" {
			location, what = worst[e.Key.Name], "requests fail with 5xx"
		}
		locationFails := location.Errors >= minErrorsToReportLocation && 100*location.Errors >= criticalErrorPercent*location.Requests
		if 100*e.Errors < warningErrorPercent*e.Requests && !locationFails {
			continue
		}
		f := o.addFinding(KindHighErrorRate, e.Key.Name, e.Key.Name+": "+what, "", e.Key.Protocol)
		if 100*e.Errors >= criticalErrorPercent*e.Requests {
			f.Severity = Critical
		}
		f.Requests, f.Errors, f.Location = e.Requests, e.Errors, location.Key.Location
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
		return standaloneNodeName, "this node"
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
	if o.recentPacketLoss {
		o.addFinding(KindPacketLoss, "", "UDP packets between nodes are lost", "gossip pings succeed only over TCP")
	}
}

func (o *nodeHealthSnapshot) checkTasks() {
	name, subject := o.selfName()
	for _, failure := range o.taskFailures {
		text := fmt.Sprintf("background task %q has crashed on %s", failure.Task, subject)
		cause := "it panicked at " + formatUTC(failure.Last)
		if failure.Panics > 1 {
			cause = fmt.Sprintf("it panicked %d times, last at %s", failure.Panics, formatUTC(failure.Last))
		}
		o.addFinding(KindTaskPanic, name, text, cause, failure.Task).Since = failure.First
	}
}

func (o *nodeHealthSnapshot) checkCluster(c *ClusterStatus) {
	if c.WaitingFor != "" {
		text, cause, _ := strings.Cut(c.WaitingFor, ": ")
		o.addFinding(KindClusterNotFormed, "", text, cause)
	} else if !c.Quorum && o.status.RaftStopped == "" {
		cause := "no leader is elected"
		if 2*len(c.Unreachable) >= c.Voters {
			cause = fmt.Sprintf("%d of %d voters are unreachable", len(c.Unreachable), c.Voters)
		}
		o.addFinding(KindNoQuorum, "", "no quorum: traffic is still served, but changes are rejected", cause)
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
		if m.Alive && m.Draining && !m.Self {
			o.addFinding(KindNodeDraining, name, "node "+name+" is draining", nodeDrainingCause)
		}
	}
	for _, voter := range c.Unreachable { // also report voters missing from o.members, as after a restart while there is no leader
		if !slices.ContainsFunc(o.members, func(m Node) bool { return m.ID == voter.ID }) {
			o.addFinding(KindNodeUnreachable, voter.String(), unreachableText(voter.String()), "that node has not been seen since this node started")
		}
	}
	for _, text := range c.ConfigDiffs {
		name, diff, _ := strings.Cut(text, ": ")
		o.addFinding(KindConfigDrift, name, fmt.Sprintf("configuration differs on node %s", name), diff)
	}
	for _, n := range c.Outdated {
		o.addFinding(KindNodeOutdated, n.String(), fmt.Sprintf("node %s runs an older version", n), "changes that need the newer version are rejected")
	}
}

func unreachableText(node string) string { return fmt.Sprintf("node %s is unreachable", node) }

func (o *nodeHealthSnapshot) checkVirtualIPs(list []VirtualIP) {
	name, subject := o.selfName()
	for _, a := range list {
		switch {
		case len(a.Nodes) == 0:
			o.addFinding(KindVIPUnassigned, a.Address, fmt.Sprintf("virtual IP %s is not assigned to any node", a.Address), "no reachable node holds it")
		case len(a.Nodes) > 1:
			o.addFinding(KindVIPConflict, a.Address, fmt.Sprintf("virtual IP %s is assigned to several nodes", a.Address), JoinNames(a.Nodes)+" hold it")
		}
		if a.Problem != "" {
			o.addFinding(KindCannotHoldVIP, name, fmt.Sprintf("%s cannot hold virtual IP %s", subject, a.Address), a.Problem, a.Address)
		}
		if a.Warning != "" {
			o.addFinding(KindVIPSetupWarning, a.Address, "virtual IP "+a.Address, a.Warning)
		}
	}
}

// maxServersListed is how many of an upstream's servers in the same state the health summary lists individually. If
// there are more, it reports them as one problem.
const maxServersListed = 10

func (o *nodeHealthSnapshot) checkUpstream(u *upstreamHealth) {
	var failing, draining []Peer
	for _, p := range u.unavailablePeers {
		switch p.State {
		case "unavail", "ejected", "unhealthy":
			failing = append(failing, p)
		case "draining":
			if p.Reason == terminatingReason {
				continue // a terminating Kubernetes endpoint is normal in a rolling update and needs no operator action
			}
			p.Reason = "it receives only requests of existing sessions"
			draining = append(draining, p)
		}
	}
	o.addPeerFindings(KindServerFailing, u, failing, "failing")
	o.addPeerFindings(KindServerDraining, u, draining, "draining")
	if u.retryBudgetExhaustedText != "" {
		o.addFinding(KindRetryBudgetExhausted, u.name, u.name+": retry budget exhausted", u.retryBudgetExhaustedText)
	}
	for _, name := range u.unresolvedNames {
		if u.emptyDiscoveryServices[name] {
			f := o.addFinding(KindServerUnresolved, u.name, u.name+": "+name+" has no servers", "the upstream's discovery provider has returned no ready instance", name)
			f.Action = "check the service's name and the health of its instances"
		} else {
			o.addFinding(KindServerUnresolved, u.name, fmt.Sprintf("%s: %s is not resolved yet", u.name, name), "DNS has returned no address for it", name)
		}
	}
	if len(u.unavailablePeers) < u.peerCount || u.peerCount+len(u.unresolvedNames) == 0 {
		return
	}
	f := o.addFinding(KindUpstreamDown, u.name, u.name+": no server is up", "")
	switch {
	case len(failing) > 0:
		f.Cause = fmt.Sprintf("%d of %d servers are failing", len(failing), u.peerCount)
	case len(u.unresolvedNames) > 0:
		f.Cause = "the servers' names are not resolved"
	case slices.ContainsFunc(u.unavailablePeers, func(p Peer) bool { return p.State == "checking" }):
		f.Cause = "the servers have not passed their first health check yet"
	default: // an operator took all servers out, as in a blue-green deployment; checkErrorRates reports any resulting 5xx
		f.Cause, f.Severity = "all servers are drained or marked down", Notice
	}
}

// addPeerFindings adds a health problem for each peer in list, or a single one if there are many.
func (o *nodeHealthSnapshot) addPeerFindings(kind string, u *upstreamHealth, list []Peer, adjective string) {
	if len(list) > maxServersListed {
		text := fmt.Sprintf("%s: %d of %d servers are %s", u.name, len(list), u.peerCount, adjective)
		o.addFinding(kind, u.name, text, "for example "+list[0].Addr+": "+list[0].Reason)
		return
	}
	for _, p := range list {
		f := o.addFinding(kind, u.name, u.name+": "+p.Addr+" is "+p.State, cmp.Or(p.Reason, "health checks fail"), p.Addr)
		f.Since, f.Server = p.Since, p.Addr
	}
}

// checkCertificate reports a certificate in the last fifth of its lifetime, but not more than two weeks before it expires.
// Automatic renewal should have replaced it by then.
func (o *nodeHealthSnapshot) checkCertificate(c *Certificate) {
	add := func(severity Severity, since time.Time, text, cause string, at time.Time) {
		f := o.addFinding(KindCertificateValidity, c.File, text, cause+" "+formatUTC(at))
		f.Severity, f.Since, f.Action = severity, since, c.renewalAdvice()
	}
	switch due := c.NotAfter.Add(-min(14*24*time.Hour, c.NotAfter.Sub(c.NotBefore)/5)); {
	case c.Pending:
	case !o.now.Before(c.NotAfter):
		add(Critical, c.NotAfter, fmt.Sprintf("%s has expired", c.label()), "it was valid until", c.NotAfter)
	case o.now.Before(c.NotBefore):
		add(Critical, time.Time{}, fmt.Sprintf("%s is not valid yet", c.label()), "it is valid from", c.NotBefore)
	case o.now.After(due):
		add(Warning, due, fmt.Sprintf("%s expires in %s", c.label(), approxDuration(c.NotAfter.Sub(o.now))), "it is valid until", c.NotAfter)
	}
}

// label returns a certificate's file name and up to three of the names that it covers.
func (c *Certificate) label() string {
	return fmt.Sprintf("%s (%s)", c.File, strings.Join(c.Names[:min(3, len(c.Names))], ", "))
}

func formatUTC(t time.Time) string { return t.UTC().Format(time.DateTime) + " UTC" }

// approxDuration formats a duration in a single unit.
func approxDuration(d time.Duration) string {
	for _, unit := range []struct {
		name string
		size time.Duration
	}{{"days", 24 * time.Hour}, {"hours", time.Hour}, {"minutes", time.Minute}} {
		if n := d / unit.size; n > 1 {
			return fmt.Sprintf("%d %s", n, unit.name)
		}
	}
	return "a minute"
}
