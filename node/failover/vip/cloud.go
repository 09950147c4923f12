package vip

import (
	"net/netip"
	"slices"
	"time"

	"github.com/weir-lb/weir/internal/retry"
	"github.com/weir-lb/weir/node/failover/placement"
)

// With "mode=cloud", every node has the address, and the provider delivers its packets to the node whose hook has succeeded last.
// That node is the holder. It remains so until another node's hook succeeds, so a provider's API that is down interrupts nothing.
//
// The nodes cannot see where the provider points, and a call may take effect late. The holder therefore repeats its hook whenever
// another node may have run its own, and periodically. A repeat that fails moves the address only if the holder is in doubt.

const (
	// cloudRepeatInterval is how often the holder repeats its hook without a reason.
	cloudRepeatInterval = time.Minute
	// A failed hook is retried after a delay that doubles from minHookRetryDelay to maxHookRetryDelay.
	minHookRetryDelay = 250 * time.Millisecond
	maxHookRetryDelay = 10 * time.Second
	// A node gives up after maxHookAttempts failures in a row, or after one that took slowHookFailure. It then leaves the address to
	// the others for hookFailureBackoff.
	maxHookAttempts    = 3
	slowHookFailure    = 10 * time.Second
	hookFailureBackoff = 30 * time.Second
	// majoritySettleTime is how long a node waits after it has regained a majority, so that it learns who holds the address.
	majoritySettleTime = 2 * time.Second
	// staleClaimPeriod is how long the claims of a node that was unreachable may date from before that. It is shorter than
	// majoritySettleTime, so that the node itself knows the holder before it may run its hook.
	staleClaimPeriod = time.Second
	// upgradeGracePeriod is how long the other nodes wait for a holder that is being upgraded.
	upgradeGracePeriod = 15 * time.Second
)

const reasonNoMajority = `split-brain protection: this node reaches no majority of the cluster, so it does not run the "run=" program`

// cloudIP is this node's state for a virtual IP with "mode=cloud".
type cloudIP struct {
	held, unconfirmed, upgrading bool // as in VIPClaim

	assigned      bool
	calling       bool      // the hook must be running
	succeeded     bool      // it has, and followCloudHook has not seen that yet
	nextCallAt    time.Time // zero if a call is due
	others        otherClaims
	upgradeSeenAt time.Time // when others.upgrading last grew

	calledAt    time.Time // when the last call began
	verifiedAt  time.Time // when the last successful call began
	doubtedAt   time.Time // when another node's hook may last have taken effect
	inheritedAt time.Time // when an upgrade passed the address to this process; zero once that may run the hook
}

func newCloudIP(inherited handedOverIP) *cloudIP {
	c := &cloudIP{held: inherited.Held, unconfirmed: inherited.Held, upgrading: inherited.Held}
	if inherited.Held {
		c.inheritedAt = time.Now()
	}
	if inherited.InDoubt {
		c.doubtedAt = time.Now()
	}
	return c
}

// isInDoubt reports whether another node's hook may have taken effect since this node's last did.
func (c *cloudIP) isInDoubt() bool { return c.doubtedAt.After(c.verifiedAt) }

// updateDoubt records whether the other nodes may be running their hooks. They do not while the address is assigned to this node by
// a majority, nor while they wait for its upgrade.
func (c *cloudIP) updateDoubt(isOwner bool) {
	if isOwner {
		c.inheritedAt = time.Time{}
	} else if time.Since(c.inheritedAt) > upgradeGracePeriod {
		c.doubtedAt = time.Now()
	}
}

// otherClaims summarizes what the other nodes say about an address.
type otherClaims struct {
	holders      int    // live nodes that hold it
	unreachable  int    // nodes that may be running their hook unnoticed
	upgrading    int    // holders that are being upgraded
	hasConfirmed bool   // a ready node is a confirmed holder
	ownerHolds   bool   // the node to which it is assigned is a confirmed holder
	ownerWorks   bool   // it is assigned to a node whose hook has not failed
	ownerName    string // empty unless it is assigned to another node
}

func summarizeOtherClaims(addr netip.Addr, nodes []placement.Node, selfID, ownerID string) (o otherClaims) {
	for i := range nodes {
		n := &nodes[i]
		if n.ID == selfID {
			continue
		}
		claim, _ := n.Claim(addr)
		isConfirmed := claim.Held && !claim.Unconfirmed
		if n.Unreachable {
			o.unreachable++
		}
		if n.Alive && claim.Held {
			o.holders++
		}
		if claim.Upgrading {
			o.upgrading++
		}
		o.hasConfirmed = o.hasConfirmed || (n.Ready && isConfirmed)
		if n.ID == ownerID {
			o.ownerHolds = isConfirmed
			o.ownerWorks = !claim.IsLastResort()
			o.ownerName = n.Name
		}
	}
	return o
}

// majorityTracker measures for how long this node has had a majority.
type majorityTracker struct {
	since      time.Time // zero without a majority
	lastUpdate time.Time
	wasSettled bool // update has returned true before
}

func (t *majorityTracker) hasStalled() bool { return time.Since(t.lastUpdate) > vipLeaseDuration }

// update reports whether the node has had a majority for majoritySettleTime. A process that has stalled starts again, because its
// view is outdated.
func (t *majorityTracker) update(view *ClusterView) (settled bool) {
	now := time.Now()
	hasStalled := t.hasStalled()
	t.lastUpdate = now
	switch {
	case view.Unformed || (view.Connectivity.maybePartitioned() && !view.IsOnlyVoter):
		t.since = time.Time{}
		return false
	case hasStalled || t.since.IsZero():
		t.since = now
	}
	settled = now.Sub(t.since) >= majoritySettleTime
	t.wasSettled = t.wasSettled || settled
	return settled
}

// doubtStaleClaims marks the holders that have just become reachable again as unconfirmed. A process that resumes counts as alive
// before it has done so itself, and must not displace the node that has taken its address. Nor has it said yet that it waits.
func (a *Agent) doubtStaleClaims(view *ClusterView) {
	returnedAt := map[string]time.Time{}
	for i := range view.Nodes {
		n := &view.Nodes[i]
		at, isTracked := a.returnedAt[n.ID]
		switch {
		case n.Unreachable:
			returnedAt[n.ID] = time.Time{}
		case isTracked && at.IsZero():
			returnedAt[n.ID] = time.Now()
		case isTracked && time.Since(at) < staleClaimPeriod:
			returnedAt[n.ID] = at
		default:
			continue
		}
		n.Claims = slices.Clone(n.Claims)
		for _, ip := range a.addresses {
			for j := range n.Claims {
				if c := &n.Claims[j]; c.Addr == ip.Addr() {
					c.Unconfirmed = c.Held && ip.Cloud
					c.Waiting = c.Waiting || ip.isHeld()
				}
			}
		}
	}
	a.returnedAt = returnedAt
}

// planCloudIPs applies an assignment to the virtual IPs with "mode=cloud", and returns those whose hook must be running.
func (a *Agent) planCloudIPs(view *ClusterView, owners map[netip.Addr]string) (calls VIPIndexSet) {
	hasMajority := a.majority.update(view)
	isReady := slices.ContainsFunc(view.Nodes, func(n placement.Node) bool { return n.ID == a.opts.SelfID && n.Ready })
	awaitsSuccessor := false
	for _, ip := range a.addresses {
		c := ip.cloud
		if c == nil {
			continue
		}
		addr := ip.Addr()
		c.observe(summarizeOtherClaims(addr, view.Nodes, a.opts.SelfID, owners[addr]))
		c.assigned = owners[addr] == a.opts.SelfID && !c.awaitsUpgrade()
		if c.held && c.others.ownerHolds {
			c.held = false
			a.opts.Log("notice", "virtual IP %s released: node %q has taken it", addr, c.others.ownerName)
		}
		if isReplaced := c.held && c.unconfirmed && c.others.hasConfirmed; isReplaced && ip.waits {
			c.held = false
			c.assigned = false
			a.opts.Log("notice", "virtual IP %s released: another node has taken it", addr)
		}
		c.updateDoubt(c.assigned && hasMajority)
		c.upgrading = c.upgrading && c.held && !isReady
		c.schedule(c.assigned && hasMajority && a.cloudProblem(ip) == "")
		if c.calling {
			calls |= vipSetOfIndex(ip.index)
		}
		awaitsSuccessor = awaitsSuccessor || (c.held && hasMajority && c.others.ownerWorks)
	}
	a.awaitsSuccessor.Store(awaitsSuccessor)
	return calls
}

// observe records what the other nodes say now, and makes a call due if one of them may have run its hook. That includes a holder
// that has just released the address, because it may have repeated its hook until it learned of this node.
func (c *cloudIP) observe(others otherClaims) {
	if others.holders != c.others.holders || others.unreachable < c.others.unreachable {
		c.nextCallAt = time.Time{}
	}
	if others.holders != c.others.holders {
		c.doubtedAt = time.Now()
	}
	if others.upgrading > c.others.upgrading {
		c.upgradeSeenAt = time.Now()
	}
	c.others = others
}

// awaitsUpgrade reports whether the address must stay with a holder that is being upgraded.
func (c *cloudIP) awaitsUpgrade() bool {
	if c.held || c.others.hasConfirmed {
		return false
	}
	return c.others.upgrading > 0 && time.Since(c.upgradeSeenAt) < upgradeGracePeriod
}

// schedule starts a call if one is due and allowed, and ends one that is no longer allowed.
func (c *cloudIP) schedule(allowed bool) {
	switch now := time.Now(); {
	case !allowed:
		c.calling = false
		c.unconfirmed = c.held
		c.nextCallAt = time.Time{}
	case !c.calling && !now.Before(c.nextCallAt):
		c.calling = true
		c.calledAt = now
		c.nextCallAt = now.Add(cloudRepeatInterval)
	}
}

// endCall handles the result of the hook, which status has recorded.
func (c *cloudIP) endCall(r *HookResult, status *hookStatus) {
	c.calling = false
	if r.Error == "" {
		c.succeeded = true
		c.verifiedAt = c.calledAt
		return
	}
	if r.Duration >= slowHookFailure {
		status.failuresInRow = max(status.failuresInRow, maxHookAttempts)
	}
	backoff := retry.Backoff{Min: minHookRetryDelay, Max: maxHookRetryDelay}
	c.nextCallAt = time.Now().Add(backoff.Delay(status.failuresInRow))
}

// followCloudHook updates an address after a call of VIPHolder.Hold. It reports whether to call that again soon.
func (a *Agent) followCloudHook(ip *address, view *ClusterView) (pending bool) {
	c := ip.cloud
	if c.succeeded {
		if !c.held {
			a.markAcquiredLast(ip)
			a.recordAcquisition(ip, view, false)
		}
		c.succeeded = false
		c.held = true
		c.unconfirmed = false
	}
	problem := a.cloudProblem(ip)
	state := VIPState{Able: problem == "", Held: c.held, Why: problem}
	if state.Able && a.majority.since.IsZero() && !view.Unformed {
		state.Why = reasonNoMajority
	}
	before := ip.problem
	ip.updateProblem(state, c.assigned && state.Why != "")
	a.logProblem(ip, before)
	isDueSoon := c.assigned && time.Until(c.nextCallAt) < leaseRenewInterval
	return c.calling || (isDueSoon && !a.majority.since.IsZero() && state.Able)
}

// cloudProblem returns why this node cannot take an address, or "".
func (a *Agent) cloudProblem(ip *address) string {
	if !ip.state.Able {
		return ip.state.Why
	}
	return a.opts.Loopback.Problem(ip.Addr())
}

// completeCloudClaim fills in this node's claim on an address, and reports whether to publish it.
func (a *Agent) completeCloudClaim(ip *address, claim *placement.Claim) (publish bool) {
	c := ip.cloud
	hook := &ip.hook
	able := a.cloudProblem(ip) == ""
	hasGivenUp := hook.failuresInRow >= maxHookAttempts && time.Since(hook.FailedAt) < hookFailureBackoff
	claim.Held = c.held
	claim.Upgrading = c.upgrading
	// A holder to which the provider still points needs no hook.
	isServing := c.held && !c.isInDoubt() && a.opts.Loopback.Problem(claim.Addr) == ""
	claim.HookFailed = (hasGivenUp || !able) && !isServing
	claim.Unconfirmed = c.held && (c.unconfirmed || claim.HookFailed)
	return able || c.held
}
