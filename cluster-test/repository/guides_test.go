package repository

import (
	"path/filepath"
	"strings"
	"testing"
)

func TestGuidesAreShortAndStartWithAnExample(t *testing.T) {
	t.Parallel()
	const maxWords, maxWordsBeforeExample = 900, 150
	paths, err := filepath.Glob(filepath.Join(repoRoot, "docs/guides/*.md"))
	if err != nil || len(paths) == 0 {
		t.Fatalf("no guides found: %v", err)
	}
	for _, path := range paths {
		page := "guides/" + filepath.Base(path)
		text := readDoc(t, page)
		if n := len(strings.Fields(text)); n > maxWords {
			t.Errorf("docs/%s has %d words, want at most %d; move timers and edge cases to the reference", page, n, maxWords)
		}
		introduction, _, hasExample := strings.Cut(text, "```")
		if n := len(strings.Fields(introduction)); !hasExample || n > maxWordsBeforeExample {
			t.Errorf("docs/%s has no example in its first %d words, want one within %d", page, n, maxWordsBeforeExample)
		}
	}
}
