package health

import (
	"slices"
	"time"

	"github.com/weir-lb/weir/lb/upstream"
)

// reportStore holds the latest report from each other node on each peer. Reports may arrive out of order or more than
// once.
type reportStore struct {
	nodes map[string]*reporter
	peers map[upstream.PeerID][]receivedReport
}

// reporter is a node that has sent reports.
type reporter struct {
	boot      uint64 // its newest process; reports from older ones are ignored
	lastSeen  time.Time
	deadSince time.Time // zero unless the node is known to be unreachable
}

// receivedReport is a report with its sender and arrival time.
type receivedReport struct {
	Report
	sender *reporter
	at     time.Time
}

const (
	// minReportTTL is the minimum time for which a silent node's reports stay valid.
	minReportTTL = 10 * time.Second
	// deadNodeRetention is how long an unreachable node's reports are kept, in case of a network partition.
	deadNodeRetention = time.Hour
)

// reporter returns the entry for a node, creating it if needed.
func (l *reportStore) reporter(node string) *reporter {
	w := l.nodes[node]
	if w == nil {
		if l.nodes == nil {
			l.nodes, l.peers = map[string]*reporter{}, map[upstream.PeerID][]receivedReport{}
		}
		w = &reporter{}
		l.nodes[node] = w
	}
	return w
}

// merge stores r and reports whether it is new.
func (l *reportStore) merge(r Report, now time.Time) bool {
	w := l.reporter(r.Node)
	if r.Boot < w.boot {
		return false
	}
	w.boot, w.lastSeen = r.Boot, now
	list := l.peers[r.Peer]
	i := slices.IndexFunc(list, func(h receivedReport) bool { return h.sender == w })
	if i < 0 {
		l.peers[r.Peer] = append(list, receivedReport{r, w, now})
		return true
	}
	if h := &list[i]; h.Boot > r.Boot || h.Boot == r.Boot && h.Seq >= r.Seq {
		return false
	}
	list[i] = receivedReport{r, w, now}
	return true
}

// lookup returns a node's report on a peer, or nil if there is no valid one.
func (l *reportStore) lookup(peer upstream.PeerID, node string, now time.Time, ttl time.Duration) *receivedReport {
	w := l.nodes[node]
	if w == nil || now.Sub(w.lastSeen) > ttl {
		return nil
	}
	list := l.peers[peer]
	for i := range list {
		if h := &list[i]; h.sender == w && h.Boot == w.boot {
			return h
		}
	}
	return nil
}

// prune drops retracted and obsolete reports on a peer that is not checked here.
func (l *reportStore) prune(peer upstream.PeerID) {
	l.filter(peer, func(h receivedReport) bool { return h.Status != StatusUnknown && h.Boot == h.sender.boot })
}

// filter keeps only the reports on a peer for which wanted returns true.
func (l *reportStore) filter(peer upstream.PeerID, wanted func(receivedReport) bool) {
	list := slices.DeleteFunc(l.peers[peer], func(h receivedReport) bool { return !wanted(h) })
	if len(list) == 0 {
		delete(l.peers, peer)
	} else {
		l.peers[peer] = list
	}
}

// setAlive records which nodes are alive and drops those that have been unreachable for longer than deadNodeRetention.
func (l *reportStore) setAlive(ids []string, now time.Time) {
	var lost []*reporter
	for id, w := range l.nodes {
		switch {
		case slices.Contains(ids, id):
			w.deadSince = time.Time{}
		case w.deadSince.IsZero():
			w.deadSince = now
		case now.Sub(w.deadSince) > deadNodeRetention:
			lost = append(lost, w)
			delete(l.nodes, id)
		}
	}
	if lost == nil {
		return
	}
	for peer := range l.peers {
		l.filter(peer, func(h receivedReport) bool { return !slices.Contains(lost, h.sender) })
	}
}
