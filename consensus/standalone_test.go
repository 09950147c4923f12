package consensus

import (
	"log/slog"
	"sync/atomic"
	"testing"
	"time"

	"github.com/weir-lb/weir/consensus/state"
)

// standaloneNode is a node with a data directory and no cluster.
type standaloneNode struct {
	*Consensus
	t    *testing.T
	o    Options
	log  testNode // only collects log lines
	free atomic.Uint64
}

func newStandaloneNode(t *testing.T) *standaloneNode {
	n := &standaloneNode{t: t}
	n.free.Store(1 << 40)
	n.o = Options{Dir: t.TempDir(), ID: "00000000000000000000000000000001", Log: slog.New(slog.NewTextHandler(&n.log, nil))}
	n.o.freeSpace = func(string) (uint64, error) { return n.free.Load(), nil }
	t.Cleanup(n.stop)
	return n
}

func (n *standaloneNode) start() {
	n.t.Helper()
	c, err := Open(n.o)
	if err != nil {
		n.t.Fatal(err)
	}
	n.Consensus = c
}

func (n *standaloneNode) stop() {
	if n.Consensus == nil {
		return
	}
	if err := n.Close(); err != nil {
		n.t.Error(err)
	}
}

func (n *standaloneNode) add(id state.ServerID) {
	n.t.Helper()
	r, err := n.Propose(timeoutCtx(n.t, time.Minute), addServer(id))
	if err != nil || r.Code != state.Accepted {
		n.t.Fatalf("add server %d: %+v, %v; log: %q", id, r, err, n.log.lines())
	}
}

func TestStandaloneWarnsOfLowDiskSpaceAndKeepsWriting(t *testing.T) {
	inFakeTime(t, func(t *testing.T) {
		n := newStandaloneNode(t)
		n.free.Store(minFreeDiskToLead - 1)
		n.start()
		n.add(1)
		<-time.After(time.Minute) // simulated
		n.add(2)
		if n.DiskSpaceWarning() == "" || n.log.countLines("low disk space: 63 MiB free") != 1 {
			t.Errorf("warning %q; log: %q", n.DiskSpaceWarning(), n.log.lines())
		}
	})
}

func TestStandaloneAnswersQuestionsAboutOtherNodes(t *testing.T) {
	inFakeTime(t, func(t *testing.T) {
		n := newStandaloneNode(t)
		n.start()
		n.add(1)
		if missing, needed := n.NeededForQuorum(n.o.ID); len(missing) > 0 || !needed {
			t.Errorf("missing voters %v, needed for the quorum: %v", missing, needed)
		}
	})
}
