package health

import (
	"slices"
	"time"

	"github.com/weir-lb/weir/lb/upstream"
)

// reportStore holds the latest health report from each other node on each peer. Reports may arrive out of order or more
// than once.
type reportStore struct {
	reporters     map[string]*reportingNode
	reportsByPeer map[upstream.PeerID][]receivedReport
}

// reportingNode is another cluster node that has sent health reports.
type reportingNode struct {
	bootID    uint64 // ID of the node's newest process; reports from its earlier processes are ignored
	lastSeen  time.Time
	deadSince time.Time // zero unless the node is known to be unreachable
}

// receivedReport is a peer health report together with the node that sent it.
type receivedReport struct {
	PeerReport
	sender *reportingNode
}

const (
	// minReportTTL is the minimum time for which a node's health reports stay valid after it was last seen.
	minReportTTL = 10 * time.Second
	// deadNodeRetention is how long an unreachable node's health reports are kept, in case of a network partition.
	deadNodeRetention = time.Hour
)

// reporter returns the entry for a node, creating it if needed.
func (l *reportStore) reporter(node string) *reportingNode {
	w := l.reporters[node]
	if w == nil {
		if l.reporters == nil {
			l.reporters = map[string]*reportingNode{}
			l.reportsByPeer = map[upstream.PeerID][]receivedReport{}
		}
		w = &reportingNode{}
		l.reporters[node] = w
	}
	return w
}

// merge stores the health report r, unless it is a duplicate or outdated, and reports whether it did.
func (l *reportStore) merge(r PeerReport, now time.Time) bool {
	w := l.reporter(r.Node)
	if r.Boot < w.bootID {
		return false
	}
	w.bootID = r.Boot
	w.lastSeen = now
	list := l.reportsByPeer[r.Peer]
	i := slices.IndexFunc(list, func(h receivedReport) bool { return h.sender == w })
	if i < 0 {
		l.reportsByPeer[r.Peer] = append(list, receivedReport{r, w})
		return true
	}
	if h := &list[i]; h.Boot > r.Boot || (h.Boot == r.Boot && h.Seq >= r.Seq) {
		return false
	}
	list[i] = receivedReport{r, w}
	return true
}

// lookup returns a node's report on a peer, or nil if there is no valid one.
func (l *reportStore) lookup(peer upstream.PeerID, node string, now time.Time, ttl time.Duration) *receivedReport {
	w := l.reporters[node]
	if w == nil || now.Sub(w.lastSeen) > ttl {
		return nil
	}
	list := l.reportsByPeer[peer]
	for i := range list {
		if h := &list[i]; h.sender == w && h.Boot == w.bootID {
			return h
		}
	}
	return nil
}

// hasUpReport reports whether any node has a valid report that a peer is up.
func (l *reportStore) hasUpReport(peer upstream.PeerID, now time.Time, ttl time.Duration) bool {
	return slices.ContainsFunc(l.reportsByPeer[peer], func(h receivedReport) bool {
		return h.Status == StatusUp && l.lookup(peer, h.Node, now, ttl) != nil
	})
}

// prune drops the health reports on a peer that their sender withdrew or sent before it restarted. It is used for peers
// that this node does not probe.
func (l *reportStore) prune(peer upstream.PeerID) {
	l.filter(peer, func(h receivedReport) bool { return h.Status != StatusUnknown && h.Boot == h.sender.bootID })
}

// filter keeps only the reports on a peer for which wanted returns true.
func (l *reportStore) filter(peer upstream.PeerID, wanted func(receivedReport) bool) {
	list := slices.DeleteFunc(l.reportsByPeer[peer], func(h receivedReport) bool { return !wanted(h) })
	if len(list) == 0 {
		delete(l.reportsByPeer, peer)
	} else {
		l.reportsByPeer[peer] = list
	}
}

// setAlive records which nodes are alive and drops those that have been unreachable for longer than deadNodeRetention.
func (l *reportStore) setAlive(ids []string, now time.Time) {
	var lost []*reportingNode
	for id, w := range l.reporters {
		switch {
		case slices.Contains(ids, id):
			w.deadSince = time.Time{}
		case w.deadSince.IsZero():
			w.deadSince = now
		case now.Sub(w.deadSince) > deadNodeRetention:
			lost = append(lost, w)
			delete(l.reporters, id)
		}
	}
	if lost == nil {
		return
	}
	for peer := range l.reportsByPeer {
		l.filter(peer, func(h receivedReport) bool { return !slices.Contains(lost, h.sender) })
	}
}

// ForgetReports drops the other nodes' reports on peers that this node no longer has. Their withdrawal would not reach the checker.
func (c *Checker) ForgetReports(peers []upstream.PeerID) {
	c.mu.Lock()
	defer c.mu.Unlock()
	for _, peer := range peers {
		delete(c.receivedReports.reportsByPeer, peer)
	}
}
