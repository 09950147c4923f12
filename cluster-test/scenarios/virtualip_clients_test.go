package scenarios

import (
	"errors"
	"io"
	"net"
	"os"
	"sync"
	"sync/atomic"
	"syscall"
	"testing"
	"time"

	"github.com/weir-lb/weir/cluster-test/harness"
	"github.com/weir-lb/weir/internal/testing/program"
	"github.com/weir-lb/weir/node/failover"
)

// vipSessions is a set of clients of a virtual IP and the backend behind it.
type vipSessions struct {
	*vipCluster
	waiting chan struct{} // one value per client waiting at the backend
}

// responseDelay is how long the backend takes to respond.
const responseDelay = 100 * time.Millisecond

// serve responds to "now!". It leaves "wait" and WebSocket requests waiting.
func (s *vipSessions) serve(conn net.Conn) {
	defer conn.Close()
	received := make([]byte, 4)
	switch n, _ := conn.Read(received); string(received[:n]) {
	case "now!":
		sleepCtx(s.t.Context(), responseDelay)
		conn.Write([]byte("here"))
		return
	case "GET ":
		conn.Write([]byte("HTTP/1.1 101 Switching Protocols\r\nConnection: upgrade\r\nUpgrade: websocket\r\n\r\n"))
	}
	s.waiting <- struct{}{}
	io.Copy(io.Discard, conn)
}

func (s *vipSessions) dial(port string) (net.Conn, error) {
	conn, err := s.client.Dial(s.t.Context(), "tcp", net.JoinHostPort(s.vip, port))
	if err == nil {
		err = conn.SetDeadline(time.Now().Add(harness.Timeout))
	}
	return conn, err
}

// startWaitingClients returns a stream client and a WebSocket, by their ports.
func (s *vipSessions) startWaitingClients() map[string]net.Conn {
	s.t.Helper()
	conns := map[string]net.Conn{}
	for port, message := range map[string]string{
		"82": "wait",
		"80": "GET /socket HTTP/1.1\r\nHost: shop\r\nConnection: upgrade\r\nUpgrade: websocket\r\n\r\n",
	} {
		conn, err := s.dial(port)
		if err != nil {
			s.t.Fatal(err)
		}
		s.t.Cleanup(func() { conn.Close() })
		if _, err := conn.Write([]byte(message)); err != nil {
			s.t.Fatal(err)
		}
		<-s.waiting
		conns[port] = conn
	}
	return conns
}

// checkWaitingClientsClosed runs do on the holder while clients wait, and checks how soon they are disconnected.
func (s *vipSessions) checkWaitingClientsClosed(what string, most time.Duration, do func(n *vipNode)) *vipNode {
	s.t.Helper()
	conns := s.startWaitingClients()
	n := s.holder()
	begin := time.Now()
	do(n)
	for port, conn := range conns {
		_, err := io.Copy(io.Discard, conn)
		waited := time.Since(begin)
		conn.Close()
		s.t.Logf("%s: the client waiting on port %s was disconnected after %v: %v", what, port, waited.Round(time.Millisecond), err)
		if waited > most {
			s.t.Errorf("%s: the client waiting on port %s was disconnected after %v, want at most %v", what, port, waited, most)
		}
	}
	return n
}

// checkShortSessionsSurvive runs many short sessions while do moves the virtual IP, and reports those that were
// interrupted.
func (s *vipSessions) checkShortSessionsSurvive(what string, do func(n *vipNode)) *vipNode {
	s.t.Helper()
	var clients sync.WaitGroup
	var served, cut atomic.Int64
	end := make(chan struct{})
	for range 20 {
		clients.Go(func() {
			for {
				select {
				case <-end:
					return
				default:
				}
				conn, err := s.dial("82")
				if err != nil {
					continue // no node holds the address
				}
				conn.Write([]byte("now!"))
				if n, _ := conn.Read(make([]byte, 4)); n == 4 {
					served.Add(1)
				} else {
					cut.Add(1)
				}
				conn.Close()
			}
		})
	}
	n := s.holder()
	do(n)
	for deadline := time.Now().Add(harness.Timeout); s.holder() == n; sleepCtx(s.t.Context(), 10*time.Millisecond) {
		if time.Now().After(deadline) {
			s.t.Fatalf("%s: the address stays on %s", what, n.Name)
		}
	}
	close(end)
	clients.Wait()
	if cut.Load() > 0 || served.Load() == 0 {
		s.t.Errorf("%s: %d sessions were interrupted, %d were not", what, cut.Load(), served.Load())
	}
	return n
}

// TestClientsOfVirtualIP checks that a planned move interrupts no short session, even if the node runs as a non-root
// user. A node that stops must disconnect waiting clients while it can still reach them. One that is only cut off must keep them.
func TestClientsOfVirtualIP(t *testing.T) {
	program.SkipUnlessScenariosEnabled(t)
	t.Parallel()
	s := &vipSessions{waiting: make(chan struct{}, 1)}
	s.vipCluster = startVIPCluster(t, 2, "10.77.0.200", "user nobody; stream { server { listen 82; proxy_pass 10.77.0.100:82; } }",
		"location /socket { proxy_pass http://10.77.0.100:82; proxy_http_version 1.1; "+
			"proxy_set_header Connection upgrade; proxy_set_header Upgrade $http_upgrade; }")
	server, err := s.client.Listen("tcp", "10.77.0.100:82")
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { server.Close() })
	go func() {
		for {
			conn, err := server.Accept()
			if err != nil {
				return
			}
			go s.serve(conn)
		}
	}()

	s.restart(s.checkShortSessionsSurvive("drained", sendSignal(syscall.SIGQUIT)))
	s.restart(s.checkWaitingClientsClosed("stopped", maxPlannedOutage, sendSignal(syscall.SIGTERM)))
	conns := s.startWaitingClients()
	last := s.holder()
	s.summary.expectOn(last.Name, failover.KindVIPUnassigned)
	s.otherNode(last).killAll()
	s.router.Unplug()
	end := time.Now().Add(2 * maxFailoverOutage)
	for port, conn := range conns {
		conn.SetDeadline(end)
		if _, err := io.Copy(io.Discard, conn); !errors.Is(err, os.ErrDeadlineExceeded) {
			t.Errorf("a node that is cut off has disconnected the client on port %s: %v", port, err)
		}
		end = time.Now().Add(time.Second)
		defer conn.Close()
	}
	s.summary.awaitDetection()
	s.router.Replug()
	s.restart(s.otherNode(last))
}
