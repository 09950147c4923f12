package statesync

import (
	"context"
	"encoding/json"
	"errors"
	"net"
	"os"
	"os/exec"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/weir-lb/weir/config"
	"github.com/weir-lb/weir/consensus/state"
	"github.com/weir-lb/weir/gossip"
	"github.com/weir-lb/weir/internal/testing/simnode"
	"github.com/weir-lb/weir/internal/tick"
	"github.com/weir-lb/weir/lb/sticky"
	"github.com/weir-lb/weir/node/cluster"
	"github.com/weir-lb/weir/node/transport"
)

// stickyLearnUpstream is an upstream with shared learned sessions.
const stickyLearnUpstream = "upstream app { zone app 64k; server 127.0.0.1:1; sticky learn create=$arg_new lookup=$cookie_srv zone=sessions:64k sync; }"

// oneSession returns a list with one session.
func oneSession(id string) []sticky.Session {
	return []sticky.Session{{Key: sticky.SessionKeyOf([]byte(id)), Server: 1, Seen: time.Now().UnixNano()}}
}

func (l *testNode) hasSession(id string) bool {
	_, known := l.Balancer.FindSession("sessions", sticky.SessionKeyOf([]byte(id)))
	return known
}

// fakeSyncNode plays another node in node 1's startup sync.
type fakeSyncNode struct {
	net.Listener
	link  *transport.Link
	mu    sync.Mutex
	conns []net.Conn

	statesNoVersion bool
}

// startFakeSyncNode starts a fakeSyncNode with the given node number, which calls answer for each sync request.
func (s *testCluster) startFakeSyncNode(t *testing.T, number int, answer func(context.Context, *fakeSyncNode) (startupSyncResponse, error)) {
	t.Helper()
	secret, err := transport.ReadSecret(s.Secret)
	if err != nil {
		t.Fatal(err)
	}
	i := &fakeSyncNode{Listener: simnode.ListenTCP(t, s.Machines[number], 7947)}
	handlers := map[string]transport.Handler{rpcStartupSync: func(ctx context.Context, _ transport.RemoteNode, _ []byte) ([]byte, error) {
		a, err := answer(ctx, i)
		if err != nil {
			return nil, err
		}
		if !i.statesNoVersion {
			a.Version = "test"
		}
		return json.Marshal(a)
	}}
	i.mu.Lock()
	defer i.mu.Unlock()
	i.link, err = transport.Open(transport.Options{
		Host:        s.Machines[number].NewProcess().Host(),
		Listener:    i,
		Identity:    transport.NewIdentity(),
		Cluster:     "test",
		Secrets:     []*transport.Secret{secret},
		RPCHandlers: handlers,
		Log:         func(string) {},
	})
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
func (i *fakeSyncNode) pushSession(ctx context.Context, id string) (startupSyncResponse, error) {
	list := toGossipSessions(oneSession(id))
	list[0].Seen -= int64(time.Minute) // a new session is no sign of a transfer
	_, err := i.link.Call(ctx, simnode.Subnet+"1:7947", rpcPushSessions, gossip.EncodeSessions("sessions", list))
	return startupSyncResponse{stickyKeyResponse: stickyKeyResponse{Index: 1}}, err
}

func TestStartupSyncRetriesBrokenConnection(t *testing.T) {
	t.Parallel()
	simulate(t, func(t *testing.T, s *testCluster) {
		var requests atomic.Int32
		s.startFakeSyncNode(t, 2, func(ctx context.Context, i *fakeSyncNode) (startupSyncResponse, error) {
			if requests.Add(1) <= 3 { // the link itself retries on an idle connection
				i.closeConns()
				return startupSyncResponse{}, net.ErrClosed
			}
			return i.pushSession(ctx, "a")
		})
		n := s.startNode(t, 1, s.Conf(1, 2, stickyLearnUpstream))
		if !n.hasSession("a") {
			t.Errorf("node accepts clients without the session after %d sync requests", requests.Load())
		}
	})
}

// COMPAT(0.3.0): it states no version either, but has cluster.RPCHashMapping.
func TestNodeWithoutVersionAndHashMappingIsTooOld(t *testing.T) {
	t.Parallel()
	simulate(t, func(t *testing.T, s *testCluster) {
		s.startFakeSyncNode(t, 2, func(_ context.Context, i *fakeSyncNode) (startupSyncResponse, error) {
			i.statesNoVersion = true
			return startupSyncResponse{Later: true}, nil
		})
		n := s.startNode(t, 1, s.Conf(1, 2, stickyLearnUpstream))
		if reason := n.syncer.PortsClosedReason(); !strings.Contains(reason, "2:7947 is older than weir 0.3.0") {
			t.Errorf("the reason for closed ports is %q", reason)
		}
	})
}

// The client ports stay closed while sessions keep arriving.
func TestStartupSyncWaitsWhileSessionsArrive(t *testing.T) {
	t.Parallel()
	simulate(t, func(t *testing.T, s *testCluster) {
		s.startFakeSyncNode(t, 2, func(ctx context.Context, i *fakeSyncNode) (startupSyncResponse, error) {
			for began := time.Now(); time.Since(began) < syncIdleTimeout*3/2 && tick.Sleep(ctx, syncRetryInterval); {
				if _, err := i.pushSession(ctx, "early"); err != nil {
					return startupSyncResponse{}, err
				}
			}
			return i.pushSession(ctx, "last")
		})
		if n := s.startNode(t, 1, s.Conf(1, 2, stickyLearnUpstream)); !n.hasSession("last") {
			t.Error("node accepts clients before the last session has arrived")
		}
	})
}

// A node whose gossip knows no other node yet cannot tell which ones are down, so it waits for all of them. Otherwise it
// would not ask the slower ones for the sessions that they learn next.
func TestStartupSyncWaitsForAllWithoutGossip(t *testing.T) {
	t.Parallel()
	simulate(t, func(t *testing.T, s *testCluster) {
		s.startFakeSyncNode(t, 2, func(ctx context.Context, i *fakeSyncNode) (startupSyncResponse, error) {
			return i.pushSession(ctx, "fast")
		})
		s.startFakeSyncNode(t, 3, func(ctx context.Context, i *fakeSyncNode) (startupSyncResponse, error) {
			tick.Sleep(ctx, syncIdleTimeout/4)
			return i.pushSession(ctx, "slow")
		})
		n := s.startNode(t, 1, s.Conf(1, 3, stickyLearnUpstream))
		if !n.hasSession("slow") {
			t.Error("node accepts clients before the slower node has responded")
		}
	})
}

// A node killed before it saved its last known good state has no gossip keys until its log is open. The other nodes
// defer its sync until then, and it waits.
func TestStartupSyncWithSlowLog(t *testing.T) {
	t.Parallel()
	simulate(t, func(t *testing.T, s *testCluster) {
		nodes := s.startThreeNodes(t, stickyLearnUpstream)
		nodes[1].Stop()
		if err := os.RemoveAll(s.Dir + "/data1/state/lkg.bin"); err != nil {
			t.Fatal(err)
		}
		for _, l := range []*testNode{nodes[2], nodes[3]} {
			l.Balancer.MergeSessions("sessions", oneSession("a"))
		}
		n := s.startNode(t, 1, s.Conf(1, 3, stickyLearnUpstream), func(o *cluster.Options) {
			o.RaftStoreCheckCommand = func(string) (*exec.Cmd, error) {
				tick.Sleep(t.Context(), syncIdleTimeout*3/2)
				return exec.Command("/bin/sh", "-c", "exit 0"), nil
			}
		})
		if !n.hasSession("a") {
			t.Errorf("node accepts clients without the session, and sees %d other nodes", n.NumAlive()-1)
		}
	})
}

// notSyncedWarning is logged by a node that accepts clients without a startup sync.
const notSyncedWarning = "cluster: cannot fetch sticky sessions"

// A node whose sync is always deferred eventually accepts clients and logs a warning.
func TestStartupSyncDeferredForever(t *testing.T) {
	t.Parallel()
	simulate(t, func(t *testing.T, s *testCluster) {
		s.startFakeSyncNode(t, 2, func(context.Context, *fakeSyncNode) (startupSyncResponse, error) {
			return startupSyncResponse{Later: true}, nil
		})
		n := s.startNode(t, 1, s.Conf(1, 2, stickyLearnUpstream))
		if !strings.Contains(n.Stderr.String(), notSyncedWarning) {
			t.Error("log lacks the warning about the failed sync")
		}
	})
}

// A node warns if the other nodes are down, unless it has never known any.
func TestStartupSyncWithOtherNodesDown(t *testing.T) {
	t.Parallel()
	simulate(t, func(t *testing.T, s *testCluster) {
		for i, l := range s.startThreeNodes(t, stickyLearnUpstream) {
			l.Stop()
			if i == 1 && strings.Contains(l.Stderr.String(), notSyncedWarning) {
				t.Errorf("the first node of a new cluster misses others:\n%s", l.Stderr)
			}
		}
		n := s.startNode(t, 1, s.Conf(1, 3, stickyLearnUpstream))
		if log := n.Stderr.String(); !strings.Contains(log, notSyncedWarning) || !strings.Contains(log, "the other nodes are down") {
			t.Error("log lacks the warning about the failed sync, or its cause")
		}
	})
}

// A node that accepts clients without a sync keeps retrying. Gossip transfers sessions only once, so nothing else would
// recover lost ones.
func TestStartupSyncRetriesInBackground(t *testing.T) {
	t.Parallel()
	simulate(t, func(t *testing.T, s *testCluster) {
		nodes := s.startThreeNodes(t, stickyLearnUpstream)
		nodes[1].Stop()
		nodes[3].Stop()
		other := nodes[2]
		simnode.Eventually(t, "it is alone", func() bool { return other.NumAlive() == 1 })
		other.syncer.clientPortsOpen.Store(false) // makes it respond that it is not synced
		other.Balancer.MergeSessions("sessions", oneSession("handed over"))
		n := s.startNode(t, 1, s.Conf(1, 3, stickyLearnUpstream))
		simnode.Eventually(t, "gossip hands over", func() bool { return n.hasSession("handed over") })
		other.Balancer.MergeSessions("sessions", oneSession("missed"))
		other.syncer.clientPortsOpen.Store(true)
		simnode.Eventually(t, "the retry fetches the missed session", func() bool { return n.hasSession("missed") })
		n.Stderr.Wait(t, "cluster: fetched sticky sessions")
	})
}

// TestNewNodeFetchesHistory checks that a new node gets changes which are no longer in the log, even if its first request
// for them fails.
func TestNewNodeFetchesHistory(t *testing.T) {
	t.Parallel()
	simulate(t, func(t *testing.T, s *testCluster) {
		http := "upstream app { zone app 64k; server 127.0.0.1:1; }"
		var refused atomic.Bool
		s.BeforeOpen = func(c *cluster.Cluster) {
			c.HandleJSON("past", func(context.Context, string) (any, error) {
				if refused.CompareAndSwap(false, true) {
					return nil, errors.New("not yet")
				}
				return c.Raft().History(), nil
			})
		}
		first := s.startNode(t, 1, s.Conf(1, 1, http))
		s.BeforeOpen = nil
		simnode.Eventually(t, "a cluster", func() bool { return first.Cluster.NumKnownNodes() == 1 })
		first.Cluster.Raft().MergeHistory([]state.HistoryEntry{{Index: 1, Actor: "compacted", Servers: make([]state.ServerChange, 1)}})
		n := s.startNode(t, 2, s.Conf(2, 2, http))
		add := &state.AddServer{
			Target: state.Target{Upstream: "app", ID: 1},
			Server: config.ServerLine{Address: "127.0.0.1:2", ServerParams: config.DefaultServerParams()},
		}
		if _, err := n.Cluster.Raft().Propose(t.Context(), state.Command{Change: add}); err != nil {
			t.Fatal(err)
		}
		simnode.Eventually(t, "both changes", func() bool {
			history := n.Cluster.Raft().History()
			return len(history) == 2 && history[0].Actor == "compacted"
		})
	})
}
