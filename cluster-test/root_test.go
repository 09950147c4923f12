// Package clustertest holds the integration tests, which run complete nodes and put them through failure scenarios.
package clustertest

import (
	"os"
	"path/filepath"
	"testing"
)

// repoRoot is the directory of go.mod.
const repoRoot = ".."

func readDoc(t *testing.T, page string) string {
	t.Helper()
	text, err := os.ReadFile(filepath.Join(repoRoot, "docs", page))
	if err != nil {
		t.Fatal(err)
	}
	return string(text)
}
