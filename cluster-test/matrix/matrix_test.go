package matrix

import (
	"cmp"
	"os"
	"regexp"
	"runtime/debug"
	"slices"
	"strconv"
	"sync"
	"testing"

	"github.com/weir-lb/weir/cluster-test/network"
	"github.com/weir-lb/weir/internal/testing/nodetest"
	"github.com/weir-lb/weir/internal/testing/program"
	"github.com/weir-lb/weir/internal/testing/testbuild"
)

// defaultClusters is how many clusters of processes run at once. They mostly wait.
const defaultClusters = 8

func TestMatrix(t *testing.T) {
	program.SkipUnlessScenariosEnabled(t)
	byBackend := map[string][]cell{}
	for _, c := range selectCells(t) {
		byBackend[c.backend] = append(byBackend[c.backend], c)
	}
	if cells := byBackend[inSimulation]; cells != nil {
		debug.SetGCPercent(400) // the heap is small, and short-lived
		t.Run(inSimulation, func(t *testing.T) { simulate(t, cells) })
		printSummary(cells)
	}
	if cells := byBackend[onProcesses]; cells != nil {
		t.Run(onProcesses, func(t *testing.T) { runOnProcesses(t, cells) })
		printSummary(cells)
	}
}

// TestFewSimulatedCells keeps the matrix itself working between runs of TestMatrix.
func TestFewSimulatedCells(t *testing.T) {
	names := []string{"apply-anyway/hung-disk", "server-add/cut-off"}
	simulate(t, slices.DeleteFunc(allCells(1), func(c cell) bool { return !slices.Contains(names, c.name()) }))
}

// simulate runs each cell on a cluster of its own.
func simulate(t *testing.T, cells []cell) {
	for _, next := range cells {
		t.Run(next.name(), func(t *testing.T) {
			t.Parallel()
			r := newRecord(next)
			defer r.save(t)
			nodetest.Run(t, next.numNodes(), func(simulation *nodetest.Cluster) {
				newCluster(simulation.T, &simulatedBackend{simulation}, r).runCell(r)
			})
		})
	}
}

func runOnProcesses(t *testing.T, cells []cell) {
	network.New(t, subnet) // skips the test without the privileges
	testbuild.Weir(t)
	testbuild.Tool(t, "pebble")
	if slices.ContainsFunc(cells, func(c cell) bool { return c.condition.startsWithRelease }) {
		t.Run("release", func(t *testing.T) { testbuild.LastReleaseWeir(t) })
	}

	q := &queue{cells: slices.Clone(cells)}
	var clusters sync.WaitGroup
	for range envNumber(t, "CLUSTERS", defaultClusters) {
		clusters.Go(func() {
			for first, ok := q.take(nil); ok; first, ok = q.take(nil) {
				t.Run("cluster", func(t *testing.T) { runCells(t, first, q) })
			}
		})
	}
	clusters.Wait()
}

// runCells starts processes for a cell, and uses them for more cells of that condition. A failure ends only this cluster.
func runCells(t *testing.T, first cell, q *queue) {
	var c *cluster
	for next, ok := first, true; ok; next, ok = q.take(first.condition) {
		func() {
			r := newRecord(next)
			defer r.save(t)
			if c == nil {
				c = newCluster(t, newProcessBackend(t, next), r)
			}
			c.runCell(r)
		}()
		if t.Failed() || next.needsOwnCluster() {
			return
		}
	}
}

// selectCells applies the options. A run of the whole matrix leaves out the cells that have passed on processes before.
func selectCells(t *testing.T) []cell {
	pattern, err := regexp.Compile(os.Getenv("CELL"))
	if err != nil {
		t.Fatalf("CELL: %v", err)
	}
	cells := slices.DeleteFunc(allCells(uint64(envNumber(t, "SEED", 1))), func(c cell) bool { return !pattern.MatchString(c.name()) })
	switch os.Getenv("BACKEND") {
	case "":
	case inSimulation:
		cells = slices.DeleteFunc(cells, func(c cell) bool { return c.backend != inSimulation })
	case onProcesses:
		slices.SortStableFunc(cells, func(a, b cell) int { return cmp.Compare(a.backend, b.backend) }) // those that need processes first
		for i := range cells {
			cells[i].backend = onProcesses
		}
	default:
		t.Fatalf("BACKEND must be %s or %s", inSimulation, onProcesses)
	}
	if len(cells) == 0 {
		t.Fatalf("no cell of this backend matches CELL=%s; cells have names such as rollback/full-disk", pattern)
	}
	if os.Getenv("CELL") == "" && os.Getenv("SAMPLE") == "" {
		return slices.DeleteFunc(cells, func(c cell) bool { return c.backend == onProcesses && hasVerdict(c, passed) })
	}
	return sample(cells, envNumber(t, "SAMPLE", len(cells)))
}

// sample returns up to size cells, spread evenly over the conditions and the rows.
func sample(cells []cell, size int) (chosen []cell) {
	uses := map[string]int{}
	cost := func(c cell) int { return uses[c.condition.name] + uses[c.row.name()] }
	for len(chosen) < size && len(cells) > 0 {
		next := slices.MinFunc(cells, func(a, b cell) int { return cmp.Compare(cost(a), cost(b)) })
		uses[next.condition.name]++
		uses[next.row.name()]++
		chosen = append(chosen, next)
		cells = slices.DeleteFunc(cells, func(c cell) bool { return c.name() == next.name() })
	}
	return chosen
}

func envNumber(t *testing.T, name string, fallback int) int {
	if os.Getenv(name) == "" {
		return fallback
	}
	n, err := strconv.Atoi(os.Getenv(name))
	if err != nil || n < 1 {
		t.Fatalf("%s must be a positive number", name)
	}
	return n
}

// queue holds the cells that have not started.
type queue struct {
	mu    sync.Mutex
	cells []cell
}

// take removes the next cell that has a condition, or any cell if it is nil.
func (q *queue) take(cond *condition) (next cell, ok bool) {
	q.mu.Lock()
	defer q.mu.Unlock()
	i := slices.IndexFunc(q.cells, func(c cell) bool { return cond == nil || c.condition == cond })
	if i < 0 {
		return cell{}, false
	}
	next = q.cells[i]
	q.cells = slices.Delete(q.cells, i, i+1)
	return next, true
}
