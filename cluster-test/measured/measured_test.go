package measured

import (
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"testing"
)

func TestTableRowUpdate(t *testing.T) {
	t.Parallel()
	path := filepath.Join(t.TempDir(), "performance.md")
	const head = "# Performance\n\n|---|\n"
	if err := os.WriteFile(path, []byte(head), 0o600); err != nil {
		t.Fatal(err)
	}
	for i, what := range []string{"a", "b", "a"} {
		err := rewriteLocked(path, func(text string) string { return upsertRow(text, what, fmt.Sprintf("| %s | %d |\n", what, i)) })
		if err != nil {
			t.Fatal(err)
		}
	}
	text, err := os.ReadFile(path)
	if want := head + "| a | 2 |\n| b | 1 |\n"; err != nil || string(text) != want {
		t.Errorf("%v\n%s", err, text)
	}
	if found, err := performanceDocPath(); err != nil || !strings.HasSuffix(found, "docs/performance.md") {
		t.Errorf("%q %v", found, err)
	}
}
