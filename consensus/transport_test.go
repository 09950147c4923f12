package consensus

import (
	"errors"
	"fmt"
	"log/slog"
	"net"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/hashicorp/raft"

	"github.com/weir-lb/weir/consensus/state"
)

// plainLayer is a raft.StreamLayer over a listener. Each accepted connection is
// also sent to conns.
type plainLayer struct {
	net.Listener
	conns chan net.Conn
}

func (l *plainLayer) Accept() (net.Conn, error) {
	c, err := l.Listener.Accept()
	if err == nil {
		l.conns <- c
	}
	return c, err
}

func (l *plainLayer) Dial(to raft.ServerAddress, timeout time.Duration) (net.Conn, error) {
	_, addr, _ := strings.Cut(string(to), "@")
	return net.DialTimeout("tcp", addr, timeout)
}

// newPlainTransport returns a transport that grants every vote and rejects all entries.
func newPlainTransport(t *testing.T) (*transport, *plainLayer) {
	t.Helper()
	l, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	layer := &plainLayer{l, make(chan net.Conn, 16)}
	under := raft.NewNetworkTransportWithConfig(&raft.NetworkTransportConfig{
		Stream:  layer,
		MaxPool: maxIdleConns,
		Timeout: 20 * time.Second,
		Logger:  newRaftLogger(slog.New(slog.DiscardHandler)),
	})
	t.Cleanup(func() { under.Close() })
	go func() {
		for rpc := range under.Consumer() {
			if _, entries := rpc.Command.(*raft.AppendEntriesRequest); entries {
				rpc.Respond(&raft.AppendEntriesResponse{}, nil)
				continue
			}
			rpc.Respond(&raft.RequestVoteResponse{Granted: true}, nil)
		}
	}()
	return &transport{NetworkTransport: under, staleConnRetryWindow: 20 * time.Second}, layer
}

// A request on a stale pooled connection is retried on another.
func TestTransportRetriesStaleConnection(t *testing.T) {
	t.Parallel()
	a, _ := newPlainTransport(t)
	_, layer := newPlainTransport(t)
	to := raft.ServerAddress(layer.Addr().String())
	for range 3 {
		var resp raft.RequestVoteResponse
		if err := a.RequestVote("b", to, &raft.RequestVoteRequest{Term: 1}, &resp); err != nil || !resp.Granted {
			t.Fatalf("%+v, %v", resp, err)
		}
		(<-layer.conns).Close() // the connection that is now idle
	}
}

// Retries are limited by the pool size and by the retry window.
func TestTransportRetryIsBounded(t *testing.T) {
	t.Parallel()
	ended := errors.New("ended")
	for what, c := range map[string]struct {
		err     error
		timeout time.Duration
		want    int
	}{
		"immediate failure": {ended, time.Hour, maxIdleConns + 1},
		"late":              {ended, -1, 1},
		"dial error":        {errDial, time.Hour, 1},
		"success":           {nil, time.Hour, 1},
	} {
		tries := 0
		err := (&transport{staleConnRetryWindow: c.timeout}).retryOnStaleConn(func() error { tries++; return c.err })
		if !errors.Is(err, c.err) || tries != c.want {
			t.Errorf("%s: %d tries, %v", what, tries, err)
		}
	}
}

// Sending after a rejection, when responses are no longer read, fails instead of blocking forever.
func TestPipelineClosesOnRejection(t *testing.T) {
	t.Parallel()
	a, _ := newPlainTransport(t)
	_, layer := newPlainTransport(t)
	p, err := a.AppendEntriesPipeline("b", raft.ServerAddress(layer.Addr().String()))
	if err != nil {
		t.Fatal(err)
	}
	ended := make(chan struct{})
	go func() {
		defer close(ended)
		for err == nil {
			_, err = p.AppendEntries(&raft.AppendEntriesRequest{Term: 1}, &raft.AppendEntriesResponse{})
		}
	}()
	if resp := <-p.Consumer(); resp.Response().Success {
		t.Error("AppendEntries was not rejected")
	}
	select {
	case <-ended:
	case <-time.After(time.Minute):
		t.Error("AppendEntries blocks after a rejection")
	}
	p.Close()
}

// withNonVoter starts a cluster with one non-voter in fake time, and calls check with the leader and each other server.
// The nodes support commands up to level.
func withNonVoter(t *testing.T, nodes int, level uint16, check func(t *testing.T, i *raftInstance, s raftServer)) {
	inFakeTime(t, func(t *testing.T) {
		w := newNetwork(t)
		for range nodes {
			o := &w.add("", nodes).o
			o.codec = slices.DeleteFunc(state.NewCodec(), func(k state.ChangeKind) bool { return k.FeatureLevel > level })
		}
		for _, node := range w.all() {
			node.start()
		}
		w.waitStable()
		leader, _ := w.leader()
		w.eventually("one node is a non-voter", func() bool { return len(leader.up().Status().NonVoters) == 1 })
		e, _ := leader.up().engine()
		i := e.(*raftInstance)
		for _, s := range i.servers() {
			if s.id != leader.o.ID {
				check(t, i, s)
			}
		}
	})
}

// Voters get every heartbeat. Non-voters get fewer, but always before their timeout. If a non-voter may soon be needed
// for the lease, each call returns within the lease timeout.
func TestNonVoterHeartbeatsAreThrottled(t *testing.T) {
	for _, c := range []struct {
		nodes, want int
		level       uint16
		pause       time.Duration // in tenths of Timeouts.Heartbeat
	}{{4, 1, state.MaxFeatureLevel, 4}, {6, 5, state.FeatureLevelBase, 7}, {6, 1, state.MaxFeatureLevel, 35}} {
		t.Run(fmt.Sprint(c), func(t *testing.T) {
			withNonVoter(t, c.nodes, c.level, func(t *testing.T, i *raftInstance, s raftServer) {
				sent := []time.Time{time.Now()}
				err := i.trans.(*transport).sendHeartbeat(s.id, &raft.AppendEntriesResponse{Success: true}, func() error {
					sent = append(sent, time.Now())
					return nil
				})
				if times := len(sent) - 1; err != nil || (s.voter && times != 1) || (!s.voter && times != c.want) {
					t.Fatalf("voter=%t: got %d heartbeats: %v", s.voter, times, err)
				}
				for n := range sent[1:] {
					delay := sent[n+1].Sub(sent[n])
					if s.voter != (delay == 0) || delay > i.opts.Timeouts.Heartbeat*c.pause/10 {
						t.Errorf("voter=%t: heartbeat after %s", s.voter, delay)
					}
				}
			})
		})
	}
}

// A non-voter keeps knowing the leader although it gets few heartbeats.
func TestNonVoterKnowsLeader(t *testing.T) {
	inFakeTime(t, func(t *testing.T) {
		w := startCluster(t, maxVoters+1, inMemory)
		for began := time.Now(); time.Since(began) < time.Minute; <-time.After(100 * time.Millisecond) {
			for _, node := range w.all() {
				if id, _ := node.up().Leader(); id == "" {
					t.Fatalf("node %s knows no leader after %s", node.o.Name, time.Since(began))
				}
			}
		}
	})
}

// An idle leader drops most empty requests to non-voters, but still tests the connection.
func TestEmptyAppendsToNonVoterAreDropped(t *testing.T) {
	withNonVoter(t, 4, state.MaxFeatureLevel, func(t *testing.T, i *raftInstance, s raftServer) {
		sent := &countingPipeline{}
		p := &appendPipeline{AppendPipeline: sent, trans: i.trans.(*transport), followerID: s.id}
		for second := range 10 {
			for range 2 {
				entry := &raft.AppendEntriesRequest{LeaderCommitIndex: uint64(7 + second/9)}
				if _, err := p.AppendEntries(entry, nil); err != nil {
					t.Fatal(err)
				}
			}
			<-time.After(i.opts.Timeouts.Heartbeat)
		}
		if s.voter != (sent.times == 20) || (!s.voter && sent.times != 3) {
			t.Errorf("voter=%t: %d of 20 repeated requests were sent", s.voter, sent.times)
		}
	})
}

// countingPipeline counts the requests sent.
type countingPipeline struct {
	raft.AppendPipeline
	times int
}

func (p *countingPipeline) AppendEntries(*raft.AppendEntriesRequest, *raft.AppendEntriesResponse) (raft.AppendFuture, error) {
	p.times++
	return nil, nil
}
