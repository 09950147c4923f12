package guides

import (
	"io/fs"
	"os"
	"path/filepath"
	"regexp"
	"testing"

	"github.com/weir-lb/weir/cluster-test/harness"
	"github.com/weir-lb/weir/config/tools/configlint"
	"github.com/weir-lb/weir/internal/testing/program"
	"github.com/weir-lb/weir/node/configcheck"
)

func TestManualHasNoLintFindings(t *testing.T) {
	t.Parallel()
	for _, page := range harness.MarkdownFiles(t) {
		text, err := os.ReadFile(page)
		if err != nil {
			t.Fatal(err)
		}
		for _, m := range regexp.MustCompile("(?s)```nginx\n(.*?)```").FindAllStringSubmatch(string(text), -1) {
			cfg, err := harness.LoadConfig(m[1])
			if err != nil {
				t.Fatalf("%s: %v", page, err)
			}
			if findings := configlint.Findings(cfg, cfg.ParseTree()); len(findings) > 0 {
				t.Errorf("%s: %v in\n%s", page, findings, m[1])
			}
		}
	}
}

func checkNoLintFindings(t *testing.T, path string) {
	t.Helper()
	if report := configcheck.Lint(path, configcheck.Options{}); !report.Valid || len(report.Findings) > 0 {
		t.Errorf("%s: errors %v, findings %v", path, report.Errors, report.Findings)
	}
}

func TestExamplesHaveNoLintFindings(t *testing.T) {
	t.Parallel()
	err := filepath.WalkDir(filepath.Join(harness.RepoRoot, "examples"), func(path string, _ fs.DirEntry, err error) error {
		if filepath.Base(path) == "node_modules" {
			return fs.SkipDir
		}
		if filepath.Ext(path) == ".conf" {
			checkNoLintFindings(t, path)
		}
		return err
	})
	if err != nil {
		t.Fatal(err)
	}
	checkNoLintFindings(t, filepath.Join(harness.RepoRoot, "cmd/package/linux/weir.conf"))
}

func TestDebianNginxHasNoLintFindings(t *testing.T) {
	t.Parallel()
	program.Require(t, "nginx")
	checkNoLintFindings(t, "/etc/nginx/nginx.conf")
}
