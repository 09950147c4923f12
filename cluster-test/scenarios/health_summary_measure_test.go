package scenarios

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"maps"
	"math/rand/v2"
	"net"
	"net/http"
	"net/netip"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"syscall"
	"testing"
	"time"

	"github.com/weir-lb/weir/cluster-test/harness"
	"github.com/weir-lb/weir/cluster-test/network"
	"github.com/weir-lb/weir/discovery/dnstest"
	"github.com/weir-lb/weir/internal/testing/process"
	"github.com/weir-lb/weir/internal/testing/program"
	"github.com/weir-lb/weir/internal/testing/testbuild"
	"github.com/weir-lb/weir/node/admin"
	"github.com/weir-lb/weir/node/feature/members"
	"github.com/weir-lb/weir/node/monitor"
)

// TestMeasureSummaryInCoveredScenarios injects the faults of coveredScenarios into real processes, and checks that the
// health summaries name them within maxDetectionTime and clear afterwards. The virtual IP tests do that for T33.
func TestMeasureSummaryInCoveredScenarios(t *testing.T) {
	program.SkipUnlessMeasuring(t)
	testbuild.Weir(t)
	// Before any fault, because they need all CPUs.
	ahead := buildSkewedWeir(t, time.Hour)
	behind := buildSkewedWeir(t, -time.Hour)
	slots := make(chan struct{}, maxParallelScenarios)
	for _, s := range []scenario{
		{"T10", "the checking nodes cannot reach a backend", 5, true, cutOffCheckingNodes},
		{"T12", "gossip is replayed late and out of order, at 1 Mbit/s", 3, true, replayGossip},
		{"T13", "a node's clock is an hour ahead, then an hour behind", 3, false, func(d *scenarioEnv) { skewClock(d, ahead, behind) }},
		{"T14", "the leader's disk fills up, then all disks", 3, false, fillDisks},
		{"T15", "the leader's disk hangs", 3, false, hangLeaderDisk},
		{"T16", "a disk fails during an election", 3, false, failDiskInElection},
		{"T17", "a node starts with corrupt files", 3, false, corruptFiles},
		{"T18", "a node returns with an old data directory", 3, false, restoreOldData},
		{"T19", "a node changes its address, then loses its data directory", 3, false, moveAndWipeNode},
		{"T20", "a removed node returns", 3, false, restartRemovedNode},
		{"T22", "an upgrade fails, before and after the new process serves", 3, false, failUpgrades},
		{"T24", "200 operators change the same servers", 3, false, runManyOperators},
		{"T25", "all machines are replaced, one by one", 3, false, replaceMachines},
		{"T26", "two new nodes start together, and the third later", 3, false, startIncompleteCluster},
		{"T27", "gossip keys rotate while a node is down; a foreign node joins", 3, false, rotateKeysAndIntrude},
		{
			"T28",
			"a node has a certificate from another secret, or only the gossip key",
			3,
			false,
			func(d *scenarioEnv) { changeSecret(d); joinWithGossipKey(d) },
		},
		{"T30", "DNS gives inconsistent answers, then fails", 3, false, varyDNSAnswers},
		{"T31", "DNS changes and fails while there is no leader", 3, false, changeDNSWithoutLeader},
		{"T34", "a node crashes while it learns sessions", 3, false, killWhileLearning},
		{"T35", "clients exceed a cluster-wide rate limit; a node is cut off", 5, true, exceedRateLimit},
		{"T36", "20 nodes join, are partitioned in half, and two stop", 20, true, partitionLargeCluster},
		{"T40", "a single node is killed during writes; it grows to three", 1, false, killAndGrow},
	} {
		runScenario(t, slots, s.id, s.description, func(t *testing.T) (measured string) {
			var net *network.Network
			if s.needsNetwork {
				net = network.New(t, "10.77.0.0/24")
			}
			d := &scenarioEnv{Cluster: harness.NewClusterIn(t, net, s.nodes), net: &scenarioNetwork{Network: net}}
			d.summary = &summaryCheck{t: t, await: d.Await} // only a clock; each fault gets its own check
			d.BeforeRepair = d.summary.awaitDetection
			d.summary.watchUntilCleanup(func() (pids []int) {
				files, _ := filepath.Glob(filepath.Join(d.Dir, "*", "weir.pid")) // the pattern is valid
				for _, file := range files {
					pids = append(pids, harness.ReadPIDFile(file))
				}
				return pids
			})
			d.WriteConf(idleUpstreams)
			s.run(d)
			d.checkClears()
			return strings.Join(d.notes, "; ")
		})
	}
}

// idleUpstreams are upstreams that receive no requests.
const idleUpstreams = "upstream app { zone app 64k; server 127.0.0.1:1; } upstream many { zone many 1m; server 127.0.0.1:1; }"

// namedBy lists, for each fault, the nodes whose summaries must name it.
type namedBy map[string][]*harness.Node

// summaryOf returns a check of some nodes, which need not be running yet.
func (d *scenarioEnv) summaryOf(nodes []*harness.Node) *summaryCheck {
	s := newSummaryCheck((&harness.Cluster{T: d.T, Nodes: nodes}))
	s.clock = d.summary.clock
	s.nodeIDs = map[string]string{}
	return s
}

// inject calls fault, and checks that the summaries name it within maxDetectionTime of the start of that call.
func (d *scenarioEnv) inject(fault func(), want namedBy) {
	d.T.Helper()
	s := d.summaryOf(slices.Concat(slices.Collect(maps.Values(want))...))
	defer s.watch()()
	for name, nodes := range want {
		for _, n := range nodes {
			s.expectOn(n.Name, name)
		}
	}
	fault()
	s.awaitDetection()
	s.mu.Lock()
	defer s.mu.Unlock()
	d.notes = append(d.notes, fmt.Sprintf("%s in %.1f s (%.1f s with CPU waits)",
		strings.Join(harness.SortedKeys(s.kinds), ", "), s.slowest.Seconds(), s.slowestReal.Seconds()))
}

// checkClears waits until no running node reports a problem.
func (d *scenarioEnv) checkClears() {
	d.T.Helper()
	d.summaryOf(d.Running()).checkClears()
}

// startHealthy starts all nodes and waits until they report no problem.
func (d *scenarioEnv) startHealthy() {
	d.T.Helper()
	d.Start()
	d.checkClears()
}

// repeat calls do in the background, with a pause between calls, until stop is called or the test ends.
func (d *scenarioEnv) repeat(pause time.Duration, do func(ctx context.Context)) (stop func()) {
	ctx, cancel := context.WithCancel(d.T.Context())
	var running sync.WaitGroup
	running.Go(func() {
		for ; ctx.Err() == nil; sleepCtx(ctx, pause) {
			do(ctx)
		}
	})
	d.T.Cleanup(running.Wait)
	return func() { cancel(); running.Wait() }
}

// checkStaysHealthy checks that the running nodes report no problem during do, and for maxDetectionTime afterwards.
func (d *scenarioEnv) checkStaysHealthy(do func()) {
	nodes := d.Running()
	queries := 0
	stop := d.repeat(summaryInterval, func(ctx context.Context) {
		for _, n := range nodes {
			if h, err := n.Client().Health(ctx); ctx.Err() == nil && !h.Healthy {
				d.T.Errorf("%s reports %+v, %v; want no problem", n.Name, h.Problems, err)
			}
			queries++
		}
	})
	do()
	d.sleep(maxDetectionTime)
	stop()
	d.notes = append(d.notes, fmt.Sprintf("healthy in %d queries", queries))
}

// must ends the test if a step has failed.
func (d *scenarioEnv) must(errs ...error) {
	d.T.Helper()
	if err := errors.Join(errs...); err != nil {
		d.T.Fatal(err)
	}
}

// killNamed kills a node, which all others must name.
func (d *scenarioEnv) killNamed(n *harness.Node) {
	d.T.Helper()
	d.inject(n.Kill, namedBy{n.Name: d.others(n)})
}

// rejoinEmpty restarts a node with an empty data directory.
func (d *scenarioEnv) rejoinEmpty(n *harness.Node) {
	n.Kill()
	d.must(os.RemoveAll(n.Path("data")))
	n.Start()
}

// addNode starts a further node with the configuration of the first.
func (d *scenarioEnv) addNode() *harness.Node {
	n := d.NewNode(len(d.Nodes) + 1)
	n.HTTP = strings.ReplaceAll(d.Nodes[0].HTTP, d.Nodes[0].Addr, n.Addr)
	d.Nodes = append(d.Nodes, n)
	n.WriteConf()
	n.Start()
	d.AwaitFormed()
	return n
}

// breakDisk applies a fault of strace's -e inject option to a node's fsync and fdatasync calls, until repair is called.
func (d *scenarioEnv) breakDisk(n *harness.Node, fault string) (repair func()) {
	output := n.Path("strace.output")
	p, err := process.Start(process.Options{
		Name: "strace", Program: program.Require(d.T, "strace"), LogFile: output,
		Args: []string{"-f", "-p", fmt.Sprint(n.PID()), "-e", "trace=fsync,fdatasync", "-e", "inject=fsync,fdatasync:" + fault},
	})
	d.must(err)
	repair = func() { p.Stop(syscall.SIGTERM, harness.Timeout) }
	d.T.Cleanup(repair)
	d.must(p.AwaitReady(d.T.Context(), harness.Timeout, func() error { return harness.ContainsAll(process.LastLines(output, 1000), "attached") }))
	return repair
}

// startBackend starts a backend on its own host, and returns its address.
func (d *scenarioEnv) startBackend(handler http.HandlerFunc) string {
	host := d.AddHost("backend")
	l, err := host.Listen("tcp", d.Address(host, 1))
	d.must(err)
	server := &http.Server{Handler: handler}
	go server.Serve(l) //nolint:errcheck // it fails only when the test closes it
	d.T.Cleanup(func() { server.Close() })
	return l.Addr().String()
}

func cutOffCheckingNodes(d *scenarioEnv) {
	var checkers sync.Map
	addr := d.startBackend(func(_ http.ResponseWriter, r *http.Request) {
		checkers.Store(netip.MustParseAddrPort(r.RemoteAddr).Addr(), true)
	})
	d.LocationConf = "health_check interval=1s; proxy_connect_timeout 1s; proxy_read_timeout 1s;"
	d.WriteConf("upstream app { zone app 64k; server " + addr + "; }")
	d.startHealthy()
	var cut []*harness.Node
	d.Await("only three nodes to check the backend", func() error {
		checkers.Clear()
		d.sleep(2 * time.Second)
		cut = slices.DeleteFunc(d.Running(), func(n *harness.Node) bool { _, ok := checkers.Load(n.Host.Addr); return !ok })
		if len(cut) != 3 {
			return fmt.Errorf("%d do", len(cut))
		}
		return nil
	})
	d.inject(func() { d.net.Partition(hosts(cut...), []*network.Host{d.Hosts["backend"]}) }, namedBy{addr: d.Nodes})
	d.net.Heal()
}

// replayGossip delivers each gossip packet a second time, after a random delay of up to 2 s.
func replayGossip(d *scenarioEnv) {
	d.startHealthy()
	for _, n := range d.Nodes {
		d.must(n.Host.Command(program.Require(d.T, "tc"), strings.Fields("qdisc add dev eth0 root tbf rate 1mbit burst 10k latency 1s")...).Run())
		var capture net.PacketConn
		d.must(n.Host.InNamespace(func() (err error) { capture, err = net.ListenPacket("ip4:udp", n.Host.Addr.String()); return err }))
		replay, err := n.Host.Dial(d.T.Context(), "udp", n.Listen)
		d.must(err)
		context.AfterFunc(d.T.Context(), func() { capture.Close(); replay.Close() })
		d.repeat(0, func(context.Context) {
			const udpHeader = 8
			packet := make([]byte, 2048)
			if size, from, err := capture.ReadFrom(packet); err == nil && from.String() != n.Host.Addr.String() {
				time.AfterFunc(rand.N(2*time.Second), func() { _, _ = replay.Write(packet[udpHeader:size]) }) // fails once the test has ended
			}
		})
	}
	d.checkStaysHealthy(func() { d.addAndRemoveServer(d.Nodes[0]) })
	d.killNamed(d.Nodes[2]) // its replayed packets must not hide that
	d.Nodes[2].Start()
}

// buildSkewedWeir builds a weir whose wall clock is off by the given duration. Linux has no per-process wall clock, so
// the build replaces time.Now.
func buildSkewedWeir(t *testing.T, skew time.Duration) string {
	dir := t.TempDir()
	compiler := program.Require(t, "go")
	root, err := exec.Command(compiler, "env", "GOROOT").Output()
	if err != nil {
		t.Fatal(err)
	}
	const now = "sec, nsec, mono := runtimeNow()"
	file := filepath.Join(strings.TrimSpace(string(root)), "src/time/time.go")
	source, err := os.ReadFile(file)
	if err != nil || !bytes.Contains(source, []byte(now)) {
		t.Fatalf("cannot find time.Now in %s: %v", file, err)
	}
	// The linker sets the skew, so that both builds share their compiled packages.
	patched := strings.Replace(string(source), now, now+"; offset, _ := ParseDuration(skew); sec += int64(offset / Second)", 1) + "var skew string"
	overlay := fmt.Sprintf(`{"Replace": {%q: %q}}`, file, dir+"/time.go")
	if err := errors.Join(os.WriteFile(dir+"/time.go", []byte(patched), 0o600), os.WriteFile(dir+"/overlay.json", []byte(overlay), 0o600)); err != nil {
		t.Fatal(err)
	}
	build := exec.Command(compiler, "build", "-trimpath", "-pgo=off", "-overlay", dir+"/overlay.json",
		"-ldflags", "-X time.skew="+skew.String(), "-o", dir+"/weir", harness.RepoRoot+"/cmd/weir")
	if out, err := build.CombinedOutput(); err != nil {
		t.Fatalf("go build: %v: %s", err, out)
	}
	return dir + "/weir"
}

// skewClock restarts a node with each of the binaries.
func skewClock(d *scenarioEnv, binaries ...string) {
	d.startHealthy()
	n := d.Nodes[2]
	normal := d.Binary
	for _, binary := range binaries {
		n.Quit()
		d.Binary = binary
		d.inject(n.Start, namedBy{monitor.KindClockSkew: d.Nodes})
		d.addAndRemoveServer(n)
		n.Quit()
		d.Binary = normal
		n.Start()
		d.checkClears()
	}
}

func fillDisks(d *scenarioEnv) {
	program.RequireRoot(d.T)
	for _, n := range d.Nodes {
		d.must(os.Mkdir(n.Path("data"), 0o700))
		program.SkipIfDenied(d.T, "to mount a disk", syscall.Mount("none", n.Path("data"), "tmpfs", 0, "size=80m,mode=700"))
		d.T.Cleanup(func() { d.must(syscall.Unmount(n.Path("data"), 0)) })
	}
	d.startHealthy()
	fill := func(n *harness.Node, megabytes int, kind string) {
		d.inject(func() { d.must(os.WriteFile(n.Path("data/filler"), make([]byte, megabytes<<20), 0o600)) }, namedBy{kind + "/" + n.Name: d.Nodes})
	}
	leader := d.Leader()
	fill(leader, 30, monitor.KindLowDiskSpace)
	for _, n := range append([]*harness.Node{leader}, d.others(leader)...) {
		fill(n, 70, monitor.KindRaftStopped)
	}
	for _, n := range d.Nodes {
		d.must(os.Remove(n.Path("data/filler")))
	}
}

// hangLeaderDisk starts the clock at the first failed write, because a write is only slow until its timeout.
func hangLeaderDisk(d *scenarioEnv) {
	d.startHealthy()
	leader := d.Leader()
	repair := d.breakDisk(leader, "delay_enter=60s")
	hungAt := time.Now()
	stop := d.repeat(summaryInterval, func(ctx context.Context) {
		_ = serverOp{"10.1.0.1:80", "add", 1}.send(ctx, leader, admin.NewRequestID()) // only starts a disk write
	})
	d.Await("a failed write", func() error { return harness.CheckLogged("disk operation timed out", leader) })
	d.inject(func() {}, namedBy{"raft_stopped/" + leader.Name: d.Nodes})
	d.note("%.1f s after the disk hung", time.Since(hungAt))
	stop()
	repair()
}

func failDiskInElection(d *scenarioEnv) {
	d.startHealthy()
	leader := d.Leader()
	rest := d.others(leader)
	repair := d.breakDisk(rest[0], "error=EIO")
	d.inject(leader.Kill, namedBy{leader.Name: rest, "raft_stopped/" + rest[0].Name: rest, monitor.KindNoQuorum: rest})
	repair()
	leader.Start()
}

// corruptFiles expects the cause only on the node itself, which joins gossip once it has replaced the log. A node that
// only lacks its log or its last known good state recovers without stopping Raft.
func corruptFiles(d *scenarioEnv) {
	d.startHealthy()
	n := d.Nodes[2]
	garbage := func(b []byte) []byte { return bytes.Repeat([]byte("garbage "), len(b)/8) }
	for _, c := range []struct {
		file      string
		damage    func([]byte) []byte // nil deletes the file
		stopsRaft bool
	}{
		{"raft/raft.db", garbage, true},
		{"raft/raft.db", func(b []byte) []byte { return b[:3*4096] }, true},
		{"raft/raft.db", func(b []byte) []byte { clear(b[:8192]); return b }, true},
		{"raft/raft.db", func(b []byte) []byte { return bytes.ReplaceAll(b, []byte(`"name"`), []byte(`"nbme"`)) }, true},
		{"raft/raft.db", nil, false},
		{"state/lkg.bin", garbage, false},
	} {
		d.addAndRemoveServer(n)
		file := n.Path("data/" + c.file)
		d.Await(c.file, func() error { _, err := os.Stat(file); return err })
		d.killNamed(n)
		text, err := os.ReadFile(file)
		d.must(err, os.Remove(file))
		if c.damage != nil {
			d.must(os.WriteFile(file, c.damage(text), 0o600))
		}
		if c.stopsRaft {
			d.inject(func() {
				n.Launch()
				d.AwaitProblem("raft_stopped/n3", "corrupt", n) // lasts one second
			}, namedBy{"raft_stopped/n3": {n}})
		} else {
			n.Launch()
		}
		n.AwaitServing()
		d.checkClears()
	}
	corruptSnapshot(d, n)
}

func corruptSnapshot(d *scenarioEnv, n *harness.Node) {
	for range 150 { // enough log entries for a snapshot when the node stops
		d.addAndRemoveServer(n)
	}
	n.Quit()
	files, err := filepath.Glob(n.Path("data/raft/snapshots/*/state.bin"))
	if err != nil || len(files) == 0 {
		d.T.Fatalf("%s has no snapshot: %v", n.Name, err)
	}
	for _, file := range files {
		d.must(os.WriteFile(file, []byte("garbage"), 0o600))
	}
	d.inject(n.Launch, namedBy{"raft_stopped/" + n.Name: {n}})
	n.AwaitServing()
}

func restoreOldData(d *scenarioEnv) {
	d.startHealthy()
	n := d.Nodes[2]
	n.Quit()
	d.must(os.CopyFS(n.Path("backup"), os.DirFS(n.Path("data"))))
	n.Start()
	d.AwaitFormed()
	d.addAndRemoveServer(n)
	n.Quit()
	d.must(os.RemoveAll(n.Path("data")), os.Rename(n.Path("backup"), n.Path("data")))
	d.inject(n.Launch, namedBy{"raft_stopped/n3": d.Nodes})
	n.Kill()
	d.Nodes[0].CLI("cluster", "remove", "n3")
	d.rejoinEmpty(n)
}

func moveAndWipeNode(d *scenarioEnv) {
	d.startHealthy()
	n := d.Nodes[2]
	d.killNamed(n)
	n.Listen = d.Address(nil, 2)
	n.WriteConf()
	n.Start()
	d.checkClears()
	d.inject(func() {
		n.Kill()
		d.must(os.RemoveAll(n.Path("data")))
		n.Launch()
	}, namedBy{"n3": d.others(n), "ports_closed/n3": {n}})
	d.Nodes[0].CLI("cluster", "remove", "n3")
	n.AwaitServing()
}

func restartRemovedNode(d *scenarioEnv) {
	d.startHealthy()
	n := d.Nodes[2]
	n.Quit()
	d.Nodes[0].CLI("cluster", "remove", "n3")
	d.checkClears()
	d.checkStaysHealthy(func() { d.inject(n.Launch, namedBy{"raft_stopped/n3": {n}, "ports_closed/n3": {n}}) })
	d.rejoinEmpty(n)
}

// failUpgrades expects no problem once the old process has taken over again.
func failUpgrades(d *scenarioEnv) {
	d.startHealthy()
	n := d.Nodes[2]
	upgrade := func(args ...string) error {
		return n.Host.Command(d.Binary, append([]string{"upgrade", "-p", n.Path(""), "-c", "weir.conf"}, args...)...).Run()
	}
	d.checkStaysHealthy(func() {
		if upgrade("--within", "1ms") == nil {
			d.T.Error("an upgrade within 1 ms succeeded")
		}
	})
	result := make(chan error, 1)
	go func() { result <- upgrade("--watch", "50s") }()
	d.Await("the new process", func() error {
		if pid := n.CurrentPID(); pid != 0 && pid != n.PID() {
			return syscall.Kill(pid, syscall.SIGKILL)
		}
		return errors.New("the old process serves")
	})
	killedAt := time.Now()
	if <-result == nil {
		d.T.Error("the upgrade succeeded although the new process was killed")
	}
	d.checkClears()
	d.note("healthy %.1f s after the new process was killed", time.Since(killedAt))
}

// startOperators starts operators that change the same servers through all nodes.
func (d *scenarioEnv) startOperators(count int) (stop func()) {
	history := &opHistory{cluster: d.Cluster}
	return d.repeat(0, func(ctx context.Context) {
		var operators sync.WaitGroup
		for who := range count {
			operators.Go(func() { history.runOperator(ctx, who, scenarioServers) })
		}
		operators.Wait()
	})
}

func runManyOperators(d *scenarioEnv) {
	d.startHealthy()
	defer d.startOperators(200)()
	d.checkStaysHealthy(func() {})
	leader := d.Leader()
	d.killNamed(leader)
	leader.Start()
}

func replaceMachines(d *scenarioEnv) {
	d.startHealthy()
	for _, old := range d.Running() {
		next := d.addNode()
		old.Quit()
		next.AwaitOutput("node "+old.Name+" was replaced", "status")
		d.checkClears()
	}
}

func startIncompleteCluster(d *scenarioEnv) {
	d.inject(func() { d.Nodes[1].Launch(); d.Nodes[0].Launch() }, namedBy{monitor.KindClusterNotFormed: d.Nodes[:2]})
	d.Nodes[2].Launch()
	d.ForEachNode((*harness.Node).AwaitServing)
}

func rotateKeysAndIntrude(d *scenarioEnv) {
	d.startHealthy()
	d.killNamed(d.Nodes[2])
	for range 2 {
		d.Await("a key rotation", func() error {
			_, err := d.Nodes[0].Client().RotateKeys(d.T.Context(), members.RotateKeysRequest{Rings: []string{"gossip"}})
			return err
		})
	}
	d.Nodes[2].Start()
	d.checkClears()
	d.checkStaysHealthy(func() {
		foreign := d.StartIntruder("cluster", func(n *harness.Node) { n.ClusterName = "library" })
		d.inject(func() {}, namedBy{"ports_closed/" + foreign.Name: {foreign}})
	})
}

func changeSecret(d *scenarioEnv) {
	d.startHealthy()
	n := d.Nodes[2]
	n.Quit()
	n.Secret = n.Path("other")
	d.Keygen(n.Secret)
	n.WriteConf()
	d.inject(n.Launch, namedBy{"out_of_sync/n3": d.others(n), "ports_closed/n3": {n}})
	n.Quit()
	n.Secret = d.Secret
	n.WriteConf()
	n.Start()
}

// joinWithGossipKey starts a node that can gossip, but cannot use Raft or RPCs.
func joinWithGossipKey(d *scenarioEnv) {
	d.checkClears()
	var stop func()
	d.inject(func() { stop = d.JoinGossipOnly("intruder") }, namedBy{"intruder": d.Nodes})
	stop()
}

// startWithDNS starts the nodes with a server that they resolve. The returned function sets the DNS response.
func (d *scenarioEnv) startWithDNS() (respond func(dnstest.Response)) {
	ns := dnstest.Start(d.T)
	respond = func(r dnstest.Response) { ns.On("app.example", "A", r) }
	respond(harness.ARecords("app.example", "127.0.0.1"))
	for _, n := range d.Nodes {
		n.HTTP = strings.Replace(harness.DiscoveryConf(ns, "server app.example:1 resolve;"), "LISTEN", n.Addr, 1)
		n.WriteConf()
	}
	d.startHealthy()
	return respond
}

func varyDNSAnswers(d *scenarioEnv) {
	respond := d.startWithDNS()
	stop := d.repeat(100*time.Millisecond, func(context.Context) {
		respond(harness.ARecords("app.example", "127.0.0.1", fmt.Sprint("127.0.0.", 2+rand.N(3))))
	})
	d.checkStaysHealthy(func() {})
	stop()
	d.inject(func() { respond(dnstest.Response{Rcode: dnstest.ServerFailure}) }, namedBy{"discovery/app": d.Nodes})
	respond(harness.ARecords("app.example", "127.0.0.1", "127.0.0.2"))
}

func changeDNSWithoutLeader(d *scenarioEnv) {
	respond := d.startWithDNS()
	n := d.Nodes[2]
	d.inject(func() { d.Nodes[0].Kill(); d.Nodes[1].Kill() }, namedBy{"n1": {n}, "n2": {n}, monitor.KindNoQuorum: {n}})
	respond(harness.ARecords("app.example", "127.0.0.2"))
	d.Await("the new address", func() error { _, err := n.PeerState("127.0.0.2:1"); return err })
	d.inject(func() { respond(dnstest.Response{Rcode: dnstest.ServerFailure}) }, namedBy{"discovery/app": {n}})
	respond(harness.ARecords("app.example", "127.0.0.2"))
	d.Nodes[0].Start()
	d.Nodes[1].Start()
}

// sendRequests sends requests with a random argument to all nodes, including those that are down.
func (d *scenarioEnv) sendRequests(pause time.Duration, path string) (stop func()) {
	return d.repeat(pause, func(context.Context) {
		for _, n := range d.Nodes {
			_, _ = n.Fetch("shop", fmt.Sprint(path, "?id=", rand.Uint64())) // only the summary is checked
		}
	})
}

func killWhileLearning(d *scenarioEnv) {
	addr := d.startBackend(func(http.ResponseWriter, *http.Request) {})
	d.WriteConf("upstream app { zone app 64k; server " + addr + "; sticky learn create=$arg_id lookup=$cookie_id zone=sessions:8m sync; }")
	d.startHealthy()
	defer d.sendRequests(time.Millisecond, "/")()
	d.checkStaysHealthy(func() {})
	d.killNamed(d.Nodes[0])
	d.Nodes[0].Start()
}

// exceedRateLimit expects a problem only if the rejections are 5xx responses, as they are by default.
func exceedRateLimit(d *scenarioEnv) {
	for _, n := range d.Nodes {
		n.HTTP = "limit_req_zone $request_method zone=all:32k rate=10r/s sync; server { listen " + n.Addr + "; server_name shop; limit_req_log_level info; " +
			"location / { limit_req zone=all; stub_status; } location /429 { limit_req zone=all; " +
			"limit_req_status 429; stub_status; } location /free { return 200; } }"
		n.WriteConf()
	}
	d.startHealthy()
	var stop func()
	d.checkStaysHealthy(func() { stop = d.sendRequests(10*time.Millisecond, "/429") })
	stop()
	d.inject(func() { stop = d.sendRequests(10*time.Millisecond, "/") }, namedBy{monitor.KindHighErrorRate: d.Nodes})
	d.inject(func() { d.isolate(d.Nodes[4]) }, namedBy{"n5": d.Nodes[:4], "n1": d.Nodes[4:], monitor.KindHighErrorRate: d.Nodes})
	d.net.Heal()
	stop()
	d.sendRequests(summaryInterval, "/free") // without requests, the problem stays for a minute
}

func partitionLargeCluster(d *scenarioEnv) {
	d.ForEachNode((*harness.Node).Start)
	d.AwaitFormed()
	d.checkClears()
	left := d.Nodes[:len(d.Nodes)/2]
	right := d.Nodes[len(d.Nodes)/2:]
	want := namedBy{}
	for i := range left {
		want[left[i].Name] = right
		want[right[i].Name] = left
	}
	d.inject(func() { d.isolate(left...) }, want)
	d.net.Heal()
	d.checkClears()
	d.inject(func() { d.Nodes[0].Kill(); d.Nodes[1].Quit() }, namedBy{"n1": d.Nodes[2:], "n2": d.Nodes[2:]})
	d.Nodes[0].Start()
	d.Nodes[1].Start()
}

// killAndGrow has no fault to name, because no node is reachable while the only one is down.
func killAndGrow(d *scenarioEnv) {
	d.startHealthy()
	n := d.Nodes[0]
	stop := d.startOperators(scenarioOperators)
	d.addAndRemoveServer(n)
	n.Kill()
	startedAt := time.Now()
	n.Start()
	d.checkClears()
	d.note("healthy %.1f s after the restart", time.Since(startedAt))
	stop()
	d.addNode()
	d.addNode()
	d.checkClears()
	d.checkStaysHealthy(func() {})
}
