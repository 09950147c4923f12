package scenarios

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"os"
	"slices"
	"strings"
	"sync"
	"syscall"
	"testing"
	"time"

	"github.com/quic-go/quic-go"

	"github.com/weir-lb/weir/cluster-test/harness"
	"github.com/weir-lb/weir/internal/testing/program"
)

// startBystanders starts busy and idle connections, and returns the function that checks them.
func (s *sharedSite) startBystanders(more ...func() *longClient) (check func()) {
	busy := s.startLongClients(6, append(more, s.openWebSocket, s.openDownload, s.openUpload(chunkSize))...)
	idle := s.openListeners(30)
	sleepCtx(s.T.Context(), time.Second) // until the other nodes know them
	return func() {
		s.T.Helper()
		s.checkAllComplete(busy)
		s.checkAlive(idle)
		for _, c := range slices.Concat(slices.Collect(maps.Values(idle))...) {
			c.Close()
		}
	}
}

// pauseAll stops all processes of a node for a while.
func (s *sharedSite) pauseAll(n *harness.Node, d time.Duration) {
	pause(s.T.Context(), append(descendants(n.PID()), n.PID()), d)
}

// checkPauseSparesYoungConnections pauses a node right after connections have begun, which no other node knows yet.
func (s *sharedSite) checkPauseSparesYoungConnections(n *harness.Node) {
	s.T.Helper()
	young := s.startLongClients(12, s.openWebSocket)
	s.pauseAll(n, 7*time.Second)
	s.checkAllComplete(young)
}

func (s *sharedSite) freezeSwitch(d time.Duration) {
	thaw := s.subnet.Freeze()
	defer thaw()
	sleepCtx(s.T.Context(), d)
}

func TestVirtualIPKeepsConnectionsThroughOutages(t *testing.T) {
	forBothFamilies(t, func(t *testing.T, s *sharedSite) {
		s.setVirtualIP("")
		s.start()
		s.awaitServers(s.awaitHolder())
		s.AwaitHealthy()
		check := s.startBystanders(s.openHTTP3)
		s.freezeSwitch(4 * time.Second)
		s.AwaitHealthy()
		check()

		holder := s.awaitHolder()
		s.awaitServers(holder)
		check = s.startBystanders(s.openHTTP3)
		open := holder.Host.Filter("input", "ip daddr "+holder.Host.Addr.String()+" tcp flags syn drop")
		s.pauseAll(holder, 13*time.Second) // its kernel answers ARP, so it is not away
		open()
		s.awaitServers(s.awaitHolder(holder))
		s.AwaitHealthy()
		check()

		s.checkPauseSparesYoungConnections(s.awaitHolder())
		s.AwaitHealthy()

		holder = s.awaitHolder()
		s.awaitServers(holder)
		check = s.startBystanders(s.openHTTP3, s.openHTTP3Upload)
		holder.Host.Unplug()
		sleepCtx(t.Context(), 8*time.Second)
		holder.Host.Replug()
		check()
		s.awaitCleanKernels()
	})
}

// The successor holds back the stateless resets only for transfers, and only until their node is away.
func TestVirtualIPResetsHTTP3AfterPowerCut(t *testing.T) {
	s := newSharedScenario(t)
	s.setVirtualIP("")
	s.start()
	holder := s.awaitHolder()
	s.awaitServers(holder)
	s.AwaitHealthy()
	idle := harness.NewHTTP3Client(t, s.Clients, s.hostPort(443))
	if _, err := idle.Send(t.Context(), ""); err != nil {
		t.Fatal(err)
	}
	upload := s.openHTTP3Upload()
	sleepCtx(t.Context(), time.Second) // until the other nodes know it

	cutAt := time.Now()
	s.cutPower(holder)
	s.awaitHolder(holder)
	first := idle.Conn
	_, _ = idle.Send(t.Context(), "") // it need not repeat the request
	if err := context.Cause(first.Context()); !isStatelessReset(err) || time.Since(cutAt) > 8*time.Second {
		t.Errorf("after %v, the idle connection has ended with %v", time.Since(cutAt), err)
	}
	var err error
	for err == nil {
		err = upload.step()
	}
	if !isStatelessReset(err) || time.Since(cutAt) < 8*time.Second {
		t.Errorf("after %v, the upload has ended with %v", time.Since(cutAt), err)
	}
}

func isStatelessReset(err error) bool {
	_, isReset := errors.AsType[*quic.StatelessResetError](err)
	return isReset
}

func TestVirtualIPDistributesThroughOutages(t *testing.T) {
	s := newSharedScenario(t)
	s.setVirtualIP("distribute prefer=n1")
	s.start()
	s.awaitServers(s.Nodes...)
	s.AwaitHealthy()
	n1 := s.Nodes[0]
	n2 := s.Nodes[1]
	for _, outage := range []func(){
		func() { s.freezeSwitch(4 * time.Second) },
		func() { pause(t.Context(), descendants(n2.PID()), 8*time.Second) }, // only its privileged process
		func() { s.checkPauseSparesYoungConnections(n1) },
	} {
		check := s.startBystanders()
		outage()
		s.awaitServers(s.Nodes...)
		check()
	}
}

func TestVirtualIPKeepsConnectionsOfSurvivor(t *testing.T) {
	s := newSharedScenario(t)
	s.setVirtualIP("distribute prefer=n1")
	s.start()
	s.awaitServers(s.Nodes...)
	s.AwaitHealthy()
	stopped := s.Nodes[0]
	crashed := s.Nodes[1]
	survivor := s.Nodes[2]
	stopped.Quit()
	s.cutPower(crashed)
	s.awaitServers(survivor)
	check := s.startBystanders()
	crashed.Host.Replug()
	stopped.Launch()
	crashed.Launch()
	stopped.AwaitServing()
	crashed.AwaitServing()
	s.awaitServers(s.Nodes...)
	s.awaitHolder(survivor)
	check()
}

// TestVirtualIPSharesNFTables checks that a steady state needs no transaction, and that another program's slow one cuts nothing. That
// occupies a CPU in the kernel, so the test runs alone.
func TestVirtualIPSharesNFTables(t *testing.T) {
	program.SkipUnlessScenariosEnabled(t)
	s := newSharedSite(t, "10.77.1.200", false)
	s.UseDefaultUser()
	s.setVirtualIP("distribute prefer=n1")
	s.start()
	s.awaitServers(s.Nodes...)
	s.AwaitHealthy()
	check := s.startBystanders()
	for _, n := range s.Nodes[:2] {
		s.Await("a time without transactions on "+n.Name, func() error {
			if events, _ := n.Host.Command("timeout", "6", "stdbuf", "-oL", "nft", "monitor").Output(); len(events) > 0 {
				return fmt.Errorf("%.200s", events)
			}
			return nil
		})
	}

	var ranges []string
	for i := range 71_000 {
		ranges = append(ranges, fmt.Sprintf("11.%d.%d.1-11.%[1]d.%[2]d.99 . %d-%d", i>>8&255, i&255, 1000*(1+i>>16), 1000*(1+i>>16)+77))
	}
	var loading sync.WaitGroup
	defer loading.Wait()
	loading.Go(func() { // meanwhile, the holder cannot change its rules
		sleepCtx(t.Context(), 4*time.Second)
		s.Nodes[2].Signal(syscall.SIGQUIT)
	})
	began := time.Now()
	s.loadRules(s.Nodes[0].Host, "table ip blocked { set ranges { type ipv4_addr . inet_service; flags interval; elements = { "+
		strings.Join(ranges, ", ")+" }; }; }")
	t.Logf("the firewall has loaded in %v", time.Since(began))
	s.awaitServers(s.Nodes[:2]...)
	check()
}

// A saved ruleset loads before the network is up.
func TestVirtualIPRulesLoadWithoutInterface(t *testing.T) {
	forBothFamilies(t, func(t *testing.T, s *sharedSite) {
		s.setVirtualIP("distribute")
		s.start()
		s.awaitServers(s.Nodes...)
		for _, n := range s.Nodes {
			booting := s.subnet.Host("booting", fmt.Sprint("10.77.1.", 10+n.Host.Addr.As4()[3]))
			booting.IP("link del eth0")
			s.loadRules(booting, s.output(n.Host, "nft", "list", "ruleset"))
		}
	})
}

// TestVirtualIPDistributesWithLastRelease moves and distributes an address among nodes of both versions, which must agree on one holder.
func TestVirtualIPDistributesWithLastRelease(t *testing.T) {
	s := newSharedScenario(t)
	mixed := harness.NewMixedCluster(s.Cluster)
	s.setVirtualIP("distribute prefer=n1")
	for i, program := range []string{mixed.OldBinary, mixed.NewBinary, mixed.OldBinary} {
		s.Nodes[i].WriteConf()
		mixed.StartWith(s.Nodes[i], program)
	}
	s.AwaitFormed()
	s.checkEvenShares()
	s.checkDrainsBreakNothing()

	s.Nodes[2].CLI("node", "drain", "--timeout", "0")
	s.Nodes[0].CLI("node", "drain", "--timeout", "0")
	s.awaitHolder(s.Nodes[0], s.Nodes[2])
	s.Nodes[2].CLI("node", "up")
	s.awaitServers(s.Nodes[1:]...)
	s.Nodes[0].CLI("node", "up")
	s.awaitServers(s.Nodes...)
	s.checkCrashBreaksOnlyOwn(s.Nodes[1], func() {})
	s.restoreAndStart(s.Nodes[1])
	s.freezeSwitch(4 * time.Second)
	s.awaitServers(s.Nodes...)
	s.awaitHolder()
}

// The kernel removes an expired address late while it is busy, so the address may outlast the rules.
func TestVirtualIPResetsNothingAfterRulesHaveExpired(t *testing.T) {
	s := newSharedScenario(t)
	s.setVirtualIP("distribute prefer=n1")
	s.start()
	s.awaitServers(s.Nodes...)
	holder := s.awaitHolder(s.Nodes[1:]...)
	check := s.startBystanders()
	var pausing sync.WaitGroup
	pausing.Go(func() { pause(t.Context(), descendants(holder.PID()), 8*time.Second) })
	for range 7 {
		sleepCtx(t.Context(), time.Second/2)
		holder.Host.IP("addr replace 10.77.1.200/32 dev eth0 valid_lft 2 preferred_lft 0")
		sleepCtx(t.Context(), time.Second/2)
	}
	pausing.Wait()
	s.awaitServers(s.Nodes...)
	check()
}

// With br_netfilter, the rules of each node also see the frames that the switch floods to the others.
func TestVirtualIPIgnoresFloodedFrames(t *testing.T) {
	const filterBridges = "/proc/sys/net/bridge/bridge-nf-call-iptables"
	program.RequireKernelModule(t, "br_netfilter", filterBridges)
	s := newSharedScenario(t)
	s.setVirtualIP("distribute")
	for i, n := range s.Nodes {
		if err := n.Host.InNamespace(func() error { return os.WriteFile(filterBridges, []byte("1"), 0) }); err != nil {
			t.Fatal(err)
		}
		n.Host.IP("addr flush dev eth0", "link set eth0 down", "link set eth0 name port0", "link add eth0 type bridge",
			"link set port0 master eth0 up", "link set eth0 up", fmt.Sprintf("addr add 10.77.1.%d/24 dev eth0", i+1),
			"route add default via 10.77.1.254")
	}
	s.subnet.Flood()
	s.start()
	s.awaitServers(s.Nodes...)
	s.checkDrainsBreakNothing()
}
