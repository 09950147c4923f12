package health

import (
	"fmt"
	"math/rand/v2"
	"testing"
	"time"

	"github.com/weir-lb/weir/lb/upstream"
)

// Regardless of order and duplicates, the newest report per node and peer wins, and reports from an older process are
// ignored.
func TestReportStoreKeepsNewest(t *testing.T) {
	t.Parallel()
	now := time.Now()
	peers := []upstream.PeerID{{Addr: "a"}, {Addr: "b"}}
	var all []PeerReport
	for _, node := range []string{"n1", "n2"} {
		for boot := uint64(1); boot <= 3; boot++ {
			for seq := uint64(1); seq <= 4; seq++ {
				if boot == 3 && seq > 1 {
					continue // the newest process did not report on b
				}
				all = append(all, PeerReport{Node: node, Boot: boot, Seq: seq, Peer: peers[(seq+boot)%2], Status: CheckStatus(1 + seq%3)})
			}
		}
	}
	for range 200 {
		rand.Shuffle(len(all), func(i, j int) { all[i], all[j] = all[j], all[i] })
		var l reportStore
		for _, r := range append(all, all[:5]...) {
			l.merge(r, now)
		}
		for _, node := range []string{"n1", "n2"} {
			a := l.lookup(peers[0], node, now, time.Second)
			b := l.lookup(peers[1], node, now, time.Second)
			if a == nil || a.Boot != 3 || a.Seq != 1 || b != nil {
				t.Fatalf("%s: %+v, %+v", node, a, b)
			}
		}
	}
}

// A node's reports stay valid while it sends heartbeats, and are dropped long after it was last alive.
func TestReportStoreExpires(t *testing.T) {
	t.Parallel()
	now := time.Now()
	var l reportStore
	peer := upstream.PeerID{Addr: "a"}
	l.merge(PeerReport{Node: "n", Boot: 1, Seq: 1, Peer: peer}, now)
	if l.lookup(peer, "n", now.Add(time.Second), time.Second) == nil {
		t.Error("not fresh after a second")
	}
	later := now.Add(2 * time.Second)
	if l.lookup(peer, "n", later, time.Second) != nil {
		t.Error("fresh after two seconds")
	}
	l.reporter("n").lastSeen = later
	if l.lookup(peer, "n", later, time.Second) == nil {
		t.Error("not fresh after a heartbeat")
	}
	if l.merge(PeerReport{Node: "n", Boot: 1, Seq: 1, Peer: peer, Status: StatusDown}, later) {
		t.Error("a repeated update was reported as a change")
	}
	for i, after := range []time.Duration{0, time.Minute, 2 * time.Hour} {
		l.setAlive(nil, later.Add(after))
		if kept := len(l.reportsByPeer) > 0; kept != (i < 2) {
			t.Errorf("%s without a heartbeat: kept %v", after, kept)
		}
	}
}

// Retracted reports use no memory.
func TestReportStorePrunes(t *testing.T) {
	t.Parallel()
	now := time.Now()
	var l reportStore
	for i := range 10 {
		peer := upstream.PeerID{Addr: fmt.Sprint(i)}
		l.merge(PeerReport{Node: "n", Boot: 1, Seq: uint64(i), Peer: peer, Status: CheckStatus(i % 2)}, now)
		l.prune(peer)
	}
	if len(l.reportsByPeer) != 5 {
		t.Errorf("%d peers are kept", len(l.reportsByPeer))
	}
}
