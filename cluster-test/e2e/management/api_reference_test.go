package management

import (
	"encoding/json"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"testing"

	"github.com/weir-lb/weir/cluster-test/harness"
)

// TestAPIReferenceListsAllRoutes checks that the table in docs/reference/api.md has the routes, roles and rights of the OpenAPI document.
func TestAPIReferenceListsAllRoutes(t *testing.T) {
	t.Parallel()
	w := harness.StartWeir(t, `server { listen LISTEN; location /api/ { api; } }`)
	var document struct {
		Paths map[string]map[string]struct {
			Role  string `json:"x-weir-role"`
			Right string `json:"x-weir-right"`
		}
	}
	if err := json.Unmarshal([]byte(w.Get("/api/weir/2/openapi")), &document); err != nil {
		t.Fatal(err)
	}
	var served []string
	for path, operations := range document.Paths {
		for method, operation := range operations {
			served = append(served, strings.ToUpper(method)+" "+path+" "+operation.Role+" "+operation.Right)
		}
	}

	page, err := os.ReadFile(filepath.Join(harness.RepoRoot, "docs", "reference", "api.md"))
	if err != nil {
		t.Fatal(err)
	}
	var documented []string
	for _, row := range regexp.MustCompile("(?m)^\\| ([A-Z]+) \\| `(/[^`]*)` \\| (\\w+) \\| (\\w+) \\|").FindAllStringSubmatch(string(page), -1) {
		route := strings.Join(row[1:], " ")
		documented = append(documented, route)
		if !slices.Contains(served, route) {
			t.Errorf("docs/reference/api.md lists %q, which weir does not serve", route)
		}
	}
	for _, route := range served {
		if !slices.Contains(documented, route) {
			t.Errorf("docs/reference/api.md does not list %q", route)
		}
	}
}
