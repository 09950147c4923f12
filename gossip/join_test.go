package gossip

import (
	"io"
	"net"
	"testing"
	"testing/synctest"
	"time"

	"github.com/weir-lb/weir/internal/testing/loopback"
)

// Finding no other node is logged once, after the time that nodes started together need to find each other.
func TestNoOtherNodeIsLoggedOnce(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		s := newSimulation(t, 1)
		defer s.closeAll()
		n := s.startNode(0, 1)
		go n.JoinLoop(t.Context(), func() []string { return []string{n.addr, "10.9.9.9:7946"} })
		s.sleep(4 * time.Second)
		if lines := n.linesWith(""); len(lines) != 0 {
			t.Errorf("%q", lines)
		}
		s.sleep(time.Minute)
		if lines := n.linesWith("cannot reach any other node, retrying: 10.9.9.9:7946: "); len(lines) != 1 || len(n.linesWith("")) != 1 {
			t.Errorf("%q", n.linesWith(""))
		}
	})
}

// The log shows the reason for a failed join, without memberlist's error lists and addresses.
func TestJoinErrorIsConcise(t *testing.T) {
	t.Parallel()
	refusing := loopback.RefusingAddr(t).String()
	if _, err := startNode(t, 0, nil).Join(t.Context(), []string{refusing}); err == nil || err.Error() != refusing+": connection refused" {
		t.Errorf("%v", err)
	}
	closing := closingListener(t)
	_, err := startNode(t, 2, nil).Join(t.Context(), []string{closing})
	if err == nil || err.Error() != closing+": connection closed by the remote node; check that it has the same cluster name" {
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
		{
			func(o *Options) { o.EncryptionKeys = [][]byte{keyOf(9)} },
			": cannot decrypt the response: the node has a different cluster secret or has not admitted this node yet",
		},
		{func(o *Options) { o.Cluster = "other" }, ": connection closed by the remote node; check that it has the same cluster name"},
	} {
		n := startNode(t, 0, nil)
		outsider := startNode(t, 1, c.change)
		if _, err := outsider.Join(t.Context(), []string{n.Addr()}); err == nil || err.Error() != n.Addr()+c.words {
			t.Errorf("%v, want %s", err, c.words)
		}
	}
}
