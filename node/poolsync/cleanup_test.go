package poolsync

import (
	"maps"
	"net/netip"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/weir-lb/weir/internal/testing/registry"
	"github.com/weir-lb/weir/internal/testing/simnode"
	"github.com/weir-lb/weir/internal/testing/testtier"
)

// reload activates a configuration.
func (s *testCluster) reload(t *testing.T, n *testNode, conf string) {
	t.Helper()
	cfg := simnode.ParseAt(t, s.Dir+"/weir.conf", conf)
	prepared, err := n.Balancer.Prepare(cfg)
	if err != nil {
		t.Fatal(err)
	}
	prepared.Start()
	n.Conf = conf
	n.pools.SetDNSWatches(n.Balancer.DNSQueries())
	n.syncer.ApplyConfig(cfg)
	n.pools.ApplyConfig(cfg)
}

// storedKinds returns the sorted keys of the stored items, each up to its first space. Found names lack their hash.
func (l *testNode) storedKinds() string {
	var kinds []string
	for key := range maps.Keys(l.pools.storedKeys()) {
		kind, _, _ := strings.Cut(key, " ")
		if strings.HasPrefix(key, foundNameKeyPrefix) {
			kind = foundNameKeyPrefix
		}
		kinds = append(kinds, kind)
	}
	slices.Sort(kinds)
	return strings.Join(kinds, " ")
}

func (l *testNode) expectStored(t *testing.T, after time.Duration, want string) {
	t.Helper()
	time.Sleep(after) // simulated
	if got := l.storedKinds(); got != want {
		t.Fatalf("stored: %q, want %q", got, want)
	}
}

func TestUnusedItemsLeaveDespiteReloads(t *testing.T) {
	t.Parallel()
	simulate(t, func(t *testing.T, s *testCluster) {
		ns := s.startNameServer(t)
		ns.SetHost("app.example", 60, simnode.Subnet+"11")
		ns.SetHost("old.example", 1, simnode.Subnet+"11")
		var consul registry.Server
		consul.SetEndpoints(registry.Endpoint{Addr: netip.MustParseAddrPort("10.0.0.11:1")})
		provider := "discovery consul { address " + simnode.ServeHTTP(t, s.Network.AddMachine(), &consul) + "; }"
		kept := "resolver " + ns.Addr + " ipv6=off search=example; upstream app { zone app; server app resolve; }"
		removed := "upstream old { zone old; server old resolve; drain_removed 1h; } upstream web { zone web; server web discovery=consul; }"
		n := s.startNode(t, 1, s.Conf(1, 1, kept+removed)+provider)
		const all = "answer/app answer/old discovery/web found-name/ found-name/ removed-servers/old"
		n.expectStored(t, unusedAnswerTTL, all)
		for range 5 {
			s.reload(t, n, s.Conf(1, 1, kept)+provider)
			n.expectStored(t, unusedAnswerTTL/5-time.Second, all)
		}
		n.expectStored(t, 3*cleanupInterval, "answer/app found-name/")
		if names := n.pools.resolver.FoundNames.All(); len(names) != 1 || len(n.pools.endpoints.byKey) > 0 {
			t.Errorf("in memory: %v, %v", names, n.pools.endpoints.byKey)
		}

		ns.FailAll()
		s.reload(t, n, s.Conf(1, 1, kept+removed)+provider)
		time.Sleep(time.Second) // simulated
		if peers := n.Balancer.PeersOf("old"); len(peers) > 0 {
			t.Errorf("the upstream has returned with %v", peers[0].Addr)
		}
	})
}

func TestStandaloneNodeDropsUnusedEndpoints(t *testing.T) {
	t.Parallel()
	simulate(t, func(t *testing.T, s *testCluster) {
		ns := s.startNameServer(t)
		ns.SetHost("app.example", 300, simnode.Subnet+"11")
		n := s.startNode(t, 1, s.standaloneConf(ns, "ipv6=off nxdomain=keep", "app.example resolve"))
		n.expectStored(t, time.Second, "discovery/app")
		n.Stop()
		n = s.startNode(t, 1, s.standaloneConf(ns, "", simnode.Subnet+"11"))
		n.expectStored(t, unusedAnswerTTL-time.Second, "discovery/app")
		n.expectStored(t, 2*cleanupInterval, "")
	})
}

func TestAnswerStaysWhileOneNodeMayUseIt(t *testing.T) {
	t.Parallel()
	testtier.Slow(t)
	simulate(t, func(t *testing.T, s *testCluster) {
		ns := s.startNameServer(t)
		ns.SetHost("app.example", 300, simnode.Subnet+"11")
		resolver := "resolver " + ns.Addr + " ipv6=off;"
		const app = "upstream app { zone app; server app.example resolve; }"
		const other = "upstream other { zone other; server app.example resolve; }"
		const static = "upstream app { server " + simnode.Subnet + "11; }"
		nodes := s.startThreeNodes(t, resolver+app+other)
		nodes[1].expectStored(t, 5*time.Second, "answer/app answer/other")
		s.reload(t, nodes[1], s.Conf(1, 3, resolver+static))
		s.reload(t, nodes[2], s.Conf(2, 3, resolver+static+other))
		nodes[3].Stop()
		ns.FailAll()
		nodes[1].expectStored(t, unusedAnswerTTL+2*cleanupInterval, "answer/app answer/other")

		nodes[3] = s.startNode(t, 3, nodes[3].Conf)
		nodes[3].awaitPeers(t, "11")
		nodes[1].expectStored(t, (followerCleanupRounds+1)*cleanupInterval, "answer/app answer/other")
		s.reload(t, nodes[3], s.Conf(3, 3, resolver+static))
		nodes[1].expectStored(t, unusedAnswerTTL+2*cleanupInterval, "answer/other") // which n2 uses
	})
}

func TestUnusedAnswerLeavesWhileNodesRestart(t *testing.T) {
	t.Parallel()
	testtier.Slow(t)
	simulate(t, func(t *testing.T, s *testCluster) {
		ns := s.startNameServer(t)
		ns.SetHost("app.example", 300, simnode.Subnet+"11")
		kept := "resolver " + ns.Addr + " ipv6=off; upstream app { zone app; server app.example resolve; }"
		nodes := s.startThreeNodes(t, kept+"upstream old { zone old; server app.example resolve; }")
		nodes[1].expectStored(t, 5*time.Second, "answer/app answer/old")
		for minute := range 6 {
			i := 1 + minute%3
			nodes[i].Stop()
			nodes[i] = s.startNode(t, i, s.Conf(i, 3, kept))
			time.Sleep(50 * time.Second) // simulated
			if minute < 4 {              // the earlier process of n3 has used it within the last two minutes
				nodes[i].expectStored(t, 0, "answer/app answer/old")
			}
			time.Sleep(10 * time.Second)
		}
		nodes[1].expectStored(t, 0, "answer/app")
	})
}
