package clustertest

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

	"github.com/weir-lb/weir/cluster-test/measured"
	"github.com/weir-lb/weir/cluster-test/program"
)

// outcome is how long replies to polite clients took, and what the program had in memory at most.
type outcome struct {
	calm, beside measured.Times
	elsewhere    measured.Times // beside it, at another process that it is not aimed at
	memory       footprint
	waited       time.Duration
}

// footprint is the memory of a program and its children, in bytes. What they share is counted once.
type footprint struct {
	private int // RssAnon, which an overload can exhaust
	all     int // with pages of files, most of them the program's own, which the kernel may drop
}

func (m footprint) String() string {
	return fmt.Sprintf("%d MB private, %d MB in all", m.private>>20, m.all>>20)
}

// try has polite clients ask so many times each, before an overload and beside it.
func (o *overload) try(t *testing.T, path string, asks int) (got outcome) {
	t.Helper()
	s := startSite(t, path, o)
	clients := newPolite(s, o)
	clients.ask(t, 10)
	got.calm = clients.ask(t, asks)
	end := o.begin(s)
	defer end()
	watched := make(chan struct{})
	stop := make(chan struct{})
	go func() {
		defer close(watched)
		for tick := time.NewTicker(tenth); ; {
			now := s.memory()
			got.memory = footprint{max(got.memory.private, now.private), max(got.memory.all, now.all)}
			select {
			case <-stop:
				return
			case <-tick.C:
			}
		}
	}()
	clients.ask(t, 20) // which find out which server does not answer
	waited := measured.Waited(s.ID(), os.Getpid())
	got.beside = clients.ask(t, asks)
	got.waited = measured.Waited(s.ID(), os.Getpid()) - waited
	close(stop)
	<-watched
	if o.control { // only now: it would take half of the pages of the program on its account
		end()
		control := newPolite(startSite(t, path, &overload{servers: o.servers}), o)
		control.ask(t, 10)
		defer o.begin(s)() // anew, since some are at their worst in the beginning
		control.ask(t, 20)
		got.elsewhere = control.ask(t, asks)
	}
	if t.Failed() { // some were not served
		t.FailNow()
	}
	return got
}

// allowed is what polite clients may wait beside others, whatever the calm p99.
const allowed = 250 * time.Millisecond

// late is by how much the p99 is longer than it may be. A machine with other work makes it longer: what those who take part
// waited for processors does not count.
func (o *outcome) late() time.Duration {
	return o.beside.Near() - 3*o.calm.Near() - allowed - o.waited
}

// mostTime is for how long TestOverload begins with another one.
const mostTime = 30 * time.Second

// TestOverload: beside each overload those are served who have nothing to do with it, all of them and hardly later.
func TestOverload(t *testing.T) {
	t.Parallel()
	path, begin := buildWeir(t), time.Now()
	all := slices.Concat(clientOverloads(), http2Overloads(), serverOverloads(), machineOverloads())
	for _, i := range rand.Perm(len(all)) {
		if time.Since(begin) > mostTime { // the others have their turn in other runs
			break
		}
		o := all[i]
		t.Run(o.name, func(t *testing.T) {
			if o.files == 0 {
				o.peers = min(o.peers, 100)
			}
			got := o.try(t, path, 20)
			for range 2 {
				if got.late() > 0 {
					got = o.try(t, path, 20)
				}
			}
			if got.late() > 0 || got.memory.all > 100<<20 {
				t.Errorf("%s; while nothing happens %s; %s", got.beside, got.calm, got.memory)
			}
		})
	}
}

// TestMeasureOverload holds weir against nginx in the same places. Each overload has its row in docs/performance.md.
func TestMeasureOverload(t *testing.T) {
	program.Measure(t)
	weir, nginx := buildWeir(t), program.Need(t, "nginx")
	for _, o := range slices.Concat(clientOverloads(), http2Overloads(), serverOverloads(), machineOverloads()) {
		t.Run(o.name, func(t *testing.T) {
			o.peers, o.control = max(o.peers, o.most), true
			ours := o.try(t, weir, 300)
			if os.Geteuid() == 0 {
				o.user = "user root;"
			}
			o.other, o.control = true, false
			theirs := o.try(t, nginx, 300)
			t.Logf("weir  calm %s; beside %s; %s", ours.calm, ours.beside, ours.memory)
			t.Logf("nginx calm %s; beside %s; %s", theirs.calm, theirs.beside, theirs.memory)
			measured.Row(t, o.name, fmt.Sprintf("%d | %s | %s | %.1f", o.peers, theirs.cells(), ours.cells(), 1000*ours.elsewhere.Near().Seconds()))
		})
	}
}

// cells are those of a program in the row of an overload: the p99 before and beside it in ms, and MB of memory.
func (o *outcome) cells() string {
	const ms = float64(time.Millisecond)
	return fmt.Sprintf("%.1f | %.1f | %d | %d", float64(o.calm.Near())/ms, float64(o.beside.Near())/ms, o.memory.private>>20, o.memory.all>>20)
}

// memory is what the program and its children have now.
func (s *site) memory() (sum footprint) {
	for _, pid := range family(s.ID()) {
		text, _ := os.ReadFile(fmt.Sprintf("/proc/%d/smaps_rollup", pid)) // one that has ended has nothing
		sum.private += kilobytes(string(text), "\nPss_Anon:") << 10
		sum.all += kilobytes(string(text), "\nPss:") << 10
	}
	return sum
}

func kilobytes(text, name string) (n int) {
	_, after, _ := strings.Cut(text, name)
	fmt.Sscan(after, &n) //nolint:errcheck // 0 where it is not told
	return n
}

// family is a process and its children.
func family(pid int) []int {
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
