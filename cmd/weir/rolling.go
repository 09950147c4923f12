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

// A rolling restart, or upgrade, has another program take the place of each node's, one node after the other. The node that is
// asked passes the orders on; the command waits after each until the cluster is whole again, and stops at the first trouble.

const (
	// rollingLook is how often the command looks how the nodes are.
	rollingLook = 200 * time.Millisecond
	// preparePatience is how long the cluster may take to be whole before anything is begun: something may just have changed.
	preparePatience = 5 * time.Second
	// rollingPatience is how long a node may take to be ready again once its new program has begun.
	rollingPatience = time.Minute
	// pollTimeout bounds one check of the cluster.
	pollTimeout = 5 * time.Second
	// unreachableTimeout is how long another node may be unreachable, and silenceTimeout how long the node being upgraded
	// may be: that is enough for it to roll back.
	unreachableTimeout = 2 * time.Second
	silenceTimeout     = 15 * time.Second
)

// rolling is a rolling restart on its way.
type rolling struct {
	*nodeCommand
	upgrade control.Upgrade
	within  time.Duration // until the new program is there
	watch   time.Duration // for which the old one stands by after that
	nodes   []control.Member
	Done    []rolled `json:"nodes"`
}

// rolled is a node that is done.
type rolled struct {
	Node string `json:"node"`
	control.Upgraded
	Seconds float64 `json:"seconds"`
}

func clusterRestart(ctx context.Context, e *nodeCommand) error { return e.roll(ctx) }

func clusterUpgrade(ctx context.Context, e *nodeCommand) error {
	if e.option.binary == "" {
		return &usageError{"usage: weir cluster upgrade --binary PATH: a file that is on each node"}
	}
	return e.roll(ctx)
}

func (e *nodeCommand) roll(ctx context.Context) (err error) {
	r := &rolling{nodeCommand: e, upgrade: control.Upgrade{Binary: e.option.binary, Within: e.option.within, Watch: e.option.watch}}
	if r.within, r.watch, err = r.upgrade.Times(); err != nil {
		return err
	}
	if e.option.binary != "" && !filepath.IsAbs(e.option.binary) {
		return &usageError{fmt.Sprintf("--binary %s: other nodes need the whole path", e.option.binary)}
	}
	if err := r.prepare(ctx); err != nil {
		return err
	}
	r.tell("one node after the other: %s", names(r.nodes))
	for i := range r.nodes {
		if err := r.next(context.WithoutCancel(ctx), &r.nodes[i]); err != nil {
			return r.stopped(err, i)
		}
	}
	return e.show(r, func(w io.Writer) { fmt.Fprintf(w, "done, %d of %d\n", len(r.Done), len(r.nodes)) })
}

// tell writes a line of progress.
func (r *rolling) tell(format string, args ...any) {
	if !r.option.json {
		fmt.Fprintln(r.out, printable(fmt.Sprintf(format, args...)))
	}
}

func names(list []control.Member) string {
	words := make([]string, len(list))
	for i := range list {
		words[i] = list[i].String()
	}
	return strings.Join(words, ", ")
}

// prepare puts the nodes in order, who leads last, and sees whether each of them could be upgraded: an error says that nothing was begun.
func (r *rolling) prepare(ctx context.Context) (err error) {
	if r.nodes, err = r.client.Members(ctx); err != nil {
		return err
	}
	s, err := r.client.Status(ctx)
	if err != nil {
		return err
	}
	for began := time.Now(); ; pause(ctx, rollingLook) {
		trouble, err := r.trouble(ctx, s.Applied)
		if err != nil {
			return err
		}
		if trouble == "" {
			break
		}
		if time.Since(began) > preparePatience {
			return fmt.Errorf("nothing was begun, since the cluster is not whole: %s; see \"weir cluster members\": start what is missing, or remove it, and repeat this", trouble)
		}
	}
	order := []string{"none", "non-voter", "voter", "leader"}
	slices.SortStableFunc(r.nodes, func(a, b control.Member) int {
		return cmp.Compare(slices.Index(order, a.Part), slices.Index(order, b.Part))
	})
	return r.checkNodes(context.WithoutCancel(ctx))
}

// checkNodes has every node test the new binary and its configuration.
func (r *rolling) checkNodes(ctx context.Context) error {
	var older []control.Member
	for _, m := range r.nodes {
		limit, cancel := context.WithTimeout(ctx, answerLimit)
		_, err := r.client.UpgradeNode(limit, m.ID, control.UpgradeOrder{Upgrade: r.upgrade, Check: true})
		cancel()
		if told, ok := errors.AsType[*control.Failure](err); ok && told.Code == control.NodesOlder {
			older = append(older, m)
		} else if err != nil {
			return fmt.Errorf("nothing was begun: node %s: %w", m, err)
		}
	}
	if older != nil {
		return &control.Failure{Code: control.NodesOlder, Text: fmt.Sprintf(
			"nothing was begun, since these nodes run a version that does not know the order: %s; install the new program there, and stop and start it", names(older))}
	}
	return nil
}

// trouble tells why the cluster is not whole, as the node that is asked sees it; "": it is. Each node is to have applied the log up to an index.
func (r *rolling) trouble(ctx context.Context, index uint64) (string, error) {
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

// next upgrades one node, and returns when the cluster has been healthy for as long as the old process stands by.
func (r *rolling) next(ctx context.Context, m *control.Member) error {
	began := time.Now()
	limit, cancel := context.WithTimeout(ctx, answerLimit)
	defer cancel()
	s, err := r.client.Status(limit)
	if err != nil {
		return err
	}
	before, err := r.client.UpgradeNode(limit, m.ID, control.UpgradeOrder{Upgrade: r.upgrade})
	if err != nil {
		return err
	}
	r.tell("%s: a new program takes the place of weir/%s, process %d", m, before.Version, before.PID)
	p := &progress{node: m, before: before, now: before, index: s.Applied, responded: time.Now()}
	for deadline := began.Add(r.within + r.watch + rollingPatience); p.healthy.IsZero() || time.Since(p.healthy) <= r.watch+time.Second; pause(ctx, rollingLook) {
		problem, err := r.poll(ctx, p)
		if other, ok := errors.AsType[*unreachableError](err); ok && p.now.PID != before.PID {
			other.upgraded = true
			return other
		}
		switch {
		case err != nil:
			return err
		case problem != "" && time.Now().After(deadline):
			return fmt.Errorf("it is not ready after %s: %s", time.Since(began).Round(time.Second), problem)
		case problem != "":
			p.healthy = time.Time{}
		case p.healthy.IsZero():
			p.healthy = time.Now()
		}
	}
	done := rolled{m.String(), control.Upgraded{Before: before.Program, After: p.now.Program}, time.Since(began).Seconds()}
	r.Done = append(r.Done, done)
	r.tell("%s: weir/%s, process %d, serves and is ready, after %.0f s", m, p.now.Version, p.now.PID, done.Seconds)
	return nil
}

// progress is the state of the upgrade of one node.
type progress struct {
	node        *control.Member
	before, now control.Running
	index       uint64    // that every node must have applied
	healthy     time.Time // since when the cluster is; zero: it is not
	responded   time.Time // when the node last did
	missing     time.Time // since when another node is unreachable; zero: none is
}

// unreachableError reports that a node other than the one being upgraded has failed.
type unreachableError struct {
	nodes    []control.Member
	upgraded bool // the node being upgraded runs its new process
}

// Error implements error.
func (e *unreachableError) Error() string {
	return fmt.Sprintf("node %s is unreachable", names(e.nodes))
}

// poll checks the cluster once. It returns a problem that may pass, or an error that ends the command.
func (r *rolling) poll(ctx context.Context, p *progress) (problem string, _ error) {
	ctx, cancel := context.WithTimeout(ctx, pollTimeout)
	defer cancel()
	if members, err := r.client.Members(ctx); err == nil {
		dead := slices.DeleteFunc(members, func(m control.Member) bool {
			return m.Alive || m.ID == p.node.ID || !slices.ContainsFunc(r.nodes, func(n control.Member) bool { return n.ID == m.ID })
		})
		switch {
		case len(dead) == 0:
			p.missing = time.Time{}
		case p.missing.IsZero():
			p.missing = time.Now()
		case time.Since(p.missing) > unreachableTimeout:
			return "", &unreachableError{nodes: dead}
		}
	}
	running, err := r.client.Running(ctx, p.node.ID)
	if err != nil {
		limit := silenceTimeout
		if p.now.PID == p.before.PID { // neither process responds while the new one starts
			limit += r.within
		}
		if time.Since(p.responded) > limit {
			return "", fmt.Errorf("it has been unreachable for %s: %w", time.Since(p.responded).Round(time.Second), err)
		}
		return err.Error(), nil
	}
	p.responded, p.now = time.Now(), running
	switch {
	case running.PID == p.before.PID && running.Failed != "":
		return "", errors.New(running.Failed)
	case running.PID == p.before.PID:
		return "the new program is not there yet", nil
	}
	if problem, err = r.trouble(ctx, p.index); err != nil {
		return err.Error(), nil
	}
	return problem, nil
}

// stopped tells how things stand after trouble during the upgrade of the node at an index.
func (r *rolling) stopped(err error, at int) error {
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
		text += " Done: " + names(done) + "."
	}
	if rest := r.nodes[at+1:]; len(rest) > 0 {
		text += " Not touched: " + names(rest) + "."
	}
	return errors.New(text + " The nodes work together as they are. Repeat the command when the cause is gone, or go back by \"weir cluster upgrade --binary\" with the old program")
}
