package search

import (
	"cmp"
	"errors"
	"fmt"
	"maps"
	"slices"
	"time"

	"github.com/weir-lb/weir/node/failover"
	"github.com/weir-lb/weir/node/feature/rolls"
)

// invariant is a property that every history must have. A failure prints its number. promise_test.go has the times and the exceptions.
type invariant int

const (
	// 1. If a node could serve the clients, and the split-brain rules let it, they are served within promises.failoverLimit. In a healthy
	// cluster, no new connection to a virtual IP fails when a node starts, drains, quits or returns, or when one without an address fails.
	clientsServed invariant = 1 + iota
	// 2. A user whose server stays healthy keeps the login, also when a node returns or a locality is lost.
	loginsKept
	// 3. An acknowledged change is never lost, and after a repair it is on all nodes.
	changesKept
	// 4. The status reports a problem within reportTime while clients fail. It is healthy within healingTime of the repair, without an
	// operator.
	truthfulStatus
	// 5. What a command reports is true.
	truthfulCommands
	// 6. With "sync", a server never has more than max_conns requests, and no slot is lost.
	slotsKept
	// 7. A connection to a virtual IP breaks only if its node's process has ended, its path was gone for more than maxOutage, the time limit
	// of a command has passed, or it cannot work. A client that only waits learns of a crash within resetTime.
	connectionsKept
)

// violate ends the run.
func (r *run) violate(i invariant, format string, args ...any) {
	r.logf("invariant %d is violated: %s", i, fmt.Sprintf(format, args...))
	for _, n := range r.running() {
		r.runAndLog(n, "cluster", "members")
	}
	r.T.FailNow()
}

// outage describes the failures of requests.
type outage struct {
	since     time.Time // zero while all succeed
	checkedAt time.Time // when the status was last compared with it
	count     int       // of the outages since the last step
}

// checkClients runs one round of requests.
func (r *run) checkClients() {
	r.promises.update()
	start := time.Now()
	r.rounds++
	err := errNoEntrance
	entrances := r.entrances()
	r.checkMovesHelp(entrances)
	if len(entrances) > 0 {
		err = r.visitSite(entrances)
	}
	mayFail := r.promises.mayFailRequests()
	if mayFail != promised {
		r.promises.allowFailover()
		r.outage.count = 0
	}
	r.checkOutage(start, mayFail, err)
	r.checkFailoverTime()
	for _, address := range r.addresses {
		r.checkAddress(address)
	}
	r.checkReadinessAgrees()
	r.checkFailingNodesLeave()
	r.checkOccupiedSlots()
	r.checkDownloads()
	r.checkConnections()
}

// visitSite returns an error if a request for the main upstream has failed for lack of a node that serves it.
func (r *run) visitSite(entrances []string) (err error) {
	visits := r.nextVisits(entrances)
	minorVisits := r.minorVisits(entrances)
	r.send(slices.AppendSeq(slices.Clone(visits), maps.Values(minorVisits)))
	for u, v := range minorVisits {
		r.checkMinorVisit(u, v)
	}
	for _, v := range visits {
		if v.path != accountPage {
			r.checkChoiceOfServer(v)
		}
		if v.path != homePage {
			r.checkLogin(v)
		}
		switch b := r.backendNamed(v.server()); {
		case b == nil:
			err = errors.New(v.String())
			r.promises.requestFailed(v)
		case r.release.isBroken && slices.Contains(r.release.servers, b) && !r.release.hasEnded:
			if r.isEnforced("a broken canary gets no client", r.mayFailOnCanary()) {
				r.violate(clientsServed, "the release was not rolled back: %v", v)
			}
		}
	}
	r.promises.serversResponded(visits)
	return err
}

// checkOutage judges the result of the requests that were sent at a time.
func (r *run) checkOutage(sentAt time.Time, mayFail exception, err error) {
	o := &r.outage
	mustServe := r.isEnforced("clients are served", mayFail, failingOver.unless(sentAt.After(r.promises.servedFrom)))
	if err == nil {
		if !o.since.IsZero() {
			r.logf("  clients are served again")
		}
		o.since = time.Time{}
		return
	}
	if o.since.IsZero() {
		r.logf("  clients fail: %v", err)
		o.since = sentAt
		o.checkedAt = sentAt
		o.count++
	}
	if mustServe {
		r.violate(clientsServed, "%v could serve, but %v", filter(r.nodes, r.promises.couldServe), err)
	}
	if flapping := r.countFlapping(); flapping > 0 && len(r.addresses) > 0 && o.count > maxFlapOutages*flapping {
		r.violate(clientsServed, "flapping has interrupted clients %d times: %v", o.count, err)
	}
	if sentAt.Sub(o.checkedAt) > reportTime && sentAt.Sub(r.promises.changedAt) > reportTime {
		o.checkedAt = sentAt
		r.checkStatusDuringOutage(err)
	}
}

func (r *run) countFlapping() (nodes int) {
	for _, f := range r.faults {
		if f.mode == "flapping" {
			nodes += len(f.nodes)
		}
	}
	return nodes
}

func (r *run) checkStatusDuringOutage(failure error) {
	nodes := r.running()
	mayMiss := cmp.Or(undetectable.when(r.promises.isUndetectable()), r.promises.mayOverlookNode())
	if len(nodes) == 0 || !r.isEnforced("the status shows an outage", mayMiss) {
		return
	}
	n := nodes[r.rounds%len(nodes)]
	if exitCode, _ := n.RunWithin(commandTimeout, "status"); exitCode == 0 {
		r.violate(truthfulStatus, "%s reports a healthy cluster, but %v", n, failure)
	}
}

// checkRepaired checks the cluster once all faults have ended.
func (r *run) checkRepaired() {
	r.checkReleaseEnds()
	r.awaitInvariant(truthfulStatus, r.promises.healingLimit(), r.checkHealthy)
	r.awaitInvariant(changesKept, r.agreementLimit(), r.checkAgreement)
	for _, reg := range r.changes.registers {
		value, _ := reg.read(r.running()[0]) // checkAgreement has read it
		r.checkValue(r.running()[0], reg, value)
	}
	r.awaitInvariant(changesKept, spreadTime, r.checkPurges)
	r.promises.failed = nil
	r.setKey(r.running()[0])
	r.checkClosedServers()
	r.awaitInvariant(truthfulStatus, reportTime, r.checkHealthy) // the warnings of rolls have ended too
	r.awaitInvariant(clientsServed, voterSettleTime, r.checkDiscovery)
	r.observeFor(max(time.Until(r.promises.servedFrom), time.Until(r.promises.outOfStepAt.Add(spreadTime))) + observeInterval)
	for _, n := range r.running() {
		r.checkServesAllUsers(n)
	}
	r.checkAllSlotsUsable()
	r.checkWitness()
	r.awaitInvariant(changesKept, r.agreementLimit(), r.checkAgreement)
}

func (r *run) awaitInvariant(i invariant, limit time.Duration, check func() error) {
	start := time.Now()
	for err := check(); err != nil; err = check() {
		if time.Since(start) > limit {
			r.violate(i, "after the repair, %v", err)
		}
		r.observeFor(time.Second + time.Since(start)/5)
	}
}

func (r *run) checkHealthy() error {
	for _, n := range filter(r.members(), func(n *node) bool { return !n.replaced }) {
		health, err := n.Client().Health(r.T.Context())
		if err != nil {
			return fmt.Errorf("%s: %w", n, err)
		}
		for _, p := range health.Problems {
			awaitsOperator := r.deployment.mayHaveLeftServers && (p.Kind == rolls.KindRollAbandoned || p.Kind == rolls.KindRollFailed)
			if !awaitsOperator && p.Kind != failover.KindVIPHookFailed { // a node that does not hold the address reports that for ten minutes
				return fmt.Errorf("%s reports %s: %s", n, p.Kind, p.Description())
			}
		}
	}
	return nil
}

func (r *run) checkServesAllUsers(n *node) {
	if len(n.untried) > 0 {
		r.visitWithAllUsers(n)
	}
	for _, v := range r.visitWithAllUsers(n) {
		if !isFromBackend(v.response) && !isLoggedOut(v.response) {
			r.violate(truthfulStatus, "the status is healthy, but %v", v)
		}
	}
}
