package statesync

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"
	"strings"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/weir-lb/weir/consensus/state"
	"github.com/weir-lb/weir/gossip"
	"github.com/weir-lb/weir/internal/testing/simnode"
	"github.com/weir-lb/weir/lb/limit/zone"
	"github.com/weir-lb/weir/lb/sticky"
	"github.com/weir-lb/weir/lb/tlsconfig"
	"github.com/weir-lb/weir/lb/upstream"
	"github.com/weir-lb/weir/node/transport"
)

// fakeCluster is a set of nodes that share sessions over a fake network.
type fakeCluster struct {
	mu          sync.Mutex
	nodes       map[string]*fakeNode
	gone        map[string]bool
	boots       map[string]uint64
	since       map[string]time.Time
	starting    string // node that is not ready yet
	unreachable string // node that receives nothing
	sent        int    // sessions sent, counted per recipient
	full        int    // number of sends that will find the queue full
}

// fakeNode is a session table with its sessionSync.
type fakeNode struct {
	*sessionSync
	table     *sticky.Table
	keys      *sticky.KeyRing
	committed simnode.State
}

func (c *fakeNode) SetStickyKeys(k *sticky.KeyRing) { c.keys = k }

func (c *fakeNode) MergeSessions(_ string, list []sticky.Session) {
	c.table.Merge(list, time.Now().UnixNano())
}

func (c *fakeNode) FindSession(_ string, key sticky.SessionKey) (sticky.Session, bool) {
	return c.table.Get(key, time.Now().UnixNano())
}

func (c *fakeNode) AddRateLimitCounts(string, []zone.KeyRequestCount, time.Duration) {}

func (c *fakeNode) ScanSyncedSessions(f func(zone string, list []sticky.Session) bool) {
	var at sticky.Cursor
	for list := c.table.NextPage(&at, 100); len(list) > 0 && f("zone", list); list = c.table.NextPage(&at, 100) {
	}
}

func newFakeCluster() *fakeCluster {
	return &fakeCluster{nodes: map[string]*fakeNode{}, gone: map[string]bool{}, boots: map[string]uint64{}, since: map[string]time.Time{}}
}

func (w *fakeCluster) withLock(f func()) {
	w.mu.Lock()
	defer w.mu.Unlock()
	f()
}

// startNode starts or restarts a node.
func (w *fakeCluster) startNode(ctx context.Context, id string) *fakeNode {
	c := &fakeNode{committed: simnode.State{State: &state.State{}}, table: sticky.NewTable(1<<20, time.Hour)}
	c.sessionSync = &sessionSync{
		localities: noLocalities,
		selfID:     id, otherNodeIDs: func() []string { return w.others(id) }, balancer: c, committedState: func() *state.State { return c.committed.State },
		nodeIDsNotInGossip:       func() []string { return nil },
		deriveBootstrapStickyKey: func(*state.State) []byte { return nil },
		sendSessions:             func(to []string, zone string, list []gossip.StickySession) error { return w.send(to, zone, list) },
		callNode: func(ctx context.Context, node, verb string, body []byte) ([]byte, error) {
			return w.call(id, node, verb, body)
		},
		liveNodes: newLiveNodes(),
	}
	w.mu.Lock()
	w.nodes[id] = c
	w.gone[id] = false
	w.boots[id]++
	w.since[id] = time.Now()
	w.mu.Unlock()
	go c.runSessionRebalancer(ctx)
	return c
}

func (w *fakeCluster) others(id string) []string {
	w.mu.Lock()
	defer w.mu.Unlock()
	return slices.DeleteFunc(slices.Sorted(maps.Keys(w.nodes)), func(o string) bool { return o == id || w.gone[o] })
}

// broadcastMembers sends the list of live nodes to all nodes.
func (w *fakeCluster) broadcastMembers() {
	w.mu.Lock()
	defer w.mu.Unlock()
	var list []gossip.Member
	for id := range w.nodes {
		list = append(list, gossip.Member{
			ID:             id,
			Alive:          !w.gone[id],
			AliveChangedAt: w.since[id],
			NodeMeta:       gossip.NodeMeta{Boot: w.boots[id], Ready: id != w.starting},
		})
	}
	for _, c := range w.nodes {
		c.liveNodes.set(list)
	}
}

func (w *fakeCluster) send(to []string, zone string, list []gossip.StickySession) error {
	w.mu.Lock()
	defer w.mu.Unlock()
	if w.full > 0 {
		w.full--
		return errors.New("full")
	}
	for _, id := range to {
		if !w.gone[id] && w.unreachable != id {
			w.sent += len(list)
			w.nodes[id].onSessions(zone, list)
		}
	}
	return nil
}

func (w *fakeCluster) call(from, node, verb string, body []byte) ([]byte, error) {
	w.mu.Lock()
	c := w.nodes[node]
	gone := w.gone[node] || w.gone[from]
	w.mu.Unlock()
	switch {
	case gone:
		return nil, errors.New("gone")
	case verb == rpcFindSession:
		return c.handleFindSession(context.Background(), body)
	case verb == rpcOCSPStaple:
		return c.handleStaple(context.Background(), transport.RemoteNode{}, body)
	case verb == rpcPushSessions:
		zone, list, err := gossip.DecodeSessions(body, time.Now())
		c.onSessions(zone, list)
		return nil, err
	}
	return c.handleFindStickyKey(context.Background(), body)
}

// learn makes a node learn a range of sessions.
func (c *fakeNode) learn(from, to int) {
	var list []sticky.Session
	for n := from; n < to; n++ {
		list = append(list, sticky.Session{Key: sessionOf(n), Server: upstream.ServerID(n + 1), Seen: time.Now().UnixNano()})
	}
	c.table.Merge(list, time.Now().UnixNano())
	c.PublishSessions("zone", list)
}

func sessionOf(n int) sticky.SessionKey { return sticky.SessionKeyOf(fmt.Append(nil, n)) }

// copies returns how many live nodes have a session.
func (w *fakeCluster) copies(n int) (count int) {
	w.mu.Lock()
	defer w.mu.Unlock()
	for id, c := range w.nodes {
		if _, ok := c.FindSession("", sessionOf(n)); ok && !w.gone[id] {
			count++
		}
	}
	return count
}

// With up to five nodes, all have every session; with more, at least three do. This holds as nodes leave, join and
// restart empty.
func TestSessionReplication(t *testing.T) {
	t.Parallel()
	for _, nodes := range []int{2, 3, 5, 9} {
		t.Run(fmt.Sprint(nodes), func(t *testing.T) {
			t.Parallel()
			synctest.Test(t, func(t *testing.T) {
				ctx, cancel := context.WithCancel(t.Context())
				defer cancel()
				w := newFakeCluster()
				for n := range nodes {
					w.startNode(ctx, fmt.Sprint("node", n))
				}
				w.broadcastMembers()
				synctest.Wait()
				const sessions = 500
				check := func(when string) {
					t.Helper()
					time.Sleep(time.Minute) // fake time
					alive := len(w.others(""))
					want := alive
					if alive > maxNodesForFullReplication {
						want = 3
					}
					for n := range sessions {
						if got := w.copies(n); got < want {
							t.Fatalf("%s: session %d is on %d nodes of %d", when, n, got, alive)
						}
					}
				}
				w.nodes["node0"].learn(0, sessions/2)
				w.nodes["node1"].learn(sessions/2, sessions)
				check("learned")
				w.withLock(func() { w.gone["node0"] = true })
				w.broadcastMembers()
				check("one has gone")
				w.startNode(ctx, "node0")
				w.withLock(func() {
					w.sent = 0
					w.full = 7
					w.starting = "node0"
				})
				w.broadcastMembers()
				check("it came back")
				w.withLock(func() {
					w.starting = ""
					if nodes <= maxNodesForFullReplication && w.sent != sessions {
						t.Errorf("sent %d of %d sessions", w.sent, sessions)
					}
				})
				w.startNode(ctx, "node1") // restarted too quickly for failure detection
				w.broadcastMembers()
				check("after another node restarted")
				w.startNode(ctx, "node1")
				w.withLock(func() { w.unreachable = "node1" }) // considered dead during the transfer, too briefly to be noticed
				w.broadcastMembers()
				time.Sleep(time.Minute)
				w.withLock(func() {
					w.unreachable = ""
					w.since["node1"] = time.Now()
				})
				w.broadcastMembers()
				check("it was not dead")
				w.startNode(ctx, "another")
				w.broadcastMembers()
				check("one more")
				for n := range sessions {
					l, ok := w.nodes["another"].QuerySession(ctx, "zone", sessionOf(n))
					_, has := w.nodes["another"].FindSession("", sessionOf(n))
					if !has && (!ok || l.Server != upstream.ServerID(n+1) || l.Key != sessionOf(n)) {
						t.Fatalf("QuerySession(%d) = %+v, %t", n, l, ok)
					}
				}
				if l, ok := w.nodes["node1"].QuerySession(ctx, "zone", sessionOf(sessions)); ok {
					t.Errorf("found a session that no node has: %+v", l)
				}
			})
		})
	}
}

// A starting node receives exactly the sessions that it owns.
func TestPushAllSessions(t *testing.T) {
	t.Parallel()
	for _, nodes := range []int{2, 9} {
		w := newFakeCluster()
		for n := range nodes {
			w.startNode(t.Context(), fmt.Sprint("node", n))
		}
		const sessions = 500
		w.nodes["node0"].learn(0, sessions)
		fresh := w.startNode(t.Context(), "fresh")
		all := append(fresh.otherNodeIDs(), "fresh")
		for id, n := range w.nodes {
			if err := n.pushAllSessions(t.Context(), "fresh"); id != "fresh" && err != nil {
				t.Error(err)
			}
		}
		for n := range sessions {
			if _, has := fresh.FindSession("", sessionOf(n)); has != slices.Contains(sessionOwners(sessionOf(n), all, nil), "fresh") {
				t.Errorf("%d nodes, session %d: replicated: %t", nodes, n, has)
			}
		}
		w.withLock(func() { w.gone["fresh"] = true })
		if w.nodes["node0"].pushAllSessions(t.Context(), "fresh") == nil {
			t.Error("pushAllSessions to a node that has left succeeded")
		}
	}
}

// All nodes get the OCSP response from the first node that can reach the responder, and no other node queries it.
func TestShareStaple(t *testing.T) {
	t.Parallel()
	for _, nodes := range []int{1, 3, 9} {
		w := newFakeCluster()
		for n := range nodes {
			w.startNode(t.Context(), fmt.Sprint("node", n))
		}
		unable := map[string]bool{} // cannot reach the responder
		for range nodes {
			queried := map[string]bool{}
			has := map[string]string{}
			for id, n := range w.nodes {
				n.localOCSPResponse = func(tlsconfig.StapleID) ([]byte, error) {
					queried[id] = true
					if has[id] == "" && !unable[id] {
						has[id] = "asked by " + id
					}
					if has[id] == "" {
						return nil, errors.New("cannot ask")
					}
					return []byte(has[id]), nil
				}
			}
			first := ""
			for id, n := range w.nodes {
				err := n.ShareStaple(t.Context(), tlsconfig.StapleID{1}, func() error {
					_, err := n.localOCSPResponse(tlsconfig.StapleID{1})
					return err
				}, func(response []byte) error { has[id] = string(response); return nil })
				first = cmp.Or(first, has[id])
				if err != nil || has[id] != first {
					t.Fatalf("%d nodes, without %v: %s has %q, not %q: %v", nodes, unable, id, has[id], first, err)
				}
			}
			able := strings.TrimPrefix(first, "asked by ")
			delete(queried, able)
			for id := range queried {
				if !unable[id] {
					t.Errorf("%d nodes: %s was queried as well as %s", nodes, id, able)
				}
			}
			unable[able] = true
			if len(unable) == 3 { // all the assigned nodes
				break
			}
		}
	}
}

// A key is fetched with its ring from any node that has it. It is missing only if all nodes lack it.
func TestQueryKey(t *testing.T) {
	t.Parallel()
	w := newFakeCluster()
	for n := range 3 {
		w.startNode(t.Context(), fmt.Sprint("node", n))
	}
	a, b := w.nodes["node0"], w.nodes["node1"]
	if !a.QueryKey(t.Context(), 7) || a.keys != nil {
		t.Error("QueryKey did not report a key that no node has as unknown")
	}
	w.withLock(func() { w.gone["node2"] = true })
	create := &state.CreateKey{ID: 7, Secret: make(state.Secret, 32)}
	w.nodes["node2"].committed.MustApply(t, create)
	if !a.QueryKey(t.Context(), 7) {
		t.Error("QueryKey did not report a key that no live node has as unknown")
	}
	w.withLock(func() { w.gone["node2"] = false })
	if a.QueryKey(t.Context(), 7) || a.keys == nil {
		t.Error("a key that another node has was not adopted")
	}
	a.keys = nil
	for range 2 { // one index past the other node's
		a.committed.MustApply(t, &state.Batch{})
		if !a.QueryKey(t.Context(), 7) || a.keys != nil {
			t.Error("a key was adopted from a node that is not ahead")
		}
	}
	b.sessionSync.otherNodeIDs = func() []string { return []string{"node0", "node9"} }
	w.withLock(func() { w.gone["node9"] = true })
	if b.QueryKey(t.Context(), 7) {
		t.Error("QueryKey reported the key as unknown although not all nodes were queried")
	}
	b.sessionSync.otherNodeIDs = func() []string { return nil }
	if b.QueryKey(t.Context(), 7) {
		t.Error("QueryKey reported the key as unknown although no node was queried")
	}
	for _, bad := range []string{"", "{", `{"key":"AA=="}`} {
		if answer, err := a.handleFindSession(context.Background(), []byte(bad)); err == nil {
			t.Errorf("%q is answered %q", bad, answer)
		}
	}
	if answer, err := a.handleStaple(t.Context(), transport.RemoteNode{}, []byte("[")); err == nil {
		t.Errorf("answered %q", answer)
	}
	if answer, err := a.handleFindStickyKey(context.Background(), []byte("[")); err == nil {
		t.Errorf("answered %q", answer)
	}
}

// The batching delay grows with the number of nodes, so that a node's cost does not.
func TestCountBatchDelay(t *testing.T) {
	t.Parallel()
	for _, others := range []int{2, 4, 49} {
		updated := 0
		s := &sessionSync{
			otherNodeIDs:        func() []string { return make([]string, others) },
			sendRateLimitCounts: func(to []string, _ string, _ []gossip.RateLimitCount) { updated = len(to) },
		}
		gather := s.PublishCounts("zone", nil)
		if perSecond := float64(updated) / gather.Seconds(); updated != others || perSecond > 50 || gather > time.Second {
			t.Errorf("%d of %d other nodes are updated, with %.0f messages per second", updated, others, perSecond)
		}
	}
}

func noLocalities() map[string]string { return nil }

func TestSessionOutlastsAnyLocality(t *testing.T) {
	nodes := []string{"a", "b", "c", "d", "e", "f", "g"}
	localities := map[string]string{"a": "east", "b": "east", "c": "east", "d": "east", "e": "west", "f": "west", "g": "west"}
	for n := range 200 {
		owners := sessionOwners(sessionOf(n), nodes, localities)
		if !slices.ContainsFunc(owners, func(id string) bool { return localities[id] != localities[owners[0]] }) {
			t.Fatalf("the owners %v are in one locality", owners)
		}
		if older := sessionOwners(sessionOf(n), nodes, nil); !slices.Equal(owners[:3], older) {
			t.Fatalf("the owners are %v, but a node without localities asks %v", owners, older)
		}
	}
}
