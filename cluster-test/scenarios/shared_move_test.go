package scenarios

import (
	"errors"
	"fmt"
	"io"
	"net"
	"net/http"
	"net/netip"
	"regexp"
	"slices"
	"strings"
	"sync"
	"syscall"
	"testing"
	"time"

	"github.com/weir-lb/weir/cluster-test/harness"
	"github.com/weir-lb/weir/cluster-test/network"
	"github.com/weir-lb/weir/internal/testing/program"
)

// forBothFamilies runs a test with IPv4, a privileged process and "listen ADDRESS:PORT", and with IPv6, root and wildcard listeners.
func forBothFamilies(t *testing.T, test func(t *testing.T, s *sharedSite)) {
	program.SkipUnlessScenariosEnabled(t)
	t.Parallel()
	t.Run("IPv4", func(t *testing.T) {
		t.Parallel()
		s := newSharedSite(t, "10.77.1.200", true)
		s.UseDefaultUser()
		test(t, s)
	})
	t.Run("IPv6", func(t *testing.T) {
		t.Parallel()
		test(t, newSharedSite(t, "fd77:1::200", false))
	})
}

func drainInBackground(n *harness.Node) { n.CLI("node", "drain", "--timeout", "0") }

// TestVirtualIPKeepsConnections moves an address three times in a row, and opens connections on each holder.
func TestVirtualIPKeepsConnections(t *testing.T) {
	forBothFamilies(t, func(t *testing.T, s *sharedSite) {
		s.setVirtualIP("prefer=n1")
		s.start()
		first := s.Nodes[0]
		s.awaitServers(first)
		s.awaitCleanKernels()
		clients := s.startAllKinds()

		drainInBackground(first)
		second := s.awaitHolder(first)
		s.awaitServers(second)
		clients = append(clients, s.startLongClients(2, s.openWebSocket, s.openUpload(chunkSize), s.openHTTP3, s.openUDPSession))
		second.Signal(syscall.SIGQUIT)
		third := s.awaitHolder(first, second)
		s.awaitServers(third)
		clients = append(clients, s.startLongClients(2, s.openWebSocket, s.openUpload(chunkSize), s.openHTTP3, s.openUDPSession))
		s.reloadFirewalls()

		first.CLI("node", "up")
		s.awaitServers(first)
		if holder := s.awaitHolder(); holder != first {
			t.Errorf("%s has the address on its interface", holder.Name)
		}
		s.checkAllComplete(clients...)
		second.Quit()
		s.awaitCleanKernels()
	})
}

// TestVirtualIPKeepsConnectionsAcrossUpgrades upgrades the node that has the connections, and the one that passes their packets on.
// The first upgrade is rolled back.
func TestVirtualIPKeepsConnectionsAcrossUpgrades(t *testing.T) {
	forBothFamilies(t, func(t *testing.T, s *sharedSite) {
		s.setVirtualIP("")
		s.start()
		first := s.awaitHolder()
		s.awaitServers(first)
		clients := s.startLongClients(3, s.openWebSocket, s.openDownload, s.openUpload(chunkSize), s.openHTTP3)
		drainInBackground(first)
		second := s.awaitHolder(first)
		first.CLI("node", "up") // no limit applies from now on
		upgradeFailure{syscall.SIGKILL, 1500 * time.Millisecond}.inject(t, first.Path("weir.pid"))
		s.Await("the rollback", func() error { return harness.ContainsAll(first.Log(), "upgrade failed") })
		first.Upgrade() // by now, no more clients can arrive
		second.Upgrade()
		first.CLI("-s", "reload")
		s.reloadFirewalls()
		s.awaitServers(second)
		s.Await("the new process to count the connections of the old one", func() error {
			if state, err := s.stateOf(first); err != nil || state.RemainingConnections < 9 {
				return fmt.Errorf("%+v, %v", state, err)
			}
			return nil
		})
		s.checkAllComplete(clients)
		s.awaitCleanKernels()
	})
}

// TestVirtualIPKeepsConnectionsOfWildcardListener has the usual configuration, "listen PORT" with a privileged process.
func TestVirtualIPKeepsConnectionsOfWildcardListener(t *testing.T) {
	program.SkipUnlessScenariosEnabled(t)
	t.Parallel()
	s := newSharedSite(t, "10.77.1.200", false)
	s.UseDefaultUser()
	s.setVirtualIP("")
	s.start()
	first := s.awaitHolder()
	s.awaitServers(first)
	clients := s.startLongClients(3, s.openWebSocket, s.openDownload, s.openUpload(chunkSize))
	drainInBackground(first)
	s.awaitServers(s.awaitHolder(first))
	s.checkAllComplete(clients)
}

// TestVirtualIPPathMTU lowers the MTU toward the clients after a move. Only "packet too big" tells the former holder of that.
func TestVirtualIPPathMTU(t *testing.T) {
	forBothFamilies(t, func(t *testing.T, s *sharedSite) {
		s.setVirtualIP("")
		s.start()
		first := s.awaitHolder()
		s.awaitServers(first)
		clients := s.startLongClients(1, s.openDownload)
		drainInBackground(first)
		s.awaitServers(s.awaitHolder(first))
		s.router.IP("link set eth0 mtu 1300")
		client := map[bool]string{true: s.Clients.Addr.String(), false: "fd77::1"}[s.addr.Is4()]
		s.Await("the former holder to learn the MTU", func() error {
			return harness.ContainsAll(s.output(first.Host, "ip", "route", "get", client), "mtu 1300")
		})
		s.checkAllComplete(clients)
	})
}

// TestVirtualIPTimeLimits checks how a drain and a shutdown end the connections that remain.
func TestVirtualIPTimeLimits(t *testing.T) {
	program.SkipUnlessScenariosEnabled(t)
	t.Parallel()
	s := newSharedSite(t, "10.77.1.200", false)
	s.setVirtualIP("")
	for _, n := range s.Nodes {
		n.MainConf += "worker_shutdown_timeout 4s;\n"
	}
	s.start()
	holder := s.awaitHolder()
	s.awaitServers(holder)

	own, err := s.Clients.Dial(t.Context(), "tcp", holder.Addr)
	if err != nil {
		t.Fatal(err)
	}
	defer own.Close()
	ownTunnel, err := harness.OpenTunnel(own)
	if err != nil {
		t.Fatal(err)
	}
	s.checkTimeLimit(4*time.Second, func() { holder.CLI("node", "drain", "--timeout", "4s") })
	if err := ownTunnel.Echo(); err != nil {
		t.Errorf("the drain has closed a WebSocket of the node's own address: %v", err)
	}
	own.Close()
	holder.CLI("node", "up")

	holder = s.awaitHolder(holder)
	s.checkTimeLimit(4*time.Second, func() {
		holder.Signal(syscall.SIGQUIT)
		s.awaitHolder(holder)
		if _, err := holder.Fetch("a", "/"); err != nil {
			t.Errorf("the ports are closed: %v", err)
		}
		holder.Stop(syscall.SIGTERM, harness.Timeout) // as systemd does after 5 seconds
	})
	holder.Start()

	holder = s.awaitHolder(holder)
	s.awaitServers(holder)
	c, _ := s.dialWebSocket()
	holder.Signal(syscall.SIGQUIT)
	s.awaitHolder(holder)
	began := time.Now()
	waited := s.watchCPUWaits()
	holder.CLI("-s", "stop")
	_, err = io.ReadAll(c.in)
	if time.Since(began) > time.Second+waited() {
		t.Errorf(`"weir -s stop" has closed the connection after %v: %v`, time.Since(began), err)
	}
	holder.Quit()
	s.awaitCleanKernels()
}

// watchCPUWaits returns a function that says how long the processes of the test have waited for a CPU since, up to a limit.
func (s *sharedSite) watchCPUWaits() func() time.Duration {
	before := s.CPUWaits()
	return func() time.Duration { return min(s.CPUWaits().Since(before), maxCPUWaitAllowance) }
}

// checkTimeLimit checks that end closes WebSockets one by one in the last quarter of limit, and other connections only after it.
func (s *sharedSite) checkTimeLimit(limit time.Duration, end func()) {
	s.T.Helper()
	s.awaitServers(s.awaitHolder())
	download := s.openDownload()
	var closedAt []time.Time
	var cutAt time.Time
	var mu sync.Mutex
	var waiting sync.WaitGroup
	for range 10 {
		c, _ := s.dialWebSocket()
		waiting.Go(func() {
			defer c.Close()
			if err := c.expect(pongFrame); err != io.EOF {
				s.T.Errorf("a WebSocket has not ended with EOF alone: %v", err)
			}
			mu.Lock()
			defer mu.Unlock()
			closedAt = append(closedAt, time.Now())
		})
	}
	waiting.Go(func() {
		err := download.step()
		for err == nil {
			err = download.step()
		}
		cutAt = time.Now()
		if !isCut(err) {
			s.T.Errorf("the download has not been closed: %v", err)
		}
	})
	began := time.Now()
	waited := s.watchCPUWaits()
	end()
	waiting.Wait()
	first := slices.MinFunc(closedAt, time.Time.Compare).Sub(began)
	last := slices.MaxFunc(closedAt, time.Time.Compare).Sub(began)
	if first < limit*3/4 || last-first < limit/16 {
		s.T.Errorf("with a limit of %v, the WebSockets were closed between %v and %v", limit, first, last)
	}
	if after := cutAt.Sub(began); after < limit || after > limit+time.Second+waited() {
		s.T.Errorf("with a limit of %v, the download was closed after %v", limit, after)
	}
}

// TestVirtualIPClosesConnectionsWithoutPath checks that a move that cannot keep the connections closes them at once, and says why.
func TestVirtualIPClosesConnectionsWithoutPath(t *testing.T) {
	program.SkipUnlessScenariosEnabled(t)
	t.Parallel()
	cases := map[string]struct {
		prepare    func(s *sharedSite, successor *harness.Node)
		afterStart func(s *sharedSite, holder *harness.Node)
		reason     string
	}{
		"source guard": {
			prepare: func(s *sharedSite, successor *harness.Node) {
				s.loadRules(successor.Host, fmt.Sprintf("table netdev switch { chain port { type filter hook egress device eth0 priority 0; "+
					"ip saddr != { %s, %s } drop; }; }", successor.Host.Addr, s.addr))
			},
			reason: "a test packet with a foreign source address does not return from node n2",
		},
		"output filter": {
			prepare: func(s *sharedSite, successor *harness.Node) {
				successor.Host.Filter("output", "udp dport 53 ct state != new drop")
			},
			reason: "node n2 cannot pass on packets: the firewall drops the packets for port 53 that leave through the loopback interface",
		},
		"transparent proxy": {
			prepare: func(s *sharedSite, _ *harness.Node) {
				for _, n := range s.Nodes {
					n.HTTP = strings.Replace(n.HTTP, "location / {",
						"location /a { proxy_pass http://10.77.1.100; proxy_bind $remote_addr transparent; } location / {", 1)
				}
			},
			reason: `on some ports, "proxy_bind" uses an address whose packets only the holder receives`,
		},
		"turned off": {
			prepare: func(_ *sharedSite, successor *harness.Node) {
				successor.ClusterLines = strings.Replace(successor.ClusterLines, ";", " keep_connections=off;", 1)
			},
			reason: `node n2 does not have the address, or has "keep_connections=off"`,
		},
		"destination NAT": {
			prepare: func(s *sharedSite, _ *harness.Node) {
				s.loadRules(s.router.Host, "table ip port { chain nat { type nat hook prerouting priority dstnat; tcp dport 80 dnat to :81; }; }")
				for _, n := range s.Nodes {
					s.loadRules(n.Host, "table ip port { chain nat { type nat hook prerouting priority dstnat; tcp dport 81 dnat to :80; }; }")
				}
			},
			reason: "the firewall translates 10.77.1.200:81 to 10.77.1.200:80",
		},
		"source NAT": {
			afterStart: func(s *sharedSite, holder *harness.Node) {
				s.loadRules(holder.Host, "table ip source { chain nat { type nat hook postrouting priority srcnat; "+
					"ip daddr 10.77.1.100 snat to 10.77.1.200; }; }")
			},
			reason: "the firewall makes it the source of this node's connections, as to 10.77.1.100:80",
		},
		"source route": {
			afterStart: func(_ *sharedSite, holder *harness.Node) {
				holder.Host.IP("route add 10.77.1.100 dev eth0 src 10.77.1.200")
			},
			reason: "it is the source of this node's connections, as to 10.77.1.100:80",
		},
		"route of a hook": {
			prepare: func(s *sharedSite, successor *harness.Node) {
				successor.Host.IP("route del default", "route add 10.77.0.0/24 via 10.77.1.254")
				s.setVirtualIP("prefer=n1 run=/bin/true")
			},
			reason: `node n2 has no default route, so the "run=" program may remove that of this node`,
		},
	}
	for name, c := range cases {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			s := newSharedSite(t, "10.77.1.200", true)
			s.Nodes = s.Nodes[:2]
			s.setVirtualIP("prefer=n1")
			holder, successor := s.Nodes[0], s.Nodes[1]
			if c.prepare != nil {
				c.prepare(s, successor)
			}
			holder.WriteConf()
			successor.WriteConf()
			holder.Start()
			successor.Start()
			s.AwaitFormed()
			s.awaitServers(holder)
			if c.afterStart != nil {
				c.afterStart(s, holder)
			}
			conn, _ := s.dialWebSocket()
			// The drain is refused until the successor's claim has arrived.
			reason := regexp.QuoteMeta(c.reason)
			holder.AwaitOutput("(?s)"+reason+".*node drained|node drained.*"+reason, "node", "drain")
			holder.CLI("node", "drain") // AwaitOutput ignores the exit code
			if err := conn.expect(pongFrame); !errors.Is(err, io.EOF) && !errors.Is(err, syscall.ECONNRESET) {
				t.Errorf("the connection was not closed: %v", err)
			}
			if err := harness.CheckLogged("the move closes its connections: "+c.reason, holder); err != nil {
				t.Error(err)
			}
			s.awaitServers(successor)
			s.awaitCleanKernels()
		})
	}
}

// TestVirtualIPLeavesOtherPortsToHolder runs another server on all nodes. A program on the former holder must never reach its own.
func TestVirtualIPLeavesOtherPortsToHolder(t *testing.T) {
	forBothFamilies(t, func(t *testing.T, s *sharedSite) {
		for _, n := range s.Nodes {
			listener, err := n.Host.Listen("tcp", ":6379")
			if err != nil {
				t.Fatal(err)
			}
			server := &http.Server{Handler: http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) { io.WriteString(w, n.Name) })}
			go server.Serve(listener)
			defer server.Close()
		}
		askFrom := func(h *network.Host) (string, error) {
			client := &http.Client{Timeout: time.Second, Transport: &http.Transport{DialContext: h.Dial, DisableKeepAlives: true}}
			return harness.GetBody(t.Context(), client, "http://"+s.hostPort(6379)+"/")
		}
		s.setVirtualIP("")
		s.start()
		first := s.awaitHolder()
		s.awaitServers(first)
		conn, _ := s.dialWebSocket()
		s.dial("tcp", 6379, "") // an administrator's session is no obstacle
		drainInBackground(first)
		second := s.awaitHolder(first)
		s.awaitServers(second)
		if name, err := askFrom(s.Clients); name != second.Name {
			t.Errorf("a client has reached %q: %v", name, err)
		}
		if err := errors.Join(conn.send(pingFrame), conn.expect(pongFrame)); err != nil {
			t.Fatal(err)
		}
		name, err := askFrom(first.Host)
		for deadline := time.Now().Add(10 * time.Second); err != nil && time.Now().Before(deadline); { // no pause, to find the shortest gap
			name, err = askFrom(first.Host)
		}
		if name != second.Name {
			t.Fatalf("the former holder has reached %q: %v", name, err)
		}
		if err := harness.CheckLogged("a program on this node uses another port of the address", first); err != nil {
			t.Error(err)
		}
	})
}

// TestVirtualIPClosesConnectionsFromSuccessor checks that a waiting program on the next holder learns that its connection cannot continue.
func TestVirtualIPClosesConnectionsFromSuccessor(t *testing.T) {
	program.SkipUnlessScenariosEnabled(t)
	t.Parallel()
	s := newSharedSite(t, "10.77.1.200", false)
	s.Nodes = s.Nodes[:2]
	s.setVirtualIP("prefer=n1")
	s.start()
	s.awaitServers(s.Nodes[0])
	conn, err := s.Nodes[1].Host.Dial(t.Context(), "tcp", s.hostPort(80))
	if err != nil {
		t.Fatal(err)
	}
	defer conn.Close()
	if _, err := harness.OpenTunnel(conn); err != nil {
		t.Fatal(err)
	}
	others := s.openListeners(1)
	drainInBackground(s.Nodes[0])
	conn.SetDeadline(time.Now().Add(10 * time.Second)) // before the time limit of the drain
	if _, err := conn.Read(make([]byte, 1)); !isCut(err) {
		t.Errorf("the connection was not closed: %v", err)
	}
	s.awaitServers(s.Nodes[1])
	s.checkAlive(others)
}

// maxPromptDelay is how long after a power cut the clients of lost connections may wait.
const maxPromptDelay = 15 * time.Second

// listeners has WebSockets whose clients send nothing, by the name of their node.
type listeners map[string][]siteConn

// openListeners returns once the connections are older than a second.
func (s *sharedSite) openListeners(count int) listeners {
	l := listeners{}
	for range count {
		c, node := s.dialWebSocket()
		l[node] = append(l[node], c)
	}
	waited := s.watchCPUWaits()
	sleepCtx(s.T.Context(), time.Second)
	sleepCtx(s.T.Context(), waited())
	return l
}

// checkReleased cuts the power of a node, and checks that its clients learn of that.
func (s *sharedSite) checkReleased(l listeners, crashed *harness.Node) {
	s.T.Helper()
	waited := s.watchCPUWaits()
	s.cutPower(crashed)
	began := time.Now()
	released := 0
	for _, c := range l[crashed.Name] {
		c.SetDeadline(began.Add(maxPromptDelay))
		_, err := c.in.ReadByte()
		if !isCut(err) {
			c.SetDeadline(began.Add(maxPromptDelay + waited()))
			_, err = c.in.ReadByte()
		}
		if errors.Is(err, syscall.ECONNRESET) {
			released++
		}
	}
	s.T.Logf("%d clients were released within %v", released, time.Since(began).Round(time.Millisecond))
	if released == 0 || released != len(l[crashed.Name]) {
		s.T.Errorf("%d of %d clients have learned of the crash", released, len(l[crashed.Name]))
	}
	delete(l, crashed.Name)
}

func (s *sharedSite) checkAlive(l listeners) {
	s.T.Helper()
	for node, conns := range l {
		for _, c := range conns {
			if err := errors.Join(c.send(pingFrame), c.expect(pongFrame)); err != nil {
				s.T.Fatalf("a connection of %s has failed: %v", node, err)
			}
		}
	}
}

// TestVirtualIPReleasesClientsAfterPowerLoss has clients behind NAT, which drops most segments outside a connection's window.
func TestVirtualIPReleasesClientsAfterPowerLoss(t *testing.T) {
	forBothFamilies(t, func(t *testing.T, s *sharedSite) {
		s.setVirtualIP("")
		s.start()
		holder := s.awaitHolder()
		s.awaitServers(holder)
		s.AwaitHealthy()
		s.loadRules(s.router.Host, "table inet home { chain nat { type nat hook postrouting priority srcnat; oif eth1 masquerade; }; }")
		clients := s.openListeners(60)
		s.checkReleased(clients, holder)
		for _, n := range s.Running() {
			s.Await("a kernel without weir's rules", func() error { return s.leftovers(n) })
		}
	})
}

// A prompt makes the node's firewall track a connection in the wrong direction, and drop a later SYN from the same port.
func TestVirtualIPPromptBlocksNoPort(t *testing.T) {
	s := newSharedScenario(t)
	s.setVirtualIP("prefer=n1")
	s.start()
	s.awaitServers(s.Nodes[0])
	gone := s.openListeners(1)["n1"][0].Conn.(*net.TCPConn)
	s.cutPower(s.Nodes[0])
	gone.SetLinger(0)
	gone.Close()
	s.Await("the prompts", func() error { return harness.CheckLogged("that node n1 has lost", s.Nodes[1:]...) })
	for _, n := range s.Running() {
		s.Await("a kernel without weir's rules", func() error { return s.leftovers(n) })
	}
	err := s.Clients.InNamespace(func() error {
		conn, err := (&net.Dialer{LocalAddr: gone.LocalAddr(), Timeout: 10 * time.Second}).Dial("tcp", s.hostPort(80))
		if err != nil {
			return err
		}
		return conn.Close()
	})
	if err != nil {
		t.Error(err)
	}
}

func TestVirtualIPNamesFirewallThatDropsPrompts(t *testing.T) {
	s := newSharedScenario(t)
	s.setVirtualIP("prefer=n1")
	for _, n := range s.Nodes[1:] {
		n.Host.Filter("output", "ip saddr 10.77.1.200 ct state != established drop")
	}
	s.start()
	s.awaitServers(s.Nodes[0])
	s.openListeners(1)
	s.cutPower(s.Nodes[0])
	s.Await("the cause", func() error { return harness.CheckLogged("this node's firewall drops the segments", s.Nodes[1:]...) })
}

// TestVirtualIPKeepsConnectionsOfManyAddresses moves all addresses of a node at once, which must fit in the time for one.
func TestVirtualIPKeepsConnectionsOfManyAddresses(t *testing.T) {
	program.SkipUnlessScenariosEnabled(t)
	t.Parallel()
	s := newSharedSite(t, "10.77.1.200", false)
	s.UseDefaultUser()
	addrs := []netip.Addr{s.addr}
	for len(addrs) < 16 {
		addrs = append(addrs, addrs[len(addrs)-1].Next())
	}
	for _, addr := range addrs {
		s.ClusterLines += fmt.Sprintf("address %s/24 prefer=n1; ", addr)
	}
	s.start()
	var clients []*longClients
	for _, s.addr = range addrs {
		s.awaitServers(s.Nodes[0])
		clients = append(clients, s.startLongClients(1, s.openWebSocket))
	}
	drainInBackground(s.Nodes[0])
	for _, s.addr = range addrs {
		s.awaitHolder(s.Nodes[0])
	}
	s.checkAllComplete(clients...)
	s.awaitCleanKernels()
}
