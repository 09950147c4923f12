package node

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
		w := newSharingNodes()
		a, b, c := w.settle(ctx, "a"), w.settle(ctx, "b"), w.settle(ctx, "c")
		sees := func(n *sharingNode, ids ...string) {
			var list []gossip.Member
			for _, id := range ids {
				list = append(list, gossip.Member{ID: id, Alive: true, Meta: gossip.Meta{Boot: 1, Ready: true}})
			}
			n.presence.set(list)
			time.Sleep(time.Second) // of fake time
		}
		sees(a, "a")
		sees(b, "b", "c")
		sees(c, "a", "b", "c") // it never takes a for dead
		const sessions = 200
		w.do(func() { w.gone["b"], w.gone["c"] = true, true })
		a.learn(0, sessions/2)
		w.do(func() { w.gone = map[string]bool{"a": true} })
		b.learn(sessions/2, sessions)
		w.do(func() { clear(w.gone) })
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
	w := newSharingNodes()
	n, leaving := w.settle(t.Context(), "a"), w.settle(t.Context(), "b")
	n.ask = func(context.Context, string, string, []byte) ([]byte, error) {
		leaving.learn(0, 1)
		return nil, net.ErrClosed
	}
	if l, ok := n.Ask(t.Context(), "zone", sessionOf(0)); !ok || l.Server != 1 {
		t.Errorf("%+v, %t", l, ok)
	}
}
