package rollout

import (
	"cmp"
	"fmt"
	"slices"
	"time"

	"github.com/weir-lb/weir/node/capability"
)

// Timeouts of the rollout phases, measured by the Raft leader from when it first saw the phase.
const (
	uploadTimeout = 2 * time.Minute
	phaseTimeout  = 30 * time.Second // time for the nodes to validate or activate a configuration version
	// silentNodeTimeout replaces phaseTimeout in a rollback, once half of the nodes are done.
	silentNodeTimeout = 5 * time.Second
	// impairedNodeTimeout is how long a node may take to follow the Raft log again, as it must after an election.
	impairedNodeTimeout = 2 * time.Second
)

// nodeReport is a node's rollout status, the response to ReportRPC. Its JSON form is part of the protocol between nodes.
type nodeReport struct {
	Revision uint64    `json:"revision"` // the revision of the replicated version catalog that the node has finished acting on
	Shared   bool      `json:"shared"`   // the node has a shared_config block
	Ready    bool      `json:"ready"`
	Active   versionID `json:"active"`
	Current  int       `json:"current,omitempty"` // the cluster's current version, as far as the node knows
	Requests uint64    `json:"requests"`          // number of recent requests on the node
	Storing  []string  `json:"storing,omitempty"` // IDs of the rollouts whose files the node is uploading

	Error    string   `json:"error,omitempty"`    // why the node cannot run the configuration version assigned to it
	Refusal  string   `json:"refusal,omitempty"`  // why the node cannot run the version that is being validated
	Outage   bool     `json:"outage,omitempty"`   // Refusal is an OutageError
	Warnings []string `json:"warnings,omitempty"` // warnings about the version that is being validated

	WatchFailure string `json:"watch_failure,omitempty"`
	// Summary of the canary node's error rate, set once it has run the new configuration for the canary period without failing.
	WatchResult        string `json:"watch_result,omitempty"`
	WatchNeedsHandOver bool   `json:"watch_needs_hand_over,omitempty"` // the canary node was drained or has lost a virtual IP

	WatchWarnings []string `json:"watch_warnings,omitempty"` // changes that are suspicious, but no reason for a rollback; set with WatchResult

	// COMPAT(0.3.0): without these two, 0.3.0 refuses a rollout that uses a stored secret, and avoids the node as a canary.
	SupportsSecrets         bool `json:"supports_secrets,omitempty"`
	SupportsClosedLocations bool `json:"supports_closed_locations,omitempty"`

	Draining bool           `json:"draining,omitempty"`
	Traffic  trafficHistory `json:"traffic,omitempty"` // only in the response for revision 0
}

// decideNextPhase returns the rollout in its next phase, or unchanged if it must wait. elapsed is the time spent in the phase.
func decideNextPhase(r storedRollout, nodes []observedNode, elapsed time.Duration) storedRollout {
	// members holds the nodes that take part in the rollout. The uploading node need not be one of them.
	members := withSharedConfig(nodes)
	switch r.Phase {
	case StoringFiles:
		uploader := findNode(nodes, r.UploaderID)
		gaveUp := uploader.report != nil && !slices.Contains(uploader.report.Storing, r.ID)
		isGone := !uploader.alive || (uploader.isCutOffFromLog() && elapsed > impairedNodeTimeout)
		if gaveUp || isGone || elapsed > uploadTimeout {
			return r.fail(fmt.Sprintf("node %s %s", uploader.name, incompleteUpload))
		}
	case Validating:
		r = r.nextPhaseAfterValidating(members, elapsed)
		if r.Phase != Validating && r.Phase != FailedBeforeActivation {
			r.Unconfirmed = nodesNotValidating(nodes)
		}
	case WatchingCanary:
		return r.nextPhaseAfterCanary(members, elapsed)
	case Activating:
		r = r.nextPhaseAfterActivating(members, elapsed)
		if r.Phase == Done {
			r.Unconfirmed = keepKnownCauses(nodesNotRunning(nodes, r.Version), r.Unconfirmed)
		}
	case RollingBack:
		if !progressOf(members, hasTriedVersion(r.Previous)).quorumMustWait(elapsed) {
			r.Phase = RolledBack
			r.Unconfirmed = nodesNotRunning(members, r.Previous)
		}
	}
	return r
}

// skipImpairedHint follows a failure that ApplyRequest.SkipImpaired avoids.
const skipImpairedHint = " (use --skip-impaired to go on without impaired nodes)"

// awaitNodes decides whether r waits for the nodes that have not yet done their task, goes on without them, or fails.
func (r *storedRollout) awaitNodes(p progress, task string, elapsed time.Duration) (wait bool, failure string) {
	if r.Rollback {
		wait = p.quorumMustWait(elapsed)
		if wait || p.done > 0 || len(p.late) == 0 {
			return wait, ""
		}
	}
	blockedByImpaired := len(p.cutOff) > 0 && !r.SkipImpaired && !r.Rollback
	switch {
	case blockedByImpaired && elapsed > impairedNodeTimeout:
		return false, describeImpairments(p.cutOff) + skipImpairedHint
	case len(p.late) == 0:
		return blockedByImpaired, ""
	case elapsed <= phaseTimeout:
		return true, ""
	}
	failure = fmt.Sprintf("%s did not %s the configuration version within %s", describeNodes(namesOf(p.late)), task, phaseTimeout)
	switch {
	case p.done < len(p.late):
		return false, failure
	case r.SkipImpaired:
		return false, ""
	}
	return false, failure + skipImpairedHint
}

// canGoOnWithout reports whether r continues although the version fails on some nodes, given the number on which it works.
func (r *storedRollout) canGoOnWithout(failing []observedNode, working, total int) bool {
	healthy := len(filterNodes(failing, func(n observedNode) bool { return n.impairment() == "" }))
	switch {
	case len(failing) == 0:
		return true
	case working == 0:
		return false
	case r.Rollback:
		return 2*healthy <= total
	}
	return r.SkipImpaired && healthy == 0
}

func (r storedRollout) nextPhaseAfterValidating(nodes []observedNode, elapsed time.Duration) storedRollout {
	wait, failure := r.awaitNodes(progressOf(nodes, observedNode.hasReported), "validate", elapsed)
	if failure != "" {
		return r.fail(failure)
	}
	if wait {
		return r
	}
	accepting := filterNodes(nodes, observedNode.hasValidated)
	refusing := r.collectErrors(nodes, func(p *nodeReport) string { return p.Refusal })
	if affected := filterNodes(refusing, func(n observedNode) bool { return n.report.Outage }); len(affected) > 0 {
		return r.fail("the version would fail clients of " + describeNodes(namesOf(affected)))
	}
	if !r.canGoOnWithout(refusing, len(accepting), len(nodes)) {
		reason := "the configuration is invalid on " + describeNodes(namesOf(refusing))
		if len(accepting) > 0 && !slices.ContainsFunc(refusing, func(n observedNode) bool { return n.impairment() == "" }) {
			reason += ", and " + describeImpairments(refusing) + skipImpairedHint
		}
		return r.fail(reason)
	}
	if len(accepting) == 0 {
		return r.fail(`no reachable node has a "shared_config" block in its local configuration file`)
	}
	for _, n := range nodes {
		if !n.hasValidated() {
			r.Skipped = append(r.Skipped, n.name)
		} else if n.report.Ready {
			r.ReadyIDs = append(r.ReadyIDs, n.id)
		}
	}
	canary := chooseCanary(accepting)
	r.Warnings = collectWarnings(canary, accepting)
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

// chooseCanary returns the node with the most traffic among the most capable ones. All nodes must have a report.
func chooseCanary(nodes []observedNode) observedNode {
	for _, need := range []capability.Set{capability.ServesClients, capability.All} {
		nodes = capability.Prefer(nodes, need, observedNode.reportedCapabilities)
	}
	return slices.MaxFunc(nodes, func(a, b observedNode) int { return cmp.Compare(a.report.Requests, b.report.Requests) })
}

func (r storedRollout) nextPhaseAfterCanary(nodes []observedNode, elapsed time.Duration) storedRollout {
	canary := findNode(nodes, r.CanaryID)
	canary.name = r.Canary
	if r.collectErrors([]observedNode{canary}, activationError) != nil {
		return r.fail("the version could not be activated on node " + canary.name)
	}
	switch reason := r.findLostNode([]observedNode{canary}); {
	case reason != "":
		return r.fail(reason)
	case !canary.alive:
		return r.fail(fmt.Sprintf("node %s became unreachable", canary.name))
	case canary.isCutOffFromLog() && elapsed > impairedNodeTimeout:
		return r.fail(describeImpairments([]observedNode{canary}))
	case canary.report != nil && canary.report.WatchFailure != "":
		return r.fail(fmt.Sprintf("on node %s, %s", canary.name, canary.report.WatchFailure))
	case canary.report != nil && canary.report.WatchNeedsHandOver && r.nextCanary(nodes) != nil:
		r.handOverWatch(r.nextCanary(nodes))
	case canary.report != nil && canary.report.WatchResult != "":
		r.Phase = Activating
		r.Note = fmt.Sprintf("on node %s, %s", canary.name, canary.report.WatchResult)
		for _, text := range canary.report.WatchWarnings {
			r.Warnings = append(slices.Clip(r.Warnings), fmt.Sprintf("on node %s, %s", canary.name, text))
		}
	case elapsed > time.Duration(r.WatchMS)*time.Millisecond+phaseTimeout:
		return r.fail(fmt.Sprintf("node %s did not report whether the new version raised its error rate", canary.name))
	}
	return r
}

func (r storedRollout) nextPhaseAfterActivating(nodes []observedNode, elapsed time.Duration) storedRollout {
	if r.Rollback || r.SkipImpaired {
		nodes = filterNodes(nodes, func(n observedNode) bool { return !slices.Contains(r.Skipped, n.name) })
	}
	failed := filterNodes(nodes, func(n observedNode) bool { return n.report != nil && n.report.Error != "" })
	running := filterNodes(nodes, func(n observedNode) bool { return n.runs(r.Version) })
	wait, failure := r.awaitNodes(progressOf(nodes, hasTriedVersion(r.Version)), "activate", elapsed)
	if len(failed) > 0 && (!r.Rollback || (!wait && len(running) == 0)) {
		failure = "the version could not be activated on " + describeNodes(namesOf(failed))
	} else if !r.Rollback {
		failure = cmp.Or(r.findLostNode(nodes), failure)
	}
	if wait && failure == "" {
		return r
	}
	r.collectErrors(failed, activationError)
	if failure != "" {
		return r.fail(failure)
	}
	r.Phase = Done
	return r
}

// findLostNode returns why the rollout must be rolled back if a node that was ready no longer is, or "".
func (r *storedRollout) findLostNode(nodes []observedNode) string {
	for _, n := range nodes {
		switch {
		case !slices.Contains(r.ReadyIDs, n.id):
		case !n.alive:
			return fmt.Sprintf("node %s became unreachable", n.name)
		case n.report == nil || n.report.Ready || n.report.Draining:
		case !n.capabilities.Has(capability.FollowsLog):
			return describeImpairments([]observedNode{n})
		default:
			return fmt.Sprintf("node %s stopped being ready", n.name)
		}
	}
	return ""
}

func activationError(p *nodeReport) string { return p.Error }

// maxNodeErrorsStored limits Rollout.Errors, so that the stored versionCatalog fits into one write even in a large
// cluster.
const maxNodeErrorsStored = 5

// collectErrors calls get on each node's report, records the errors that it returns, and returns those nodes.
func (r *storedRollout) collectErrors(nodes []observedNode, get func(*nodeReport) string) (failing []observedNode) {
	for _, n := range nodes {
		if n.report == nil || get(n.report) == "" {
			continue
		}
		failing = append(failing, n)
		if len(r.Errors) < maxNodeErrorsStored {
			r.Errors = append(r.Errors, NodeMessage{n.name, get(n.report)})
		}
	}
	return failing
}

// fail ends a rollout immediately if no node can have activated the new version, and otherwise starts a rollback.
func (r storedRollout) fail(reason string) storedRollout {
	r.Failure = reason
	r.Unconfirmed = nil
	if r.Phase == StoringFiles || r.Phase == Validating {
		r.Phase = FailedBeforeActivation
	} else {
		r.Phase = RollingBack
	}
	return r
}
