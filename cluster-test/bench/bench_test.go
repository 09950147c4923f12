package main

import (
	"bytes"
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"maps"
	"math"
	"net"
	"net/http"
	"net/http/httptest"
	"os"
	"os/exec"
	"reflect"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/weir-lb/weir/internal/testing/program"
	"github.com/weir-lb/weir/internal/testing/testbuild"
	"github.com/weir-lb/weir/internal/testing/testtier"
)

const wrkText = `Running 2s test @ http://127.0.0.1:9000/1k
  1 threads and 64 connections
  Thread Stats   Avg      Stdev     Max   +/- Stdev
    Latency     1.54ms  401.00us  12.11ms   91.20%
    Req/Sec    41.90k     1.12k   43.00k    80.00%
  Latency Distribution
     50%    1.41ms
     75%    1.60ms
     90%    1.81ms
     99%  950.00us
  83800 requests in 2.10s, 99.10MB read
  Socket errors: connect 1, read 2, write 3, timeout 4
  Non-2xx or 3xx responses: 5
Requests/sec:  39904.76
Transfer/sec:     47.19MB
`

// TestMain lets the test binary act as the minimal relay, a backend or the process of an rtt case, as the bench binary does.
func TestMain(m *testing.M) {
	if len(os.Args) > 1 && slices.Contains([]string{"baseline", "fastcgi", "app", "rtt-job"}, os.Args[1]) {
		main()
		return
	}
	testbuild.Main(m)
}

func TestParseWrk(t *testing.T) {
	t.Parallel()
	o, err := parseWrk(wrkText)
	want := loadResult{Requests: 83800, Failed: 15, Took: 2100 * time.Millisecond, P50: 1410 * time.Microsecond, P99: 950 * time.Microsecond}
	if err != nil || o != want {
		t.Errorf("%+v, %v; want %+v", o, err, want)
	}
	for _, bad := range []string{"", "unable to connect", "1 requests in 1.0s, 1KB read"} {
		if _, err := parseWrk(bad); err == nil {
			t.Errorf("%q: no error", bad)
		}
	}
}

func TestParseProcStats(t *testing.T) {
	t.Parallel()
	if d, err := parseSchedstat([]byte("123456 7 8\n")); err != nil || d != 123456 {
		t.Errorf("run time %d, %v", d, err)
	}
	if _, err := parseSchedstat([]byte("\n")); err == nil {
		t.Error("parseSchedstat accepted empty input")
	}
	if kb, err := parseResident([]byte("Name:\tx\nVmRSS:\t   1234 kB\nThreads:\t1\n")); err != nil || kb != 1234 {
		t.Errorf("memory %d, %v", kb, err)
	}
	if _, err := parseResident([]byte("Name:\tx\n")); err == nil {
		t.Error("parseResident accepted a status without VmRSS")
	}
	if d, err := cpuTime(os.Getpid()); err != nil || d <= 0 {
		t.Errorf("our own run time: %v, %v", d, err)
	}
}

func TestParseStrace(t *testing.T) {
	t.Parallel()
	table := `% time     seconds  usecs/call     calls    errors syscall
------ ----------- ----------- --------- --------- ----------------
 50.12    0.100000           3     30000           writev
 40.00    0.080000           2     30100       100 recvfrom
------ ----------- ----------- --------- --------- ----------------
100.00    0.180000           3     60100       100 total
`
	want := []syscallCount{{"writev", 30000, 0}, {"recvfrom", 30100, 100}}
	if got := parseStrace(table); !reflect.DeepEqual(got, want) {
		t.Errorf("%+v", got)
	}
}

func TestQuantile(t *testing.T) {
	t.Parallel()
	cases := []struct {
		values []float64
		q      float64
		want   float64
	}{
		{nil, 0.5, 0},
		{[]float64{3}, 0.25, 3},
		{[]float64{3, 1, 2}, 0.5, 2},
		{[]float64{4, 1, 3, 2}, 0.5, 2.5},
		{[]float64{1, 2, 3, 4, 5}, 0.75, 4},
		{[]float64{1, 2}, 1, 2},
	}
	for _, c := range cases {
		if got := quantile(c.values, c.q); math.Abs(got-c.want) > 1e-9 {
			t.Errorf("quantile %v of %v: %v, want %v", c.q, c.values, got, c.want)
		}
	}
}

func TestFillRatios(t *testing.T) {
	t.Parallel()
	of := func(cost ...float64) (s []sample) {
		for _, c := range cost {
			s = append(s, sample{cost: c})
		}
		return s
	}
	rows := fillRatios([]row{
		{proxy: "nginx", samples: of(20, 40, 10)},
		{proxy: "weir", samples: of(10, 30, 9)},
		{proxy: "haproxy", failure: errors.New("x")},
	})
	if got := fmt.Sprint(rows[0].ratios, rows[1].ratios, rows[2].ratios); got != "[1 1 1] [0.5 0.75 0.9] []" {
		t.Errorf("ratios %s", got)
	}
}

func TestTable(t *testing.T) {
	t.Parallel()
	s := sample{
		loadResult: loadResult{Requests: 1000, Took: time.Second, P50: time.Millisecond, P99: 2 * time.Millisecond, Failed: 1},
		cpu:        time.Second / 2,
		cost:       500,
	}
	var b bytes.Buffer
	printTable(&b, []row{
		{benchCase: benchCase{name: "get"}, proxy: "weir", samples: []sample{s, s}, ratios: []float64{0.8, 0.84}, rssKB: 2048},
		{benchCase: benchCase{name: "get"}, proxy: "nginx", failure: errors.New("it\n | broke")},
		{benchCase: benchCase{name: "rest", load: idle}, proxy: "weir", samples: []sample{{cost: 5.5}}, ratios: []float64{9}, rssKB: 1024},
		{
			benchCase: benchCase{name: "again", load: reloads},
			proxy:     "weir",
			samples: []sample{
				{cost: 40, loadResult: loadResult{P50: time.Millisecond, P99: 2 * time.Millisecond, Worst: 3 * time.Millisecond}},
			},
		},
	})
	for _, want := range []string{
		"| again | weir | 40.0 ms |  |  | 1 | | 1.00 | 2.00, worst 3.00 | | | 0 |\n",
		"| get | weir | 500.0 µs | 0.82 | 0.81 to 0.83 | 2 | 1000 | 1.00 | 2.00 | 0.50 | 2 | 2 |\n",
		"| get | nginx | failed: it / broke |",
		"| rest | weir | 5.5 KB | 9.00 | 9.00 to 9.00 | 1 | | | | | 1 | |\n",
	} {
		if !strings.Contains(b.String(), want) {
			t.Errorf("no line %q in\n%s", want, b.String())
		}
	}
	columns := 0
	for line := range strings.Lines(b.String()) {
		if n := strings.Count(line, "|"); columns != 0 && n != columns {
			t.Errorf("%d bars instead of %d in %s", n, columns, line)
		} else {
			columns = n
		}
	}
}

func TestSelectCases(t *testing.T) {
	t.Parallel()
	for names, want := range map[string]int{"": len(cases()), "get-1k": 1, "idle,get-1k": 2, "rtt*": 20, "rtt20-*-h3,idle": 4} {
		if got, err := selectCases(names, false); err != nil || len(got) != want {
			t.Errorf("%q: %d cases, %v", names, len(got), err)
		}
	}
	if got, err := selectCases("", true); err != nil || len(got) != 3 {
		t.Errorf("quick: %d cases, %v", len(got), err)
	}
	if _, err := selectCases("no-such", false); err == nil {
		t.Error("an unknown case was found")
	}
}

func TestSteadyKeepsItsRate(t *testing.T) {
	t.Parallel()
	server := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) { io.WriteString(w, "ok") }))
	defer server.Close()
	c := benchCase{name: "steady", load: steady, rate: 200, conns: 4, path: "/"}
	o, err := runSteady(strings.TrimPrefix(server.URL, "http://"), c, 500*time.Millisecond)
	if err != nil || o.Requests != 100 || o.Failed != 0 || o.P50 <= 0 || o.P99 < o.P50 {
		t.Errorf("%+v, %v; want 100 requests in half a second", o, err)
	}
}

// TestConfigurations checks that the real proxies accept the generated configuration of every kind of case.
func TestConfigurations(t *testing.T) {
	testtier.Slow(t)
	t.Parallel()
	dir := t.TempDir()
	b := &bench{dir: dir, loadCPUs: "0", cases: []benchCase{{fastcgi: true, site: phpSite}}}
	stop, err := func() (func(), error) {
		program.Require(t, "nginx")
		program.Require(t, "taskset")
		return b.prepare(t.Context())
	}()
	if err != nil {
		t.Fatal(err)
	}
	defer stop()
	const maxSites = 10
	if err := writeSiteCertificates(b.base.ssl, maxSites); err != nil {
		t.Fatal(err)
	}
	for i := range b.base.echoPorts { // bench runs these in a separate process
		conn, err := net.ListenUDP("udp", &net.UDPAddr{IP: net.IPv4(127, 0, 0, 1)})
		if err != nil {
			t.Fatal(err)
		}
		defer conn.Close()
		b.base.echoPorts[i] = conn.LocalAddr().(*net.UDPAddr).Port
		go func() { _ = echo(conn) }() // until it is closed
	}
	ctx, cancel := context.WithCancelCause(t.Context())
	defer cancel(nil)
	go func() { cancel(b.backend.ExitError()) }() // at the latest when it is stopped
	for _, p := range proxies("", "") {
		if p.name == "weir" {
			continue // uses nginx's file; running bench checks it
		}
		t.Run(p.name, func(t *testing.T) {
			program.Require(t, p.program)
			for _, c := range cases() {
				if !p.supports(c) || c.usesLink() { // see TestTransfersCrossLink
					continue
				}
				c.sites = min(c.sites, maxSites)
				in, err := p.start(ctx, b.base, c, "0")
				if err != nil {
					t.Fatalf("%s: %v", c.name, cmp.Or(context.Cause(ctx), err)) // each further case could take 30 seconds to fail
				}
				in.stop()
			}
		})
	}
}

func TestMissingPrograms(t *testing.T) {
	t.Setenv("PATH", t.TempDir())
	b := &bench{proxies: proxies("bin/weir", "")}
	var progress bytes.Buffer
	err := b.filterInstalled(&progress)
	if err == nil || !strings.Contains(err.Error(), "apt-get install wrk util-linux nginx-light") {
		t.Errorf("error %v", err)
	}
	if !strings.Contains(progress.String(), "apt-get install nghttp2-client haproxy caddy") {
		t.Errorf("output = %q, want the install command", progress.String())
	}
}

func TestParseH2load(t *testing.T) {
	t.Parallel()
	o, err := parseH2load(`finished in 2.50s, 1200.00 req/s, 1.30MB/s
requests: 3000 total, 3000 started, 3000 done, 2998 succeeded, 2 failed, 1 errored, 1 timeout
status codes: 2999 2xx, 0 3xx, 0 4xx, 0 5xx
                     min         max         mean         sd        +/- sd
time for request:     2.91ms    677.67ms    201.50ms    115.39ms    80.73%
time for connect:     7.38ms     96.78ms     53.68ms     18.57ms    87.50%
`)
	want := loadResult{Requests: 2998, Failed: 2, Took: 2500 * time.Millisecond, P50: 201500 * time.Microsecond, P99: 677670 * time.Microsecond}
	if err != nil || o != want {
		t.Errorf("%+v, %v; want %+v", o, err, want)
	}
	if _, err := parseH2load("progress: 10% done"); err == nil {
		t.Error("parseH2load accepted output without a result")
	}
}

// TestStackCategories checks that a stack is attributed to the program's system call, whatever the kernel does inside
// it.
func TestStackCategories(t *testing.T) {
	t.Parallel()
	const stacks = `
	ffffffff01 tcp_v4_rcv ([kernel.kallsyms])
	ffffffff02 tcp_recvmsg_locked ([kernel.kallsyms])
	ffffffff03 tcp_sendmsg ([kernel.kallsyms])
	ffffffff04 do_syscall_64 ([kernel.kallsyms])
	      adee writev (libc.so.6)

	      1234 sendmsg_later (nginx)

	      2345 runtime.memmove (weir)

	      3456 runtime.findRunnable (weir)

	ffffffff05 pick_next_task ([kernel.kallsyms])
	ffffffff06 do_epoll_wait ([kernel.kallsyms])

	ffffffff07 do_syscall_64 ([kernel.kallsyms])
`
	counts := map[string]int{}
	if err := countCategories(strings.NewReader(stacks), counts); err != nil {
		t.Fatal(err)
	}
	if want := map[string]int{"sending": 1, "program": 2, "Go's runtime": 1, "waiting": 1, "other calls": 1}; !maps.Equal(counts, want) {
		t.Errorf("%v, want %v", counts, want)
	}
}

// TestTimeSlicer checks that all load generators finish, including those that are stopped when another exits.
func TestTimeSlicer(t *testing.T) {
	t.Parallel()
	var all sync.WaitGroup
	turns := &timeSlicer{}
	for i := range 5 {
		all.Go(func() {
			stdout, err := turns.output(exec.Command("sh", "-c", fmt.Sprintf("sleep 0.0%d; echo %d", i, i)))
			if err != nil || string(stdout) != fmt.Sprintln(i) {
				t.Errorf("load %d: %q, %v", i, stdout, err)
			}
		})
	}
	all.Wait()
}
