package search

import (
	"errors"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/weir-lb/weir/node/feature/failover"
)

// invariant is the number of one of the "Guarantees" in docs/reference/clustering.md.
type invariant int

const (
	clientsServed invariant = 1 + iota
	loginsKept
	changesKept
	truthfulStatus
	truthfulCommands
	slotsKept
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
	visits := r.visitAll()
	var err error
	if len(visits) == 0 {
		err = errors.New("clients find no ready node")
	}
	for _, v := range visits {
		if isLoggedOut(v.response) {
			r.checkLostLogin(v)
		} else if !isFromBackend(v.response) {
			err = fmt.Errorf("%s on %v: %.100q", v.entrance, v.nodes, v.response)
			r.promises.requestFailed(v.nodes, start)
		}
	}
	if !r.promises.mustServe() {
		r.promises.allowFailover()
		r.outage.count = 0
	}
	r.checkOutage(start, err)
	for address, holders := range r.promises.fixedHolders {
		if now := r.nodesAt(address); !slices.Equal(now, holders) {
			r.violate(clientsServed, "%s has moved from %v to %v without need, which ends its connections", address, holders, now)
		}
	}
}

func (r *run) checkLostLogin(v *visit) {
	mayLackSession := r.promises.mayMissSessionOwners() || slices.ContainsFunc(v.nodes, r.promises.cannotJoin)
	v.user.mayLoseLogin = v.user.mayLoseLogin || mayLackSession || slices.ContainsFunc(v.nodes, r.promises.avoidsServers)
	if !v.user.mayLoseLogin {
		r.violate(loginsKept, "a user of %s gets %q from %s on %v", v.user.Backend, v.response, v.entrance, v.nodes)
	}
}

// checkOutage judges the result of the requests that were sent at a time.
func (r *run) checkOutage(sentAt time.Time, err error) {
	o := &r.outage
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
	if sentAt.After(r.promises.servedFrom) {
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
	if len(nodes) == 0 || r.promises.isUndetectable() {
		return
	}
	n := nodes[r.rounds%len(nodes)]
	if exitCode, _ := n.RunWithin(commandTimeout, "status"); exitCode == 0 {
		r.violate(truthfulStatus, "%s reports a healthy cluster, but %v", n, failure)
	}
}

// checkRepaired checks the cluster once all faults have ended.
func (r *run) checkRepaired() {
	r.awaitInvariant(truthfulStatus, r.promises.healingLimit(), r.checkHealthy)
	r.awaitInvariant(changesKept, reportTime, r.checkAgreement)
	for _, c := range r.changes {
		switch exists := c.existsOn(r.running()[0]); {
		case c.exitCode == 0 && !exists && !c.mayBeLost:
			r.violate(changesKept, "%q was acknowledged, and is lost", c.name)
		case c.exitCode == exitNoQuorum && exists:
			r.violate(truthfulCommands, "%q was reported as not applied, and has taken effect", c.name)
		}
	}
	r.awaitInvariant(clientsServed, voterSettleTime, r.checkDiscovery)
	r.observeFor(time.Until(r.promises.servedFrom) + observeInterval)
	for _, n := range r.running() {
		r.checkServesAllUsers(n)
	}
	r.checkAllSlotsUsable()
	r.promises.failed = nil
	r.setKey(r.running()[0])
	r.awaitInvariant(changesKept, reportTime, r.checkAgreement)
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
	for _, n := range filter(r.nodes, func(n *node) bool { return !n.replaced }) {
		health, err := n.Client().Health(r.T.Context())
		if err != nil {
			return fmt.Errorf("%s: %w", n, err)
		}
		for _, p := range health.Problems {
			if p.Kind != failover.KindVIPHookFailed { // a node that does not hold the address reports that for ten minutes
				return fmt.Errorf("%s reports %s: %s", n, p.Kind, p.Description())
			}
		}
	}
	return nil
}

func (r *run) checkAgreement() error {
	nodes := r.running()
	for _, c := range r.changes {
		if found := filter(nodes, c.existsOn); len(found) != 0 && len(found) != len(nodes) {
			return fmt.Errorf("%q exists only on %v", c.name, found)
		}
	}
	want := getLocally(nodes[0], "/version")
	for _, n := range nodes[1:] {
		if got := getLocally(n, "/version"); got != want {
			return fmt.Errorf("%s runs %q, and %s runs %q", nodes[0], want, n, got)
		}
	}
	return nil
}

func (r *run) checkDiscovery() error {
	for _, n := range r.running() {
		_, list := n.RunWithin(commandTimeout, "upstream", "list", "app")
		for _, b := range r.backends {
			if strings.Contains(list, b.Addr) != slices.Contains(r.listed, b) {
				return fmt.Errorf("%s disagrees with the DNS about %s: %q", n, b.Addr, list)
			}
		}
	}
	return nil
}

func (r *run) checkServesAllUsers(n *node) {
	for _, u := range r.users {
		v := &visit{user: u, entrance: n.Addr.String(), nodes: []*node{n}}
		v.response = get(u.User, v.entrance, "/account")
		if isLoggedOut(v.response) {
			r.checkLostLogin(v)
		} else if !isFromBackend(v.response) {
			r.violate(truthfulStatus, "the status is healthy, but %s responds %.100q", n, v.response)
		}
	}
}
