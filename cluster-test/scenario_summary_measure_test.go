package clustertest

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

	"github.com/weir-lb/weir/cluster-test/network"
	"github.com/weir-lb/weir/discovery/dnstest"
	"github.com/weir-lb/weir/internal/testing/process"
	"github.com/weir-lb/weir/internal/testing/program"
	"github.com/weir-lb/weir/node/admin"
	"github.com/weir-lb/weir/node/control"
)

// TestMeasureSummaryInCoveredScenarios injects the faults of coveredScenarios into real processes, and checks that the
// health summaries name them within maxDetectionTime and clear afterwards. The virtual IP tests do that for T33.
func TestMeasureSummaryInCoveredScenarios(t *testing.T) {
	program.SkipUnlessMeasuring(t)
	buildWeir(t)
	ahead, behind := buildSkewedWeir(t, time.Hour), buildSkewedWeir(t, -time.Hour) // before any fault, because they need all CPUs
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
		{"T28", "a node has a certificate from another secret, or only the gossip key", 3, false, func(d *scenarioEnv) { changeSecret(d); joinWithGossipKey(d) }},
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
			d := &scenarioEnv{cluster: newClusterIn(t, net, s.nodes), net: &scenarioNetwork{Network: net}}
			d.summary = &summaryCheck{t: t, await: d.await} // only a clock; each fault gets its own check
			d.beforeRepair = d.summary.awaitDetection
			d.summary.watchUntilCleanup(func() (pids []int) {
				files, _ := filepath.Glob(filepath.Join(d.dir, "*", "weir.pid")) // the pattern is valid
				for _, file := range files {
					pids = append(pids, readPIDFile(file))
				}
				return pids
			})
			d.writeConf(idleUpstreams)
			s.run(d)
			d.checkClears()
			return strings.Join(d.notes, "; ")
		})
	}
}

// idleUpstreams are upstreams that receive no requests.
const idleUpstreams = "upstream app { zone app 64k; server 127.0.0.1:1; } upstream many { zone many 1m; server 127.0.0.1:1; }"

// namedBy lists, for each fault, the nodes whose summaries must name it.
type namedBy map[string][]*clusterNode

// summaryOf returns a check of some nodes, which need not be running yet.
func (d *scenarioEnv) summaryOf(nodes []*clusterNode) *summaryCheck {
	s := (&cluster{t: d.t, nodes: nodes}).newSummaryCheck()
	s.clock, s.nodeIDs = d.summary.clock, map[string]string{}
	return s
}

// inject calls fault, and checks that the summaries name it within maxDetectionTime of the start of that call.
func (d *scenarioEnv) inject(fault func(), want namedBy) {
	d.t.Helper()
	s := d.summaryOf(slices.Concat(slices.Collect(maps.Values(want))...))
	defer s.watch()()
	for name, nodes := range want {
		for _, n := range nodes {
			s.expectOn(n.name, name)
		}
	}
	fault()
	s.awaitDetection()
	s.mu.Lock()
	defer s.mu.Unlock()
	d.notes = append(d.notes, fmt.Sprintf("%s in %.1f s (%.1f s with CPU waits)", strings.Join(sortedKeys(s.kinds), ", "), s.slowest.Seconds(), s.slowestReal.Seconds()))
}

// checkClears waits until no running node reports a problem.
func (d *scenarioEnv) checkClears() {
	d.t.Helper()
	d.summaryOf(d.running()).checkClears()
}

// startHealthy starts all nodes and waits until they report no problem.
func (d *scenarioEnv) startHealthy() {
	d.t.Helper()
	d.start()
	d.checkClears()
}

// repeat calls do in the background, with a pause between calls, until stop is called or the test ends.
func (d *scenarioEnv) repeat(pause time.Duration, do func(ctx context.Context)) (stop func()) {
	ctx, cancel := context.WithCancel(d.t.Context())
	var running sync.WaitGroup
	running.Go(func() {
		for ; ctx.Err() == nil; sleepCtx(ctx, pause) {
			do(ctx)
		}
	})
	d.t.Cleanup(running.Wait)
	return func() { cancel(); running.Wait() }
}

// checkStaysHealthy checks that the running nodes report no problem during do, and for maxDetectionTime afterwards.
func (d *scenarioEnv) checkStaysHealthy(do func()) {
	nodes, queries := d.running(), 0
	stop := d.repeat(summaryInterval, func(ctx context.Context) {
		for _, n := range nodes {
			if h, err := n.client().Health(ctx); ctx.Err() == nil && !h.Healthy {
				d.t.Errorf("%s reports %+v, %v; want no problem", n.name, h.Problems, err)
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
	d.t.Helper()
	if err := errors.Join(errs...); err != nil {
		d.t.Fatal(err)
	}
}

// killNamed kills a node, which all others must name.
func (d *scenarioEnv) killNamed(n *clusterNode) {
	d.t.Helper()
	d.inject(n.kill, namedBy{n.name: d.others(n)})
}

// rejoinEmpty restarts a node with an empty data directory.
func (d *scenarioEnv) rejoinEmpty(n *clusterNode) {
	n.kill()
	d.must(os.RemoveAll(n.path("data")))
	n.start()
}

// addNode starts a further node with the configuration of the first.
func (d *scenarioEnv) addNode() *clusterNode {
	n := d.newNode(len(d.nodes) + 1)
	n.http = strings.ReplaceAll(d.nodes[0].http, d.nodes[0].addr, n.addr)
	d.nodes = append(d.nodes, n)
	n.writeConf()
	n.start()
	d.awaitFormed()
	return n
}

// breakDisk applies a fault of strace's -e inject option to a node's fsync and fdatasync calls, until repair is called.
func (d *scenarioEnv) breakDisk(n *clusterNode, fault string) (repair func()) {
	output := n.path("strace.output")
	p, err := process.Start(process.Options{
		Name: "strace", Program: program.FindOrSkip(d.t, "strace"), LogFile: output,
		Args: []string{"-f", "-p", fmt.Sprint(n.PID()), "-e", "trace=fsync,fdatasync", "-e", "inject=fsync,fdatasync:" + fault},
	})
	d.must(err)
	repair = func() { p.Stop(syscall.SIGTERM, testTimeout) }
	d.t.Cleanup(repair)
	d.must(p.AwaitReady(d.t.Context(), testTimeout, func() error { return containsAll(process.LastLines(output, 1000), "attached") }))
	return repair
}

// startBackend starts a backend on its own host, and returns its address.
func (d *scenarioEnv) startBackend(handler http.HandlerFunc) string {
	host := d.addHost("backend")
	l, err := host.Listen("tcp", d.address(host, 1))
	d.must(err)
	server := &http.Server{Handler: handler}
	go server.Serve(l) //nolint:errcheck // it fails only when the test closes it
	d.t.Cleanup(func() { server.Close() })
	return l.Addr().String()
}

func cutOffCheckingNodes(d *scenarioEnv) {
	var checkers sync.Map
	addr := d.startBackend(func(_ http.ResponseWriter, r *http.Request) {
		checkers.Store(netip.MustParseAddrPort(r.RemoteAddr).Addr(), true)
	})
	d.locationConf = "health_check interval=1s; proxy_connect_timeout 1s; proxy_read_timeout 1s;"
	d.writeConf("upstream app { zone app 64k; server " + addr + "; }")
	d.startHealthy()
	var cut []*clusterNode
	d.await("only three nodes to check the backend", func() error {
		checkers.Clear()
		d.sleep(2 * time.Second)
		cut = slices.DeleteFunc(d.running(), func(n *clusterNode) bool { _, ok := checkers.Load(n.host.Addr); return !ok })
		if len(cut) != 3 {
			return fmt.Errorf("%d do", len(cut))
		}
		return nil
	})
	d.inject(func() { d.net.Partition(hosts(cut...), []*network.Host{d.hosts["backend"]}) }, namedBy{addr: d.nodes})
	d.net.Heal()
}

// replayGossip delivers each gossip packet a second time, after a random delay of up to 2 s.
func replayGossip(d *scenarioEnv) {
	d.startHealthy()
	for _, n := range d.nodes {
		d.must(n.host.Command(program.Require(d.t, "tc"), strings.Fields("qdisc add dev eth0 root tbf rate 1mbit burst 10k latency 1s")...).Run())
		var capture net.PacketConn
		d.must(n.host.InNamespace(func() (err error) { capture, err = net.ListenPacket("ip4:udp", n.host.Addr.String()); return err }))
		replay, err := n.host.Dial(d.t.Context(), "udp", n.listen)
		d.must(err)
		context.AfterFunc(d.t.Context(), func() { capture.Close(); replay.Close() })
		d.repeat(0, func(context.Context) {
			const udpHeader = 8
			packet := make([]byte, 2048)
			if size, from, err := capture.ReadFrom(packet); err == nil && from.String() != n.host.Addr.String() {
				time.AfterFunc(rand.N(2*time.Second), func() { _, _ = replay.Write(packet[udpHeader:size]) }) // fails once the test has ended
			}
		})
	}
	d.checkStaysHealthy(func() { d.addAndRemoveServer(d.nodes[0]) })
	d.killNamed(d.nodes[2]) // its replayed packets must not hide that
	d.nodes[2].start()
}

// buildSkewedWeir builds a weir whose wall clock is off by the given duration. Linux has no per-process wall clock, so
// the build replaces time.Now.
func buildSkewedWeir(t *testing.T, skew time.Duration) string {
	dir, compiler := t.TempDir(), program.Require(t, "go")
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
	build := exec.Command(compiler, "build", "-trimpath", "-pgo=off", "-overlay", dir+"/overlay.json", "-ldflags", "-X time.skew="+skew.String(), "-o", dir+"/weir", repoRoot+"/cmd/weir")
	if out, err := build.CombinedOutput(); err != nil {
		t.Fatalf("go build: %v: %s", err, out)
	}
	return dir + "/weir"
}

// skewClock restarts a node with each of the binaries.
func skewClock(d *scenarioEnv, binaries ...string) {
	d.startHealthy()
	n, normal := d.nodes[2], d.binary
	for _, binary := range binaries {
		n.quit()
		d.binary = binary
		d.inject(n.start, namedBy{admin.KindClockSkew: d.nodes})
		d.addAndRemoveServer(n)
		n.quit()
		d.binary = normal
		n.start()
		d.checkClears()
	}
}

func fillDisks(d *scenarioEnv) {
	program.RequireRoot(d.t)
	for _, n := range d.nodes {
		d.must(os.Mkdir(n.path("data"), 0o700))
		program.SkipIfDenied(d.t, "to mount a disk", syscall.Mount("none", n.path("data"), "tmpfs", 0, "size=80m,mode=700"))
		d.t.Cleanup(func() { d.must(syscall.Unmount(n.path("data"), 0)) })
	}
	d.startHealthy()
	fill := func(n *clusterNode, megabytes int, kind string) {
		d.inject(func() { d.must(os.WriteFile(n.path("data/filler"), make([]byte, megabytes<<20), 0o600)) }, namedBy{kind + "/" + n.name: d.nodes})
	}
	leader := d.leader()
	fill(leader, 30, admin.KindLowDiskSpace)
	for _, n := range append([]*clusterNode{leader}, d.others(leader)...) {
		fill(n, 70, admin.KindRaftStopped)
	}
	for _, n := range d.nodes {
		d.must(os.Remove(n.path("data/filler")))
	}
}

// hangLeaderDisk starts the clock at the first failed write, because a write is only slow until its timeout.
func hangLeaderDisk(d *scenarioEnv) {
	d.startHealthy()
	leader := d.leader()
	repair, hungAt := d.breakDisk(leader, "delay_enter=60s"), time.Now()
	stop := d.repeat(summaryInterval, func(ctx context.Context) {
		_ = serverOp{"10.1.0.1:80", "add", 1}.send(ctx, leader, admin.NewRequestID()) // only starts a disk write
	})
	d.await("a failed write", func() error { return checkLogged("disk operation timed out", leader) })
	d.inject(func() {}, namedBy{"raft_stopped/" + leader.name: d.nodes})
	d.note("%.1f s after the disk hung", time.Since(hungAt))
	stop()
	repair()
}

func failDiskInElection(d *scenarioEnv) {
	d.startHealthy()
	leader := d.leader()
	rest := d.others(leader)
	repair := d.breakDisk(rest[0], "error=EIO")
	d.inject(leader.kill, namedBy{leader.name: rest, "raft_stopped/" + rest[0].name: rest, admin.KindNoQuorum: rest})
	repair()
	leader.start()
}

// corruptFiles expects the cause only on the node itself, which joins gossip once it has replaced the log. A node that
// only lacks its log or its last known good state recovers without stopping Raft.
func corruptFiles(d *scenarioEnv) {
	d.startHealthy()
	n := d.nodes[2]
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
		file := n.path("data/" + c.file)
		d.await(c.file, func() error { _, err := os.Stat(file); return err })
		d.killNamed(n)
		text, err := os.ReadFile(file)
		d.must(err, os.Remove(file))
		if c.damage != nil {
			d.must(os.WriteFile(file, c.damage(text), 0o600))
		}
		if c.stopsRaft {
			d.inject(func() {
				n.launch()
				d.awaitProblem("raft_stopped/n3", "corrupt", n) // lasts one second
			}, namedBy{"raft_stopped/n3": {n}})
		} else {
			n.launch()
		}
		n.awaitServing()
		d.checkClears()
	}
	corruptSnapshot(d, n)
}

func corruptSnapshot(d *scenarioEnv, n *clusterNode) {
	for range 150 { // enough log entries for a snapshot when the node stops
		d.addAndRemoveServer(n)
	}
	n.quit()
	files, err := filepath.Glob(n.path("data/raft/snapshots/*/state.bin"))
	if err != nil || len(files) == 0 {
		d.t.Fatalf("%s has no snapshot: %v", n.name, err)
	}
	for _, file := range files {
		d.must(os.WriteFile(file, []byte("garbage"), 0o600))
	}
	d.inject(n.launch, namedBy{"raft_stopped/" + n.name: {n}})
	n.awaitServing()
}

func restoreOldData(d *scenarioEnv) {
	d.startHealthy()
	n := d.nodes[2]
	n.quit()
	d.must(os.CopyFS(n.path("backup"), os.DirFS(n.path("data"))))
	n.start()
	d.awaitFormed()
	d.addAndRemoveServer(n)
	n.quit()
	d.must(os.RemoveAll(n.path("data")), os.Rename(n.path("backup"), n.path("data")))
	d.inject(n.launch, namedBy{"raft_stopped/n3": d.nodes})
	n.kill()
	d.nodes[0].cli("cluster", "remove", "n3")
	d.rejoinEmpty(n)
}

func moveAndWipeNode(d *scenarioEnv) {
	d.startHealthy()
	n := d.nodes[2]
	d.killNamed(n)
	n.listen = d.address(nil, 2)
	n.writeConf()
	n.start()
	d.checkClears()
	d.inject(func() {
		n.kill()
		d.must(os.RemoveAll(n.path("data")))
		n.launch()
	}, namedBy{"n3": d.others(n), "ports_closed/n3": {n}})
	d.nodes[0].cli("cluster", "remove", "n3")
	n.awaitServing()
}

func restartRemovedNode(d *scenarioEnv) {
	d.startHealthy()
	n := d.nodes[2]
	n.quit()
	d.nodes[0].cli("cluster", "remove", "n3")
	d.checkClears()
	d.checkStaysHealthy(func() { d.inject(n.launch, namedBy{"raft_stopped/n3": {n}, "ports_closed/n3": {n}}) })
	d.rejoinEmpty(n)
}

// failUpgrades expects no problem once the old process has taken over again.
func failUpgrades(d *scenarioEnv) {
	d.startHealthy()
	n := d.nodes[2]
	upgrade := func(args ...string) error {
		return n.host.Command(d.binary, append([]string{"upgrade", "-p", n.path(""), "-c", "weir.conf"}, args...)...).Run()
	}
	d.checkStaysHealthy(func() {
		if upgrade("--within", "1ms") == nil {
			d.t.Error("an upgrade within 1 ms succeeded")
		}
	})
	result := make(chan error, 1)
	go func() { result <- upgrade("--watch", "50s") }()
	d.await("the new process", func() error {
		if pid := n.currentPID(); pid != 0 && pid != n.PID() {
			return syscall.Kill(pid, syscall.SIGKILL)
		}
		return errors.New("the old process serves")
	})
	killedAt := time.Now()
	if <-result == nil {
		d.t.Error("the upgrade succeeded although the new process was killed")
	}
	d.checkClears()
	d.note("healthy %.1f s after the new process was killed", time.Since(killedAt))
}

// startOperators starts operators that change the same servers through all nodes.
func (d *scenarioEnv) startOperators(count int) (stop func()) {
	history := &opHistory{cluster: d.cluster}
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
	leader := d.leader()
	d.killNamed(leader)
	leader.start()
}

func replaceMachines(d *scenarioEnv) {
	d.startHealthy()
	for _, old := range d.running() {
		next := d.addNode()
		d.inject(old.quit, namedBy{"node_unreachable/" + old.name: d.others(old)})
		next.cli("cluster", "remove", old.name)
		d.checkClears()
	}
}

func startIncompleteCluster(d *scenarioEnv) {
	d.inject(func() { d.nodes[1].launch(); d.nodes[0].launch() }, namedBy{admin.KindClusterNotFormed: d.nodes[:2]})
	d.nodes[2].launch()
	d.forEachNode((*clusterNode).awaitServing)
}

func rotateKeysAndIntrude(d *scenarioEnv) {
	d.startHealthy()
	d.killNamed(d.nodes[2])
	for range 2 {
		d.await("a key rotation", func() error {
			_, err := d.nodes[0].client().RotateKeys(d.t.Context(), control.RotateKeysRequest{Rings: []string{"gossip"}})
			return err
		})
	}
	d.nodes[2].start()
	d.checkClears()
	d.checkStaysHealthy(func() {
		foreign := d.startIntruder("cluster", func(n *clusterNode) { n.clusterName = "library" })
		d.inject(func() {}, namedBy{"ports_closed/" + foreign.name: {foreign}})
	})
}

func changeSecret(d *scenarioEnv) {
	d.startHealthy()
	n := d.nodes[2]
	n.quit()
	n.secret = n.path("other")
	d.keygen(n.secret)
	n.writeConf()
	d.inject(n.launch, namedBy{"out_of_sync/n3": d.others(n), "ports_closed/n3": {n}})
	n.quit()
	n.secret = d.secret
	n.writeConf()
	n.start()
}

// joinWithGossipKey starts a node that can gossip, but cannot use Raft or RPCs.
func joinWithGossipKey(d *scenarioEnv) {
	d.checkClears()
	var stop func()
	d.inject(func() { stop = d.joinGossipOnly("intruder") }, namedBy{"intruder": d.nodes})
	stop()
}

// startWithDNS starts the nodes with a server that they resolve. The returned function sets the DNS response.
func (d *scenarioEnv) startWithDNS() (respond func(dnstest.Response)) {
	ns := dnstest.Start(d.t)
	respond = func(r dnstest.Response) { ns.On("app.example", "A", r) }
	respond(aRecords("app.example", "127.0.0.1"))
	for _, n := range d.nodes {
		n.http = strings.Replace(discoveryConf(ns, "server app.example:1 resolve;"), "LISTEN", n.addr, 1)
		n.writeConf()
	}
	d.startHealthy()
	return respond
}

func varyDNSAnswers(d *scenarioEnv) {
	respond := d.startWithDNS()
	stop := d.repeat(100*time.Millisecond, func(context.Context) {
		respond(aRecords("app.example", "127.0.0.1", fmt.Sprint("127.0.0.", 2+rand.N(3))))
	})
	d.checkStaysHealthy(func() {})
	stop()
	d.inject(func() { respond(dnstest.Response{Rcode: dnstest.ServerFailure}) }, namedBy{"discovery/app": d.nodes})
	respond(aRecords("app.example", "127.0.0.1", "127.0.0.2"))
}

func changeDNSWithoutLeader(d *scenarioEnv) {
	respond, n := d.startWithDNS(), d.nodes[2]
	d.inject(func() { d.nodes[0].kill(); d.nodes[1].kill() }, namedBy{"n1": {n}, "n2": {n}, admin.KindNoQuorum: {n}})
	respond(aRecords("app.example", "127.0.0.2"))
	d.await("the new address", func() error { _, err := n.peerState("127.0.0.2:1"); return err })
	d.inject(func() { respond(dnstest.Response{Rcode: dnstest.ServerFailure}) }, namedBy{"discovery/app": {n}})
	respond(aRecords("app.example", "127.0.0.2"))
	d.nodes[0].start()
	d.nodes[1].start()
}

// sendRequests sends requests with a random argument to all nodes, including those that are down.
func (d *scenarioEnv) sendRequests(pause time.Duration, path string) (stop func()) {
	return d.repeat(pause, func(context.Context) {
		for _, n := range d.nodes {
			_, _ = n.fetch("shop", fmt.Sprint(path, "?id=", rand.Uint64())) // only the summary is checked
		}
	})
}

func killWhileLearning(d *scenarioEnv) {
	addr := d.startBackend(func(http.ResponseWriter, *http.Request) {})
	d.writeConf("upstream app { zone app 64k; server " + addr + "; sticky learn create=$arg_id lookup=$cookie_id zone=sessions:8m sync; }")
	d.startHealthy()
	defer d.sendRequests(time.Millisecond, "/")()
	d.checkStaysHealthy(func() {})
	d.killNamed(d.nodes[0])
	d.nodes[0].start()
}

// exceedRateLimit expects a problem only if the rejections are 5xx responses, as they are by default.
func exceedRateLimit(d *scenarioEnv) {
	for _, n := range d.nodes {
		n.http = "limit_req_zone $request_method zone=all:32k rate=10r/s sync; server { listen " + n.addr + "; server_name shop; limit_req_log_level info; " +
			"location / { limit_req zone=all; stub_status; } location /429 { limit_req zone=all; limit_req_status 429; stub_status; } location /free { return 200; } }"
		n.writeConf()
	}
	d.startHealthy()
	var stop func()
	d.checkStaysHealthy(func() { stop = d.sendRequests(10*time.Millisecond, "/429") })
	stop()
	d.inject(func() { stop = d.sendRequests(10*time.Millisecond, "/") }, namedBy{admin.KindHighErrorRate: d.nodes})
	d.inject(func() { d.isolate(d.nodes[4]) }, namedBy{"n5": d.nodes[:4], "n1": d.nodes[4:], admin.KindHighErrorRate: d.nodes})
	d.net.Heal()
	stop()
	d.sendRequests(summaryInterval, "/free") // without requests, the problem stays for a minute
}

func partitionLargeCluster(d *scenarioEnv) {
	d.forEachNode((*clusterNode).start)
	d.awaitFormed()
	d.checkClears()
	left, right, want := d.nodes[:len(d.nodes)/2], d.nodes[len(d.nodes)/2:], namedBy{}
	for i := range left {
		want[left[i].name], want[right[i].name] = right, left
	}
	d.inject(func() { d.isolate(left...) }, want)
	d.net.Heal()
	d.checkClears()
	d.inject(func() { d.nodes[0].kill(); d.nodes[1].quit() }, namedBy{"n1": d.nodes[2:], "n2": d.nodes[2:]})
	d.nodes[0].start()
	d.nodes[1].start()
}

// killAndGrow has no fault to name, because no node is reachable while the only one is down.
func killAndGrow(d *scenarioEnv) {
	d.startHealthy()
	n, stop := d.nodes[0], d.startOperators(scenarioOperators)
	d.addAndRemoveServer(n)
	n.kill()
	startedAt := time.Now()
	n.start()
	d.checkClears()
	d.note("healthy %.1f s after the restart", time.Since(startedAt))
	stop()
	d.addNode()
	d.addNode()
	d.checkClears()
	d.checkStaysHealthy(func() {})
}
