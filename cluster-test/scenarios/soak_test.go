package scenarios

import (
	"cmp"
	"fmt"
	"math/rand/v2"
	"os"
	"strconv"
	"testing"
	"time"

	"github.com/weir-lb/weir/cluster-test/harness"
	"github.com/weir-lb/weir/internal/testing/program"
)

// nodeFault is a temporary failure of a node.
type nodeFault struct {
	name   string
	inject func(d *scenarioEnv, n *harness.Node)
	repair func(n *harness.Node) // if nil, the links to the other nodes are unblocked
}

// nodeFaults returns the faults that a soak test picks from. All but the first nonNetworkFaults need network
// namespaces.
func nodeFaults() []nodeFault {
	return []nodeFault{
		{"is killed", func(_ *scenarioEnv, n *harness.Node) { n.Kill() }, (*harness.Node).Start},
		{"is stopped", func(_ *scenarioEnv, n *harness.Node) { n.Quit() }, (*harness.Node).Start},
		{"hangs", func(_ *scenarioEnv, n *harness.Node) { n.Freeze() }, (*harness.Node).Thaw},
		{"is killed and restarts", func(_ *scenarioEnv, n *harness.Node) { n.Kill(); n.Start() }, func(*harness.Node) {}},
		{"is upgraded", func(_ *scenarioEnv, n *harness.Node) { n.Upgrade() }, func(*harness.Node) {}},
		{"loses its network link", func(_ *scenarioEnv, n *harness.Node) { n.Unplug() }, (*harness.Node).Replug},
		{"is partitioned from the others", func(d *scenarioEnv, n *harness.Node) { d.isolate(n) }, nil},
		{"cannot receive from the others", func(d *scenarioEnv, n *harness.Node) { d.blockOneWay(n, false) }, nil},
		{"cannot send to the others", func(d *scenarioEnv, n *harness.Node) { d.blockOneWay(n, true) }, nil},
	}
}

const nonNetworkFaults = 5

// blockOneWay blocks either a node's outgoing or its incoming cluster traffic.
func (d *scenarioEnv) blockOneWay(n *harness.Node, sends bool) {
	for _, other := range d.Nodes {
		switch {
		case other == n:
		case sends:
			d.net.Block(n.Host, other.Host)
		default:
			d.net.Block(other.Host, n.Host)
		}
	}
}

// soak injects random faults until the deadline, and periodically repairs all of them.
func (d *scenarioEnv) soak(rng *rand.Rand, until time.Time) {
	all := nodeFaults()
	startedAt := time.Now()
	if d.net == nil {
		all = all[:nonNetworkFaults]
	}
	has := map[*harness.Node]*nodeFault{}
	report := func(n *harness.Node, what string) {
		fmt.Printf("%6.1f s  %s %s\n", time.Since(startedAt).Seconds(), n.Name, what)
	}
	end := func(n *harness.Node) {
		t := has[n]
		report(n, "has recovered")
		delete(has, n)
		if t.repair != nil {
			t.repair(n)
			return
		}
		d.net.Heal()
		for other, t := range has {
			if t.repair == nil {
				t.inject(d, other)
			}
		}
	}
	for round := 1; time.Now().Before(until); round++ {
		d.runUnderLoad(func(d *scenarioEnv) {
			for range 12 {
				n := d.Nodes[rng.IntN(len(d.Nodes))]
				t := &all[rng.IntN(len(all))]
				if has[n] != nil {
					end(n)
				} else {
					report(n, t.name)
					has[n] = t
					t.inject(d, n)
				}
				d.sleep(time.Duration(rng.IntN(3000)) * time.Millisecond)
			}
			for _, n := range d.Nodes {
				if has[n] != nil {
					end(n)
				}
			}
		})
		fmt.Printf("%6.1f s  round %d: %s\n", time.Since(startedAt).Seconds(), round, d.notes[len(d.notes)-1])
		if d.T.Failed() {
			return
		}
	}
}

// TestSoak injects random faults and prints its seed.
func TestSoak(t *testing.T) {
	program.SkipUnlessScenariosEnabled(t)
	seed, err := strconv.ParseUint(cmp.Or(os.Getenv("SEED"), fmt.Sprint(rand.Uint32())), 10, 64)
	if err != nil {
		t.Fatal(err)
	}
	lasting, err := time.ParseDuration(cmp.Or(os.Getenv("TIME"), "10m"))
	if err != nil {
		t.Fatal(err)
	}
	rng := rand.New(rand.NewPCG(seed, 0))
	s := scenario{nodes: 3 + 2*rng.IntN(2)}
	fmt.Printf("SEED=%d, %d nodes, for %v\n", seed, s.nodes, lasting)
	d := newScenarioEnv(t, s)
	d.soak(rng, time.Now().Add(lasting))
	for _, n := range d.Nodes {
		files, err := os.ReadDir(fmt.Sprintf("/proc/%d/fd", n.PID()))
		if err != nil {
			t.Error(err)
		}
		fmt.Printf("%s: %.0f MB, %d open files\n", n.Name, n.ResidentMB(), len(files))
	}
}
