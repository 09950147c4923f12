package golden

import (
	"os"
	"path/filepath"
	"strings"
	"testing"
)

// TestDiff checks that Diff shows the first difference, and nothing for equal texts.
func TestDiff(t *testing.T) {
	t.Parallel()
	for _, c := range []struct{ want, got, shown string }{
		{"a\nb", "a\nb", ""},
		{"", "", ""},
		{"a\nb\nc", "a\nx\nc", "first difference in line 2; want\na\nb\nc\n\ngot\na\nx\nc"},
		{"a\nb", "a", "first difference in line 2; want\na\nb\n\ngot\na"},
		{"a", "a\nb", "first difference in line 2; want\na\n\ngot\na\nb"},
		{strings.Repeat("same\n", 9) + "b", strings.Repeat("same\n", 9) + "x",
			"first difference in line 10; want\n" + strings.Repeat("same\n", 6) + "b\n\ngot\n" + strings.Repeat("same\n", 6) + "x"},
	} {
		if shown := Diff(lines(c.want), lines(c.got)); shown != c.shown {
			t.Errorf("%q, %q: %q", c.want, c.got, shown)
		}
	}
}

// failRecorder is a fake testing.TB that only records failure.
type failRecorder struct {
	testing.TB
	failed bool
}

func (n *failRecorder) Helper()               {}
func (n *failRecorder) Errorf(string, ...any) { n.failed = true }

// TestCompare checks that output differing from the golden file fails the test.
func TestCompare(t *testing.T) {
	t.Parallel()
	if Updating() {
		return // -update would write the deliberately wrong output
	}
	file := filepath.Join(t.TempDir(), "a.txt")
	if err := os.WriteFile(file, []byte("right\n"), 0o600); err != nil {
		t.Fatal(err)
	}
	for text, fails := range map[string]bool{"right\n": false, "right": true, "wrong\n": true} {
		n := &failRecorder{TB: t}
		Compare(n, file, text)
		if n.failed != fails {
			t.Errorf("%q: failed %v", text, n.failed)
		}
	}
}
