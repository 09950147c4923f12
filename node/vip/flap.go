package vip

import (
	"fmt"
	"net/netip"
	"slices"
	"time"

	"github.com/weir-lb/weir/internal/durable"
	"github.com/weir-lb/weir/internal/retry"
)

// Flap damping: a node that has failed waits before addresses move back to it. It counts its own failures and publishes only that it
// waits, so that all nodes compute the same assignment.

const (
	// firstFlapDelay is the wait after a first failure. Faults that are less far apart count as one failure.
	firstFlapDelay = 5 * time.Second
	// The wait after further failures doubles from minFlapDelay to maxFlapDelay.
	minFlapDelay = 30 * time.Second
	maxFlapDelay = 5 * time.Minute
	// flapMemory is the time without a fault after which the failures are forgotten.
	flapMemory = 10 * time.Minute
	// maxUnheldTime is how long a waiting node leaves an address without a holder to the others. They may be unable to acquire it, or
	// too old to know that this node waits.
	maxUnheldTime = 2 * time.Second
	// A crash is reported for crashReportTime if it brings the number of failures to crashLoopFailures.
	crashLoopFailures = 3
	crashReportTime   = 30 * time.Second
)

// FlapHistory is the content of Options.FlapFile.
type FlapHistory struct {
	Failures    int       `json:"failures,omitempty"`
	LastFaultAt time.Time `json:"last_fault_at,omitzero"`
	Running     bool      `json:"running,omitempty"` // a process that finds this set follows a crash
	// KnownGateways lists the virtual IPs whose gateway has ever answered; see clientLink.
	KnownGateways []netip.Addr `json:"known_gateways,omitempty"`
}

// flapDamper counts the failures of this node.
type flapDamper struct {
	file        *durable.File[FlapHistory] // may be nil
	failures    int
	lastFaultAt time.Time
	isFaulty    bool
	crashedAt   time.Time // when load found that the previous process had crashed, or zero

	knownGateways []netip.Addr // see FlapHistory
}

// load reads the history, and counts a crash of the previous process unless that took part in an upgrade.
func (d *flapDamper) load(isUpgrade bool) {
	if d.file == nil {
		return
	}
	saved, _ := d.file.Load() // without its history, the node only waits less
	d.knownGateways = saved.KnownGateways
	d.failures = max(saved.Failures, 0)
	d.lastFaultAt = earliest(saved.LastFaultAt, time.Now())
	if saved.Running && !isUpgrade {
		d.countFailure()
		d.isFaulty = true
		d.crashedAt = time.Now()
	}
}

// save writes the history in the background.
func (d *flapDamper) save(isRunning bool) {
	if d.file != nil {
		d.file.Set(FlapHistory{Failures: d.failures, LastFaultAt: d.lastFaultAt, Running: isRunning, KnownGateways: d.knownGateways})
	}
}

// rememberGateway saves that the gateway of a virtual IP has answered, so that its silence is a problem after a restart too.
func (d *flapDamper) rememberGateway(addr netip.Addr) {
	if !slices.Contains(d.knownGateways, addr) {
		d.knownGateways = append(d.knownGateways, addr)
		d.save(true)
	}
}

func (d *flapDamper) countFailure() {
	if time.Since(d.lastFaultAt) > flapMemory {
		d.failures = 0
	}
	d.failures++
	d.lastFaultAt = time.Now()
}

// update records whether the node has a fault now, and reports whether one has just ended.
func (d *flapDamper) update(isFaulty bool) (hasRecovered bool) {
	wasFaulty := d.isFaulty
	d.isFaulty = isFaulty
	if isFaulty && !wasFaulty && time.Since(d.lastFaultAt) >= firstFlapDelay {
		d.countFailure()
	}
	if isFaulty {
		d.lastFaultAt = time.Now()
	}
	if isFaulty != wasFaulty {
		d.save(true)
	}
	return wasFaulty && !isFaulty
}

// delay returns how long the node waits after its last fault.
func (d *flapDamper) delay() time.Duration {
	if d.failures <= 1 {
		return firstFlapDelay
	}
	return retry.Backoff{Min: minFlapDelay, Max: maxFlapDelay}.Delay(d.failures - 1)
}

// crashLoopProblem describes a recent crash that has followed other failures, or returns "".
func (d *flapDamper) crashLoopProblem() string {
	if d.failures < crashLoopFailures || time.Since(d.crashedAt) > crashReportTime {
		return ""
	}
	return fmt.Sprintf("weir has crashed, and the node has failed %d times recently", d.failures)
}

// releaseAfterRepeatedCrash releases the addresses that a crashed process has left on the machine, unless that was the node's first failure.
// A node that restarts within their leases would otherwise keep them through any number of crashes.
func (a *Agent) releaseAfterRepeatedCrash() {
	left := leftVIPs(a.vipStates)
	if left == 0 || a.flaps.crashedAt.IsZero() || a.flaps.failures < 2 {
		return
	}
	a.opts.Log("warn", "this node has crashed after an earlier failure, so it leaves its virtual IPs to the other nodes")
	a.syncHeldVIPs(left, InMajority) // only an address that is held can be released
	a.syncHeldVIPs(0, InMajority)
}

// hasFault reports whether this node has lost its addresses, or would have, in a way that nobody has planned.
func (a *Agent) hasFault(view *ClusterView) bool {
	if a.opts.GaveUpTraffic != nil && a.opts.GaveUpTraffic() {
		return true
	}
	// Every process starts without a majority.
	return a.majority.wasSettled && (view.Connectivity.maybePartitioned() || a.majority.hasStalled())
}

// dampFlaps updates a.waitingVIPs.
func (a *Agent) dampFlaps(view *ClusterView) {
	// A lasting fault of one address must not keep the others away, so only its beginning and its end count.
	var failed VIPIndexSet
	for i := range a.links {
		if a.links[i].isWorse || !a.vipStates[i].Able {
			failed |= vipSetOfIndex(i)
		} else {
			a.provenVIPs |= vipSetOfIndex(i)
		}
	}
	failed &= a.provenVIPs
	isRepaired := a.failedVIPs&^failed != 0
	if isRepaired {
		a.flaps.lastFaultAt = time.Now() // the failure was counted when it began
	}
	hasRecovered := a.flaps.update(failed != a.failedVIPs || a.hasFault(view))
	a.failedVIPs = failed
	if hasRecovered && failed != a.provenVIPs {
		a.opts.Log("notice", "this node waits %v before virtual IPs move back to it; recent failures: %d", a.flaps.delay(), a.flaps.failures)
	}
	isPartitioned := view.Connectivity.maybePartitioned()
	if isPartitioned && slices.ContainsFunc(a.vipStates, VIPState.isPresent) {
		return // new claims would make a holder that can only send count as alive again, and delay the failover
	}
	waits := time.Since(a.flaps.lastFaultAt) < a.flaps.delay()
	a.waitingVIPs = 0
	for i := range a.links {
		hasHolder := a.holds(i) || a.otherNodeClaims(i, view, func(c VIPClaim) bool { return c.Held })
		isUnheld := !hasHolder && !isPartitioned && a.cloudIPs[i] == nil // a hook takes long, and its failure is published
		isAbandoned := a.unheld[i].Update(isUnheld) >= maxUnheldTime
		isLinkFailing := a.links[i].failing.Holds()
		if (waits || isLinkFailing) && !isAbandoned {
			a.waitingVIPs |= vipSetOfIndex(i)
		}
	}
}
