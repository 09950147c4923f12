package search

import (
	"maps"
	"math/rand/v2"
	"slices"
	"strings"
	"testing"
	"time"
)

// maxAttempts limits the draws for one step that can take effect.
const maxAttempts = 40

// Most faults that meet an operation are complete, and hit its node or one that it depends on.
var (
	suddenFaults = choices{
		"break peers dead", "break peers dead", "break peers dead", "break peers no-input", "break network dead",
		"stop kill", "stop power-off", "stop quit", "restart kill", "restart power-off", "restart quit",
	}
	nearbyNodes = words("same same same leader leader holder standby others")
)

// drawer draws the history of one seed.
type drawer struct {
	random *rand.Rand
	focus  focus
}

func newDrawer(seed uint64) *drawer {
	all := focuses()
	return &drawer{random: rand.New(rand.NewPCG(seed, 0)), focus: all[seed%uint64(len(all))]} // even a short search has each focus
}

func (d *drawer) drawCluster() settings {
	cluster := settings{}
	for _, name := range slices.Sorted(maps.Keys(settingValues)) {
		values := d.focus.settings[name]
		if values == nil {
			values = settingValues[name]
		}
		if value := values.draw(d.random); value != cluster.get(name) {
			cluster[name] = value
		}
	}
	return cluster
}

// drawSteps is a stepSource. It draws each step when the previous one has run, from those that can take effect then.
func (d *drawer) drawSteps(r *run, yield func(step)) {
	used := d.drawOperations(r.settings)
	if d.focus.plots != nil && (d.focus.operations == nil || d.random.IntN(2) == 0) {
		d.drawRandomSteps(r, used, d.random.IntN(2), yield)
		d.drawPlot(r, d.focus.plots.draw(d.random), yield)
		d.drawRandomSteps(r, used, d.random.IntN(2), yield)
		return
	}
	d.drawRandomSteps(r, used, 3+d.random.IntN(6), yield)
	if len(r.faults) > 0 && d.random.IntN(2) == 0 {
		yield(step{"wait", "70s"}) // all periodic work happens under the faults
	}
}

func (d *drawer) drawRandomSteps(r *run, used choices, count int, yield func(step)) {
	for range count {
		s := d.drawPossible(r, used)
		if s == nil {
			continue
		}
		d.addFault(r, s, yield)
		yield(s)
		if d.random.IntN(3) > 0 {
			yield(d.drawStep("wait"))
		}
	}
}

// addFault often makes a fault strike during a step, or so shortly before it that no node has noticed.
func (d *drawer) addFault(r *run, s step, yield func(step)) {
	delays := operations()[s[0]].delays
	if delays == nil || d.random.IntN(5) < 2 {
		return
	}
	fault := append(step(words(suddenFaults.draw(d.random))), nearbyNodes.draw(d.random))
	if d.random.IntN(4) == 0 || r.prepare(fault) == nil {
		fault = d.drawPossible(r, without(strikes, choices{"fail-backends"}))
	}
	if s[0] == "roll" && d.random.IntN(3) == 0 && r.prepare(step{"fail-backends"}) != nil {
		fault = step{"fail-backends"}
	}
	switch {
	case fault == nil:
	case d.random.IntN(5) < 2:
		yield(fault)
	default:
		delay := r.duration(delays.draw(d.random))
		delay = delay/2 + time.Duration(d.random.Int64N(int64(delay)+1))
		yield(slices.Concat(step{interrupt, strings.Replace(delay.Round(time.Microsecond).String(), "µ", "u", 1)}, fault))
	}
}

// drawOperations returns a few operations that suit a cluster, so that one often happens several times, and all that follow up on others.
func (d *drawer) drawOperations(cluster settings) (used choices) {
	registered := operations()
	var all choices
	for _, name := range slices.Sorted(maps.Keys(registered)) {
		op := registered[name]
		if op.suits == nil || op.suits(cluster) {
			all = append(all, slices.Repeat(choices{name}, op.weight)...)
			used = append(used, slices.Repeat(choices{name}, op.followUpWeight)...)
		}
	}
	for i := range 4 + d.random.IntN(4) {
		from := d.focus.operations
		if from == nil || i == 0 {
			from = all
		}
		used = append(used, slices.Repeat(choices{from.draw(d.random)}, 2)...)
	}
	return used
}

// drawPossible returns nil if it finds no step that can take effect.
func (d *drawer) drawPossible(r *run, names choices) step {
	name := ""
	return drawUntilPossible(r, func(attempt int) step {
		if attempt%4 == 0 { // an operation keeps its weight if only some of its arguments are possible
			name = names.draw(d.random)
		}
		return d.drawStep(name)
	})
}

func drawUntilPossible(r *run, draw func(attempt int) step) step {
	for attempt := range maxAttempts {
		if s := draw(attempt); r.prepare(s) != nil {
			return s
		}
	}
	return nil
}

func (d *drawer) drawStep(name string) step {
	s := step{name}
	for _, values := range operations()[name].parameters {
		s = append(s, values.draw(d.random))
	}
	if name == "break" && d.focus.dependencies != nil && d.random.IntN(5) > 0 {
		s[1] = d.focus.dependencies.draw(d.random)
	}
	if name == "break" && s[1] == "dns" && d.random.IntN(2) == 0 { // the nodes often share their name servers
		s[3] = "all"
	}
	return s
}

func TestPairsAreDrawnOften(t *testing.T) {
	pairs := map[string]int{}
	for seed := range uint64(1000) {
		if cluster := newDrawer(seed).drawCluster(); cluster.number("nodes") == 2 {
			pairs[cluster.get("networks")]++
		}
	}
	if pairs["1"] < 100 || pairs["2"] < 100 {
		t.Errorf("1000 clusters have these pairs, by their networks: %v", pairs)
	}
}

func TestMostClustersHaveDefaultSettings(t *testing.T) {
	n := 0
	for seed := range uint64(1000) {
		if cluster := newDrawer(seed).drawCluster(); usesDefaults(cluster) && keepsSessions(cluster) {
			n++
		}
	}
	if n < 500 {
		t.Errorf("%d of 1000 clusters have sticky sessions without options", n)
	}
}
