package gossip

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"net"
	"slices"
	"sync"
	"testing"
	"time"

	"github.com/weir-lb/weir/internal/testing/loopback"
)

// tcpStream carries frames over plain TCP, as package transport does over TLS.
type tcpStream struct{ net.Listener }

func (s tcpStream) Dial(ctx context.Context, addr string) (net.Conn, error) {
	var d net.Dialer
	return d.DialContext(ctx, "tcp", addr)
}

// testNode is a node that records the arguments of its callbacks.
type testNode struct {
	*Gossip
	mu       sync.Mutex
	reports  map[string]map[uint64]HealthReport // by node and key
	records  []Record
	sessions map[string][]StickySession
	alive    int
	fresh    []string
	lines    []string
}

// idOf returns the ID of the i-th test node.
func idOf(i int) string { return fmt.Sprintf("%032x", i+1) }

// keyOf returns the i-th test key.
func keyOf(i byte) []byte { return bytes.Repeat([]byte{i}, encryptionKeySize) }

// recordCallbacks installs callbacks that record everything.
func (n *testNode) recordCallbacks(o *Options) {
	n.reports = map[string]map[uint64]HealthReport{}
	n.sessions = map[string][]StickySession{}
	locked := func(f func()) {
		n.mu.Lock()
		defer n.mu.Unlock()
		f()
	}
	o.OnHealthReports = func(list []HealthReport) {
		locked(func() {
			for _, r := range list {
				if n.reports[r.ReporterNode] == nil {
					n.reports[r.ReporterNode] = map[uint64]HealthReport{}
				}
				n.reports[r.ReporterNode][r.PeerKey] = r
			}
		})
	}
	o.OnRecords = func(list []Record) { locked(func() { n.records = append(n.records, list...) }) }
	o.OnStickySessions = func(zone string, list []StickySession) {
		locked(func() { n.sessions[zone] = append(n.sessions[zone], list...) })
	}
	o.OnRecordsInSync = func(ids []string) { locked(func() { n.fresh = ids }) }
	o.OnMembersChanged = func(list []Member) {
		locked(func() {
			n.alive = 0
			for _, m := range list {
				if m.Alive {
					n.alive++
				}
			}
		})
	}
	o.Log = func(level, text string) { locked(func() { n.lines = append(n.lines, level+" "+text) }) }
}

// hasReport reports whether the node has received a report.
func (n *testNode) hasReport(node string, key uint64, status uint8) bool {
	n.mu.Lock()
	defer n.mu.Unlock()
	r, ok := n.reports[node][key]
	return ok && r.Status == status && !r.Withdrawn
}

// linesWith returns the log lines that contain words.
func (n *testNode) linesWith(words string) (lines []string) {
	n.mu.Lock()
	defer n.mu.Unlock()
	for _, line := range n.lines {
		if bytes.Contains([]byte(line), []byte(words)) {
			lines = append(lines, line)
		}
	}
	return lines
}

// startNode starts a node on loopback. change may modify its options.
func startNode(t *testing.T, i int, change func(*Options)) *testNode {
	t.Helper()
	listener, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	n := &testNode{}
	o := Options{
		ID: idOf(i), Cluster: "shop", Listen: loopback.FreeAddr(t), EncryptionKeys: [][]byte{keyOf(1)},
		Meta: NodeMeta{Name: fmt.Sprint("node", i), Boot: 1, Link: listener.Addr().String(), Ready: true}, Stream: tcpStream{listener},
	}
	n.recordCallbacks(&o)
	if change != nil {
		change(&o)
	}
	n.Gossip, err = Open(o)
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { n.Close() })
	return n
}

// eventually waits for a condition, with a deadline.
func eventually(t *testing.T, what string, cond func() bool) {
	t.Helper()
	deadline := time.After(time.Minute)
	for !cond() {
		select {
		case <-time.After(5 * time.Millisecond):
		case <-deadline:
			t.Fatalf("%s: not within a minute", what)
		}
	}
}

// TestThreeNodes runs an end-to-end scenario with three nodes on loopback, over UDP and TCP.
func TestThreeNodes(t *testing.T) {
	t.Parallel()
	var nodes []*testNode
	for i := range 3 {
		n := startNode(t, i, nil)
		if i > 0 {
			first := nodes[0].Addr()
			go n.JoinLoop(t.Context(), func() []string { return []string{first} })
		}
		nodes = append(nodes, n)
	}
	for _, n := range nodes {
		eventually(t, "everyone knows everyone", func() bool { n.mu.Lock(); defer n.mu.Unlock(); return n.alive == 3 })
	}
	since := time.UnixMilli(time.Now().UnixMilli())
	nodes[0].PublishReport(HealthReport{PeerKey: 7, Status: 3, Reason: 1, StatusSince: since, ProbeLatency: 3 * time.Millisecond})
	for _, n := range nodes[1:] {
		eventually(t, "the report comes", func() bool { return n.hasReport(idOf(0), 7, 3) })
		n.mu.Lock()
		r := n.reports[idOf(0)][7]
		n.mu.Unlock()
		if want := (HealthReport{
			ReporterNode: idOf(0),
			BootCount:    1,
			Seq:          1,
			PeerKey:      7,
			Status:       3,
			Reason:       1,
			StatusSince:  since,
			ProbeLatency: 3 * time.Millisecond,
		}); r != want {
			t.Errorf("got %+v, want %+v", r, want)
		}
	}
	if err := nodes[1].PutRecord(MinCustomRecordKind, 1, []byte("hash")); err != nil {
		t.Fatal(err)
	}
	eventually(t, "the record comes", func() bool {
		nodes[0].mu.Lock()
		defer nodes[0].mu.Unlock()
		return len(nodes[0].records) == 1 && string(nodes[0].records[0].Value) == "hash"
	})
	nodes[2].SetAppliedIndex(42)
	nodes[2].SetMeta(NodeMeta{Name: "node2", Draining: true, Impairments: 10}, time.Second)
	eventually(t, "index and drain come", func() bool {
		all := nodes[0].Members()
		return len(all) == 3 && all[2].AppliedIndex == 42 && all[2].NodeMeta == NodeMeta{Name: "node2", Boot: 1, Draining: true, Impairments: 10}
	})
	eventually(t, "the tables converge", func() bool {
		nodes[0].mu.Lock()
		defer nodes[0].mu.Unlock()
		return len(nodes[0].fresh) == 2
	})
	if err := nodes[2].Leave(time.Minute); err != nil {
		t.Error(err)
	}
	eventually(t, "the one that left is gone", func() bool { return !nodes[0].Members()[2].Alive })
	if err := errors.Join(nodes[2].Close(), nodes[2].Close()); err != nil {
		t.Error(err)
	}
	if err := nodes[2].Leave(time.Second); !errors.Is(err, net.ErrClosed) {
		t.Errorf("Leave after shutdown = %v, want ErrClosed", err)
	}
	nodes[2].PublishReport(HealthReport{PeerKey: 1, Status: 1}) // before it has any members
	nodes[2].SetMeta(NodeMeta{Name: "late"}, time.Second)
}

// TestSendSessions checks that learned sessions are delivered, and resent after a connection breaks.
func TestSendSessions(t *testing.T) {
	t.Parallel()
	a := startNode(t, 0, nil)
	b := startNode(t, 1, nil)
	if n, err := a.Join(t.Context(), []string{b.Addr()}); n != 1 || err != nil {
		t.Fatal(n, err)
	}
	var want []StickySession
	send := func(from, to int) {
		var list []StickySession
		for i := from; i < to; i++ {
			list = append(list, StickySession{Key: [16]byte{byte(i), byte(i >> 8)}, Server: uint64(i), Seen: int64(i)})
		}
		want = append(want, list...)
		if err := a.SendSessions([]string{idOf(0), idOf(1), idOf(9)}, "cart", list); err != nil {
			t.Fatal(err)
		}
	}
	came := func() bool { b.mu.Lock(); defer b.mu.Unlock(); return slices.Equal(b.sessions["cart"], want) }
	send(0, 3000)
	eventually(t, "sessions come in order", came)
	b.mu.Lock()
	b.Gossip.mu.Lock()
	for stream := range b.openStreams {
		stream.conn.Close()
	}
	b.Gossip.mu.Unlock()
	b.mu.Unlock()
	send(3000, 3001)
	send(3001, 6000)
	eventually(t, "sessions come after the connection broke, each once", came)
}
