package scenarios

import (
	"context"
	"errors"
	"fmt"
	"io"
	"net"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/weir-lb/weir/cluster-test/harness"
	"github.com/weir-lb/weir/cluster-test/network"
	"github.com/weir-lb/weir/internal/testing/program"
)

// repeatInBackground calls do at an interval, each time in a new goroutine, until stop is called.
func (s *sharedSite) repeatInBackground(interval time.Duration, do func(context.Context)) (stop func()) {
	ctx, cancel := context.WithCancel(s.T.Context())
	var running sync.WaitGroup
	running.Go(func() {
		for ; ctx.Err() == nil; sleepCtx(ctx, interval) {
			running.Go(func() { do(ctx) })
		}
	})
	stop = func() {
		cancel()
		running.Wait()
	}
	s.T.Cleanup(stop)
	return stop
}

// sendRequest sends a request on a new connection, and gives up after a timeout.
func (s *sharedSite) sendRequest(ctx context.Context, timeout time.Duration, request string) {
	ctx, cancel := context.WithTimeout(ctx, timeout)
	defer cancel()
	conn, err := s.dialFromNextPort(ctx, "tcp", s.hostPort(80))
	if err != nil {
		return
	}
	defer conn.Close()
	defer context.AfterFunc(ctx, func() { conn.Close() })()
	io.WriteString(conn, request)
	io.Copy(io.Discard, conn)
}

func (s *sharedSite) browse() (stop func()) {
	return s.repeatInBackground(200*time.Millisecond, func(ctx context.Context) {
		s.sendRequest(ctx, 2*time.Second, "GET / HTTP/1.0\r\n\r\n")
	})
}

// checkLosesShare checks that a node soon leaves the distribution, and that the holder's status names the cause.
func (s *sharedSite) checkLosesShare(n *harness.Node, cause string) {
	s.T.Helper()
	began := time.Now()
	waited := s.watchCPUWaits()
	s.Await(n.Name+" to lose its share", func() error { return harness.CheckLogged("this node takes no new connections", n) })
	if took := time.Since(began); took > 15*time.Second+waited() {
		s.T.Errorf("%s has lost its share after %v", n.Name, took)
	}
	s.Await("the cause", func() error {
		status, _ := s.awaitHolder().Status()
		return harness.ContainsAll(strings.Join(strings.Fields(status), " "), "is not distributed to all nodes", cause)
	})
}

// filterCard adds rules to the ingress and the egress of a host, as a switch or a hypervisor would have them.
func (s *sharedSite) filterCard(h *network.Host, ingress, egress string) (remove func()) {
	s.loadRules(h, fmt.Sprintf(`table netdev card {
		set asked { type ipv4_addr . inet_service; flags dynamic; }
		chain in { type filter hook ingress device eth0 priority -500; %s
		}
		chain out { type filter hook egress device eth0 priority -500; %s
		}
	}`, ingress, egress))
	return func() { s.loadRules(h, "delete table netdev card") }
}

func TestVirtualIPLeavesNodeWhoseRepliesAreDropped(t *testing.T) {
	s := newSharedScenario(t)
	s.setVirtualIP("distribute prefer=n1")
	s.start()
	s.awaitServers(s.Nodes...)
	mute := s.Nodes[1]
	idle := s.openListeners(30)
	repair := s.filterCard(mute.Host, "", "ip saddr 10.77.1.200 drop")
	stop := s.browse()
	s.checkLosesShare(mute, "a switch may drop this node's replies")
	s.awaitServers(s.others(mute)...)
	for _, c := range idle[mute.Name] {
		if err := c.expect(pongFrame); !isCut(err) {
			t.Fatalf("a waiting client of the node has got no reset: %v", err)
		}
	}
	delete(idle, mute.Name)
	s.checkAlive(idle)
	stop()

	repair()
	mute.CLI("node", "up")
	s.awaitServers(s.Nodes...)
}

// The holder's hypervisor drops the packets of a connection whose SYN-ACK it has not seen.
func TestVirtualIPStopsDistributingBehindStatefulHypervisor(t *testing.T) {
	s := newSharedScenario(t)
	s.setVirtualIP("distribute prefer=n1")
	s.start()
	s.awaitServers(s.Nodes...)
	s.filterCard(s.Nodes[0].Host,
		"ip daddr 10.77.1.200 tcp flags syn add @asked { ip saddr . tcp sport } accept; ip saddr . tcp sport @asked drop",
		"ip saddr 10.77.1.200 tcp flags & (syn | ack) == syn | ack delete @asked { ip daddr . tcp dport }")
	stop := s.browse()
	for _, n := range s.Nodes[1:] {
		s.checkLosesShare(n, "a firewall may drop the connections whose replies it does not see")
	}
	stop()
	s.awaitServers(s.Nodes[0])
}

func TestVirtualIPStopsDistributingBehindLRO(t *testing.T) {
	program.SkipUnlessScenariosEnabled(t)
	t.Parallel()
	s := newSharedSiteWith(t, "10.77.1.200", false, (*network.Network).HostWithLRO)
	s.setVirtualIP("distribute prefer=n1")
	s.start()
	s.awaitServers(s.Nodes...)
	s.awaitHolder(s.Nodes[1:]...)
	idle := s.openListeners(30)
	const size = 1 << 20
	upload := fmt.Sprintf("POST /upload HTTP/1.0\r\nContent-Length: %d\r\n\r\n%s", size, make([]byte, size))
	stop := s.repeatInBackground(time.Second/2, func(ctx context.Context) { s.sendRequest(ctx, 20*time.Second, upload) })
	for _, n := range s.Nodes[1:] {
		s.checkLosesShare(n, "its network card may merge them (LRO)")
	}
	stop()
	s.awaitServers(s.Nodes[0])
	s.checkAlive(idle)
}

// Half-open connections, a client that loses packets, and uploads in merged packets affect all nodes alike.
func TestVirtualIPDistributesDespiteFloodAndBadLink(t *testing.T) {
	s := newSharedScenario(t)
	s.setVirtualIP("distribute")
	s.start()
	s.awaitServers(s.Nodes...)
	idle := s.openListeners(30)
	s.Clients.IP("addr add 10.77.0.66/24 dev eth0", "addr add 10.77.0.67/24 dev eth0")
	s.router.Host.Filter("forward", "ip daddr 10.77.0.66 drop; ip saddr 10.77.0.67 numgen random mod 100 < 25 drop")
	sendFrom := func(client string, timeout time.Duration, request string) func(context.Context) {
		return func(ctx context.Context) {
			dialer := net.Dialer{Timeout: timeout, LocalAddr: &net.TCPAddr{IP: net.ParseIP(client)}}
			_ = s.Clients.InNamespace(func() error {
				conn, err := dialer.DialContext(ctx, "tcp", s.hostPort(80))
				if err != nil {
					return err
				}
				conn.SetDeadline(time.Now().Add(timeout))
				io.WriteString(conn, request)
				io.Copy(io.Discard, conn)
				return conn.Close()
			})
		}
	}
	upload := fmt.Sprintf("POST /upload HTTP/1.0\r\nContent-Length: %d\r\n\r\n%s", 1<<17, make([]byte, 1<<17))
	s.repeatInBackground(20*time.Millisecond, sendFrom("10.77.0.66", 10*time.Millisecond, ""))
	s.repeatInBackground(time.Second/2, sendFrom("10.77.0.67", 3*time.Second, upload))
	s.repeatInBackground(time.Second, sendFrom("10.77.0.1", 3*time.Second, upload))
	sleepCtx(t.Context(), 20*time.Second)
	for _, n := range s.Nodes {
		if harness.CheckLogged("this node takes no new connections", n) == nil {
			t.Errorf("%s has left the distribution", n.Name)
		}
	}
	s.checkAlive(idle)
}

// Only the ports of the site may leave the machines, and weir's port 80 is not among them.
func TestVirtualIPPassesOutputFilter(t *testing.T) {
	s := newSharedScenario(t)
	s.setVirtualIP("")
	for _, n := range s.Nodes {
		n.Host.Filter("output", "oif lo accept; ct state established,related accept; ip daddr 10.77.1.200 drop")
	}
	s.start()
	holder := s.awaitHolder()
	s.awaitServers(holder)
	clients := s.startLongClients(2, s.openWebSocket, s.openUpload(chunkSize), s.openHTTP3, s.openUDPSession)
	drainInBackground(holder)
	s.awaitServers(s.awaitHolder(holder))
	s.checkAllComplete(clients)
}

// The network drops the passed packets of port 80, but not the probes. Those of the node's other port go on.
func TestVirtualIPClosesKeptConnectionsThatCannotWork(t *testing.T) {
	s := newSharedScenario(t)
	s.setVirtualIP("prefer=n1")
	for _, n := range s.Nodes {
		n.HTTP = strings.Replace(n.HTTP, "listen ", "listen 81; listen ", 1)
	}
	s.start()
	holder := s.Nodes[0]
	s.awaitServers(holder)
	hanging, _ := s.dialWebSocket()
	working := s.dial("tcp", 81, "GET /wstunnel/ HTTP/1.1\r\nHost: a\r\nConnection: Upgrade\r\nUpgrade: websocket\r\n\r\n")
	s.readResponse(working)
	s.filterCard(holder.Host, "ip saddr 10.77.0.1 ip ttl < 5 tcp dport 80 drop", "")
	drained := make(chan struct{})
	defer func() { <-drained }()
	go func() {
		defer close(drained)
		holder.CLI("node", "drain", "--timeout", "10m")
	}()
	defer working.Close()
	if err := hanging.expect(pongFrame); !isCut(err) {
		t.Errorf("the connection was not closed: %v", err)
	}
	if err := errors.Join(working.send(pingFrame), working.expect(pongFrame)); err != nil {
		t.Errorf("the connection of the other port has failed: %v", err)
	}
	s.Await("the cause", func() error {
		status, _ := holder.Status()
		return harness.ContainsAll(status, "no client of port 80 has answered")
	})
}
