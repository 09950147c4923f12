package clustering

import (
	"fmt"
	"os"
	"os/exec"
	"slices"
	"strings"
	"testing"

	"github.com/weir-lb/weir/cluster-test/harness"
	"github.com/weir-lb/weir/discovery/dnstest"
	"github.com/weir-lb/weir/internal/testing/program"
	"github.com/weir-lb/weir/internal/testing/testtier"
)

// COMPAT(0.3.0): this whole file. Its default for "hash ... consistent" is by=address.

// hashingSite has a consistent hash of three names with one address each, for which by=name and by=address choose different servers.
type hashingSite struct {
	*harness.MixedCluster
	upstream string
	want     []string // the server of each key
}

// newHashingSite returns a site whose nodes have not started.
func newHashingSite(t *testing.T, nodes int) *hashingSite {
	testtier.Slow(t)
	t.Parallel()
	hosts := []string{"127.0.0.1", "127.0.0.2", "127.0.0.3"}
	port, _ := harness.StartBackendsOnOnePort(t, hosts...)
	ns := dnstest.Start(t)
	upstream := "resolver " + ns.Addr + " ipv6=off; upstream app { zone app 64k;\nhash $arg_k consistent;"
	for i, host := range hosts {
		ns.SetHost(fmt.Sprintf("s%d.test", i), 60, host)
		upstream += fmt.Sprintf(" server s%d.test:%s resolve;", i, port)
	}
	c := harness.NewCluster(t, nodes)
	c.Seeds = nodes
	s := &hashingSite{MixedCluster: harness.NewMixedCluster(c), upstream: upstream + " }"}
	c.WriteConf(s.upstream)
	return s
}

// makeStandalone gives the only node a configuration without a cluster and a data directory.
func (s *hashingSite) makeStandalone() {
	n := s.Nodes[0]
	text := program.KeepRoot() + "error_log error.log notice; pid weir.pid; events {} http { access_log off; " + n.HTTP + " }"
	harness.WriteTree(s.T, n.Path(""), map[string]string{"weir.conf": text})
}

// editHash replaces the parameters of "hash" in a node's file, and returns the place of the directive.
func (s *hashingSite) editHash(n *harness.Node, parameters string) (place string) {
	s.T.Helper()
	text, err := os.ReadFile(n.Path("weir.conf"))
	if err != nil {
		s.T.Fatal(err)
	}
	before, after, _ := strings.Cut(string(text), "consistent")
	_, after, _ = strings.Cut(after, ";")
	harness.WriteTree(s.T, n.Path(""), map[string]string{"weir.conf": before + parameters + ";" + after})
	return fmt.Sprintf("weir.conf:%d", 1+strings.Count(before, "\n"))
}

// choices returns the server of each key, once the node has resolved all names.
func (s *hashingSite) choices(n *harness.Node) (servers []string) {
	s.T.Helper()
	seen := ""
	s.Await("all servers on "+n.Name, func() error {
		server, _ := n.Fetch("site.test", "/") // without a key, they take turns; an error adds none
		seen += server
		return harness.ContainsAll(seen, "127.0.0.1", "127.0.0.2", "127.0.0.3")
	})
	for key := range 40 {
		server, err := n.Fetch("site.test", fmt.Sprint("/?k=", key))
		if err != nil {
			s.T.Fatal(err)
		}
		servers = append(servers, server)
	}
	return servers
}

func (s *hashingSite) checkMapping(after string) {
	s.T.Helper()
	for _, n := range s.Running() {
		if got := s.choices(n); !slices.Equal(got, s.want) {
			s.DumpLogs()
			s.T.Fatalf("after %s, %s maps keys to\n%q, want\n%q", after, n.Name, got, s.want)
		}
	}
}

func (s *hashingSite) startAll(binary string) {
	for _, n := range s.Nodes {
		s.StartWith(n, binary)
	}
	if len(s.Nodes) > 1 {
		s.AwaitFormed()
	}
	s.want = s.choices(s.Nodes[0])
}

func (s *hashingSite) upgrade(n *harness.Node, binary string) {
	n.CLI("upgrade", "--binary", binary, "--watch", "100ms")
	n.AdoptNewProcess()
}

// checkUpgradeIsRefused upgrades a node whose file has no by=, and expects the advice and the line.
func (s *hashingSite) checkUpgradeIsRefused(n *harness.Node) {
	s.T.Helper()
	place := s.editHash(n, "consistent")
	upgrade := exec.CommandContext(s.T.Context(), s.NewBinary, "upgrade", "--binary", s.NewBinary, "-p", n.Path(""), "-c", "weir.conf")
	output, err := upgrade.CombinedOutput()
	if missing := harness.ContainsAll(string(output), `the keys of upstream "app" would move`, `"by=address"`, place); err == nil || missing != nil {
		s.T.Fatalf("weir upgrade: %v: %s", err, output)
	}
	s.checkMapping("a refused upgrade")
}

func TestUpgradeRefusesToMoveKeys(t *testing.T) {
	s := newHashingSite(t, 1)
	s.makeStandalone()
	s.startAll(s.OldBinary)
	n := s.Nodes[0]
	s.checkUpgradeIsRefused(n)
	s.editHash(n, "consistent by=address")
	s.upgrade(n, s.NewBinary)
	s.checkMapping("an upgrade with by=address")
}

func TestNodeWithOtherKeysThanLastReleaseStaysUnready(t *testing.T) {
	s := newHashingSite(t, 2)
	s.startAll(s.OldBinary)
	first, second := s.Nodes[0], s.Nodes[1]
	s.checkUpgradeIsRefused(first)
	s.AwaitFormed()

	first.Quit()
	first.Launch()
	first.AwaitRejected(s.editHash(first, "consistent"))
	restartSecond := func() { // it asks the other node for its mapping
		second.Quit()
		s.AwaitProblem("node_unreachable/"+second.Name, "", first)
		s.StartWith(second, s.OldBinary)
		if got := s.choices(second); !slices.Equal(got, s.want) {
			t.Fatalf("after its restart, the old node maps keys to\n%q, want\n%q", got, s.want)
		}
	}
	restartSecond()

	s.editHash(first, "consistent by=address")
	first.CLI("-s", "reload")
	first.AwaitServing()
	s.checkMapping("a reload with by=address")
	s.AwaitFormed()
	restartSecond()
}

func TestDowngradeKeepsKeysOfDefaultHash(t *testing.T) {
	s := newHashingSite(t, 3)
	s.startAll(s.NewBinary)
	s.Nodes[0].Quit()
	s.StartWith(s.Nodes[0], s.OldBinary)
	s.checkMapping("a downgrade by restart")
	for _, binary := range []string{s.OldBinary, s.NewBinary} {
		for _, n := range s.Nodes {
			s.AwaitFormed()
			s.upgrade(n, binary)
			s.checkMapping("a change to " + binary)
		}
	}
}

func TestDowngradeKeepsKeysOfStandaloneNode(t *testing.T) {
	s := newHashingSite(t, 1)
	s.makeStandalone()
	s.startAll(s.NewBinary)
	for _, binary := range []string{s.OldBinary, s.NewBinary} {
		s.upgrade(s.Nodes[0], binary)
		s.checkMapping("a change to " + binary)
	}
}
