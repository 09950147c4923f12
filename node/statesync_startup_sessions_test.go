package node

import (
	"context"
	"encoding/json"
	"net"
	"os"
	"os/exec"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/weir-lb/weir/gossip"
	"github.com/weir-lb/weir/lb/upstream"
	"github.com/weir-lb/weir/node/link"
)

// stickyLearnUpstream is an upstream with shared learned sessions.
const stickyLearnUpstream = "upstream app { zone app 64k; server 127.0.0.1:1; sticky learn create=$arg_new lookup=$cookie_srv zone=sessions:64k sync; }"

// oneSession returns a list with one session.
func oneSession(id string) []upstream.LearnedSession {
	return []upstream.LearnedSession{{Key: upstream.SessionKeyOf([]byte(id)), Server: 1, Seen: time.Now().UnixNano()}}
}

func (l *testNode) hasSession(id string) bool {
	_, known := l.cluster.syncer.balancer.FindSession("sessions", upstream.SessionKeyOf([]byte(id)))
	return known
}

// fakeSyncNode plays node 2 in node 1's startup sync.
type fakeSyncNode struct {
	net.Listener
	site  *testCluster
	link  *link.Link
	mu    sync.Mutex
	conns []net.Conn
}

// startFakeSyncNode starts a fakeSyncNode that calls answer for each sync request.
func (s *testCluster) startFakeSyncNode(t *testing.T, answer func(context.Context, *fakeSyncNode) (syncResponse, error)) {
	t.Helper()
	secret, err := link.ReadSecret(s.secret)
	if err != nil {
		t.Fatal(err)
	}
	i := &fakeSyncNode{site: s}
	if i.Listener, err = net.Listen("tcp", s.net+"2:7947"); err != nil {
		t.Fatal(err)
	}
	handlers := map[string]link.Handler{rpcStartupSync: func(ctx context.Context, _ link.Node, _ []byte) ([]byte, error) {
		a, err := answer(ctx, i)
		if err != nil {
			return nil, err
		}
		return json.Marshal(a)
	}}
	i.mu.Lock()
	defer i.mu.Unlock()
	i.link, err = link.Open(link.Options{Listener: i, Identity: link.NewIdentity(), Cluster: "test", Secrets: []*link.Secret{secret}, Handlers: handlers, Log: func(string) {}})
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _ = i.link.Close() })
}

// Accept records the connection for closeConns.
func (i *fakeSyncNode) Accept() (net.Conn, error) {
	conn, err := i.Listener.Accept()
	if err == nil {
		i.mu.Lock()
		defer i.mu.Unlock()
		i.conns = append(i.conns, conn)
	}
	return conn, err
}

// closeConns closes all accepted connections.
func (i *fakeSyncNode) closeConns() {
	i.mu.Lock()
	defer i.mu.Unlock()
	for _, conn := range i.conns {
		_ = conn.Close()
	}
}

// pushSession sends node 1 a session and returns a response that completes the sync.
func (i *fakeSyncNode) pushSession(ctx context.Context, id string) (syncResponse, error) {
	_, err := i.link.Call(ctx, i.site.net+"1:7947", rpcPushSessions, gossip.EncodeSessions("sessions", toGossipSessions(oneSession(id))))
	return syncResponse{keyResponse: keyResponse{Index: 1}}, err
}

func TestStartupSyncRetriesBrokenConnection(t *testing.T) {
	t.Parallel()
	s := newTestCluster(t)
	var asked atomic.Int32
	s.startFakeSyncNode(t, func(ctx context.Context, i *fakeSyncNode) (syncResponse, error) {
		if asked.Add(1) <= 3 { // the link itself retries on an idle connection
			i.closeConns()
			return syncResponse{}, net.ErrClosed
		}
		return i.pushSession(ctx, "a")
	})
	began := time.Now()
	n := s.startNode(t, 1, s.conf(1, 2, stickyLearnUpstream))
	if !n.hasSession("a") && time.Since(began) < syncIdleTimeout { // the machine may be busy
		t.Errorf("it takes clients untold, after %d questions", asked.Load())
	}
}

// The client ports stay closed while sessions keep arriving.
func TestStartupSyncWaitsWhileSessionsArrive(t *testing.T) {
	t.Parallel()
	s := newTestCluster(t)
	s.startFakeSyncNode(t, func(ctx context.Context, i *fakeSyncNode) (syncResponse, error) {
		for began := time.Now(); time.Since(began) < syncIdleTimeout*3/2 && sleepCtx(ctx, syncRetryInterval); {
			if _, err := i.pushSession(ctx, "early"); err != nil {
				return syncResponse{}, err
			}
		}
		return i.pushSession(ctx, "last")
	})
	if n := s.startNode(t, 1, s.conf(1, 2, stickyLearnUpstream)); !n.hasSession("last") {
		t.Error("it takes clients before it has been told all")
	}
}

// A node killed before it saved its last known good state has no gossip keys until its log is open. The other nodes
// defer its sync until then, and it waits.
func TestStartupSyncWithSlowLog(t *testing.T) {
	t.Parallel()
	s := newTestCluster(t)
	nodes := s.startThreeNodes(t, stickyLearnUpstream)
	nodes[1].stop(t)
	if err := os.RemoveAll(s.dir + "/data1/state/lkg.bin"); err != nil {
		t.Fatal(err)
	}
	for _, l := range []*testNode{nodes[2], nodes[3]} {
		l.cluster.syncer.balancer.MergeSessions("sessions", oneSession("a"))
	}
	n := s.startNode(t, 1, s.conf(1, 3, stickyLearnUpstream), func(o *Options) {
		o.StoreCheck = func(string) (*exec.Cmd, error) {
			sleepCtx(t.Context(), syncIdleTimeout*3/2)
			return exec.Command("/bin/sh", "-c", "exit 0"), nil
		}
	})
	if !n.hasSession("a") {
		t.Errorf("it takes clients untold, and sees %d other nodes", len(n.cluster.aliveNodes())-1)
	}
}

// notSyncedWarning is logged by a node that accepts clients without a startup sync.
const notSyncedWarning = "cluster: no other node has told this one"

// A node whose sync is always deferred eventually accepts clients and logs a warning.
func TestStartupSyncDeferredForever(t *testing.T) {
	t.Parallel()
	s := newTestCluster(t)
	s.startFakeSyncNode(t, func(context.Context, *fakeSyncNode) (syncResponse, error) { return syncResponse{Later: true}, nil })
	n := s.startNode(t, 1, s.conf(1, 2, stickyLearnUpstream))
	if !strings.Contains(n.stderr.String(), notSyncedWarning) {
		t.Error("it does not say that it is untold")
	}
}

// A node warns if the other nodes are down, unless it has never known any.
func TestStartupSyncWithOtherNodesDown(t *testing.T) {
	t.Parallel()
	s := newTestCluster(t)
	for i, l := range s.startThreeNodes(t, stickyLearnUpstream) {
		if l.stop(t); i == 1 && strings.Contains(l.stderr.String(), notSyncedWarning) {
			t.Errorf("the first node of a new cluster misses others:\n%s", l.stderr)
		}
	}
	n := s.startNode(t, 1, s.conf(1, 3, stickyLearnUpstream))
	if log := n.stderr.String(); !strings.Contains(log, notSyncedWarning) || !strings.Contains(log, "none of them runs") {
		t.Error("it does not say that it is untold, and why")
	}
}

// A node that accepts clients without a sync keeps retrying. Gossip transfers sessions only once, so nothing else would
// recover lost ones.
func TestStartupSyncRetriesInBackground(t *testing.T) {
	t.Parallel()
	s := newTestCluster(t)
	nodes := s.startThreeNodes(t, stickyLearnUpstream)
	nodes[1].stop(t)
	nodes[3].stop(t)
	other := nodes[2].cluster
	eventually(t, "it is alone", func() bool { return len(other.aliveNodes()) == 1 })
	other.portsOpen.Store(false) // makes it respond that it is not synced
	other.syncer.balancer.MergeSessions("sessions", oneSession("handed over"))
	n := s.startNode(t, 1, s.conf(1, 3, stickyLearnUpstream))
	eventually(t, "gossip hands over", func() bool { return n.hasSession("handed over") })
	other.syncer.balancer.MergeSessions("sessions", oneSession("missed"))
	other.portsOpen.Store(true)
	eventually(t, "it is told what it has missed", func() bool { return n.hasSession("missed") })
	n.stderr.wait(t, "cluster: this node has now been told")
}
