package gossip

import (
	"io"
	"net"
	"testing"
	"testing/synctest"
	"time"

	"github.com/weir-lb/weir/cluster-test/loopback"
)

// Finding no other node is logged once, after the time that nodes started together need to find each other.
func TestNoOtherNodeIsLoggedOnce(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		s := &simulation{t: t, net: newNetwork(1), nodes: make([]*simNode, 1)}
		defer s.closeAll()
		n := s.startNode(0, 1)
		go n.JoinLoop(t.Context(), func() []string { return []string{n.host.addr.String(), "10.9.9.9:7946"} })
		s.sleep(4 * time.Second)
		if told := n.linesWith(""); len(told) != 0 {
			t.Errorf("%q", told)
		}
		s.sleep(time.Minute)
		if told := n.linesWith("no other node is found, the search goes on: 10.9.9.9:7946: "); len(told) != 1 || len(n.linesWith("")) != 1 {
			t.Errorf("%q", n.linesWith(""))
		}
	})
}

// The log shows the reason for a failed join, without memberlist's error lists and addresses.
func TestJoinErrorIsConcise(t *testing.T) {
	t.Parallel()
	nobody := loopback.Refusing(t).String()
	if _, err := startNode(t, 0, nil).Join(t.Context(), []string{nobody}); err == nil || err.Error() != nobody+": connection refused" {
		t.Errorf("%v", err)
	}
	rude := closingListener(t)
	if _, err := startNode(t, 2, nil).Join(t.Context(), []string{rude}); err == nil || err.Error() != rude+": it hung up, as nodes of other clusters do" {
		t.Errorf("%v", err)
	}
}

// closingListener closes every connection without reading from it.
func closingListener(t *testing.T) string {
	t.Helper()
	l, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { l.Close() })
	go func() {
		for {
			c, err := l.Accept()
			if err != nil {
				return
			}
			_, _ = io.ReadFull(c, make([]byte, 1))
			_ = c.(*net.TCPConn).SetLinger(0)
			_ = c.Close()
		}
	}()
	return l.Addr().String()
}

// A node of another cluster, or with another key, gets a clear reason why its join fails.
func TestJoinRejectionReasons(t *testing.T) {
	t.Parallel()
	for _, c := range []struct {
		change func(*Options)
		words  string
	}{
		{func(o *Options) { o.Keys = [][]byte{keyOf(9)} }, ": it has another cluster secret, or has not let this node in yet"},
		{func(o *Options) { o.Cluster = "other" }, ": it hung up, as nodes of other clusters do"},
	} {
		n, stranger := startNode(t, 0, nil), startNode(t, 1, c.change)
		if _, err := stranger.Join(t.Context(), []string{n.Addr()}); err == nil || err.Error() != n.Addr()+c.words {
			t.Errorf("%v, want %s", err, c.words)
		}
	}
}
