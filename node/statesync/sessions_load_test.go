package statesync

import (
	"context"
	"encoding/binary"
	"fmt"
	"net"
	"net/netip"
	"runtime"
	"slices"
	"sync"
	"testing"
	"time"

	"github.com/weir-lb/weir/gossip"
	"github.com/weir-lb/weir/internal/host"
	"github.com/weir-lb/weir/internal/testing/measured"
	"github.com/weir-lb/weir/internal/testing/program"
	"github.com/weir-lb/weir/internal/testing/simnode"
	"github.com/weir-lb/weir/internal/tick"
	"github.com/weir-lb/weir/lb/limit/zone"
	"github.com/weir-lb/weir/lb/sticky"
	"github.com/weir-lb/weir/lb/upstream"
	"github.com/weir-lb/weir/node/transport"
)

// sessionCluster is a set of nodes that learn sessions, each with a table, gossip and an encrypted link over loopback.
type sessionCluster struct {
	t      *testing.T
	host   host.Host
	secret *transport.Secret
	nodes  []*sessionNode
	count  int // sessions learned so far
}

// sessionNode is one node of a sessionCluster.
type sessionNode struct {
	*sessionSync
	table      *sticky.Table
	link       *transport.Link
	gossip     *gossip.Gossip
	pending    chan struct{}
	cancel     context.CancelFunc
	forwarders sync.WaitGroup
	dead       bool
}

// startSessionCluster starts the nodes and waits until all see each other.
func startSessionCluster(t *testing.T, h host.Host, nodes int) *sessionCluster {
	t.Helper()
	w := &sessionCluster{t: t, host: h, secret: transport.NewSecret()}
	for range nodes {
		w.nodes = append(w.nodes, w.start())
	}
	for _, n := range w.nodes {
		go n.gossip.JoinLoop(t.Context(), func() []string { return []string{w.nodes[0].gossip.Addr()} })
	}
	simnode.Eventually(t, "all know each other", func() bool {
		return !slices.ContainsFunc(w.nodes, func(n *sessionNode) bool { return len(n.otherNodeIDs()) < nodes-1 })
	})
	return w
}

func (w *sessionCluster) start() *sessionNode {
	w.t.Helper()
	listener, err := w.host.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		w.t.Fatal(err)
	}
	ctx, cancel := context.WithCancel(w.t.Context())
	id := transport.NewIdentity()
	n := &sessionNode{table: sticky.NewTable(64<<20, time.Hour), pending: make(chan struct{}, 1), cancel: cancel}
	n.link, err = transport.Open(transport.Options{
		Host:     w.host,
		Listener: listener,
		Identity: id,
		Cluster:  "shop",
		Secrets:  []*transport.Secret{w.secret},
		Log:      func(string) {},
	})
	if err != nil {
		w.t.Fatal(err)
	}
	n.sessionSync = &sessionSync{
		selfID:       id.ID,
		balancer:     n,
		liveNodes:    newLiveNodes(),
		otherNodeIDs: n.aliveOthers,
		localities:   noLocalities,
		sendSessions: func(to []string, zone string, list []gossip.StickySession) error {
			return n.gossip.SendSessions(to, zone, list)
		},
	}
	n.gossip, err = gossip.Open(gossip.Options{
		ID: id.ID, Cluster: "shop", Listen: netip.MustParseAddrPort("127.0.0.1:0"), EncryptionKeys: [][]byte{make([]byte, 32)},
		Meta:   gossip.NodeMeta{Name: id.ID, Link: listener.Addr().String(), Boot: 1, Ready: true},
		Stream: n.link.GossipLayer(), RemoteNodeID: func(c net.Conn) string { return c.(*transport.Conn).RemoteNode().ID },
		OnMembersChanged: func(list []gossip.Member) { n.liveNodes.set(list) }, OnStickySessions: n.onSessions, Log: func(string, string) {}, Host: w.host,
	})
	if err != nil {
		w.t.Fatal(err)
	}
	n.table.TrackUpdates(func(int) {
		select {
		case n.pending <- struct{}{}:
		default:
		}
	})
	n.forwarders.Go(func() { n.forwardLearned(ctx) })
	go n.runSessionRebalancer(ctx)
	w.t.Cleanup(n.kill)
	return n
}

// forwardLearned forwards newly learned sessions as the balancer does.
func (n *sessionNode) forwardLearned(ctx context.Context) {
	for {
		select {
		case <-ctx.Done():
			return
		case <-n.pending:
		}
		if !tick.Sleep(ctx, 20*time.Millisecond) {
			return
		}
		for chunk := range slices.Chunk(n.table.TakeUpdates(nil), sticky.UpdateBatchSize) {
			n.PublishSessions("zone", chunk)
		}
	}
}

// kill stops a node without notifying the others.
func (n *sessionNode) kill() {
	if n.dead {
		return
	}
	n.dead = true
	n.cancel()
	_ = n.link.Close() // the error is irrelevant
	_ = n.gossip.Close()
	n.forwarders.Wait()
}

func (n *sessionNode) aliveOthers() (ids []string) {
	for _, m := range n.gossip.Members() {
		if m.Alive && m.ID != n.selfID {
			ids = append(ids, m.ID)
		}
	}
	return ids
}

// sessionNode implements balancerSharedState.

func (n *sessionNode) SetStickyKeys(*sticky.KeyRing) {}

func (n *sessionNode) MergeSessions(_ string, list []sticky.Session) {
	n.table.Merge(list, time.Now().UnixNano())
}

func (n *sessionNode) FindSession(_ string, key sticky.SessionKey) (sticky.Session, bool) {
	return n.table.Get(key, time.Now().UnixNano())
}

func (n *sessionNode) AddRateLimitCounts(string, []zone.KeyRequestCount, time.Duration) {}

func (n *sessionNode) ScanSyncedSessions(f func(zone string, list []sticky.Session) bool) {
	var at sticky.Cursor
	for list := n.table.NextPage(&at, sticky.UpdateBatchSize); len(list) > 0 && f("zone", list); list = n.table.NextPage(&at, sticky.UpdateBatchSize) {
	}
}

// nthSession returns the key and server of session n.
func nthSession(n int) (sticky.SessionKey, upstream.ServerID) {
	return sticky.SessionKeyOf(binary.BigEndian.AppendUint64(nil, uint64(n))), upstream.ServerID(n%7 + 1)
}

// learn creates sessions round-robin across the nodes at the given rate.
func (w *sessionCluster) learn(perSecond int, lasting time.Duration) {
	const step = 5 * time.Millisecond
	tick := time.NewTicker(step)
	defer tick.Stop()
	began := time.Now()
	first := w.count
	due := func(d time.Duration) int { return int(d.Seconds() * float64(perSecond)) }
	for w.count < first+due(lasting) {
		<-tick.C
		now := time.Now()
		// Create the sessions that are due, but limit the burst after a stall.
		for end := min(first+due(min(now.Sub(began), lasting)), w.count+4*due(step)); w.count < end; w.count++ {
			key, server := nthSession(w.count)
			w.nodes[w.count%len(w.nodes)].table.Bind(key, server, true, time.Now().UnixNano())
		}
	}
}

// countMissing counts the sessions below a number that the node does not have.
func (n *sessionNode) countMissing(below int) (lost int) {
	for i := range below {
		key, server := nthSession(i)
		if l, ok := n.FindSession("", key); !ok || l.Server != server {
			lost++
		}
	}
	return lost
}

// waitSettled waits until sessions stop arriving, and returns the highest countMissing of the live nodes.
func (w *sessionCluster) waitSettled(below int) (lost int) {
	w.t.Helper()
	before := -1
	sample := time.NewTicker(300 * time.Millisecond)
	defer sample.Stop()
	simnode.Eventually(w.t, "no more sessions come", func() bool {
		lost = 0
		for _, n := range w.nodes {
			if !n.dead {
				lost = max(lost, n.countMissing(below))
			}
		}
		same := lost == before || lost == 0
		before = lost
		if !same {
			<-sample.C
		}
		return same
	})
	return lost
}

// dropped returns the number of sessions dropped from full queues.
func (w *sessionCluster) dropped() (sessions uint64) {
	for _, n := range w.nodes {
		sessions += n.gossip.Stats().SessionsDropped + n.table.Status().DroppedUpdates
	}
	return sessions
}

// TestSessionsAtRate has five nodes learn 5,000 sessions a second. When one is killed, the others have all but its most
// recent sessions, and none were dropped.
func TestSessionsAtRate(t *testing.T) {
	t.Parallel()
	simulate(t, func(t *testing.T, s *testCluster) {
		w := startSessionCluster(t, s.Machines[1].NewProcess().Host(), 5)
		w.learn(5000, time.Second)
		sure := w.count
		w.learn(5000, time.Second)
		dropped := w.dropped()
		w.nodes[0].kill()
		if lost := w.waitSettled(sure); lost > 0 || dropped > 0 {
			t.Errorf("%d of %d sessions are lost a second later, %d were dropped", lost, sure, dropped)
		}
		t.Logf("%d of %d lost", w.waitSettled(w.count), w.count)
	})
}

// TestMeasureSessionsAtRate runs the same load in real time and for longer, and also counts the most recent sessions. The nodes' memory
// is that of their tables.
func TestMeasureSessionsAtRate(t *testing.T) {
	program.SkipUnlessMeasuring(t)
	const lasting, kills = 20 * time.Second, 3
	lost := 0
	count := 0
	most := int64(0)
	for range kills {
		before := heapInUse()
		w := startSessionCluster(t, host.Host{}, 5)
		w.learn(5000, lasting)
		took := heapInUse() - before
		dropped := w.dropped()
		w.nodes[0].kill()
		here := w.waitSettled(w.count)
		if here*1000 > w.count || dropped > 0 {
			t.Errorf("%d of %d sessions are lost, %d were dropped", here, w.count, dropped)
		}
		lost = lost + here
		count = count + w.count
		most = max(most, took)
		for _, n := range w.nodes {
			n.kill()
		}
		runtime.KeepAlive(w)
	}
	perNode := float64(most) / 5 / (1 << 20)
	if perNode > 32 {
		t.Errorf("%.0f MB of memory in each node", perNode)
	}
	measured.Record(t, "five nodes learn 5,000 sessions a second for 20 s, and one is killed", kills,
		fmt.Sprintf("%d of %d sessions lost; %.0f MB of memory in each node", lost, count, perNode))
}

func heapInUse() int64 {
	var m runtime.MemStats
	runtime.GC()
	runtime.ReadMemStats(&m)
	return int64(m.HeapAlloc)
}
