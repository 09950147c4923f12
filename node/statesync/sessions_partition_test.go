package statesync

import (
	"context"
	"net"
	"testing"
	"testing/synctest"
	"time"

	"github.com/weir-lb/weir/gossip"
)

// TestSessionsAfterPartition checks that sessions learned on either side of a partition reach all nodes when the nodes
// see each other again one by one.
func TestSessionsAfterPartition(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		ctx, cancel := context.WithCancel(t.Context())
		defer cancel()
		w := newFakeCluster()
		a := w.startNode(ctx, "a")
		b := w.startNode(ctx, "b")
		c := w.startNode(ctx, "c")
		sees := func(n *fakeNode, ids ...string) {
			var list []gossip.Member
			for _, id := range ids {
				list = append(list, gossip.Member{ID: id, Alive: true, NodeMeta: gossip.NodeMeta{Boot: 1, Ready: true}})
			}
			n.liveNodes.set(list)
			time.Sleep(time.Second) // fake time
		}
		sees(a, "a")
		sees(b, "b", "c")
		sees(c, "a", "b", "c") // c never considers a dead
		const sessions = 200
		w.withLock(func() {
			w.gone["b"] = true
			w.gone["c"] = true
		})
		a.learn(0, sessions/2)
		w.withLock(func() { w.gone = map[string]bool{"a": true} })
		b.learn(sessions/2, sessions)
		w.withLock(func() { clear(w.gone) })
		sees(a, "a", "b")
		sees(a, "a", "b", "c")
		sees(b, "a", "b", "c")
		for n := range sessions {
			if got := w.copies(n); got != 3 {
				t.Fatalf("session %d is on %d of 3 nodes", n, got)
			}
		}
	})
}

// TestSessionOfLeavingNode checks that a query finds a session which its node sends just before it stops responding.
func TestSessionOfLeavingNode(t *testing.T) {
	t.Parallel()
	w := newFakeCluster()
	n := w.startNode(t.Context(), "a")
	leaving := w.startNode(t.Context(), "b")
	n.callNode = func(context.Context, string, string, []byte) ([]byte, error) {
		leaving.learn(0, 1)
		return nil, net.ErrClosed
	}
	if l, ok := n.QuerySession(t.Context(), "zone", sessionOf(0)); !ok || l.Server != 1 {
		t.Errorf("%+v, %t", l, ok)
	}
}
