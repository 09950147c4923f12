package steering

import (
	"fmt"
	"net/netip"
	"slices"
	"time"

	"github.com/weir-lb/weir/internal/errorlog"
	"github.com/weir-lb/weir/internal/retry"
	"github.com/weir-lb/weir/node/failover/netif"
)

// A probe shows only that one small packet passes between two nodes. So each node also watches the connections that are passed to it, and
// compares them with those of the holder. A flood, a scan or a bad link affects both alike.

const (
	// A node has a fault if it has completed no handshake while these have stalled, and the holder has completed as many.
	minStalls = 12
	// Fewer are enough if the same clients complete handshakes with the holder. Floods and scans complete none.
	minKnownStalls, minKnownCompleted = 4, 3
	// stallRatio is how many times more stalls than the holder the node must have.
	stallRatio = 4

	// A node also has a fault if, twice in a row, half of at least minMergedBytes gets lost within maxByteWindow.
	minMergedBytes = 16 << 10
	maxByteWindow  = 20 * time.Second

	// faultMemory is how long a fault is reported and counted after the node has tried again, or has closed connections.
	faultMemory = 10 * time.Minute
)

// faultBackoff is how long a node with a fault takes no share. Each attempt costs some clients a timeout.
var faultBackoff = retry.Backoff{Min: time.Minute, Max: 15 * time.Minute}

// pathFault is why connections that are passed to this node fail.
type pathFault struct {
	cause    string // "" if there is no fault, or connections have worked since
	isOfSize bool   // only large packets get lost
	count    int    // of recent faults
	foundAt  time.Time
	retryAt  time.Time

	closeCause string // why kept connections were closed
	closedAt   time.Time

	window *comparisonResult // with which the present count of bytes has begun
}

// excludes reports whether the node must take no share.
func (f *pathFault) excludes() bool { return time.Now().Before(f.retryAt) }

func (f *pathFault) noteClosing(cause string) {
	f.closeCause = cause
	f.closedAt = time.Now()
}

// judgePath watches the connections whose packets are passed to this node.
func (s *Service) judgePath(a *address, f *facts) {
	s.updateOrphaned(a, f)
	results := a.comparison.results
	a.comparison.results = nil
	fault := &a.fault
	if fault.count > 0 && time.Since(fault.foundAt) > faultBackoff.Delay(fault.count)+faultMemory {
		fault.count = 0
		fault.cause = ""
	}
	if a.isHeld || !a.isActive() || a.isCutOff {
		a.acks.stop()
		fault.window = nil
		return
	}
	for _, r := range results {
		s.judgeBytes(a, &r)
	}
	since, clients := s.checkAcks(a, results)
	if a.serves && len(clients) == 0 {
		since, clients = s.checkHandshakes(a, results)
	}
	s.compare(a, since, clients)
}

func (s *Service) recordFault(a *address, cause string, isOfSize bool) {
	fault := &a.fault
	if fault.excludes() {
		return
	}
	fault.cause = cause
	fault.isOfSize = isOfSize
	fault.count++
	fault.foundAt = time.Now()
	delay := faultBackoff.Delay(fault.count)
	fault.retryAt = time.Now().Add(delay)
	if a.distributes {
		s.logf(errorlog.Error, a, "this node takes no new connections for %v: %s", delay, cause)
	} else {
		s.logf(errorlog.Error, a, "the connections that this node has kept are slow: %s", cause)
	}
	s.wakeLoop()
}

// checkHandshakes returns the clients whose handshakes are under way if none has completed since a time, and they are enough for a fault.
func (s *Service) checkHandshakes(a *address, results []comparisonResult) (since time.Time, clients []netip.Addr) {
	since = a.joinedAt
	if recent := s.balancer.Handshakes(a.addr); len(recent) > 0 && recent[len(recent)-1].At.After(since) {
		since = recent[len(recent)-1].At
		if !a.fault.isOfSize {
			a.fault.cause = ""
		}
	}
	isRetry := a.fault.count > 0 && since.Equal(a.joinedAt)
	if time.Since(since) < comparisonInterval && !isRetry {
		return since, nil
	}
	s.scanHalfOpen(a)
	after := since // none of the later ones has completed
	if isRetry {   // the handshakes of the last attempt are still there
		after = since.Add(updateInterval)
	}
	stalled := a.halfOpen.clients(after, stallTime)
	for _, r := range results {
		if r.beganAt.After(since) && showsFault(stalled, &r.comparisonResponse) {
			s.recordFault(a, describeStalls(len(stalled), s.peer(r.referenceID).name), false)
		}
	}
	clients = a.halfOpen.clients(after, 0)
	if len(clients) < minKnownStalls/2 { // the holder must begin to watch its own in time
		return since, nil
	}
	return since, clients
}

// showsFault reports whether stalled handshakes, given by their clients, are this node's fault.
func showsFault(stalled []netip.Addr, holder *comparisonResponse) bool {
	if holder.Stalled == nil || *holder.Stalled*stallRatio > len(stalled) {
		return false
	}
	known := slices.DeleteFunc(slices.Clone(stalled), func(client netip.Addr) bool { return !slices.Contains(holder.KnownClients, client) })
	if len(known) >= minKnownStalls && holder.Completed >= minKnownCompleted {
		return true
	}
	return len(stalled) >= minStalls && holder.Completed >= minStalls
}

func describeStalls(count int, holder string) string {
	return fmt.Sprintf("%d handshakes in a row have stalled on this node, but not on node %s; a switch may drop this node's replies, "+
		"or a firewall may drop the connections whose replies it does not see", count, holder)
}

// judgeBytes compares what the holder has passed on with what has arrived. The holder's count lies within this node's.
func (s *Service) judgeBytes(a *address, last *comparisonResult) {
	fault := &a.fault
	first := fault.window
	way := a.paths[last.referenceID]
	isComparable := first != nil && way != nil && first.referenceID == last.referenceID && way.missedAt.Before(first.beganAt)
	if !isComparable || !s.hasPlan(a) || last.Passed.All < first.Passed.All || last.Passed.Merged < first.Passed.Merged {
		fault.window = last
		return
	}
	merged := last.Passed.Merged - first.Passed.Merged
	if merged < minMergedBytes && time.Since(first.beganAt) < maxByteWindow {
		return
	}
	fault.window = last
	counts, err := s.steerer.CountBytes(a.addr)
	if merged < minMergedBytes || err != nil || counts.Received < first.receivedBytes {
		return
	}
	isLost := losesMerged(first.Passed, last.Passed, counts.Received-first.receivedBytes)
	switch {
	case isLost && way.hasLostBytes: // a firewall reload, which resets the counters, explains one such period
		s.recordFault(a, fmt.Sprintf("large packets that node %s passes on do not arrive; its network card may merge them (LRO)",
			s.peer(last.referenceID).name), true)
	case !isLost && fault.isOfSize && !fault.excludes():
		fault.cause = ""
	}
	way.hasLostBytes = isLost
}

// losesMerged reports whether as much is missing as half of the merged packets between two counts.
func losesMerged(first, last netif.PassedBytes, received uint64) bool {
	return received+(last.Merged-first.Merged)/2 <= last.All-first.All
}
