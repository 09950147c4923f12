package scenarios

import (
	"fmt"
	"slices"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/weir-lb/weir/cluster-test/harness"
	"github.com/weir-lb/weir/internal/testing/program"
)

// checkEvenShares checks that each of the three nodes gets 30 to 37 % of 3,000 connections.
func (s *sharedSite) checkEvenShares() {
	s.T.Helper()
	const connections = 3000
	s.AwaitHealthy()
	for _, n := range s.Nodes { // with BGP, each of them spreads the connections that the router sends it
		s.Await(n.Name+" to know all servers", func() error {
			state, err := s.stateOf(n)
			if err == nil && len(state.Servers) != len(s.Nodes) {
				err = fmt.Errorf("it has %v", state.Servers)
			}
			return err
		})
	}
	counts, err := s.countServers(connections)
	if err != nil {
		s.T.Fatal(err)
	}
	s.T.Logf("shares: %v", counts)
	for _, n := range s.Nodes {
		if percent := float64(counts[n.Name]) * 100 / connections; percent < 30 || percent > 37 {
			s.T.Errorf("%s has served %.1f %% of the connections", n.Name, percent)
		}
	}
}

// checkDrainsBreakNothing drains each node in turn, and returns it to service.
func (s *sharedSite) checkDrainsBreakNothing() {
	s.T.Helper()
	clients := s.startAllKinds()
	for _, n := range s.Nodes {
		drainInBackground(n)
		s.awaitServers(s.others(n)...)
		clients = append(clients, s.startLongClients(2, s.openWebSocket, s.openUpload(chunkSize), s.openHTTP3, s.openUDPSession))
		n.CLI("node", "up")
		s.awaitServers(s.Nodes...)
	}
	s.reloadFirewalls()
	s.checkAllComplete(clients...)
}

// checkCrashBreaksOnlyOwn cuts the power of a node. failedOver waits until the others get its packets.
func (s *sharedSite) checkCrashBreaksOnlyOwn(n *harness.Node, failedOver func()) {
	s.T.Helper()
	busy := s.startLongClients(10, s.openWebSocket, s.openDownload)
	idle := s.openListeners(40)
	s.checkReleased(idle, n)
	failedOver()
	s.awaitServers(s.Running()...)
	s.checkAlive(idle)
	for _, c := range busy.end() {
		if c.node != n.Name {
			s.T.Errorf("the crash of %s has broken %s of %s: %v", n.Name, c.kind, c.node, c.err)
		}
	}
}

// checkAbruptEndBreaksOnlyOwn ends the process of a node while packets of the other nodes' connections arrive there. It then starts it again.
func (s *sharedSite) checkAbruptEndBreaksOnlyOwn(n *harness.Node, signal syscall.Signal) {
	s.T.Helper()
	busy := s.startLongClients(60, s.openWebSocket)
	slowRoute := fmt.Sprintf("%s via %s metric 1", s.addr, n.Host.Addr) // a router that takes a second to follow BGP
	isRouted := s.addr.String() == routedAddr
	if isRouted {
		s.router.IP("route add " + slowRoute)
	}
	n.Stop(signal, harness.Timeout)
	if isRouted {
		sleepCtx(s.T.Context(), time.Second)
		s.router.IP("route del " + slowRoute)
	}
	n.Start()
	s.awaitServers(s.Nodes...)
	for _, c := range busy.end() {
		if c.node != n.Name {
			s.T.Errorf("after %s was %v, %s of %s has failed: %v", n.Name, signal, c.kind, c.node, c.err)
		}
	}
}

func (s *sharedSite) restoreAndStart(n *harness.Node) {
	n.Host.Replug()
	n.Start()
	s.awaitServers(s.Nodes...)
}

func TestVirtualIPDistributes(t *testing.T) {
	forBothFamilies(t, func(t *testing.T, s *sharedSite) {
		s.setVirtualIP("distribute")
		s.start()
		s.checkEvenShares()
		s.checkDrainsBreakNothing()

		holder := s.awaitHolder()
		standby := s.others(holder)[0]
		clients := s.startLongClients(5, s.openWebSocket, s.openUpload(chunkSize), s.openHTTP3)
		holder.Upgrade()
		standby.Upgrade()
		s.awaitServers(s.Nodes...)
		s.checkAllComplete(clients)
	})
}

func TestVirtualIPDistributesAfterCrash(t *testing.T) {
	forBothFamilies(t, func(t *testing.T, s *sharedSite) {
		s.setVirtualIP("distribute")
		s.start()
		s.awaitServers(s.Nodes...)
		s.AwaitHealthy()
		holder := s.awaitHolder()
		standby := s.others(holder)[0]
		s.checkCrashBreaksOnlyOwn(standby, func() {})

		clients := s.startLongClients(10, s.openWebSocket, s.openUpload(chunkSize))
		s.restoreAndStart(standby)
		s.checkAllComplete(clients)
		s.checkCrashBreaksOnlyOwn(holder, func() { s.awaitHolder(holder) })
		s.restoreAndStart(holder)
		s.checkAbruptEndBreaksOnlyOwn(s.awaitHolder(), syscall.SIGKILL)
		s.checkAbruptEndBreaksOnlyOwn(s.awaitHolder(), syscall.SIGTERM)
	})
}

// TestVirtualIPDistributesOnlyToFitNodes adopts the parameter node by node, takes a port from one, and kills another.
func TestVirtualIPDistributesOnlyToFitNodes(t *testing.T) {
	program.SkipUnlessScenariosEnabled(t)
	t.Parallel()
	s := newSharedSite(t, "10.77.1.200", true)
	s.UseDefaultUser()
	s.setVirtualIP("prefer=n1")
	s.start()
	n1 := s.Nodes[0]
	n2 := s.Nodes[1]
	n3 := s.Nodes[2]
	adopt := func(n *harness.Node) {
		n.ClusterLines = strings.Replace(n.ClusterLines, ";", " distribute;", 1)
		n.WriteConf()
		n.Upgrade()
	}
	s.awaitServers(n1)
	clients := s.startLongClients(3, s.openWebSocket, s.openUpload(chunkSize))
	adopt(n2)
	s.awaitServers(n1) // the holder decides
	adopt(n1)
	s.awaitServers(n1, n2)
	adopt(n3)
	s.awaitServers(n1, n2, n3)
	s.checkAllComplete(clients)

	n2.HTTP = strings.Replace(n2.HTTP, s.hostPort(80), s.hostPort(8080), 1)
	n2.WriteConf()
	n2.CLI("-s", "reload")
	s.awaitServers(n1, n3)

	for _, pid := range append(descendants(n3.PID()), n3.PID()) {
		_ = syscall.Kill(pid, syscall.SIGSTOP) // so that none of them cleans up
		defer syscall.Kill(pid, syscall.SIGKILL)
	}
	s.router.IP("neigh flush dev eth1")
	s.awaitServers(n1)
	mac := strings.Fields(s.output(n1.Host, "ip", "-brief", "link", "show", "eth0"))[2]
	s.Await("the address and the policies of the stopped node to expire", func() error {
		s.router.IP("neigh flush dev eth1")
		if _, err := s.server(); err != nil {
			return err
		}
		if neighbor := s.output(s.router.Host, "ip", "neigh", "show", s.addr.String()); !strings.Contains(neighbor, mac) {
			t.Fatalf("the router has %s, want %s", neighbor, mac)
		}
		if left := s.output(n3.Host, "ip", "xfrm", "policy") + s.output(n3.Host, "ip", "addr"); strings.Contains(left, s.addr.String()) {
			return fmt.Errorf("it has %s", left)
		}
		return nil
	})
}

func TestBGPDistributes(t *testing.T) {
	program.SkipUnlessScenariosEnabled(t)
	t.Parallel()
	s := newSharedSite(t, routedAddr, true)
	s.UseDefaultUser()
	for _, n := range s.Nodes {
		n.MainConf += fmt.Sprintf("bgp { local_as %d; hold_time %v; announce %s distribute; neighbor 10.77.1.254 as=%d; }\n",
			uint32(nodeAS), routerHoldTime, routedAddr, harness.RouterAS)
	}
	s.router.StartBIRD(harness.PeerWith(nodeAS, s.Nodes...))
	s.start()
	awaitRoute := func() { s.Await("the route", func() error { return s.router.CheckRoute(routedAddr, s.Running()...) }) }
	awaitRoute()
	s.checkEvenShares()
	s.checkDrainsBreakNothing()
	awaitRoute()
	s.AwaitHealthy()

	crashed := s.Nodes[1]
	s.checkCrashBreaksOnlyOwn(crashed, awaitRoute)
	clients := s.startLongClients(10, s.openWebSocket, s.openUpload(chunkSize))
	s.restoreAndStart(crashed)
	awaitRoute()
	s.checkAllComplete(clients)
	if state, err := s.stateOf(crashed); err != nil || !slices.Equal(state.Servers, []string{"n1", "n2", "n3"}) {
		t.Errorf("the node reports %+v, %v", state, err)
	}
	s.checkAbruptEndBreaksOnlyOwn(s.Nodes[0], syscall.SIGKILL)
	s.checkAbruptEndBreaksOnlyOwn(s.Nodes[2], syscall.SIGTERM)
}
