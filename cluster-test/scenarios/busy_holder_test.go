package scenarios

import (
	"context"
	"crypto/tls"
	"fmt"
	"io"
	"net"
	"net/netip"
	"regexp"
	"strings"
	"testing"
	"time"

	"github.com/quic-go/quic-go"

	"github.com/weir-lb/weir/cluster-test/harness"
	"github.com/weir-lb/weir/internal/testing/program"
	"github.com/weir-lb/weir/internal/testing/testtier"
)

// secureWebSockets opens WebSockets with TLS, which stay open.
func (s *busySite) secureWebSockets() busyLoad {
	return busyLoad{clients: 3000, exchange: func(ctx context.Context) error {
		return s.withConn(ctx, busyECDSAPort, func(conn net.Conn) error {
			if _, err := harness.OpenTunnel(tls.Client(conn, &tls.Config{InsecureSkipVerify: true})); err != nil {
				return err
			}
			<-ctx.Done()
			return nil
		})
	}}
}

// http2Flood requests the text 128 times at once on each connection.
func (s *busySite) http2Flood() busyLoad {
	text := strings.ReplaceAll(h2FileRequests(), "/files/large", "/text?aaaaaa")
	return busyLoad{clients: 30, exchange: func(ctx context.Context) error {
		return s.withConn(ctx, busyHTTP2Port, func(conn net.Conn) error {
			conn.SetDeadline(time.Now().Add(clientTimeout))
			io.WriteString(conn, text)
			_, err := io.CopyN(io.Discard, conn, 32<<10)
			return err
		})
	}}
}

func (s *busySite) quicHandshakes() busyLoad {
	var socket *net.UDPConn
	if err := s.Clients.InNamespace(func() (err error) { socket, err = net.ListenUDP("udp", nil); return err }); err != nil {
		s.T.Fatal(err)
	}
	transport := &quic.Transport{Conn: socket}
	s.T.Cleanup(func() { socket.Close() })
	to := net.UDPAddrFromAddrPort(netip.AddrPortFrom(s.addr, busyECDSAPort))
	return busyLoad{clients: 1000, exchange: func(ctx context.Context) error {
		conn, err := transport.Dial(ctx, to, &tls.Config{InsecureSkipVerify: true, NextProtos: []string{"h3"}}, nil)
		if err != nil {
			return err
		}
		return conn.CloseWithError(0x100, "")
	}}
}

// checkLastLoggedLeader returns an error unless the log of n names leader last. The line comes a moment after the election.
func checkLastLoggedLeader(n, leader *harness.Node) error {
	want := fmt.Sprintf("cluster: node %q is the leader", leader.Name)
	if n == leader {
		want = "cluster: this node is the leader"
	}
	lines := regexp.MustCompile(`cluster: .* is the leader`).FindAllString(n.Log(), -1)
	if len(lines) == 0 || lines[len(lines)-1] != want {
		return fmt.Errorf("it has logged %q", lines)
	}
	return nil
}

// The holder is also the leader, so that its heartbeats are at stake too.
func TestBusyHolderKeepsItsAddress(t *testing.T) {
	testtier.Timed(t)
	for name, newLoad := range map[string]func(*busySite) busyLoad{
		"RSA handshakes":      func(s *busySite) busyLoad { return s.handshakeStorm(busyRSAPort) },
		"ECDSA handshakes":    func(s *busySite) busyLoad { return s.handshakeStorm(busyECDSAPort) },
		"QUIC handshakes":     (*busySite).quicHandshakes,
		"WebSockets":          (*busySite).secureWebSockets,
		"hanging server":      func(s *busySite) busyLoad { return s.requests(6000, "/timeout") },
		"compression":         func(s *busySite) busyLoad { return s.requests(500, "/text") },
		"regular expressions": func(s *busySite) busyLoad { return s.requests(500, "/"+strings.Repeat("a", 40)+"b") },
		"HTTP2 requests":      (*busySite).http2Flood,
	} {
		t.Run(name, func(t *testing.T) {
			s := newBusySite(t, 19000, "listen 443 quic;")
			s.start()
			holder := s.awaitHolder()
			(&harness.MixedCluster{Cluster: s.Cluster}).MakeLeader(holder)
			s.AwaitHealthy()
			bystanders := s.startLongClients(20, s.openWebSocket)
			logged := map[*harness.Node]int{}
			for _, n := range s.Nodes {
				s.Await(n.Name+" to log the leader", func() error { return checkLastLoggedLeader(n, holder) })
				logged[n] = len(n.Log())
			}

			s.overload(holder, newLoad(s), 12*time.Second)

			t.Logf("%d exchanges were completed", s.completed.Load())
			suspicion := regexp.MustCompile(`.*(is unreachable|released|no leader|cluster: .* is the leader).*`)
			for _, n := range s.Nodes {
				if line := suspicion.FindString(n.Log()[logged[n]:]); line != "" {
					t.Errorf("%s: %s", n.Name, line)
				}
			}
			s.checkAllComplete(bystanders)
		})
	}
}

func TestMoveFromPausedHolderNamesCPU(t *testing.T) {
	program.SkipUnlessScenariosEnabled(t)
	t.Parallel()
	s := newSharedSite(t, "10.77.1.200", false)
	s.setVirtualIP("")
	s.start()
	holder := s.awaitHolder()
	s.Await("the holder's own event", func() error { return holder.CheckOutput("moved to node "+holder.Name, "events") })
	holder.Freeze()
	s.awaitHolder(holder)
	holder.Thaw()
	want := "node " + holder.Name + " lost virtual IP 10.77.1.200 after its process was paused or got no CPU time"
	s.Await("an event with the cause", func() error { return holder.CheckOutput(want, "events") })
}
