package admin

import (
	"strings"
	"time"
)

// Health is the health summary of the whole cluster. The CLI, the API, the dashboard and the metrics all show it.
type Health struct {
	Time     time.Time `json:"time"`
	Healthy  bool      `json:"well"`     // there are no problems
	Severity Severity  `json:"severity"` // severity of the worst problem, or OK
	Node     string    `json:"node"`     // the node that was queried
	Coverage
	Problems []Problem `json:"problems"` // worst first
	// Notices lists conditions that are intentional or harmless.
	Notices []Problem `json:"notices"`
}

// Severity says how urgent a problem is.
type Severity string

// Severity levels, worst first.
const (
	Critical Severity = "critical" // clients are affected, or changes are rejected
	Warning  Severity = "warning"  // redundancy is reduced, or clients will be affected
	Notice   Severity = "notice"
	OK       Severity = "ok"
)

// Severities returns the severities of problems and notices, worst first.
func Severities() []Severity { return []Severity{Critical, Warning, Notice} }

// Problem is a problem or a notice of the health summary.
type Problem struct {
	ID        string    `json:"id"` // unchanged for as long as the problem lasts
	Kind      string    `json:"kind"`
	Severity  Severity  `json:"severity"`
	Component string    `json:"component"`        // traffic, upstream, node, cluster or certificate
	Object    string    `json:"object,omitempty"` // what is affected: a virtual server, upstream, node, virtual IP or certificate file
	Nodes     []string  `json:"nodes,omitempty"`  // the nodes that observe the problem
	Since     time.Time `json:"since,omitzero"`
	Text      string    `json:"text"`
	Cause     string    `json:"cause"`
	Action    string    `json:"action"` // the remedy suggested to the operator
}

// Description returns the problem with its cause.
func (p *Problem) Description() string { return strings.TrimSuffix(p.Text+": "+p.Cause, ": ") }

// The kinds of problems and notices.
const (
	KindHighErrorRate          = "client_errors"
	KindUpstreamDown           = "upstream_down"
	KindServerFailing          = "server_failing"
	KindServerDraining         = "server_draining"
	KindServerUnresolved       = "unresolved"
	KindDiscoveryFailing       = "discovery"
	KindRuntimeOverride        = "override"
	KindCanaryRelease          = "release"
	KindRetryBudgetExhausted   = "retry_budget"
	KindClientPortsClosed      = "ports_closed"
	KindNodeDraining           = "node_draining"
	KindRaftStopped            = "raft_stopped"
	KindLowDiskSpace           = "low_disk_space"
	KindTaskPanic              = "task_panic"
	KindClockSkew              = "clock_skew"
	KindClusterNotFormed       = "not_formed"
	KindNoQuorum               = "no_quorum"
	KindNodeUnreachable        = "node_unreachable"
	KindNodeOutOfSync          = "out_of_sync"
	KindConfigDrift            = "configuration_drift"
	KindConfigVersionNotActive = "version_not_active"
	KindConfigRollout          = "rollout"
	KindRestartPending         = "restart_pending"
	KindNodeOutdated           = "older_version"
	KindPacketLoss             = "packet_loss"
	KindVIPUnassigned          = "virtual_ip_unassigned"
	KindVIPConflict            = "virtual_ip_conflict"
	KindCannotHoldVIP          = "virtual_ip_unavailable"
	KindVIPSetupWarning        = "virtual_ip_risk"
	KindCertificateValidity    = "certificate_validity"
	KindOutdatedCertificate    = "certificate_older"
	KindCertificatePending     = "certificate_pending"
	KindCertificateRenewal     = "certificate_renewal"
)

// problemKind is what all problems of one kind have in common.
type problemKind struct {
	severity                   Severity // default severity; a problem may override it
	component, suggestedAction string
}

var problemKinds = map[string]problemKind{
	KindHighErrorRate:          {Warning, "traffic", `run "weir requests" to see the failed requests, and check the error log`},
	KindUpstreamDown:           {Critical, "upstream", `restore a server or add one; "weir upstream list" shows the state of each`},
	KindServerFailing:          {Warning, "upstream", "check the application on the server and the network path to it; weir uses it again when it recovers"},
	KindServerDraining:         {Notice, "upstream", `"weir upstream up UPSTREAM SERVER" returns a server to service`},
	KindServerUnresolved:       {Warning, "upstream", `check the server's name and the "resolver" directive`},
	KindDiscoveryFailing:       {Warning, "upstream", "check the name servers; the last known servers stay in use"},
	KindRuntimeOverride:        {Notice, "upstream", ResetOverridesHint},
	KindCanaryRelease:          {Notice, "upstream", `"weir release status" compares the canary with the stable upstream and lists all decisions`},
	KindRetryBudgetExhausted:   {Warning, "upstream", `run "weir requests" to see why attempts fail; "retry_budget" sets the limit`},
	KindClientPortsClosed:      {Warning, "node", "check the node's error log"},
	KindNodeDraining:           {Warning, "node", `"weir node up" on the draining node returns it to service`},
	KindRaftStopped:            {Warning, "node", "check the node's disk and error log"},
	KindLowDiskSpace:           {Warning, "node", "free up disk space on the node"},
	KindTaskPanic:              {Warning, "node", "report this bug with the stack from the node's error log; restart the node if the task keeps crashing"},
	KindClockSkew:              {Warning, "cluster", `enable time synchronization on all nodes; "timedatectl" shows its state`},
	KindClusterNotFormed:       {Critical, "cluster", "start the remaining nodes, and check the cluster ports and the secret"},
	KindNoQuorum:               {Critical, "cluster", `start or reconnect the unreachable nodes; if they are lost, see "weir cluster recover --help"`},
	KindNodeUnreachable:        {Warning, "cluster", `start weir on the node or check its network; if it is lost, run "weir cluster remove NODE"`},
	KindNodeOutOfSync:          {Warning, "cluster", "check that weir runs on the node, its error log, and the cluster ports between the nodes"},
	KindConfigDrift:            {Warning, "cluster", `copy the same configuration to all nodes and run "weir -s reload" on them`},
	KindConfigVersionNotActive: {Warning, "node", `"weir config status" shows the error; correct the node's own file and reload it, or apply a corrected version`},
	KindConfigRollout:          {Notice, "cluster", `see "weir config status"`},
	KindRestartPending:         {Notice, "node", `run "weir upgrade" on the node, which restarts it without downtime`},
	KindNodeOutdated:           {Warning, "cluster", `install the new version on the node and run "weir upgrade"`},
	KindPacketLoss:             {Notice, "cluster", "check that the cluster port is open for UDP, and that no node is overloaded"},
	KindVIPUnassigned:          {Critical, "cluster", "check the nodes' error logs for why they do not acquire the virtual IP"},
	KindVIPConflict:            {Critical, "cluster", "check the network between the nodes that hold the virtual IP"},
	KindCannotHoldVIP:          {Warning, "node", "check the node's network interface and error log"},
	KindVIPSetupWarning:        {Notice, "cluster", `set gateway= in the "address" directive`},
	KindCertificateValidity:    {Warning, "certificate", ""}, // Certificate.renewalAdvice supplies the suggested action
	KindCertificatePending:     {Warning, "certificate", ""},
	KindCertificateRenewal:     {Warning, "certificate", ""},
	KindOutdatedCertificate:    {Warning, "certificate", "copy the newer certificate and its key to the node"},
}

// newProblem returns a problem. The kind, the object and the optional parts form its ID.
func newProblem(kind, object, text, cause string, parts ...string) Problem {
	k := problemKinds[kind]
	id := strings.TrimSuffix(strings.Join(append([]string{kind, object}, parts...), "/"), "/")
	return Problem{ID: id, Kind: kind, Severity: k.severity, Component: k.component, Object: object, Text: text, Cause: cause, Action: k.suggestedAction}
}
