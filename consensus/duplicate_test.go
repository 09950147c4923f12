package consensus

import (
	"os"
	"strings"
	"testing"
	"time"
)

// clone creates a node with a copy of n's data directory and its own address.
func (n *testNode) clone(t *testing.T) *testNode {
	t.Helper()
	dir := t.TempDir()
	if err := os.CopyFS(dir, os.DirFS(n.o.Dir)); err != nil {
		t.Fatal(err)
	}
	c := n.net.add(dir, 3)
	c.o.ID = n.o.ID
	c.o.Name = n.o.Name
	c.o.PublicKey = n.o.PublicKey
	c.starts = n.starts
	return c
}

// A copy of a running node is rejected, whichever member it contacts, and the original keeps running.
func TestCopyOfRunningNodeIsRejected(t *testing.T) {
	inFakeTime(t, func(t *testing.T) {
		w := startCluster(t, 3, t.TempDir)
		leader, others := w.leader()
		<-time.After(lastGoodSaveInterval * 2) // so that the copies include the cluster identity
		for _, node := range []*testNode{leader, others[0]} {
			for _, apart := range []bool{false, true} {
				c := node.clone(t)
				if apart {
					w.cut(node, c)
				}
				c.start()
				w.eventually("the copy is rejected", func() bool {
					why := c.up().RejectionError()
					return why != nil && strings.Contains(why.Error(), node.addr) && strings.Contains(why.Error(), "a unique name")
				})
				<-time.After(10 * time.Second)
				node.addServers(t, 1, 1)
				if node.up().RejectionError() != nil || !node.up().IsRegistered() || c.up().RejectionError() == nil {
					t.Errorf("original: %v, copy: %v", node.up().RejectionError(), c.up().RejectionError())
				}
				if now, _ := w.leader(); now != leader {
					t.Error("the leader changed")
				}
				c.stop()
			}
		}

		c := others[0].clone(t)
		others[0].kill()
		c.start()
		w.eventually("the copy replaces the stopped original", c.up().IsRegistered)
	})
}
