package main

import (
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/weir-lb/weir/internal/testing/program"
)

func TestChangelogAndManifestsNameThisVersion(t *testing.T) {
	t.Parallel()
	for file, want := range map[string]string{
		"CHANGELOG.md":                      "\n## " + version,
		"examples/ingress/chart/Chart.yaml": "\nversion: " + version + "\nappVersion: " + version + "\n",
		"examples/kubernetes/weir.yaml":     "image: weir:" + version + "\n",
	} {
		text, err := os.ReadFile(filepath.Join(program.RepoRoot(), file))
		if err != nil {
			t.Fatal(err)
		}
		if !strings.Contains(string(text), want) {
			t.Errorf("%s lacks %q", file, want)
		}
	}
}
