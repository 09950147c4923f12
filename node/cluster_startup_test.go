package node

import (
	"fmt"
	"net"
	"strings"
	"testing"
	"time"

	"github.com/weir-lb/weir/internal/testtier"
)

// startupWait is how long a node keeps its client ports closed while no other node responds.
const startupWait = 2 * time.Second

// listenWithoutResponding accepts connections at addr and never responds.
func listenWithoutResponding(t *testing.T, addr string) {
	t.Helper()
	l, err := net.Listen("tcp", addr)
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _ = l.Close() })
	go func() {
		for {
			conn, err := l.Accept()
			if err != nil {
				return
			}
			t.Cleanup(func() { _ = conn.Close() })
		}
	}()
}

// A node that gets no response reports that it is waiting, and accepts clients after the timeout.
func TestStartupSyncTimesOut(t *testing.T) {
	testtier.Slow(t)
	t.Parallel()
	s := newAdminTestCluster(t)
	listenWithoutResponding(t, s.net+"2:7947")
	began := time.Now()
	n := s.startNodeAsync(t, 1, s.conf(1, 2, "upstream app { server "+startBackend(t, "one")+"; }"))
	waiting := func() bool { return time.Since(began) < startupWait } // the machine may be busy
	eventually(t, "the node logs why it accepts no clients", func() bool {
		status, err := s.client(1).Status(t.Context())
		return !waiting() ||
			(err == nil && status.PortsClosed == "the node is starting, and is not a member of a cluster yet")
	})
	if got := n.get(t); waiting() && !strings.Contains(got, "connection refused") {
		t.Errorf("the node accepts clients: %s", got)
	}
	select {
	case <-n.ready:
	case <-time.After(testTimeout):
		t.Fatalf("startup did not finish:\n%s", n.stderr)
	}
	if got := n.get(t); got != "200 OK one" || waiting() {
		t.Errorf("%s after %v", got, time.Since(began))
	}
	if status, err := s.client(1).Status(t.Context()); err != nil || status.PortsClosed != "" {
		t.Errorf("%+v, %v", status, err)
	}
}

func TestQuitDuringStartupSync(t *testing.T) {
	testtier.Slow(t)
	t.Parallel()
	for i, verb := range []CommandKind{Quit, Stop} {
		t.Run(fmt.Sprint(verb), func(t *testing.T) {
			t.Parallel()
			s := newAdminTestCluster(t)
			listenWithoutResponding(t, s.net+"2:7947")
			began := time.Now()
			n := s.startNodeAsync(t, 1, s.conf(1, 2, "upstream app { server 127.0.0.1:1; }"))
			eventually(t, "it answers who operates it", func() bool {
				_, err := s.client(1).Status(t.Context())
				return err == nil
			})
			n.commands <- Command{Kind: verb, Cause: fmt.Sprint("test ", i)}
			select {
			case err := <-n.ended:
				if err != nil {
					t.Error(err)
				}
				n.commands = nil
			case <-time.After(testTimeout):
				t.Fatalf("the node does not exit:\n%s", n.stderr)
			}
			select {
			case <-n.ready:
				if time.Since(began) < startupWait {
					t.Error("the node accepted clients before the startup wait ended")
				}
			default:
			}
		})
	}
}
