package clustertest

import (
	"os"
	"path/filepath"
	"testing"
)

// repoRoot is the absolute path of the repository.
var repoRoot = findRepoRoot()

// findRepoRoot returns the closest parent of the working directory that has go.work.
func findRepoRoot() string {
	dir, err := os.Getwd()
	if err != nil {
		panic(err)
	}
	for ; dir != "/"; dir = filepath.Dir(dir) {
		if _, err := os.Stat(filepath.Join(dir, "go.work")); err == nil {
			return dir
		}
	}
	panic("the working directory is not in weir's repository")
}

// readDoc returns the text of a page in docs.
func readDoc(t *testing.T, page string) string {
	t.Helper()
	text, err := os.ReadFile(filepath.Join(repoRoot, "docs", page))
	if err != nil {
		t.Fatal(err)
	}
	return string(text)
}
