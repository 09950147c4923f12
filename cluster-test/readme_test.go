package clustertest

import (
	"errors"
	"fmt"
	"net/url"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"syscall"
	"testing"

	"github.com/weir-lb/weir/config"
)

// markdownFiles returns every Markdown file in the repository.
func markdownFiles(t *testing.T) []string {
	t.Helper()
	var all []string
	for _, pattern := range []string{"*.md", "*/*.md", "*/*/*.md"} {
		found, err := filepath.Glob(filepath.Join(repoRoot, pattern))
		if err != nil {
			t.Fatal(err)
		}
		all = append(all, found...)
	}
	if len(all) < 5 {
		t.Fatalf("only %d pages found", len(all))
	}
	return all
}

// loadConfig parses a configuration snippet. Directives for the http context are wrapped in an http block; a cluster
// block stays at the top level.
func loadConfig(text string) (*config.Config, error) {
	switch {
	case strings.HasPrefix(text, "cluster {"):
		text = "events {}\n" + text
	case strings.Contains(text, "stream {"):
	case !strings.Contains(text, "http {"):
		text = "events {}\nhttp {\n" + text + "\n}\n"
		if !strings.Contains(text, "server {") {
			text = strings.Replace(text, "http {", "http { server { listen 80; }", 1)
		}
	}
	return config.Load(config.Options{
		File: "/etc/weir/weir.conf",
		ReadFile: func(name string) ([]byte, error) {
			if name != "/etc/weir/weir.conf" {
				return nil, os.ErrNotExist
			}
			return []byte(text), nil
		},
	})
}

// TestDocConfigurations checks that the configurations in the docs load without warnings.
func TestDocConfigurations(t *testing.T) {
	t.Parallel()
	blocks := 0
	for _, page := range markdownFiles(t) {
		text, err := os.ReadFile(page)
		if err != nil {
			t.Fatal(err)
		}
		for _, m := range regexp.MustCompile("(?s)```nginx\n(.*?)```").FindAllStringSubmatch(string(text), -1) {
			blocks++
			cfg, err := loadConfig(m[1])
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
		{"examples/nodejs-guide-basic.conf", []string{"blank but not empty", "https:// here"}},
		{"examples/nodejs-guide-enhanced.conf", []string{"https:// here"}},
		{"examples/status.conf", nil},
		{"examples/stream.conf", nil},
		{"vagrant/weir.conf", nil},
	}
	for _, c := range cases {
		text, err := os.ReadFile(filepath.Join(repoRoot, c.file))
		if err != nil {
			t.Fatal(err)
		}
		cfg, err := loadConfig(string(text))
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
	cfg, err := config.Load(config.Options{File: filepath.Join(repoRoot, "examples", "weir.conf")})
	if err != nil {
		t.Fatal(err)
	}
	if len(cfg.Warnings)+len(cfg.Notes) != 0 {
		t.Errorf("examples/weir.conf, which make run starts with: %v %v", cfg.Warnings, cfg.Notes)
	}
}

// TestDocLinks checks that links to repository files resolve.
func TestDocLinks(t *testing.T) {
	t.Parallel()
	links := 0
	for _, page := range markdownFiles(t) {
		text, err := os.ReadFile(page)
		if err != nil {
			t.Fatal(err)
		}
		for _, m := range regexp.MustCompile(`\]\(([^)\s]+)\)`).FindAllStringSubmatch(string(text), -1) {
			target, err := url.Parse(m[1])
			if err != nil {
				t.Errorf("%s: %v", page, err)
				continue
			}
			if target.Scheme != "" || target.Path == "" {
				continue
			}
			links++
			linked, err := os.ReadFile(filepath.Join(filepath.Dir(page), target.Path))
			if err != nil && !errors.Is(err, syscall.EISDIR) || target.Fragment != "" && !hasHeading(string(linked), target.Fragment) {
				t.Errorf("%s: link to %s, which is not there", page, m[1])
			}
		}
	}
	if links < 10 {
		t.Errorf("only %d links found", links)
	}
}

// hasHeading reports whether a page has a heading with the given GitHub-style anchor.
func hasHeading(page, name string) bool {
	for _, m := range regexp.MustCompile(`(?m)^#+ (.*)$`).FindAllStringSubmatch(page, -1) {
		if strings.ReplaceAll(regexp.MustCompile(`[^\p{L}\p{N} _-]`).ReplaceAllString(strings.ToLower(m[1]), ""), " ", "-") == name {
			return true
		}
	}
	return false
}

// TestTroubleshootingDoc checks that the `weir status` messages quoted in docs/trouble.md exist, and that every alert
// is documented.
func TestTroubleshootingDoc(t *testing.T) {
	t.Parallel()
	read := func(names ...string) (text string) {
		for _, name := range names {
			part, err := os.ReadFile(filepath.Join(repoRoot, name))
			if err != nil {
				t.Fatal(err)
			}
			text += string(part)
		}
		return text
	}
	page := read("docs/trouble.md")
	_, status, _ := strings.Cut(page, "## What `weir status` says")
	status, alerts, _ := strings.Cut(status, "## An alert")
	source := read("cmd/weir/status.go", "node/control/client.go", "consensus/member.go", "consensus/supervise.go", "consensus/join.go", "node/admin.go", "node/statesync_startup.go")
	said := 0
	for _, m := range regexp.MustCompile(`(?m)^\| ([^|]*)\|`).FindAllStringSubmatch(status, -1) {
		for _, phrase := range regexp.MustCompile("`([^`]+)`").FindAllStringSubmatch(m[1], -1) {
			said++
			if text := strings.NewReplacer("NAME", "%s", "address ADDRESS", "address %s", "ADDRESS is unhealthy", "%s is %s", "ADDRESS is unavail", "%s is %s").Replace(phrase[1]); !strings.Contains(source, text) {
				t.Errorf("weir status never says %q", phrase[1])
			}
		}
	}
	if said < 10 {
		t.Errorf("%d phrases found", said)
	}
	for _, m := range regexp.MustCompile(`alert: (\w+)`).FindAllStringSubmatch(read("examples/monitoring/alerts.yml"), -1) {
		if !strings.Contains(alerts, "| `"+m[1]+"` |") {
			t.Errorf("the alert %s has no line", m[1])
		}
	}
}

// TestMakeHelp checks that `make help` describes every target and that every target named in the docs exists.
func TestMakeHelp(t *testing.T) {
	t.Parallel()
	text, err := os.ReadFile(filepath.Join(repoRoot, "Makefile"))
	if err != nil {
		t.Fatal(err)
	}
	var targets []string
	for _, m := range regexp.MustCompile(`(?m)^([a-z0-9-]+):(.*)$`).FindAllStringSubmatch(string(text), -1) {
		targets = append(targets, m[1])
		if inner := []string{"all", "need-go", "staticcheck", "h2spec-fetch", "package-tools"}; !strings.Contains(m[2], "## ") && !slices.Contains(inner, m[1]) {
			t.Errorf("make %s has no sentence", m[1])
		}
	}
	for _, page := range markdownFiles(t) {
		text, err := os.ReadFile(page)
		if err != nil {
			t.Fatal(err)
		}
		for _, m := range regexp.MustCompile("[`\n]make ([a-z0-9-]+)").FindAllStringSubmatch(string(text), -1) {
			if !slices.Contains(targets, m[1]) {
				t.Errorf("%s: there is no make %s", page, m[1])
			}
		}
	}
}
