package nginxdiff

import (
	"os"
	"regexp"
	"testing"

	"github.com/weir-lb/weir/internal/testing/golden"
)

func TestMigrationGuideListsAllDifferences(t *testing.T) {
	t.Parallel()
	const path = "../../docs/guides/migrating-from-nginx.md"
	page, err := os.ReadFile(path)
	if err != nil {
		t.Fatal(err)
	}
	tables := map[string]string{} // the rows by header
	for _, d := range All() {
		if d.Restore == "" {
			tables["| Topic | Difference |\n|---|---|\n"] += "| " + d.Topic + " | " + d.Text + " |\n"
		} else {
			tables["| Topic | weir | To get nginx's behavior |\n|---|---|---|\n"] += "| " + d.Topic + " | " + d.Text + " | " + d.Restore + " |\n"
		}
	}
	for header, rows := range tables {
		table := regexp.MustCompile(regexp.QuoteMeta(header) + `(\|.*\n)*`)
		if !table.Match(page) {
			t.Fatalf("%s has no table with the header\n%s", path, header)
		}
		page = table.ReplaceAllLiteral(page, []byte(header+rows))
	}
	golden.Compare(t, path, string(page))
}
