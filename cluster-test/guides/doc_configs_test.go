package guides

import (
	"fmt"
	"os"
	"path/filepath"
	"regexp"
	"strings"
	"testing"

	"github.com/weir-lb/weir/cluster-test/harness"
	"github.com/weir-lb/weir/config"
)

// TestDocConfigurations checks that the configurations in the docs load without warnings.
func TestDocConfigurations(t *testing.T) {
	t.Parallel()
	blocks := 0
	for _, page := range harness.MarkdownFiles(t) {
		text, err := os.ReadFile(page)
		if err != nil {
			t.Fatal(err)
		}
		for _, m := range regexp.MustCompile("(?s)```nginx\n(.*?)```").FindAllStringSubmatch(string(text), -1) {
			blocks++
			cfg, err := harness.LoadConfig(m[1])
			if err != nil {
				t.Errorf("%s: %v", page, err)
				continue
			}
			if len(cfg.Warnings)+len(cfg.Notes) != 0 {
				t.Errorf("%s: warnings %v, notes %v", page, cfg.Warnings, cfg.Notes)
			}
		}
	}
	if blocks < 2 {
		t.Errorf("%d configurations found on all pages", blocks)
	}
}

// TestExampleConfigurations checks that the examples load, with warnings for exactly their deliberate mistakes.
func TestExampleConfigurations(t *testing.T) {
	t.Parallel()
	cases := []struct {
		file     string
		warnings []string // a substring of each, in order
	}{
		{"examples/nodejs-basic.conf", nil},
		{"examples/nodejs-guide-basic.conf", []string{"is only whitespace", "https:// here"}},
		{"examples/nodejs-guide-enhanced.conf", []string{"https:// here"}},
		{"examples/status.conf", nil},
		{"examples/stream.conf", nil},
		{"vagrant/weir.conf", nil},
	}
	for _, c := range cases {
		text, err := os.ReadFile(filepath.Join(harness.RepoRoot, c.file))
		if err != nil {
			t.Fatal(err)
		}
		cfg, err := harness.LoadConfig(string(text))
		if err != nil {
			t.Errorf("%s: %v", c.file, err)
			continue
		}
		match := len(cfg.Warnings) == len(c.warnings)
		for i := 0; match && i < len(c.warnings); i++ {
			match = strings.Contains(fmt.Sprint(cfg.Warnings[i]), c.warnings[i])
		}
		if !match {
			t.Errorf("%s: warnings %v, want %q", c.file, cfg.Warnings, c.warnings)
		}
	}
	cfg, err := config.Load(config.Options{File: filepath.Join(harness.RepoRoot, "examples", "weir.conf")})
	if err != nil {
		t.Fatal(err)
	}
	if len(cfg.Warnings)+len(cfg.Notes) != 0 {
		t.Errorf("examples/weir.conf, which make run starts with: %v %v", cfg.Warnings, cfg.Notes)
	}
}
