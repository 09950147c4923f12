package rollout

import (
	"fmt"
	"slices"
	"strings"
	"time"
)

// Timeouts of the rollout phases, measured by the Raft leader from when it first saw the phase.
const (
	uploadTimeout = 2 * time.Minute
	phaseTimeout  = 30 * time.Second // time for the nodes to validate or activate a configuration version
)

// nodeReport is a node's rollout status, the response to ReportRPC. Its JSON form is part of the protocol between nodes.
type nodeReport struct {
	Revision uint64    `json:"revision"` // the revision of the replicated version catalog that the node has finished acting on
	Shared   bool      `json:"shared"`   // the node has a shared_config block
	Ready    bool      `json:"ready"`
	Active   versionID `json:"active"`
	Requests uint64    `json:"requests"`          // number of recent requests on the node
	Storing  []string  `json:"storing,omitempty"` // IDs of the rollouts whose files the node is uploading

	Error    string   `json:"error,omitempty"`    // why the node cannot run the configuration version assigned to it
	Refusal  string   `json:"refusal,omitempty"`  // why the node cannot run the version that is being validated
	Warnings []string `json:"warnings,omitempty"` // warnings about the version that is being validated

	WatchFailure string `json:"watch_failure,omitempty"`
	// Summary of the canary node's error rate, set once it has run the new configuration for the canary period without failing.
	WatchResult string `json:"watch_result,omitempty"`
}

// observedNode is what the leader knows about a node.
type observedNode struct {
	id, name string
	alive    bool
	report   *nodeReport // nil if the node did not respond, or has not acted on the latest rollout state yet
}

// decideNextPhase returns the rollout in its next phase, or unchanged if it must wait. elapsed is the time spent in the phase.
func decideNextPhase(r storedRollout, nodes []observedNode, elapsed time.Duration) storedRollout {
	// members holds the nodes that take part in the rollout, leaving out those without a shared_config block. The
	// uploading node may be one of those, so it is looked up in nodes.
	members := slices.DeleteFunc(slices.Clone(nodes), func(n observedNode) bool { return n.report != nil && !n.report.Shared })
	switch r.Phase {
	case StoringFiles:
		uploader := findNode(nodes, r.UploaderID)
		if !uploader.alive || (uploader.report != nil && !slices.Contains(uploader.report.Storing, r.ID)) || elapsed > uploadTimeout {
			return r.fail(fmt.Sprintf("node %s did not finish storing the files", uploader.name))
		}
	case Validating:
		return r.nextPhaseAfterValidating(members, elapsed)
	case WatchingCanary:
		return r.nextPhaseAfterCanary(members, elapsed)
	case Activating:
		return r.nextPhaseAfterActivating(members, elapsed)
	case RollingBack:
		if len(nodesWithoutReport(members)) == 0 || elapsed > phaseTimeout {
			r.Phase = RolledBack
		}
	}
	return r
}

func (r storedRollout) nextPhaseAfterValidating(nodes []observedNode, elapsed time.Duration) storedRollout {
	if late := nodesWithoutReport(nodes); late != nil {
		if elapsed > phaseTimeout {
			return r.fail(fmt.Sprintf("%s did not validate the configuration version within %s", describeNodes(late), phaseTimeout))
		}
		return r
	}
	if refusing := r.collectErrors(nodes, func(p *nodeReport) string { return p.Refusal }); refusing != nil {
		return r.fail("the configuration is invalid on " + describeNodes(refusing))
	}
	var canary *observedNode
	for i, n := range nodes {
		if n.report == nil {
			r.Skipped = append(r.Skipped, n.name)
			continue
		}
		if n.report.Ready {
			r.ReadyIDs = append(r.ReadyIDs, n.id)
		}
		if canary == nil || (n.report.Ready && (!canary.report.Ready || n.report.Requests > canary.report.Requests)) {
			canary = &nodes[i]
		}
	}
	if canary == nil {
		return r.fail(`no reachable node has a "shared_config" block in its local configuration file`)
	}
	r.Warnings = canary.report.Warnings
	switch {
	case r.DryRun:
		r.Phase = DryRunPassed
	case r.WatchMS == 0:
		r.Phase = Activating
	default:
		r.Phase = WatchingCanary
		r.CanaryID = canary.id
		r.Canary = canary.name
	}
	return r
}

func (r storedRollout) nextPhaseAfterCanary(nodes []observedNode, elapsed time.Duration) storedRollout {
	canary := findNode(nodes, r.CanaryID)
	canary.name = r.Canary
	switch reason := r.findFailure([]observedNode{canary}); {
	case reason != "":
		return r.fail(reason)
	case !canary.alive:
		return r.fail(fmt.Sprintf("node %s became unreachable", canary.name))
	case canary.report != nil && canary.report.WatchFailure != "":
		return r.fail(fmt.Sprintf("on node %s, %s", canary.name, canary.report.WatchFailure))
	case canary.report != nil && canary.report.WatchResult != "":
		r.Phase = Activating
		r.Note = fmt.Sprintf("on node %s, %s", canary.name, canary.report.WatchResult)
	case elapsed > time.Duration(r.WatchMS)*time.Millisecond+phaseTimeout:
		return r.fail(fmt.Sprintf("node %s did not report whether the new version raised its error rate", canary.name))
	}
	return r
}

func (r storedRollout) nextPhaseAfterActivating(nodes []observedNode, elapsed time.Duration) storedRollout {
	switch reason, late := r.findFailure(nodes), nodesWithoutReport(nodes); {
	case reason != "":
		return r.fail(reason)
	case late == nil:
		r.Phase = Done
	case elapsed > phaseTimeout:
		return r.fail(fmt.Sprintf("%s did not activate the configuration version within %s", describeNodes(late), phaseTimeout))
	}
	return r
}

// findFailure returns why the rollout must be rolled back, or "". It considers only the nodes that must run the new
// version.
func (r *storedRollout) findFailure(nodes []observedNode) string {
	if failed := r.collectErrors(nodes, func(p *nodeReport) string { return p.Error }); failed != nil {
		return "the version could not be activated on " + describeNodes(failed)
	}
	for _, n := range nodes {
		switch {
		case !slices.Contains(r.ReadyIDs, n.id):
		case !n.alive:
			return fmt.Sprintf("node %s became unreachable", n.name)
		case n.report != nil && !n.report.Ready:
			return fmt.Sprintf("node %s stopped being ready", n.name)
		}
	}
	return ""
}

// maxNodeErrorsStored limits Rollout.Errors, so that the stored versionCatalog fits into one write even in a large
// cluster.
const maxNodeErrorsStored = 5

// collectErrors calls get on each node's report, records the errors that it returns, and returns the names of those
// nodes.
func (r *storedRollout) collectErrors(nodes []observedNode, get func(*nodeReport) string) (names []string) {
	for _, n := range nodes {
		if n.report == nil || get(n.report) == "" {
			continue
		}
		names = append(names, n.name)
		if len(r.Errors) < maxNodeErrorsStored {
			r.Errors = append(r.Errors, NodeMessage{n.name, get(n.report)})
		}
	}
	return names
}

// fail ends a rollout immediately if no node can have activated the new version, and otherwise starts a rollback.
func (r storedRollout) fail(reason string) storedRollout {
	r.Failure = reason
	if r.Phase == StoringFiles || r.Phase == Validating {
		r.Phase = FailedBeforeActivation
	} else {
		r.Phase = RollingBack
	}
	return r
}

// nodesWithoutReport returns the names of the live nodes that have not reported.
func nodesWithoutReport(nodes []observedNode) (names []string) {
	for _, n := range nodes {
		if n.alive && n.report == nil {
			names = append(names, n.name)
		}
	}
	return names
}

// findNode returns the node with an ID. One that has left the cluster counts as unreachable.
func findNode(nodes []observedNode, id string) observedNode {
	if i := slices.IndexFunc(nodes, func(n observedNode) bool { return n.id == id }); i >= 0 {
		return nodes[i]
	}
	return observedNode{id: id, name: id}
}

func describeNodes(names []string) string {
	if len(names) == 1 {
		return "node " + names[0]
	}
	return "nodes " + strings.Join(names, ", ")
}
