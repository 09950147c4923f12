package cli

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"path/filepath"
	"slices"
	"strings"
	"time"

	"github.com/weir-lb/weir/internal/tick"
	"github.com/weir-lb/weir/node/admin"
	"github.com/weir-lb/weir/node/feature/lifecycle"
	"github.com/weir-lb/weir/node/feature/members"
	"github.com/weir-lb/weir/node/monitor"
)

// A rolling restart or upgrade replaces the process of each node in turn. The local node forwards the requests. After
// each node the command waits until the cluster is healthy again, and it stops at the first problem.

const (
	// rollingPollInterval is the interval between checks of the cluster.
	rollingPollInterval = 200 * time.Millisecond
	// preUpgradeHealthTimeout is how long to wait for a healthy cluster before starting, in case it has just changed.
	preUpgradeHealthTimeout = 5 * time.Second
	// nodeReadyTimeout is how long a node may take to become ready after its new process has started.
	nodeReadyTimeout = time.Minute
	// clusterPollTimeout limits each query of the cluster's health during a rolling upgrade.
	clusterPollTimeout = 5 * time.Second
	// otherNodeUnreachableTimeout limits how long a node that is not being upgraded may be unreachable.
	// upgradingNodeUnreachableTimeout is the limit for the node being upgraded, and leaves it time to roll back.
	otherNodeUnreachableTimeout     = 2 * time.Second
	upgradingNodeUnreachableTimeout = 15 * time.Second
)

// rollingUpgrade is a rolling restart or upgrade in progress.
type rollingUpgrade struct {
	*commandInvocation
	upgradeOpts    lifecycle.UpgradeOptions
	startTimeout   time.Duration // timeout for the new process to start serving
	rollbackWindow time.Duration // how long the old process stays available for rollback
	nodes          []members.Member
	Done           []upgradedNode `json:"nodes"`
	// Skipped lists the impaired nodes that keep their process, with --skip-impaired.
	Skipped []admin.MissingNode `json:"skipped,omitempty"`
}

// upgradedNode is one node's result in a rolling upgrade.
type upgradedNode struct {
	Node string `json:"node"`
	lifecycle.UpgradeResult
	Seconds float64 `json:"seconds"`
}

func runClusterUpgrade(ctx context.Context, e *commandInvocation) error {
	if e.opts.upgradeBinary == "" {
		return &usageError{"usage: weir cluster upgrade --binary PATH (the file must exist on every node)"}
	}
	return runRollingUpgrade(ctx, e)
}

func runRollingUpgrade(ctx context.Context, e *commandInvocation) (err error) {
	r := &rollingUpgrade{
		commandInvocation: e,
		upgradeOpts: lifecycle.UpgradeOptions{
			Binary:  e.opts.upgradeBinary,
			Timeout: e.opts.upgradeStartTimeout,
			Watch:   e.opts.rollbackWindow,
		},
	}
	r.startTimeout, r.rollbackWindow, err = r.upgradeOpts.Durations()
	if err != nil {
		return err
	}
	if e.opts.upgradeBinary != "" && !filepath.IsAbs(e.opts.upgradeBinary) {
		return &usageError{fmt.Sprintf("--binary %s: the path must be absolute, because every node resolves it", e.opts.upgradeBinary)}
	}
	if err := r.sortAndCheckNodes(ctx); err != nil {
		return err
	}
	r.printProgress("replacing the process on one node at a time: %s", memberNames(r.nodes))
	for i := range r.nodes {
		if err := r.upgradeNode(context.WithoutCancel(ctx), &r.nodes[i]); err != nil {
			return r.abortError(err, i)
		}
	}
	return e.printResult(r, func(w io.Writer) {
		skipped := prefixIfNonEmpty("; skipped: ", escapeUnprintable(admin.DescribeNodes(r.Skipped)))
		fmt.Fprintf(w, "done: %d of %d nodes%s\n", len(r.Done), len(r.nodes)+len(r.Skipped), skipped)
	})
}

// printProgress prints a line of progress, unless the output is JSON.
func (r *rollingUpgrade) printProgress(format string, args ...any) {
	if !r.opts.printsJSON() {
		fmt.Fprintln(r.out, escapeUnprintable(fmt.Sprintf(format, args...)))
	}
}

func memberNames(list []members.Member) string {
	words := make([]string, len(list))
	for i := range list {
		words[i] = list[i].String()
	}
	return strings.Join(words, ", ")
}

// sortAndCheckNodes sorts the nodes with the non-voters first and the leader last, and checks that each can be upgraded.
// On error no upgrade has started.
func (r *rollingUpgrade) sortAndCheckNodes(ctx context.Context) (err error) {
	r.nodes, err = members.ListEndpoint.Call(ctx, r.client, nil)
	if err != nil {
		return err
	}
	r.nodes = members.WithoutReplaced(r.nodes)
	if r.opts.skipImpaired {
		r.skipImpairedNodes()
	}
	s, err := monitor.StatusEndpoint.Call(ctx, r.client, nil)
	if err != nil {
		return err
	}
	for start := time.Now(); ; tick.Sleep(ctx, rollingPollInterval) {
		problem, err := r.clusterProblem(ctx, s.Applied)
		if err != nil {
			return err
		}
		if problem == "" {
			break
		}
		if time.Since(start) > preUpgradeHealthTimeout {
			return fmt.Errorf("no node was restarted, because the cluster is unhealthy: %s; "+
				"check \"weir cluster members\", and repair or remove the nodes, or skip a minority of them with --skip-impaired", problem)
		}
	}
	order := []string{"none", "non-voter", "voter", "leader"}
	slices.SortStableFunc(r.nodes, func(a, b members.Member) int {
		return cmp.Compare(slices.Index(order, a.Role), slices.Index(order, b.Role))
	})
	return r.preflightNodes(context.WithoutCancel(ctx))
}

// skipImpairedNodes moves the other nodes that are unreachable or out of sync from r.nodes to r.Skipped.
func (r *rollingUpgrade) skipImpairedNodes() {
	var healthy []members.Member
	for _, m := range r.nodes {
		reason := impairmentOf(&m)
		if reason == "" && m.Problem != "" {
			reason = "is out of sync: " + m.Problem
		}
		if reason == "" || m.Self {
			healthy = append(healthy, m)
		} else {
			r.Skipped = append(r.Skipped, admin.MissingNode{Node: m.String(), Reason: reason})
		}
	}
	r.nodes = healthy
}

// impairmentOf returns why a node cannot act for the cluster, as a phrase that follows its name, or "".
func impairmentOf(m *members.Member) string {
	if !m.Alive {
		return "is unreachable"
	}
	return m.Capabilities.Lacks(m.RequiredCapabilities())
}

// includes reports whether the node with the given ID takes part in the upgrade.
func (r *rollingUpgrade) includes(id string) bool {
	return slices.ContainsFunc(r.nodes, func(n members.Member) bool { return n.ID == id })
}

// preflightNodes makes every node test the new binary and its configuration.
func (r *rollingUpgrade) preflightNodes(ctx context.Context) error {
	for _, m := range r.nodes {
		limit, cancel := context.WithTimeout(ctx, commandTimeout)
		_, err := lifecycle.UpgradeNodeEndpoint.Send(limit, r.client, admin.Params{"node": m.ID},
			lifecycle.UpgradeRequest{UpgradeOptions: r.upgradeOpts, Check: true})
		cancel()
		if err != nil {
			return fmt.Errorf("no node was restarted, because the check failed on node %s: %w", m, err)
		}
	}
	return nil
}

// clusterProblem returns why the cluster is unhealthy from the local node's view, or "". Every node must have applied
// the log up to index. It does not use the health summary, so failing or slow upstream servers do not hold up an upgrade.
func (r *rollingUpgrade) clusterProblem(ctx context.Context, index uint64) (string, error) {
	s, err := monitor.StatusEndpoint.Call(ctx, r.client, nil)
	if err != nil {
		return "", err
	}
	c := s.Cluster
	switch {
	case c == nil:
		return "", &admin.Error{
			Code: admin.NoCluster,
			Text: `this node is not in a cluster: its configuration has no "cluster" block; use "weir upgrade" for a standalone node`,
		}
	case s.RaftStopped != "":
		return "Raft is stopped on this node: " + s.RaftStopped, nil
	case slices.ContainsFunc(c.Unreachable, func(n admin.NodeName) bool { return r.includes(n.ID) }):
		return "unreachable voters: " + admin.JoinNames(c.Unreachable), nil
	case !c.Quorum:
		return "no quorum", nil
	}
	now, err := members.ListEndpoint.Call(ctx, r.client, nil)
	if err != nil {
		return "", err
	}
	for _, m := range r.nodes {
		i := slices.IndexFunc(now, func(n members.Member) bool { return n.ID == m.ID })
		switch {
		case i < 0:
			return fmt.Sprintf("node %s is no longer a cluster member", m), nil
		case now[i].Problem != "":
			return fmt.Sprintf("node %s: %s", m, now[i].Problem), nil
		case impairmentOf(&now[i]) != "":
			return fmt.Sprintf("node %s %s", m, impairmentOf(&now[i])), nil
		case memberState(&now[i]) != "alive" && memberState(&now[i]) != "witness":
			return fmt.Sprintf("node %s is %s", m, memberState(&now[i])), nil
		case now[i].Applied < index:
			return fmt.Sprintf("node %s is behind: applied index %d of %d", m, now[i].Applied, index), nil
		}
	}
	return "", nil
}

// upgradeNode upgrades one node, and returns once the cluster has stayed healthy for the whole watch period, during
// which the old process can still roll back.
func (r *rollingUpgrade) upgradeNode(ctx context.Context, m *members.Member) error {
	start := time.Now()
	limit, cancel := context.WithTimeout(ctx, commandTimeout)
	defer cancel()
	s, err := monitor.StatusEndpoint.Call(limit, r.client, nil)
	if err != nil {
		return err
	}
	before, err := lifecycle.UpgradeNodeEndpoint.Send(limit, r.client, admin.Params{"node": m.ID}, lifecycle.UpgradeRequest{UpgradeOptions: r.upgradeOpts})
	if err != nil {
		return err
	}
	r.printProgress("%s: replacing weir/%s (PID %d)", m, before.Version, before.PID)
	p := &nodeUpgradeState{node: m, oldProcess: before, currentProcess: before, requiredAppliedIndex: s.Applied, lastResponseTime: time.Now()}
	for deadline := start.Add(r.startTimeout + r.rollbackWindow + nodeReadyTimeout); p.clusterHealthySince.IsZero() ||
		time.Since(p.clusterHealthySince) <= r.rollbackWindow+time.Second; tick.Sleep(ctx, rollingPollInterval) {
		problem, err := r.pollUpgrade(ctx, p)
		if other, ok := errors.AsType[*otherNodeUnreachableError](err); ok && p.currentProcess.PID != before.PID {
			other.currentNodeUpgraded = true
			return other
		}
		switch {
		case err != nil:
			return err
		case problem != "" && time.Now().After(deadline):
			return fmt.Errorf("the node is not ready after %s: %s", time.Since(start).Round(time.Second), problem)
		case problem != "":
			p.clusterHealthySince = time.Time{}
		case p.clusterHealthySince.IsZero():
			p.clusterHealthySince = time.Now()
		}
	}
	done := upgradedNode{m.String(), lifecycle.UpgradeResult{Before: before.ProcessInfo, After: p.currentProcess.ProcessInfo}, time.Since(start).Seconds()}
	r.Done = append(r.Done, done)
	r.printProgress("%s: weir/%s (PID %d) is ready after %.0fs%s",
		m, p.currentProcess.Version, p.currentProcess.PID, done.Seconds, buildChange(&done.UpgradeResult))
	return nil
}

// nodeUpgradeState is the state of the upgrade of one node.
type nodeUpgradeState struct {
	node                       *members.Member
	oldProcess, currentProcess lifecycle.ProcessStatus
	requiredAppliedIndex       uint64    // Raft log index that all nodes must have applied for the cluster to count as healthy
	clusterHealthySince        time.Time // zero while the cluster is unhealthy
	lastResponseTime           time.Time // time of the last response from the node being upgraded
	otherNodeUnreachableSince  time.Time // when another node became unreachable, or zero
}

// otherNodeUnreachableError reports that a node other than the one being upgraded has failed.
type otherNodeUnreachableError struct {
	nodes               []members.Member
	currentNodeUpgraded bool // the node being upgraded already runs its new process
}

// Error implements error.
func (e *otherNodeUnreachableError) Error() string {
	return fmt.Sprintf("node %s is unreachable", memberNames(e.nodes))
}

// pollUpgrade checks the cluster once. It returns a possibly transient problem, or an error that ends the command.
func (r *rollingUpgrade) pollUpgrade(ctx context.Context, p *nodeUpgradeState) (problem string, _ error) {
	ctx, cancel := context.WithTimeout(ctx, clusterPollTimeout)
	defer cancel()
	if nodes, err := members.ListEndpoint.Call(ctx, r.client, nil); err == nil {
		unreachable := slices.DeleteFunc(nodes, func(m members.Member) bool {
			return m.Alive || m.ID == p.node.ID || !r.includes(m.ID)
		})
		switch {
		case len(unreachable) == 0:
			p.otherNodeUnreachableSince = time.Time{}
		case p.otherNodeUnreachableSince.IsZero():
			p.otherNodeUnreachableSince = time.Now()
		case time.Since(p.otherNodeUnreachableSince) > otherNodeUnreachableTimeout:
			return "", &otherNodeUnreachableError{nodes: unreachable}
		}
	}
	running, err := lifecycle.NodeProcessEndpoint.Call(ctx, r.client, admin.Params{"node": p.node.ID})
	if err != nil {
		limit := upgradingNodeUnreachableTimeout
		// The node still had its old PID at the last poll; it does not respond while the new process starts, so extend
		// the timeout.
		if p.currentProcess.PID == p.oldProcess.PID {
			limit += r.startTimeout
		}
		if time.Since(p.lastResponseTime) > limit {
			return "", fmt.Errorf("the node has been unreachable for %s: %w", time.Since(p.lastResponseTime).Round(time.Second), err)
		}
		return err.Error(), nil
	}
	p.lastResponseTime = time.Now()
	p.currentProcess = running
	switch {
	case running.PID == p.oldProcess.PID && running.UpgradeError != "":
		return "", errors.New(running.UpgradeError)
	case running.PID == p.oldProcess.PID:
		return "the new process has not taken over yet", nil
	}
	problem, err = r.clusterProblem(ctx, p.requiredAppliedIndex)
	if err != nil {
		return err.Error(), nil
	}
	return problem, nil
}

// abortError returns an error that describes the state of the cluster after the upgrade of r.nodes[at] failed with err.
func (r *rollingUpgrade) abortError(err error, at int) error {
	text := fmt.Sprintf("stopped at node %s: %v.", r.nodes[at], err)
	done := r.nodes[:at]
	if other, ok := errors.AsType[*otherNodeUnreachableError](err); ok {
		text = fmt.Sprintf("rolling upgrade stopped: %v.", err)
		if other.currentNodeUpgraded {
			done = r.nodes[:at+1]
		} else {
			text += fmt.Sprintf(" In progress: %s.", r.nodes[at])
		}
	}
	if len(done) > 0 {
		text += " Done: " + memberNames(done) + "."
	}
	if rest := r.nodes[at+1:]; len(rest) > 0 {
		text += " Not started: " + memberNames(rest) + "."
	}
	if len(done) == 0 && !errors.As(err, new(*otherNodeUnreachableError)) {
		return errors.New(text + " No node was upgraded")
	}
	return errors.New(text + " Old and new nodes can run together. Fix the cause and retry, or roll back with \"weir cluster upgrade --binary OLD_BINARY\"")
}
