package matrix

// Every cell has the same three invariants:
//
//  1. An operation succeeds, or fails in time, with the cause and without an effect (judge).
//  2. What commands and the status say matches what clients get (awaitDetection, awaitTruthfulness, watchService).
//  3. After the repair, all nodes converge without an operator (awaitRecovery).

import (
	"errors"
	"fmt"
	"regexp"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/weir-lb/weir/node/admin"
	"github.com/weir-lb/weir/node/monitor"
)

// Exit codes of weir's commands.
const (
	exitNoQuorum       = 4 // the change was not applied
	exitOutcomeUnknown = 5 // the change may still commit
)

// claimsAll matches a statement about the whole cluster.
var claimsAll = regexp.MustCompile(`all (nodes|clients)`)

// judge sets the outcomes of attempts that have run at once, and fails the cell if a result is not allowed.
func (t *trial) judge(attempts []*attempt) {
	conflict := t.cell.row.conflicting
	for _, a := range attempts {
		if conflict && hasAbortedRival(a, attempts) { // the version from before both must stay
			a.outcome = noEffect
			continue
		}
		rivalMayHaveWon := conflict && slices.ContainsFunc(attempts, func(rival *attempt) bool {
			return rival != a && (rival.result.exitCode == 0 || rival.result.exitCode == exitOutcomeUnknown)
		})
		switch a.result.exitCode {
		case -1:
			t.fatalf("%v has not ended within %v", a.result, commandTimeout)
		case 0:
			a.outcome = inEffect
		case exitOutcomeUnknown:
			hasQuorum := !t.isImpaired(a.via) || t.cell.condition.keepsRaft
			if hasQuorum && !a.sawElection {
				t.fatalf("%v has an unknown outcome, although the node has a quorum", a.result)
			}
			a.outcome = undecided
		default:
			if !rivalMayHaveWon && !(conflict && yieldedToRival(a, attempts)) {
				t.checkFailure(a)
			}
			a.outcome = noEffect
			if t.mayTakeEffectAnyway(a) {
				a.outcome = undecided
			}
		}
		// The preparation or the success of one operation may replace the state of the other.
		if conflict && (rivalMayHaveWon || a.outcome == noEffect) {
			a.outcome = undecided
		}
	}
	if t.cell.row.sameChange { // either command is enough
		furthest := max(t.attempts[0].outcome, t.attempts[1].outcome)
		for _, a := range t.attempts {
			a.outcome = furthest
		}
	}
}

// hasAbortedRival reports whether a is a rollback that has met the rollout of a rival, and has aborted it instead of going back.
func hasAbortedRival(a *attempt, attempts []*attempt) bool {
	isAbort := a.result.exitCode == 0 && strings.Contains(a.result.output, "aborted by")
	return isAbort && slices.ContainsFunc(attempts, func(rival *attempt) bool { return rival.result.exitCode != 0 })
}

// yieldedToRival reports whether a alone was refused because another attempt had begun first. That one may still have failed.
func yieldedToRival(a *attempt, attempts []*attempt) bool {
	yielded := func(a *attempt) bool { return strings.Contains(a.result.output, "is in progress") }
	return yielded(a) && slices.ContainsFunc(attempts, func(rival *attempt) bool { return !yielded(rival) })
}

// mayTakeEffectAnyway reports whether a failed attempt has said that it is pending, as a signal to a stopped process is, or whether
// the condition has the same effect.
func (t *trial) mayTakeEffectAnyway(a *attempt) bool {
	isPending := strings.Contains(a.result.output, "will run when it resumes")
	return t.isImpaired(a.via) && (isPending || (a.likeRestart && t.cell.condition.restarts))
}

// checkFailure fails the cell unless the attempt was allowed to fail and has named the cause.
func (t *trial) checkFailure(a *attempt) {
	if !t.isImpaired(a.via) && (len(t.impaired) == 0 || !a.needsAllNodes) {
		t.fatalf("%v has failed, although it needs only a quorum and the impaired nodes are %v", a.result, t.impaired)
	}
	cause := regexp.MustCompile("quorum|leader|" + t.cell.condition.cause)
	namesNode := slices.ContainsFunc(t.impaired, func(n *node) bool { return mentions(a.result.output, n) })
	if !namesNode && !cause.MatchString(a.result.output) {
		t.fatalf("%v has failed without naming the cause or an impaired node", a.result)
	}
}

// mentions reports whether text has the name of a node, other than in a path.
func mentions(text string, n *node) bool {
	return regexp.MustCompile(`(^|[^\w/])` + n.Name + `\b`).MatchString(text)
}

// awaitDetection waits until a working majority commits changes, and the status reports each impaired node that serves clients.
func (t *trial) awaitDetection() {
	if len(t.impaired) == 0 {
		return
	}
	t.await("the status to report "+fmt.Sprint(t.impaired), func() error {
		// A failed disk is noticed at the next write.
		via := t.reporter(t.nodes[0])
		if !via.isFrozen() {
			if err := t.setKey(via, "probe", t.unique("probe")); err != nil && !t.isImpaired(via) {
				return fmt.Errorf("a write on %s fails: %w", via, err)
			}
		}
		for _, n := range t.impaired {
			if n.get("/") == "site" || (!n.IsRunning() && !t.isImpaired(via)) {
				if err := t.checkReported(n); err != nil {
					return err
				}
			}
		}
		return nil
	})
}

// reporter returns the node that an operator would ask about n: a working one, or else n itself.
func (t *trial) reporter(n *node) *node { return append(t.working(), n)[0] }

// checkReported returns an error unless the health summary names n, or says that the whole cluster has failed.
func (t *trial) checkReported(n *node) error {
	via := t.reporter(n)
	health, err := via.health()
	if err != nil {
		return fmt.Errorf("the status of %s: %w", via, err)
	}
	for _, p := range health.Problems {
		if mentions(p.Object+" "+p.Description(), n) || (p.Component == "cluster" && p.Severity == admin.Critical) {
			return nil
		}
	}
	return fmt.Errorf("the status of %s does not name %s: %s", via, n, describe(health))
}

// awaitTruthfulness waits until, under the condition, clients get what the commands and the status say.
func (t *trial) awaitTruthfulness() {
	t.await("clients to get what the commands and the status say", func() error {
		errs := []error{t.checkEntryPoints()}
		for _, a := range t.attempts {
			errs = append(errs, t.checkOutcome(a))
		}
		return errors.Join(errs...)
	})
}

// checkOutcome returns an error unless each node shows the outcome of an attempt, or is known to be outdated.
func (t *trial) checkOutcome(a *attempt) error {
	if a.observe == nil || a.outcome == undecided {
		return nil
	}
	if a.awaitsAllNodes && a.outcome == inEffect && len(t.impaired) > 0 {
		return t.checkNamesImpairedNodes(a)
	}
	want := a.before
	if a.outcome == inEffect {
		want = a.after
	}
	status, err := t.checkStatus(a)
	errs := []error{err}
	for _, n := range t.observed(a) {
		got := a.observe(n)
		if got == want {
			continue
		}
		err := fmt.Errorf("%s: %s shows %q, want %q", a.name, n, got, want)
		isAhead := got == a.after && !t.cell.condition.losesState // an empty node lacks what the operation would remove
		if !t.isImpaired(n) || isAhead {
			errs = append(errs, err)
		} else if reason := t.checkKnownAsOutdated(n, got == a.before, a.result, status); reason != nil {
			errs = append(errs, fmt.Errorf("%w, and %w", err, reason))
		}
	}
	return errors.Join(errs...)
}

// checkNamesImpairedNodes returns an error unless the command of an attempt has named a node for which its effect waits.
func (t *trial) checkNamesImpairedNodes(a *attempt) error {
	isNamed := func(n *node) bool { return mentions(a.result.output, n) }
	mustWait := !t.cell.condition.keepsRaft && !t.cell.condition.losesState // they are members that miss the change
	if !mustWait || t.isImpaired(a.via) || slices.ContainsFunc(t.impaired, isNamed) {
		return nil
	}
	return fmt.Errorf("%v names none of %v:\n%s", a.result, t.impaired, a.result.output)
}

// observed returns the nodes that an attempt changes.
func (t *trial) observed(a *attempt) []*node {
	if a.local {
		return []*node{a.via}
	}
	return t.nodes
}

// checkStatus runs the status command of an attempt on a working node, and returns an error unless it shows the outcome.
func (t *trial) checkStatus(a *attempt) (result, error) {
	if a.status == nil || len(t.working()) == 0 {
		return result{}, nil
	}
	r := t.working()[0].runUnrecorded(a.status...)
	if want := a.outcome == inEffect; regexp.MustCompile(a.statusAfter).MatchString(r.output) != want {
		return r, fmt.Errorf("%v: the match of %q must be %v:\n%s", r, a.statusAfter, want, r.output)
	}
	return r, nil
}

// checkKnownAsOutdated returns an error if clients or operators can mistake an outdated node for a current one.
func (t *trial) checkKnownAsOutdated(n *node, serves bool, statements ...result) error {
	for _, r := range statements {
		if serves && claimsAll.MatchString(r.output) && !mentions(r.output, n) {
			return fmt.Errorf("%v says %q without naming it:\n%s", r, claimsAll.FindString(r.output), r.output)
		}
	}
	switch {
	case !n.isReady():
		return nil
	case len(t.working()) > 0 && !t.cell.condition.partitions:
		return errors.New("it reports ready although other nodes can take its traffic")
	}
	return t.checkReported(n)
}

// checkEntryPoints checks the ways in which clients find a node: readiness, the virtual IP and the routes.
func (t *trial) checkEntryPoints() error {
	ready := 0
	for _, n := range t.nodes {
		if !n.isReady() {
			continue
		}
		ready++
		if got := n.get("/"); got != "site" {
			return fmt.Errorf("%s reports ready and responds with %q", n, got)
		}
	}
	if !t.canServe() {
		return nil
	}
	if ready == 0 {
		return errors.New("no node reports ready")
	}
	return errors.Join(t.checkHolder(virtualIP), t.checkRoutes())
}

// checkHolder returns an error unless a ready node serves the clients of a virtual IP.
func (t *trial) checkHolder(addr string) error {
	holder, err := t.nodeServing(addr)
	if err == nil && !t.cell.condition.partitions && !holder.isReady() {
		err = fmt.Errorf("%s holds %s and reports %q", holder, addr, holder.get("/ready"))
	}
	return err
}

// nodeServing returns the node that serves the site to a client of an address.
func (c *cluster) nodeServing(addr string) (*node, error) {
	body, header := c.get(fmt.Sprint(addr, ":", httpPort), "/")
	for _, n := range c.allMachines() {
		if body == "site" && header.Get("X-Node") == n.ip.String() {
			return n, nil
		}
	}
	return nil, fmt.Errorf("%s responds with %q from %q", addr, body, header.Get("X-Node"))
}

func (t *trial) canServe() bool { return len(t.working()) > 0 || !t.cell.condition.stopsServing }

// watchService fails the cell if no node serves the site at some time before stop is called.
func (t *trial) watchService() (stop func()) {
	if !t.canServe() {
		return func() {}
	}
	nodes := slices.Concat(t.working(), t.impaired)
	done := make(chan struct{})
	var watcher sync.WaitGroup
	watcher.Go(func() {
		tick := time.NewTicker(pollInterval)
		defer tick.Stop()
		for slices.ContainsFunc(nodes, func(n *node) bool { return n.get("/") == "site" }) {
			select {
			case <-done:
				return
			case <-tick.C:
			}
		}
		t.record.logf("FAILED: no node serves the site; %s responds with %q", nodes[0], nodes[0].get("/"))
		t.t.Errorf("%s: no node served the site", t.cell.name())
	})
	return func() {
		close(done)
		watcher.Wait()
	}
}

// awaitRecovery waits until the cluster is healthy and all nodes show the outcomes. It decides the undecided ones.
func (t *trial) awaitRecovery() {
	var expected []string
	for _, a := range t.attempts {
		expected = append(expected, a.problems...)
	}
	t.awaitConvergence(expected, func() error {
		errs := []error{t.checkEntryPoints()}
		for _, a := range t.attempts {
			errs = append(errs, t.checkOutcome(a), t.checkAgreement(a))
		}
		return errors.Join(errs...)
	})
	for _, a := range t.attempts {
		if a.outcome == undecided && a.observe != nil && !t.cell.row.conflicting {
			a.outcome = map[string]outcome{a.before: noEffect, a.after: inEffect}[a.observe(t.observed(a)[0])]
		}
	}
}

// checkAgreement returns an error unless all nodes show the same of an undecided attempt.
func (t *trial) checkAgreement(a *attempt) error {
	if a.outcome != undecided || a.observe == nil {
		return nil
	}
	var seen []string
	for _, n := range t.observed(a) {
		seen = append(seen, a.observe(n))
	}
	possible := t.cell.row.conflicting || seen[0] == a.before || seen[0] == a.after
	if !possible || len(slices.Compact(slices.Clone(seen))) > 1 {
		return fmt.Errorf("%s: the nodes show %q, want %q or %q on all", a.name, seen, a.before, a.after)
	}
	return nil
}

// awaitConvergence waits until a new write reaches all nodes, so that no earlier one is pending. Then it waits until they have no
// problems but those whose IDs contain an expected text, and check succeeds.
func (c *cluster) awaitConvergence(expected []string, check func() error) {
	value := c.unique("probe")
	c.await("a write to reach all nodes", func() error {
		errs := []error{c.setKey(c.nodes[0], "probe", value)}
		for _, n := range c.nodes {
			if got := n.get("/flag?key=probe"); got != value {
				errs = append(errs, fmt.Errorf("%s shows %q, want %q", n, got, value))
			}
		}
		return errors.Join(errs...)
	})
	c.await("all nodes to converge", func() error {
		for _, n := range c.nodes {
			if err := n.checkHealthy(expected); err != nil {
				return err
			}
		}
		return check()
	})
}

func (n *node) checkHealthy(expected []string) error {
	health, err := n.health()
	if err != nil {
		return fmt.Errorf("the status of %s: %w", n, err)
	}
	health.Problems = slices.DeleteFunc(health.Problems, func(p admin.Problem) bool {
		return slices.ContainsFunc(expected, func(part string) bool { return strings.Contains(p.ID, part) })
	})
	if len(health.Problems) > 0 {
		return fmt.Errorf("%s reports %s", n, describe(health))
	}
	if got := n.get("/ready"); got != "ready" && (got != "draining" || !slices.Contains(expected, "node_draining")) {
		return fmt.Errorf("%s is not ready: %s", n, got)
	}
	if followers := n.c.withRole(n, admin.RoleVoter); len(followers) < 2 {
		return fmt.Errorf("%s knows only the voting followers %v", n, followers)
	}
	return nil
}

func describe(health monitor.Health) string {
	var problems []string
	for _, p := range health.Problems {
		problems = append(problems, p.ID+" ("+p.Description()+")")
	}
	return fmt.Sprintf("%d problems: %s", len(problems), strings.Join(problems, "; "))
}
