// Package measured records the results of the long tests that `make measure` runs. Each test writes a row of the table
// at the end of docs/performance.md.
package measured

import (
	"fmt"
	"io"
	"os"
	"path/filepath"
	"runtime"
	"strings"
	"syscall"
	"testing"
	"time"
)

// Record writes one row of the table. Tests in several packages may call it concurrently.
func Record(t testing.TB, what string, trials int, result string) {
	t.Helper()
	WriteRow(t, what, fmt.Sprintf("%d | %s | %d CPUs, %s | %s", trials, result, runtime.NumCPU(), runtime.Version(), time.Now().UTC().Format(time.DateOnly)))
}

// WriteRow adds or replaces the table row whose first cell is what. It does nothing if the test has failed.
func WriteRow(t testing.TB, what, cells string) {
	t.Helper()
	if t.Failed() {
		return
	}
	line := fmt.Sprintf("| %s | %s |\n", what, cells)
	path, err := performanceDocPath()
	if err == nil {
		err = rewriteLocked(path, func(text string) string { return upsertRow(text, what, line) })
	}
	if err != nil {
		t.Fatal(err)
	}
}

// performanceDocPath finds docs/performance.md by walking up from the test's working directory.
func performanceDocPath() (string, error) {
	dir, err := os.Getwd()
	if err != nil {
		return "", err
	}
	for {
		if _, err := os.Stat(filepath.Join(dir, "go.mod")); err == nil {
			return filepath.Join(dir, "docs", "performance.md"), nil
		}
		parent := filepath.Dir(dir)
		if parent == dir {
			return "", fmt.Errorf("no go.mod above the test: %w", os.ErrNotExist)
		}
		dir = parent
	}
}

// upsertRow replaces the row whose first cell is what, or appends line if there is none.
func upsertRow(text, what, line string) string {
	at := strings.Index(text, "\n| "+what+" |") + 1
	if at == 0 {
		return text + line
	}
	_, after, _ := strings.Cut(text[at:], "\n")
	return text[:at] + line + after
}

// rewriteLocked rewrites a file under an exclusive flock.
func rewriteLocked(path string, rewrite func(string) string) error {
	f, err := os.OpenFile(path, os.O_RDWR|os.O_CREATE, 0o644)
	if err != nil {
		return err
	}
	defer f.Close()
	if err := syscall.Flock(int(f.Fd()), syscall.LOCK_EX); err != nil {
		return fmt.Errorf("locking %s: %w", path, err)
	}
	text, err := io.ReadAll(f)
	if err != nil {
		return err
	}
	out := rewrite(string(text))
	if err := f.Truncate(0); err != nil {
		return err
	}
	_, err = f.WriteAt([]byte(out), 0)
	return err
}
