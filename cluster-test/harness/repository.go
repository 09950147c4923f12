package harness

import (
	"os"
	"path/filepath"
	"testing"
)

// RepoRoot is the absolute path of the repository.
var RepoRoot = findRepoRoot()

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

// ReadDoc returns the text of a page in docs.
func ReadDoc(t *testing.T, page string) string {
	t.Helper()
	text, err := os.ReadFile(filepath.Join(RepoRoot, "docs", page))
	if err != nil {
		t.Fatal(err)
	}
	return string(text)
}

// MarkdownFiles returns every Markdown file in the repository.
func MarkdownFiles(t *testing.T) []string {
	t.Helper()
	var all []string
	for _, pattern := range []string{"*.md", "*/*.md", "*/*/*.md", "docs/*/*/*.md"} {
		found, err := filepath.Glob(filepath.Join(RepoRoot, pattern))
		if err != nil {
			t.Fatal(err)
		}
		all = append(all, found...)
	}
	if len(all) < 5 {
		t.Fatalf("only %d pages found", len(all))
	}
	return all
}
