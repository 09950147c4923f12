package clustering

import (
	"context"
	"fmt"
	"net"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"syscall"
	"testing"

	"github.com/weir-lb/weir/cluster-test/harness"
	"github.com/weir-lb/weir/discovery/dnstest"
	"github.com/weir-lb/weir/internal/testing/measured"
	"github.com/weir-lb/weir/internal/testing/process"
	"github.com/weir-lb/weir/internal/testing/program"
	"github.com/weir-lb/weir/internal/testing/testtier"
)

// A server that is resolved at run time follows changes in DNS.
func TestServersFollowDNS(t *testing.T) {
	testtier.Slow(t)
	t.Parallel()
	port, _ := harness.StartBackendsOnOnePort(t, "127.0.0.1", "127.0.0.2", "127.0.0.3")
	ns := dnstest.Start(t)
	ns.On("app.example", "A", dnstest.Response{Rcode: dnstest.ServerFailure})
	w := harness.StartWeir(t, harness.DiscoveryConf(ns, "server app.example:"+port+" resolve;"))
	// A name that does not resolve yet does not prevent startup.
	if got := w.Get("/"); got != "502" {
		t.Errorf("without servers: %s", got)
	}
	w.AwaitLog("no live upstreams while connecting to upstream")
	w.AwaitLog(`app.example could not be resolved (2: Server failure) in upstream "app", addresses known: 0`)

	ns.On("app.example", "A", harness.ARecords("app.example", "127.0.0.1", "127.0.0.2"))
	w.AwaitBackends(6, "127.0.0.1 127.0.0.2")
	w.AwaitLog(`app.example resolves again after an earlier failure in upstream "app"`)
	ns.On("app.example", "A", harness.ARecords("app.example", "127.0.0.3", "127.0.0.2"))
	w.AwaitBackends(6, "127.0.0.2 127.0.0.3")

	// A failed lookup changes nothing, but NXDOMAIN does.
	ns.On("app.example", "A", dnstest.Response{Rcode: dnstest.Refused})
	w.AwaitLog(`(5: Operation refused) in upstream "app", addresses known: 2`)
	if got := w.SampleBackends(6); got != "127.0.0.2 127.0.0.3" {
		t.Errorf("after a failure: %s", got)
	}
	ns.On("app.example", "A", dnstest.Response{Rcode: dnstest.NameError})
	w.AwaitBackends(3, "502")
	w.AwaitLog(`(3: Host not found) in upstream "app", addresses known: 0`)
	ns.On("app.example", "A", harness.ARecords("app.example", "127.0.0.1"))
	w.AwaitBackends(3, "127.0.0.1")

	// A reload keeps resolved addresses and waits for new names.
	for range 3 {
		w.Reload(harness.DiscoveryConf(ns, "server app.example:"+port+" resolve;"))
		if got := w.SampleBackends(3); got != "127.0.0.1" {
			t.Fatalf("after a reload: %s", got)
		}
	}
	ns.On("new.example", "A", harness.ARecords("new.example", "127.0.0.3"))
	w.Reload(harness.DiscoveryConf(ns, "server new.example:"+port+" resolve;"))
	if got := w.SampleBackends(3); got != "127.0.0.3" {
		t.Fatalf("after a reload with a new name: %s", got)
	}
	if n := strings.Count(w.LogText(), "(3: Host not found)"); n != 1 {
		t.Errorf("one absence was logged %d times", n)
	}
}

// With nxdomain=keep an upstream keeps its servers when the name disappears.
func TestKeepServersAfterNXDOMAIN(t *testing.T) {
	t.Parallel()
	port, _ := harness.StartBackendsOnOnePort(t, "127.0.0.1")
	ns := dnstest.Start(t)
	ns.On("app.example", "A", harness.ARecords("app.example", "127.0.0.1"))
	conf := harness.DiscoveryConf(ns, "server app.example:"+port+" resolve;")
	w := harness.StartWeir(t, strings.Replace(conf, "valid=1s", "valid=1s nxdomain=keep", 1))
	w.AwaitBackends(1, "127.0.0.1")
	ns.On("app.example", "A", dnstest.Response{Rcode: dnstest.NameError})
	w.AwaitLog(`(3: Host not found) in upstream "app", addresses known: 1`)
	if got := w.SampleBackends(3); got != "127.0.0.1" {
		t.Error(got)
	}
}

// SRV priorities select primary and backup servers, and may change.
func TestSRVPriorities(t *testing.T) {
	testtier.Slow(t)
	t.Parallel()
	a, _ := harness.StartBackendsOnOnePort(t, "127.0.0.1")
	b, _ := harness.StartBackendsOnOnePort(t, "127.0.0.2")
	ns := dnstest.Start(t)
	ns.SetHost("a.example", 60, "127.0.0.1")
	ns.SetHost("b.example", 60, "127.0.0.2")
	prefer := func(first, second string) {
		ns.On("_http._tcp.app.example", "SRV", dnstest.Response{Records: []string{
			"_http._tcp.app.example. 1 IN SRV 10 5 " + first, "_http._tcp.app.example. 1 IN SRV 20 5 " + second}})
	}
	prefer(a+" a.example.", b+" b.example.")
	w := harness.StartWeir(t, harness.DiscoveryConf(ns, "server app.example resolve service=http;"))
	w.AwaitBackends(4, "127.0.0.1")
	for range 2 { // flapping
		prefer(b+" b.example.", a+" a.example.")
		w.AwaitBackends(4, "127.0.0.2")
		prefer(a+" a.example.", b+" b.example.")
		w.AwaitBackends(4, "127.0.0.1")
	}
	prefer("1 a.example.", b+" b.example.") // nothing listens on that port
	w.AwaitBackends(4, "127.0.0.2")
}

// 500 SRV records become 500 peers; the DNS response requires TCP.
func TestManySRVRecords(t *testing.T) {
	t.Parallel()
	port, _ := harness.StartBackendsOnOnePort(t, "127.0.0.1", "127.0.0.2", "127.0.0.3")
	ns := dnstest.Start(t)
	response := dnstest.Response{Shuffle: true}
	for i := range 500 {
		host := fmt.Sprintf("t%d.example.", i)
		response.Records = append(response.Records, fmt.Sprintf("_http._tcp.app.example. 60 IN SRV 1 1 %s %s", port, host))
		response.Extra = append(response.Extra, fmt.Sprintf("%s 60 IN A 127.0.0.%d", host, 1+i%3))
	}
	ns.On("_http._tcp.app.example", "SRV", response)
	w := harness.StartWeir(t, harness.DiscoveryConf(ns, "server app.example resolve service=http;"))
	w.AwaitBackends(6, "127.0.0.1 127.0.0.2 127.0.0.3")
	// Expect about two queries per second, not one per record.
	if asked := ns.Queries(); !slices.Contains(asked, "tcp _http._tcp.app.example. SRV") || len(asked) > 250 {
		t.Errorf("asked %d questions: %q", len(asked), asked[:min(5, len(asked))])
	}
}

// Two processes that receive the same records in different orders hash keys to the same servers.
func TestHashIgnoresDNSRecordOrder(t *testing.T) {
	t.Parallel()
	hosts := []string{"127.0.0.1", "127.0.0.2", "127.0.0.3", "127.0.0.4", "127.0.0.5"}
	port, _ := harness.StartBackendsOnOnePort(t, hosts...)
	ns := dnstest.Start(t)
	ns.On("app.example", "A", harness.ARecords("app.example", hosts...))
	srv := dnstest.Response{Shuffle: true}
	for i, h := range hosts {
		name := fmt.Sprintf("t%d.example", i)
		ns.SetHost(name, 1, h)
		srv.Records = append(srv.Records, fmt.Sprintf("_http._tcp.app.example. 1 IN SRV 1 %d %s %s.", 1+i, port, name))
	}
	ns.On("_http._tcp.app.example", "SRV", srv)
	for _, lines := range []string{
		"hash $arg_k; server app.example:" + port + " resolve;",
		"hash $arg_k; server app.example resolve service=http;",
		"hash $arg_k consistent; server app.example resolve service=http;",
	} {
		var places [2]string
		for i := range places {
			w := harness.StartWeir(t, harness.DiscoveryConf(ns, lines))
			w.Await(func() error {
				if got := w.Get("/?k=1"); got == "502" {
					return fmt.Errorf("%s: no servers yet", lines)
				}
				return nil
			})
			for k := range 100 {
				places[i] += w.Get(fmt.Sprintf("/?k=%d", k)) + " "
			}
		}
		if places[0] != places[1] {
			t.Errorf("%s: the places differ:\n%s\n%s", lines, places[0], places[1])
		}
		if strings.Count(places[0], "127.0.0.2") == 100 {
			t.Errorf("%s: all keys have one place", lines)
		}
	}
}

// checkNoRequestLost sends requests while do runs and fails the test for any that fail.
func checkNoRequestLost(t *testing.T, w *harness.Weir, do func()) (stats string) {
	t.Helper()
	ctx, cancel := context.WithCancel(t.Context())
	var clients sync.WaitGroup
	var answered, lost atomic.Int64
	for range 16 {
		clients.Go(func() {
			for ctx.Err() == nil {
				if got := w.Get("/"); net.ParseIP(got) == nil && !strings.HasPrefix(got, "ok ") {
					if lost.Add(1) < 5 {
						t.Error("lost:", got)
					}
				}
				answered.Add(1)
			}
		})
	}
	do()
	cancel()
	clients.Wait()
	stats = fmt.Sprintf("%d requests, %d lost", answered.Load(), lost.Load())
	t.Log(stats)
	return stats
}

// changeUnderLoad adds and removes DNS addresses under load, with occasional reloads.
func changeUnderLoad(t *testing.T, changes int) (stats string) {
	port, _ := harness.StartBackendsOnOnePort(t, "127.0.0.1", "127.0.0.2", "127.0.0.3", "127.0.0.4")
	sets := [][]string{{"127.0.0.2", "127.0.0.3"}, {"127.0.0.4"}, {"127.0.0.1", "127.0.0.2"}}
	ns := dnstest.Start(t)
	ns.On("app.example", "A", harness.ARecords("app.example", "127.0.0.1"))
	conf := harness.DiscoveryConf(ns, "server app.example:"+port+" resolve;")
	w := harness.StartWeir(t, conf)
	w.AwaitBackends(1, "127.0.0.1")
	return checkNoRequestLost(t, w, func() {
		for i := range changes {
			set := sets[i%len(sets)]
			ns.On("app.example", "A", harness.ARecords("app.example", set...))
			w.AwaitBackends(20, strings.Join(set, " "))
			if i%3 == 1 {
				w.Reload(conf)
			}
		}
	})
}

// No request is lost when addresses change under load, even across a reload.
func TestChangesUnderLoad(t *testing.T) {
	testtier.Slow(t)
	t.Parallel()
	changeUnderLoad(t, 3)
}

// TestMeasureChangesUnderLoad is TestChangesUnderLoad with 100 changes.
func TestMeasureChangesUnderLoad(t *testing.T) {
	program.SkipUnlessMeasuring(t)
	measured.Record(t, "DNS changes of upstream servers under load", 100, changeUnderLoad(t, 100))
}

// Like TestServersFollowDNS, with real Node.js backends that start and stop.
func TestNodeServersFollowDNS(t *testing.T) {
	testtier.Slow(t)
	t.Parallel()
	nodejs := program.Require(t, "node")
	port := strings.TrimPrefix(harness.FreeAddress(t), "127.0.0.1:")
	start := func(host string) *process.Process {
		p, err := process.Start(process.Options{
			Name: "app " + host, Program: nodejs, Args: []string{filepath.Join(harness.RepoRoot, "examples", "app", "server.js"), port, host},
			Env: []string{"HOST=" + host}, LogFile: filepath.Join(t.TempDir(), "app.log"),
		})
		if err != nil {
			t.Fatal(err)
		}
		t.Cleanup(func() { p.Stop(syscall.SIGKILL, harness.Timeout) })
		err = p.AwaitReady(t.Context(), harness.Timeout, func() error {
			c, err := net.Dial("tcp", net.JoinHostPort(host, port))
			if err == nil {
				err = c.Close()
			}
			return err
		})
		if err != nil {
			t.Fatal(err)
		}
		return p
	}
	ns := dnstest.Start(t)
	ns.On("app.example", "A", harness.ARecords("app.example", "127.0.0.1"))
	first := start("127.0.0.1")
	conf := strings.Replace(harness.DiscoveryConf(ns, "server app.example:"+port+" resolve;"), "proxy_pass http://app;", "proxy_pass http://app/health;", 1)
	w := harness.StartWeir(t, conf)
	w.AwaitBackends(1, "ok 127.0.0.1")
	checkNoRequestLost(t, w, func() {
		start("127.0.0.2")
		ns.On("app.example", "A", harness.ARecords("app.example", "127.0.0.1", "127.0.0.2"))
		w.AwaitBackends(20, "ok 127.0.0.1 ok 127.0.0.2")
		ns.On("app.example", "A", harness.ARecords("app.example", "127.0.0.2"))
		w.AwaitBackends(20, "ok 127.0.0.2")
		first.Stop(syscall.SIGTERM, harness.Timeout)
	})
}

// The new process must keep the servers from the lookups of the old one, even if its own lookups fail.
func TestUpgradeKeepsUncommittedDiscoveredServers(t *testing.T) {
	testtier.Slow(t)
	t.Parallel()
	failure := dnstest.Response{Rcode: dnstest.ServerFailure}
	for name, test := range map[string]struct {
		standalone bool
		committed  string // the server that Raft has before the quorum is lost
	}{
		"older committed answer": {committed: "127.0.0.1"},
		"no committed answer":    {},
		"standalone":             {standalone: true},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			port, _ := harness.StartBackendsOnOnePort(t, "127.0.0.1", "127.0.0.2")
			ns := dnstest.Start(t)
			ns.On("app.example", "A", failure)
			c := harness.NewCluster(t, 3)
			c.Configure(harness.DiscoveryConf(ns, "server app.example:"+port+" resolve;"))
			last := c.Nodes[0]
			if test.standalone {
				conf := program.KeepRoot() + "error_log error.log; pid weir.pid; http { access_log off; " + last.HTTP + " }"
				harness.WriteTree(t, last.Path(""), map[string]string{"weir.conf": conf})
				last.Start()
			} else {
				c.Start()
			}
			serves := func(want string) error {
				if got, err := last.Fetch("app", "/"); got != want {
					return fmt.Errorf("served by %q, want %s: %v", got, want, err)
				}
				return nil
			}
			if test.committed != "" {
				ns.On("app.example", "A", harness.ARecords("app.example", test.committed))
				c.Await("the first server", func() error { return serves(test.committed) })
				c.Settle()
			}
			for _, other := range c.Running()[1:] {
				other.Kill()
			}
			ns.On("app.example", "A", harness.ARecords("app.example", "127.0.0.2"))
			c.Await("the second server", func() error { return serves("127.0.0.2") })
			ns.On("app.example", "A", failure)
			for range 2 {
				last.Upgrade()
				if err := serves("127.0.0.2"); err != nil {
					t.Error(err)
				}
			}
		})
	}
}
