package management

import (
	"encoding/json"
	"io/fs"
	"os"
	"path/filepath"
	"regexp"
	"strings"
	"testing"

	"github.com/prometheus/prometheus/promql/parser"
	"go.yaml.in/yaml/v2"

	"github.com/weir-lb/weir/cluster-test/harness"
)

// TestMonitoring checks the Grafana dashboard, the Prometheus alerts and docs/reference/metrics.md against the actual metrics.
func TestMonitoring(t *testing.T) {
	t.Parallel()
	read := func(path ...string) string {
		text, err := os.ReadFile(filepath.Join(append([]string{harness.RepoRoot}, path...)...))
		if err != nil {
			t.Fatal(err)
		}
		return string(text)
	}
	page := read("docs", "reference", "metrics.md")
	known := map[string]bool{
		"up":                            true,
		"process_open_fds":              true,
		"process_max_fds":               true,
		"process_cpu_seconds_total":     true,
		"process_resident_memory_bytes": true,
	}
	sources := read("api", "metrics.go") + nodeSources(t)
	for _, m := range regexp.MustCompile(`(?:metricSpec\{|\tName:)\s*"(weir_\w+)"`).FindAllStringSubmatch(sources, -1) {
		if known[m[1]] {
			t.Errorf("the metric %s is defined twice", m[1])
		}
		known[m[1]] = true
		if !strings.Contains(page, "`"+m[1]+"`") {
			t.Errorf("docs/reference/metrics.md does not document %s", m[1])
		}
	}
	for _, m := range regexp.MustCompile(`newRouteMetricSpecs\("(weir_\w+)"`).FindAllStringSubmatch(read("api", "metrics.go"), -1) {
		for _, suffix := range []string{"_requests_total", "_received_bytes_total", "_sent_bytes_total", "_latency_seconds"} {
			if known[m[1]+suffix] {
				t.Errorf("the metric %s is defined twice", m[1]+suffix)
			}
			known[m[1]+suffix] = true
			if !strings.Contains(page, "`"+m[1]+suffix+"`") {
				t.Errorf("docs/reference/metrics.md lacks %s", m[1]+suffix)
			}
		}
	}
	for _, name := range regexp.MustCompile("`(weir_\\w+)`").FindAllStringSubmatch(page, -1) {
		if !known[name[1]] {
			t.Errorf("docs/reference/metrics.md documents %s, which does not exist", name[1])
		}
	}
	check := func(where, expr string) {
		e, err := parser.ParseExpr(expr)
		if err != nil {
			t.Errorf("%s: %s: %v", where, expr, err)
			return
		}
		parser.Inspect(e, func(n parser.Node, _ []parser.Node) error {
			if v, ok := n.(*parser.VectorSelector); ok && !known[strings.TrimSuffix(v.Name, "_bucket")] {
				t.Errorf("%s: there is no metric %s", where, v.Name)
			}
			return nil
		})
	}
	var alerts struct {
		Groups []struct {
			Name  string
			Rules []struct {
				Alert, Expr, For    string
				Labels, Annotations map[string]string
			}
		}
	}
	if err := yaml.UnmarshalStrict([]byte(read("examples", "monitoring", "alerts.yml")), &alerts); err != nil {
		t.Fatal(err)
	}
	for _, r := range alerts.Groups[0].Rules {
		check(r.Alert, r.Expr)
	}

	var board struct {
		Panels []struct {
			ID      int
			Title   string
			Targets []struct{ Expr string }
		}
		Annotations struct{ List []struct{ Name, Expr string } }
		Templating  struct{ List []struct{ Definition string } }
	}
	text := strings.NewReplacer("$__rate_interval", "5m").Replace(read("examples", "monitoring", "grafana.json"))
	if err := json.Unmarshal([]byte(text), &board); err != nil {
		t.Fatal(err)
	}
	ids := map[int]bool{}
	for _, p := range board.Panels {
		if ids[p.ID] {
			t.Errorf("%s: two panels have the id %d", p.Title, p.ID)
		}
		ids[p.ID] = true
		for _, target := range p.Targets {
			check(p.Title, target.Expr)
		}
	}
	for _, a := range board.Annotations.List {
		if a.Expr != "" {
			check(a.Name, a.Expr)
		}
	}
	for _, v := range board.Templating.List {
		if series, ok := strings.CutPrefix(v.Definition, "label_values("); ok {
			check("a variable", series[:strings.LastIndex(series, ",")])
		}
	}
}

// nodeSources returns the Go source of the control plane, without its tests.
func nodeSources(t *testing.T) string {
	t.Helper()
	root := os.DirFS(harness.RepoRoot)
	var sources strings.Builder
	err := fs.WalkDir(root, "node", func(file string, _ fs.DirEntry, err error) error {
		if err != nil || !strings.HasSuffix(file, ".go") || strings.HasSuffix(file, "_test.go") {
			return err
		}
		text, err := fs.ReadFile(root, file)
		sources.Write(text)
		return err
	})
	if err != nil {
		t.Fatal(err)
	}
	return sources.String()
}
