package matrix

import (
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"regexp"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/weir-lb/weir/cluster-test/harness"
)

// verdict is the result of a cell, and the name of the file that has its transcript.
type verdict string

const (
	passed  verdict = "passed"
	failed  verdict = "failed"
	skipped verdict = "skipped"
)

// record is the transcript of a running cell.
type record struct {
	cell    cell
	started time.Time

	mu   sync.Mutex
	text strings.Builder
}

func resultsDir(seed uint64) string {
	return filepath.Join(harness.RepoRoot, "bin", "matrix", fmt.Sprint("seed-", seed))
}

// resultDir returns the directory of the cell's transcript and, after a failure, its nodes' logs.
func (c cell) resultDir() string { return filepath.Join(resultsDir(c.seed), c.backend, c.name()) }

func hasVerdict(c cell, v verdict) bool {
	_, err := os.Stat(filepath.Join(c.resultDir(), string(v)))
	return err == nil
}

func newRecord(c cell) *record {
	_ = os.RemoveAll(c.resultDir()) // save reports a directory that cannot be written
	return &record{cell: c, started: time.Now()}
}

func (r *record) logf(format string, args ...any) {
	r.mu.Lock()
	defer r.mu.Unlock()
	text := strings.ReplaceAll(strings.TrimSpace(fmt.Sprintf(format, args...)), "\n", "\n        ")
	fmt.Fprintf(&r.text, "%s %s\n", time.Now().Format("15:04:05.0"), text)
}

// keep copies a file to the cell's results, if it exists.
func (r *record) keep(name, path string) error {
	text, err := os.ReadFile(path)
	if errors.Is(err, os.ErrNotExist) {
		return nil
	}
	return errors.Join(err, r.write(name, text))
}

func (r *record) write(name string, text []byte) error {
	dir := r.cell.resultDir()
	return errors.Join(os.MkdirAll(dir, 0o755), os.WriteFile(filepath.Join(dir, name), text, 0o644))
}

// save stores and prints the verdict, which is that of t so far.
func (r *record) save(t *testing.T) {
	c := r.cell
	v := passed
	details := ""
	switch {
	case t.Failed():
		v = failed
		details = fmt.Sprintf("%srepeat it: make test-matrix BACKEND=%s SEED=%d CELL='^%s$$'\nlogs of the nodes: %s\n",
			&r.text, c.backend, c.seed, regexp.QuoteMeta(c.name()), c.resultDir())
	case t.Skipped():
		v = skipped
		details = "a prerequisite is missing: " + c.condition.needs + "\n"
	}
	if v != passed || c.backend == onProcesses {
		fmt.Printf("%-7s %s on %s, seed %d, %.0fs\n%s", v, c.name(), c.scope(), c.seed, time.Since(r.started).Seconds(), details)
	}
	if err := r.write(string(v), []byte(r.text.String())); err != nil {
		t.Error(err)
	}
}

// printSummary prints the results of cells that have run on one backend.
func printSummary(cells []cell) {
	counts := map[verdict]int{}
	for _, c := range cells {
		for _, v := range []verdict{passed, failed, skipped} {
			if hasVerdict(c, v) {
				counts[v]++
			}
		}
	}
	first := cells[0]
	fmt.Printf("seed %d, %s: ran %d of %d cells; %d passed, %d failed and %d were skipped; see %s\n", first.seed, first.backend,
		len(cells), len(allCells(first.seed)), counts[passed], counts[failed], counts[skipped], resultsDir(first.seed))
}
