package archives

import (
	"context"
	"encoding/json"
	"fmt"
	"maps"
	"net/netip"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"testing"
	"testing/synctest"
	"time"
	_ "unsafe" // for go:linkname

	"github.com/weir-lb/weir/internal/testing/nodetest"
	"github.com/weir-lb/weir/internal/testing/simhost"
	"github.com/weir-lb/weir/internal/testing/testbuild"
)

// wireClockStart is the origin of the data plane's monotonic clock, which must not be negative.
//
//go:linkname wireClockStart github.com/weir-lb/weir/lb/wire.clockStart
var wireClockStart time.Time

func TestMain(m *testing.M) {
	wireClockStart = time.Date(2026, time.January, 1, 0, 0, 0, 0, time.UTC) // before the first archive
	testbuild.Main(m)
}

// TestStoredDataOpensWhole starts the working tree on each site of each release, and compares it with the release's report.
func TestStoredDataOpensWhole(t *testing.T) {
	simhost.Test(t, func(*testing.T) {}) // it prepares package net for bubbles
	sites := readArchives(t)
	for _, name := range slices.Sorted(maps.Keys(sites)) {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			synctest.Test(t, func(t *testing.T) {
				s := openSite(t, sites[name])
				defer s.close()
				s.checkFirstStart()
				s.checkWritesAndRestart()
				s.checkJoinTokens()
				if _, ok := sites[name][backupFile]; ok {
					s.checkRestore()
				}
			})
		})
	}
}

// openedSite is a site of an archive on simulated machines. It has the backends, but no name server, Consul, OpenID provider or CA.
type openedSite struct {
	*nodetest.Cluster
	report report
	nodes  []*nodetest.Node // those of the archive
}

// openSite extracts a site, and moves the clock of the bubble to the time when it was stopped.
func openSite(t *testing.T, files site) *openedSite {
	s := &openedSite{}
	must(t, json.Unmarshal(files[reportFile].data, &s.report))
	for route := range s.report.Responses[0] {
		if !slices.ContainsFunc(comparisons(), func(c comparison) bool { return c.route == route }) {
			t.Errorf("nothing is compared with the recorded %s", route)
		}
	}
	time.Sleep(time.Until(s.report.StoppedAt))
	t.Cleanup(func() { time.Sleep(5 * time.Minute) }) // goroutines may outlive their node

	dir, err := os.MkdirTemp("/dev/shm", "weir") // short for the sockets, and in memory because the nodes sync their files often
	if err != nil {
		dir, err = os.MkdirTemp("", "weir")
	}
	must(t, err)
	t.Cleanup(func() { _ = os.RemoveAll(dir) })
	s.Cluster = &nodetest.Cluster{T: t, Dir: dir, Network: simhost.NewNetwork(t, netip.MustParsePrefix(nodetest.Subnet))}
	s.ClientMachine = s.Network.AddMachine()
	s.Clients = s.ClientMachine.NewProcess().Host()
	for range 3 {
		s.AddNode().InstallHook("/bin/true", func(context.Context, []string) (string, error) { return "", nil })
	}
	s.nodes = s.Nodes[:len(s.report.Responses)]
	serveBackends(t, s.Network.AddMachine().NewProcess().Host(), false)
	files.extract(t, dir)
	return s
}

// close kills the nodes, and checks their logs.
func (s *openedSite) close() {
	for _, n := range s.Running() {
		n.Kill()
	}
	complaint := regexp.MustCompile(`(?m)^.*(panic|damaged|corrupt|quarantine|cannot load|cannot read|newer|\[alert]|\[emerg]).*$`)
	for _, n := range s.Nodes {
		if line := complaint.FindString(n.Log()); line != "" {
			s.T.Errorf("%s logs: %s", n, line)
		}
		if s.T.Failed() && testing.Verbose() {
			s.T.Logf("the log of %s:\n%s", n, n.Log())
		}
	}
}

func (s *openedSite) endpoint(n *nodetest.Node) endpoint {
	return endpoint{clients: s.Clients, shell: n.Shell, addr: n.Addr.String(), prefix: n.Path("")}
}

// start starts the nodes that do not run, and waits until they have caught up.
func (s *openedSite) start() {
	for _, n := range s.nodes {
		if !n.IsRunning() {
			n.Launch()
		}
	}
	for _, n := range s.nodes {
		n.AwaitStartup()
	}
	if len(s.nodes) > 1 {
		s.AwaitFormed()
	}
	time.Sleep(5 * time.Second)
}

func (s *openedSite) quit() {
	for _, n := range s.Running() {
		n.Quit()
	}
}

// checkFirstStart starts one node, which has no quorum in a cluster, and then the others.
func (s *openedSite) checkFirstStart() {
	s.nodes[0].Launch()
	s.nodes[0].AwaitStartup()
	s.checkProbes(firstNodeStart)
	s.start()
	s.checkReport(firstStart)
	for _, n := range s.nodes {
		for _, path := range s.report.PurgedPaths {
			if got := n.Get(path); got != "from a" {
				s.T.Errorf("%s responds to the purged %s with %q", n, path, got)
			}
		}
	}
}

// checkWritesAndRestart makes the working tree rewrite what it has read.
func (s *openedSite) checkWritesAndRestart() {
	const newServer = "10.77.0.99:80"
	n := s.nodes[0]
	n.MustRun("upstream", "add", "app", newServer, "down")
	if strings.Contains(n.MustRun("upstream", "list"), "stored") {
		n.MustRun("upstream", "add", "stored", newServer, "down")
	}
	for _, zone := range []string{"local", "expiring", "shared"} {
		if strings.Contains(string(s.report.Responses[0]["/keyval-entries"]), `"name":"`+zone+`"`) {
			n.MustRun("keyval", "set", zone, "new", "1")
		}
	}
	n.MustRun("token", "create", "new", "--role", "viewer")
	s.quit()
	s.start()
	s.checkReport(afterWrites)
	for _, n := range s.nodes {
		if !strings.Contains(n.MustRun("upstream", "list", "app"), newServer) {
			s.T.Errorf("%s has lost the server that was added before the restart", n)
		}
	}
}

// checkJoinTokens lets a new machine redeem each token.
func (s *openedSite) checkJoinTokens() {
	const conf = "error_log error.log notice; pid weir.pid; events {}\n" + consulBlock +
		"shared_config { write files; }\nhttp { access_log off; }\n"
	for _, token := range s.report.JoinTokens {
		n := s.AddNode()
		n.WriteFile("weir.conf", conf)
		s.Must(os.Mkdir(n.Path("files"), 0o700))
		n.MustRun("cluster", "join", token, "--node-name", n.Name, "--listen", n.Addr.String(), "--data", n.Path("data"))
		n.Launch()
		s.AwaitFormed()
	}
}

// checkRestore deletes all that the nodes have stored, and restores the backup.
func (s *openedSite) checkRestore() {
	s.quit()
	for _, n := range s.nodes {
		for _, name := range []string{"data", "data.members", "files"} {
			s.Must(os.RemoveAll(n.Path(name)))
		}
		s.Must(os.Mkdir(n.Path("files"), 0o700))
	}
	s.start()
	s.nodes[0].MustRun("restore", filepath.Join(s.Dir, backupFile), "--force")
	time.Sleep(30 * time.Second) // the shared configuration rolls out
	s.checkReport(afterRestore)
}

// checkReport compares all nodes with the report.
func (s *openedSite) checkReport(at stage) {
	for i, n := range s.nodes {
		for _, c := range comparisons() {
			recorded, ok := s.report.Responses[0][c.route]
			if c.isPerNode {
				recorded, ok = s.report.Responses[i][c.route]
			}
			if !ok || (at == afterRestore && !c.isInBackup) {
				continue
			}
			current, err := s.endpoint(n).query(c.route)
			s.Must(err)
			for _, difference := range c.differences(recorded, current, at) {
				s.reportDifference(fmt.Sprintf("%s, on %s: %s: %v", at, n, c.route, difference))
			}
		}
	}
	s.checkProbes(at)
}

func (s *openedSite) checkProbes(at stage) {
	for _, n := range s.Running() {
		for _, p := range s.report.Probes {
			if at == afterRestore && p.NotInBackup {
				continue
			}
			got, err := s.endpoint(n).run(p)
			if err != nil {
				got = fmt.Sprint("error: ", err)
			}
			if got != p.Result {
				s.reportDifference(fmt.Sprintf("%s, on %s: %s: %s%s gives %q, want %q", at, n, p.Name, p.ServerName, p.Path, got, p.Result))
			}
		}
	}
}

// reportDifference fails the test unless knownDifferences has the difference.
func (s *openedSite) reportDifference(text string) {
	s.T.Helper()
	for _, pattern := range knownDifferences() {
		if regexp.MustCompile(pattern).MatchString(s.T.Name() + ": " + text) {
			return
		}
	}
	s.T.Error(text)
}
