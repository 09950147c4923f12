package scenarios

import (
	"fmt"
	"math/rand/v2"
	"os"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"testing"
	"time"

	"github.com/weir-lb/weir/internal/testing/measured"
	"github.com/weir-lb/weir/internal/testing/program"
	"github.com/weir-lb/weir/internal/testing/testbuild"
	"github.com/weir-lb/weir/internal/testing/testtier"
)

// overloadResult holds the latencies of normal clients and the proxy's peak memory.
type overloadResult struct {
	baseline, underLoad measured.Durations
	control             measured.Durations // during the overload, at a second, unaffected process
	memory              footprint
	waited              time.Duration
}

// footprint is the memory of a process and its children, in bytes. Shared pages count once.
type footprint struct {
	private int // RssAnon, which an overload can exhaust
	all     int // includes file-backed pages, mostly the binary, which the kernel can evict
}

func (m footprint) String() string {
	return fmt.Sprintf("%d MB private, %d MB in all", m.private>>20, m.all>>20)
}

// run has each normal client send the given number of requests, before and during the overload.
func (o *overload) run(t *testing.T, path string, requests int) (got overloadResult) {
	t.Helper()
	s := startSite(t, path, o)
	clients := newNormalClients(s, o)
	clients.measure(t, 10)
	got.baseline = clients.measure(t, requests)
	end := o.start(s)
	defer end()
	watched := make(chan struct{})
	stop := make(chan struct{})
	go func() {
		defer close(watched)
		for tick := time.NewTicker(dripInterval); ; {
			now := s.memory()
			got.memory = footprint{max(got.memory.private, now.private), max(got.memory.all, now.all)}
			select {
			case <-stop:
				return
			case <-tick.C:
			}
		}
	}()
	clients.measure(t, 20) // warm-up; detects the unresponsive backend
	waits := measured.ReadRunqueueWaits(s.PID(), os.Getpid())
	got.underLoad = clients.measure(t, requests)
	got.waited = measured.ReadRunqueueWaits(s.PID(), os.Getpid()).Since(waits)
	close(stop)
	<-watched
	if o.control { // start it only now, or it would be charged half of the binary's pages
		end()
		control := newNormalClients(startSite(t, path, &overload{servers: o.servers}), o)
		control.measure(t, 10)
		defer o.start(s)() // restart it, because some overloads are worst at the start
		control.measure(t, 20)
		got.control = control.measure(t, requests)
	}
	if t.Failed() { // some requests failed
		t.FailNow()
	}
	return got
}

// latencyAllowance is the extra latency allowed during an overload, regardless of the baseline p99.
const latencyAllowance = 250 * time.Millisecond

// excessLatency returns how far the p99 exceeds its limit. Time spent waiting for a CPU on a busy machine does not
// count.
func (o *overloadResult) excessLatency() time.Duration {
	return o.underLoad.TailLatency() - 3*o.baseline.TailLatency() - latencyAllowance - o.waited
}

// overloadTimeBudget is the time after which TestOverload starts no more overloads.
const overloadTimeBudget = 30 * time.Second

// TestOverload checks that during each overload all unrelated clients are served with little added latency.
func TestOverload(t *testing.T) {
	testtier.Timed(t)
	path := testbuild.Weir(t)
	begin := time.Now()
	all := slices.Concat(clientOverloads(), http2Overloads(), http3Overloads(), serverOverloads(), machineOverloads())
	for _, i := range rand.Perm(len(all)) {
		if time.Since(begin) > overloadTimeBudget { // other runs cover the rest
			break
		}
		o := all[i]
		t.Run(o.name, func(t *testing.T) {
			if o.files == 0 {
				o.peers = min(o.peers, 100)
			}
			got := o.run(t, path, 20)
			for range 2 {
				if got.excessLatency() > 0 {
					got = o.run(t, path, 20)
				}
			}
			if got.excessLatency() > 0 || got.memory.all > 100<<20 {
				t.Errorf("latency during the overload: %s; before: %s; waiting for a CPU: %v; memory: %s",
					got.underLoad, got.baseline, got.waited, got.memory)
			}
		})
	}
}

// TestMeasureOverload compares weir with nginx under each overload.
func TestMeasureOverload(t *testing.T) {
	program.SkipUnlessMeasuring(t)
	weir := testbuild.Weir(t)
	nginx := program.Require(t, "nginx")
	for _, o := range slices.Concat(clientOverloads(), http2Overloads(), serverOverloads(), machineOverloads()) {
		t.Run(o.name, func(t *testing.T) {
			o.peers = max(o.peers, o.measurePeers)
			o.control = true
			ours := o.run(t, weir, 300)
			o.notWeir = true
			o.control = false
			theirs := o.run(t, nginx, 300)
			t.Logf("weir  baseline %s; overloaded %s; %s", ours.baseline, ours.underLoad, ours.memory)
			t.Logf("nginx baseline %s; overloaded %s; %s", theirs.baseline, theirs.underLoad, theirs.memory)
			control := fmt.Sprintf("%.1f", 1000*ours.control.TailLatency().Seconds())
			measured.WriteRow(t, measured.Row{
				Name:  o.name,
				Cells: slices.Concat([]string{strconv.Itoa(o.peers)}, theirs.cells(), ours.cells(), []string{control}),
			})
		})
	}
}

// TestMeasureHTTP3Overload reports latency and memory under each HTTP/3 overload. Debian's nginx has no HTTP/3.
func TestMeasureHTTP3Overload(t *testing.T) {
	program.SkipUnlessMeasuring(t)
	for _, o := range http3Overloads() {
		t.Run(o.name, func(t *testing.T) {
			got := o.run(t, testbuild.Weir(t), 300)
			t.Logf("baseline %s; overloaded %s; %s", got.baseline, got.underLoad, got.memory)
		})
	}
}

// cells returns one proxy's table cells: the p99 before and during the overload in ms, and memory in MB.
func (o *overloadResult) cells() []string {
	const ms = float64(time.Millisecond)
	return strings.Fields(fmt.Sprintf("%.1f %.1f %d %d",
		float64(o.baseline.TailLatency())/ms, float64(o.underLoad.TailLatency())/ms, o.memory.private>>20, o.memory.all>>20))
}

// memory returns the current memory of the proxy and its children.
func (s *site) memory() (sum footprint) {
	for _, pid := range processAndChildren(s.PID()) {
		text, _ := os.ReadFile(fmt.Sprintf("/proc/%d/smaps_rollup", pid)) // an exited process counts as zero
		sum.private += kilobytes(string(text), "\nPss_Anon:") << 10
		sum.all += kilobytes(string(text), "\nPss:") << 10
	}
	return sum
}

func kilobytes(text, name string) (n int) {
	_, after, _ := strings.Cut(text, name)
	fmt.Sscan(after, &n) //nolint:errcheck // 0 if the field is missing
	return n
}

func processAndChildren(pid int) []int {
	all := []int{pid}
	files, _ := filepath.Glob(fmt.Sprintf("/proc/%d/task/*/children", pid))
	for _, file := range files {
		text, _ := os.ReadFile(file)
		for _, word := range strings.Fields(string(text)) {
			if child, err := strconv.Atoi(word); err == nil {
				all = append(all, child)
			}
		}
	}
	return all
}
