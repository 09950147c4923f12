package cli

import (
	"encoding/json"
	"os"
	"path/filepath"
	"regexp"
	"strings"
	"testing"

	"github.com/weir-lb/weir/internal/host"
)

// lintFiles lints site.conf in a directory with the given files, and returns the output without that directory.
func lintFiles(t *testing.T, files map[string]string, options ...string) string {
	dir := t.TempDir()
	for name, text := range files {
		if err := os.WriteFile(filepath.Join(dir, name), []byte(text), 0o600); err != nil {
			t.Fatal(err)
		}
	}
	args := []string{"config", "lint", filepath.Join(dir, "site.conf")}
	for _, o := range options {
		args = append(args, strings.ReplaceAll(o, "DIR", dir))
	}
	return strings.ReplaceAll(runWithOutput(host.Host{}, args...), dir+"/", "")
}

// matchesWithGaps reports whether text ends in want, in which "…" stands for any text.
func matchesWithGaps(text, want string) bool {
	return regexp.MustCompile("(?s)" + strings.ReplaceAll(regexp.QuoteMeta(want), "…", ".*") + "$").MatchString(text)
}

func TestLintPrintsTheDocumentedOutput(t *testing.T) {
	t.Parallel()
	page, err := os.ReadFile("../../../docs/reference/lint.md")
	if err != nil {
		t.Fatal(err)
	}
	m := regexp.MustCompile("(?s)\\$ cat site.conf\n(.*?)\\$ weir config lint site.conf\n(.*?)```").FindStringSubmatch(string(page))
	for _, text := range []string{m[1], "\ufeff" + strings.ReplaceAll(m[1], "\n", "\r\n"), strings.ReplaceAll(m[1], "\n", "\r")} {
		if got := lintFiles(t, map[string]string{"site.conf": text}); !matchesWithGaps(got, m[2]+"exit 1") {
			t.Errorf("%q:\n%s", text, got)
		}
	}
	var report struct{ Findings, Differences []map[string]any }
	out := lintFiles(t, map[string]string{"site.conf": m[1]}, "-o", "json")
	if err := json.Unmarshal([]byte(strings.TrimSuffix(out, "exit 1")), &report); err != nil {
		t.Fatalf("%v:\n%s", err, out)
	}
	for field, want := range map[string]any{"file": "site.conf", "line": 3.0, "rule": "alias-traversal", "fix": `write "location /img/"`} {
		if got := report.Findings[0][field]; got != want {
			t.Errorf("%s is %v, want %v", field, got, want)
		}
	}
	if report.Differences[0]["topic"] != "Reloads" {
		t.Errorf("differences: %v", report.Differences)
	}
}

func TestLintLoadsEachKindOfFile(t *testing.T) {
	t.Parallel()
	const tls = "listen 443 ssl; ssl_certificate /missing/a.crt; ssl_certificate_key a.key; root /srv; include mime.types;"
	const inInclude = "a.inc:2: …[error-log-off]…exit 1"
	for _, c := range []struct{ text, options, want string }{
		{"user nobody; events {} http { server { " + tls + " include *.inc; } }", "", inInclude},
		{"http { server { " + tls + " add_header A $secret_a; include @local/a; include a.inc; } }", "", inInclude},
		{"http { server { include @local/*.inc; } }", "--local-dir DIR", inInclude},
		{"server { include a.inc; }", "", "has no http block…" + inInclude},
		{"server { location / { proxy_pass http://a.invalid$request_uri; } }", "", "has no findings\nexit 0"},
		{"http {\r\n# weir-lint: ignore error-log-off\r\nserver { include a.inc; } }", "", "has no findings\nexit 0"},
		{"http { proxy_cache_path c keys_zone=c:1m; server { location / {\nproxy_cache c;\nproxy_pass http://a.invalid; } } }", "",
			`site.conf:2: Caching: Follows RFC 9111.…"proxy_cache_rfc off;"…site.conf:3: Backend connections…exit 0`},
		{"http { server { location '/\x1b' { alias /a/; } } }", "", `maps /\x1b../…exit 1`},
		{"http {}\nserver {}", "", `site.conf:2: "server" directive is not allowed here…exit 1`},
		{"http { server { location ~ ( {} } }", "", "is invalid, so no rule has run\nexit 1"},
		{"http { include missing; }", "", "is invalid, so no rule has run\nexit 1"},
		{"", "", "is invalid, so no rule has run\nexit 1"},
		{"http {}", "--socket DIR/a", "asks no node…exit 2"},
	} {
		got := lintFiles(t, map[string]string{"site.conf": c.text, "a.inc": "\nerror_log off;"}, strings.Fields(c.options)...)
		if !matchesWithGaps(got, c.want) {
			t.Errorf("%q: want %s, got:\n%s", c.text, c.want, got)
		}
	}
}
