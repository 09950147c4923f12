package simulation

import (
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/weir-lb/weir/internal/testing/nodetest"
	"github.com/weir-lb/weir/internal/testing/simhost"
	"github.com/weir-lb/weir/internal/testing/testtier"
)

// runBackupSite runs a toolSite whose upstream has the primary server app and the backup server tool.
func runBackupSite(t *testing.T, nodes int, serverOptions, location string, test func(s *toolSite)) {
	t.Helper()
	t.Parallel()
	nodetest.Run(t, nodes, func(c *nodetest.Cluster) {
		s := &toolSite{readinessSite: readinessSite{Cluster: c, first: c.Nodes[0]}, app: c.AddBackend("app"), tool: c.AddBackend("backup")}
		c.ClusterLines = "address " + nodetest.VirtualIP + "/24 prefer=" + s.first.Name + ";"
		c.Start(fmt.Sprintf(`upstream app { zone app 64k; server %s %s; server %s backup; }
			server { listen 80; location / { proxy_pass http://app; %s } }
			server { listen 81; location / { ready; } }`, s.app.Addr, serverOptions, s.tool.Addr, location))
		time.Sleep(8 * time.Second)
		s.load(nodetest.VirtualIP, "/", 500*time.Millisecond)
		defer s.stops[0]()
		time.Sleep(5 * time.Second)
		test(s)
	})
}

func (s *toolSite) awaitResponse(limit time.Duration, want string) {
	s.T.Helper()
	s.AwaitWithin(limit, "a response of "+want, func() error {
		if got := s.Get(nodetest.VirtualIP, "/"); got != want {
			return fmt.Errorf("got %q", got)
		}
		return nil
	})
}

func TestNodeWithOnlyBackupsYields(t *testing.T) {
	testtier.Slow(t)
	for name, c := range map[string]struct {
		serverOptions, location string
		isBlackHole             bool
	}{
		"no route":      {},
		"max_fails=0":   {serverOptions: "max_fails=0"},
		"black hole":    {location: "proxy_connect_timeout 200ms;", isBlackHole: true},
		"health checks": {location: "health_check uri=/health interval=1s;"},
	} {
		t.Run(name, func(t *testing.T) {
			runBackupSite(t, 3, c.serverOptions, c.location, func(s *toolSite) {
				fault := noRouteToBackends
				if c.isBlackHole {
					fault = blackHoleToBackends
				}
				fault.Peer = s.app.Machine
				repair := s.first.Inject(fault)
				s.awaitMove(12*time.Second, s.first)
				s.awaitResponse(time.Second, "app")
				s.first.AwaitLog("only backup servers are left")
				checkVIPStaysOn(s.Cluster, s.Holder(nodetest.VirtualIP), 45*time.Second)
				repair()
				s.awaitHolder(20*time.Second, s.first)
				s.awaitResponse(time.Second, "app")
			})
		})
	}
}

func TestBackupsForAllNodesMoveNothing(t *testing.T) {
	testtier.Slow(t)
	runBackupSite(t, 3, "", "", func(s *toolSite) {
		s.first.MustRun("upstream", "down", "app", s.app.Addr)
		s.checkNothingMoves(10 * time.Second)
		s.first.MustRun("upstream", "reset", "app")
		s.app.Kill()
		s.checkNothingMoves(20 * time.Second)
		s.app.Start()
		s.checkNothingMoves(15 * time.Second)
		s.app.Kill()
		s.checkNothingMoves(5 * time.Second)
		if _, status := s.first.Run("status"); strings.Contains(status, "no server is reachable") {
			t.Errorf("the status is:\n%s", status)
		}
		if output := s.first.MustRun("node", "drain"); strings.Contains(output, "warning") {
			t.Errorf("the drain warns: %s", output)
		}
	})
}

func TestNodeWithoutAnyServerYieldsToBackups(t *testing.T) {
	testtier.Slow(t)
	runBackupSite(t, 2, "", "", func(s *toolSite) {
		s.app.Kill()
		time.Sleep(10 * time.Second)
		block(s.tool, s.first)
		s.awaitMove(12*time.Second, s.first)
		s.awaitResponse(time.Second, "backup")
		checkVIPStaysOn(s.Cluster, s.Nodes[1], 40*time.Second)
	})
}

func TestNodeDrainFailsIfStandbyHasOnlyBackups(t *testing.T) {
	testtier.Slow(t)
	runBackupSite(t, 2, "", "", func(s *toolSite) {
		s.Nodes[1].Inject(simhost.Fault{Calls: simhost.Send, Peer: s.app.Machine, Hang: true})
		if exitCode, output := s.first.Run("node", "drain"); exitCode == 0 || !strings.Contains(output, "only backup servers") {
			t.Errorf("exit code %d: %s", exitCode, output)
		}
	})
}

func TestPairWithoutLinkFollowsThePrimaryServers(t *testing.T) {
	testtier.Slow(t)
	runBackupSite(t, 2, "", "", func(s *toolSite) {
		s.cutInnerNetwork()
		checkVIPStaysOn(s.Cluster, s.first, 15*time.Second)
		block(s.app, s.first)
		s.awaitMove(20*time.Second, s.first)
		s.awaitResponse(time.Second, "app")
	})
}
