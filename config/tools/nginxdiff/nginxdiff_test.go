package nginxdiff

import (
	"fmt"
	"os"
	"path/filepath"
	"regexp"
	"strings"
	"testing"

	"github.com/weir-lb/weir/internal/testing/golden"
)

func readFile(t *testing.T, path string) string {
	t.Helper()
	text, err := os.ReadFile(path)
	if err != nil {
		t.Fatal(err)
	}
	return string(text)
}

// directiveRows returns a table row for each page of the directive reference, with links to the entries that differ from nginx.
func directiveRows(t *testing.T) string {
	t.Helper()
	paths, err := filepath.Glob("../../../docs/reference/directives/*.md")
	if err != nil || len(paths) == 0 {
		t.Fatalf("no directive reference: %v", err)
	}
	rows := ""
	for _, path := range paths {
		title, body, _ := strings.Cut(readFile(t, path), "\n")
		var links []string
		for entry := range strings.SplitSeq(body, "\n## ") {
			if strings.Contains(entry, "**Compared with nginx:**") && !strings.Contains(entry, "This directive exists only in weir") {
				name, _, _ := strings.Cut(entry, "\n")
				links = append(links, fmt.Sprintf("[`%s`](directives/%s#%s)", name, filepath.Base(path), name))
			}
		}
		if len(links) > 0 {
			rows += "| " + strings.TrimPrefix(title, "# ") + " | " + strings.Join(links, ", ") + " |\n"
		}
	}
	return rows
}

func TestPageListsAllDifferences(t *testing.T) {
	t.Parallel()
	const path = "../../../docs/reference/nginx-differences.md"
	page := readFile(t, path)
	tables := map[string]string{"| Topic | Directives |\n|---|---|\n": directiveRows(t)} // the rows by header
	for _, d := range All() {
		if d.Restore == "" {
			tables["| Topic | Difference |\n|---|---|\n"] += "| " + d.Topic + " | " + d.Text + " |\n"
		} else {
			tables["| Topic | weir | To get nginx's behavior |\n|---|---|---|\n"] += "| " + d.Topic + " | " + d.Text + " | " + d.Restore + " |\n"
		}
	}
	for _, d := range Details() {
		tables["| Topic | Compared with nginx 1.22 |\n|---|---|\n"] += "| " + d.Topic + " | " + d.Text + " |\n"
	}
	for header, rows := range tables {
		table := regexp.MustCompile(regexp.QuoteMeta(header) + `(\|.*\n)*`)
		if !table.MatchString(page) {
			t.Fatalf("%s has no table with the header\n%s", path, header)
		}
		page = table.ReplaceAllLiteralString(page, header+rows)
	}
	golden.Compare(t, path, page)

	source := readFile(t, "nginxdiff.go") + readFile(t, "details.go")
	for _, m := range regexp.MustCompile(`Topic: +"(.*)"`).FindAllStringSubmatch(source, -1) {
		if !strings.Contains(page, "\n| "+m[1]+" |") {
			t.Errorf("the difference %q is in neither All nor Details", m[1])
		}
	}
}
