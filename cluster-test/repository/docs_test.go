package repository

import (
	"os"
	"path/filepath"
	"regexp"
	"strings"
	"testing"
)

func readDoc(t *testing.T, page string) string {
	t.Helper()
	text, err := os.ReadFile(filepath.Join(repoRoot, "docs", page))
	if err != nil {
		t.Fatal(err)
	}
	return string(text)
}

// TestDocSearchTerms checks that common searches find the right page, by its title, a heading or its first paragraph.
func TestDocSearchTerms(t *testing.T) {
	t.Parallel()
	code, heading := regexp.MustCompile("(?ms)^```.*?^```$"), regexp.MustCompile(`(?m)^#+ .*$`)
	normalize := func(s string) string { return strings.NewReplacer("-", " ", "\n", " ").Replace(strings.ToLower(s)) }
	for page, terms := range map[string][]string{
		"guides/authentication.md":    {"basic auth"},
		"guides/caching.md":           {"cache eviction", "TTL"},
		"guides/high-availability.md": {"high availability", "failover"},
		"guides/outlier-detection.md": {"outlier", "circuit breaker", "retry budget"},
		"guides/php-python.md":        {"PHP-FPM", "FastCGI", "WordPress"},
		"guides/load-balancing.md":    {"retry", "backend"},
		"guides/logging.md":           {"access log"},
		"guides/rate-limiting.md":     {"rate limiting"},
		"guides/reverse-proxy.md":     {"reverse proxy", "response header", "WebSocket"},
		"guides/running.md":           {"graceful shutdown"},
		"guides/canary-releases.md":   {"canary", "blue/green"},
		"guides/tcp-udp.md":           {"TLS passthrough"},
		"guides/tls.md":               {"TLS termination", "mTLS"},
		"guides/troubleshooting.md":   {"troubleshooting"},
		"guides/upgrades.md":          {"zero downtime"},
		"guides/virtual-ip.md":        {"virtual IP"},
		"reference/clustering.md":     {"split brain", "network partition"},
		"reference/performance.md":    {"latency", "benchmark"},
	} {
		text := code.ReplaceAllString(readDoc(t, page), "")
		_, body, _ := strings.Cut(text, "\n\n")
		intro, _, _ := strings.Cut(body, "\n\n")
		prominent := normalize(intro + " " + strings.Join(heading.FindAllString(text, -1), " "))
		for _, term := range terms {
			if !strings.Contains(prominent, normalize(term)) {
				t.Errorf("docs/%s: %q is not in the title, a heading or the first paragraph", page, term)
			}
		}
	}
}

// TestDocIndex checks that docs/README.md links to every page.
func TestDocIndex(t *testing.T) {
	t.Parallel()
	index := readDoc(t, "README.md")
	pages, err := filepath.Glob(filepath.Join(repoRoot, "docs", "*", "*.md"))
	if err != nil || len(pages) == 0 {
		t.Fatalf("no pages found: %v", err)
	}
	for _, path := range pages {
		if page := filepath.Base(filepath.Dir(path)) + "/" + filepath.Base(path); !strings.Contains(index, "]("+page+")") {
			t.Errorf("docs/README.md has no link to %s", page)
		}
	}
}
