package main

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

	"github.com/weir-lb/weir/node/control"
)

// A rolling restart or upgrade replaces the process of each node in turn. The local node forwards the requests. After
// each node the command waits until the cluster is healthy again, and it stops at the first problem.

const (
	// rollingPollInterval is the interval between checks of the cluster.
	rollingPollInterval = 200 * time.Millisecond
	// prepareTimeout is how long to wait for a healthy cluster before starting, in case it has just changed.
	prepareTimeout = 5 * time.Second
	// nodeReadyTimeout is how long a node may take to become ready after its new process has started.
	nodeReadyTimeout = time.Minute
	// pollTimeout bounds one check of the cluster.
	pollTimeout = 5 * time.Second
	// unreachableTimeout is how long another node may be unreachable, and silenceTimeout how long the node being upgraded
	// may be: that is enough for it to roll back.
	unreachableTimeout = 2 * time.Second
	silenceTimeout     = 15 * time.Second
)

// rollingUpgrade is a rolling restart or upgrade in progress.
type rollingUpgrade struct {
	*nodeCommand
	upgrade control.Upgrade
	within  time.Duration // timeout for the new process to start serving
	watch   time.Duration // how long the old process then stands by
	nodes   []control.Member
	Done    []upgradedNode `json:"nodes"`
}

// upgradedNode is the result for one node.
type upgradedNode struct {
	Node string `json:"node"`
	control.Upgraded
	Seconds float64 `json:"seconds"`
}

func clusterRestart(ctx context.Context, e *nodeCommand) error { return e.runRollingUpgrade(ctx) }

func clusterUpgrade(ctx context.Context, e *nodeCommand) error {
	if e.option.binary == "" {
		return &usageError{"usage: weir cluster upgrade --binary PATH: a file that is on each node"}
	}
	return e.runRollingUpgrade(ctx)
}

func (e *nodeCommand) runRollingUpgrade(ctx context.Context) (err error) {
	r := &rollingUpgrade{nodeCommand: e, upgrade: control.Upgrade{Binary: e.option.binary, Within: e.option.within, Watch: e.option.watch}}
	if r.within, r.watch, err = r.upgrade.Durations(); err != nil {
		return err
	}
	if e.option.binary != "" && !filepath.IsAbs(e.option.binary) {
		return &usageError{fmt.Sprintf("--binary %s: other nodes need the whole path", e.option.binary)}
	}
	if err := r.prepare(ctx); err != nil {
		return err
	}
	r.printProgress("one node after the other: %s", memberNames(r.nodes))
	for i := range r.nodes {
		if err := r.upgradeNode(context.WithoutCancel(ctx), &r.nodes[i]); err != nil {
			return r.abortError(err, i)
		}
	}
	return e.print(r, func(w io.Writer) { fmt.Fprintf(w, "done, %d of %d\n", len(r.Done), len(r.nodes)) })
}

// printProgress prints a line of progress, unless the output is JSON.
func (r *rollingUpgrade) printProgress(format string, args ...any) {
	if !r.option.json {
		fmt.Fprintln(r.out, printable(fmt.Sprintf(format, args...)))
	}
}

func memberNames(list []control.Member) string {
	words := make([]string, len(list))
	for i := range list {
		words[i] = list[i].String()
	}
	return strings.Join(words, ", ")
}

// prepare sorts the nodes with the leader last, and checks that each can be upgraded. On error no upgrade has started.
func (r *rollingUpgrade) prepare(ctx context.Context) (err error) {
	if r.nodes, err = r.client.Members(ctx); err != nil {
		return err
	}
	s, err := r.client.Status(ctx)
	if err != nil {
		return err
	}
	for start := time.Now(); ; sleepContext(ctx, rollingPollInterval) {
		problem, err := r.clusterProblem(ctx, s.Applied)
		if err != nil {
			return err
		}
		if problem == "" {
			break
		}
		if time.Since(start) > prepareTimeout {
			return fmt.Errorf("nothing was begun, since the cluster is not whole: %s; see \"weir cluster members\": start what is missing, or remove it, and repeat this", problem)
		}
	}
	order := []string{"none", "non-voter", "voter", "leader"}
	slices.SortStableFunc(r.nodes, func(a, b control.Member) int {
		return cmp.Compare(slices.Index(order, a.Part), slices.Index(order, b.Part))
	})
	return r.checkNodes(context.WithoutCancel(ctx))
}

// checkNodes makes every node test the new binary and its configuration.
func (r *rollingUpgrade) checkNodes(ctx context.Context) error {
	var older []control.Member
	for _, m := range r.nodes {
		limit, cancel := context.WithTimeout(ctx, commandTimeout)
		_, err := r.client.UpgradeNode(limit, m.ID, control.UpgradeRequest{Upgrade: r.upgrade, Check: true})
		cancel()
		if failure, ok := errors.AsType[*control.Failure](err); ok && failure.Code == control.NodesOutdated {
			older = append(older, m)
		} else if err != nil {
			return fmt.Errorf("nothing was begun: node %s: %w", m, err)
		}
	}
	if older != nil {
		return &control.Failure{Code: control.NodesOutdated, Text: fmt.Sprintf(
			"nothing was begun, since these nodes run a version that does not know the order: %s; install the new program there, and stop and start it", memberNames(older))}
	}
	return nil
}

// clusterProblem returns why the cluster is unhealthy from the local node's view, or "". Every node must have applied
// the log up to index.
func (r *rollingUpgrade) clusterProblem(ctx context.Context, index uint64) (string, error) {
	s, err := r.client.Status(ctx)
	if err != nil {
		return "", err
	}
	c := s.Cluster
	switch {
	case c == nil:
		return "", &control.Failure{Code: control.NoCluster, Text: `there is no cluster: the configuration has no "cluster" block; "weir upgrade" is for a single node`}
	case s.Stopped != "":
		return "this node takes no part in Raft: " + s.Stopped, nil
	case len(c.Missing) > 0:
		return "these voters do not answer: " + control.JoinNames(c.Missing), nil
	case !c.Quorum:
		return "there is no quorum", nil
	}
	now, err := r.client.Members(ctx)
	if err != nil {
		return "", err
	}
	for _, m := range r.nodes {
		i := slices.IndexFunc(now, func(n control.Member) bool { return n.ID == m.ID })
		switch {
		case i < 0:
			return fmt.Sprintf("node %s is no member any more", m), nil
		case now[i].Trouble != "":
			return fmt.Sprintf("node %s: %s", m, now[i].Trouble), nil
		case memberState(&now[i]) != "alive":
			return fmt.Sprintf("node %s is %s", m, memberState(&now[i])), nil
		case now[i].Applied < index:
			return fmt.Sprintf("node %s has applied %d of %d changes", m, now[i].Applied, index), nil
		}
	}
	return "", nil
}

// upgradeNode upgrades one node, and returns when the cluster has been healthy for as long as the old process stands
// by.
func (r *rollingUpgrade) upgradeNode(ctx context.Context, m *control.Member) error {
	start := time.Now()
	limit, cancel := context.WithTimeout(ctx, commandTimeout)
	defer cancel()
	s, err := r.client.Status(limit)
	if err != nil {
		return err
	}
	before, err := r.client.UpgradeNode(limit, m.ID, control.UpgradeRequest{Upgrade: r.upgrade})
	if err != nil {
		return err
	}
	r.printProgress("%s: a new program takes the place of weir/%s, process %d", m, before.Version, before.PID)
	p := &progress{node: m, before: before, now: before, index: s.Applied, lastResponse: time.Now()}
	for deadline := start.Add(r.within + r.watch + nodeReadyTimeout); p.healthySince.IsZero() || time.Since(p.healthySince) <= r.watch+time.Second; sleepContext(ctx, rollingPollInterval) {
		problem, err := r.poll(ctx, p)
		if other, ok := errors.AsType[*unreachableError](err); ok && p.now.PID != before.PID {
			other.upgraded = true
			return other
		}
		switch {
		case err != nil:
			return err
		case problem != "" && time.Now().After(deadline):
			return fmt.Errorf("it is not ready after %s: %s", time.Since(start).Round(time.Second), problem)
		case problem != "":
			p.healthySince = time.Time{}
		case p.healthySince.IsZero():
			p.healthySince = time.Now()
		}
	}
	done := upgradedNode{m.String(), control.Upgraded{Before: before.Program, After: p.now.Program}, time.Since(start).Seconds()}
	r.Done = append(r.Done, done)
	r.printProgress("%s: weir/%s, process %d, serves and is ready, after %.0f s", m, p.now.Version, p.now.PID, done.Seconds)
	return nil
}

// progress is the state of the upgrade of one node.
type progress struct {
	node         *control.Member
	before, now  control.ProcessStatus
	index        uint64    // log index that every node must have applied
	healthySince time.Time // zero while the cluster is unhealthy
	lastResponse time.Time // from the node being upgraded
	missingSince time.Time // since when another node is unreachable, or zero
}

// unreachableError reports that a node other than the one being upgraded has failed.
type unreachableError struct {
	nodes    []control.Member
	upgraded bool // the node being upgraded runs its new process
}

// Error implements error.
func (e *unreachableError) Error() string {
	return fmt.Sprintf("node %s is unreachable", memberNames(e.nodes))
}

// poll checks the cluster once. It returns a possibly transient problem, or an error that ends the command.
func (r *rollingUpgrade) poll(ctx context.Context, p *progress) (problem string, _ error) {
	ctx, cancel := context.WithTimeout(ctx, pollTimeout)
	defer cancel()
	if members, err := r.client.Members(ctx); err == nil {
		dead := slices.DeleteFunc(members, func(m control.Member) bool {
			return m.Alive || m.ID == p.node.ID || !slices.ContainsFunc(r.nodes, func(n control.Member) bool { return n.ID == m.ID })
		})
		switch {
		case len(dead) == 0:
			p.missingSince = time.Time{}
		case p.missingSince.IsZero():
			p.missingSince = time.Now()
		case time.Since(p.missingSince) > unreachableTimeout:
			return "", &unreachableError{nodes: dead}
		}
	}
	running, err := r.client.ProcessStatus(ctx, p.node.ID)
	if err != nil {
		limit := silenceTimeout
		if p.now.PID == p.before.PID { // neither process responds while the new one starts
			limit += r.within
		}
		if time.Since(p.lastResponse) > limit {
			return "", fmt.Errorf("it has been unreachable for %s: %w", time.Since(p.lastResponse).Round(time.Second), err)
		}
		return err.Error(), nil
	}
	p.lastResponse, p.now = time.Now(), running
	switch {
	case running.PID == p.before.PID && running.Failed != "":
		return "", errors.New(running.Failed)
	case running.PID == p.before.PID:
		return "the new program is not there yet", nil
	}
	if problem, err = r.clusterProblem(ctx, p.index); err != nil {
		return err.Error(), nil
	}
	return problem, nil
}

// abortError describes the state of the cluster after the upgrade of node at failed with err.
func (r *rollingUpgrade) abortError(err error, at int) error {
	text, done := fmt.Sprintf("stopped at node %s: %v.", r.nodes[at], err), r.nodes[:at]
	if other, ok := errors.AsType[*unreachableError](err); ok {
		text = fmt.Sprintf("stopped: %v.", err)
		if other.upgraded {
			done = r.nodes[:at+1]
		} else {
			text += fmt.Sprintf(" In progress: %s.", r.nodes[at])
		}
	}
	if len(done) > 0 {
		text += " Done: " + memberNames(done) + "."
	}
	if rest := r.nodes[at+1:]; len(rest) > 0 {
		text += " Not touched: " + memberNames(rest) + "."
	}
	return errors.New(text + " The nodes work together as they are. Repeat the command when the cause is gone, or go back by \"weir cluster upgrade --binary\" with the old program")
}
