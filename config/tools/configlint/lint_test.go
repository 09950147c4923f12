package configlint

import (
	"fmt"
	"strings"
	"testing"

	"github.com/weir-lb/weir/config"
	"github.com/weir-lb/weir/internal/testing/golden"
	"github.com/weir-lb/weir/internal/testing/testtier"
)

// inServer completes the contents of a server block, without changing its line numbers.
func inServer(text string) string {
	return "http { upstream app { server 127.0.0.1:1; } proxy_cache_path cache keys_zone=pages:1m; " +
		"map $arg_to $listed_backend { default app; } server { listen 127.0.0.1:80; " + text + "\n} }"
}

func tryLoad(text string) (*config.Config, error) {
	return config.Load(config.Options{
		File: "/site/a.conf",
		Glob: func(string) ([]string, error) { return []string{"/site/snippet"}, nil },
		ReadFile: func(name string) ([]byte, error) {
			if name != "/site/a.conf" {
				return []byte("error_log off;"), nil
			}
			return []byte(text), nil
		},
	})
}

func load(t *testing.T, text string) (*config.Config, []*config.Directive) {
	t.Helper()
	cfg, err := tryLoad(text)
	if err != nil {
		t.Fatalf("%.300s: %v", text, err)
	}
	return cfg, cfg.ParseTree()
}

func lint(t *testing.T, text string) []Finding {
	t.Helper()
	return Findings(load(t, text))
}

// TestScripts lints each line of the scripts that is neither indented nor a comment. "↵" stands for a line break.
func TestScripts(t *testing.T) {
	t.Parallel()
	golden.RunScripts(t, "testdata/*.txt", func(t *testing.T, script string) string {
		var out strings.Builder
		for line := range strings.Lines(script) {
			if line[0] == '\t' {
				continue
			}
			out.WriteString(line)
			text := strings.ReplaceAll(line, "↵", "\n")
			if !strings.HasPrefix(text, "http ") && !strings.HasPrefix(text, "stream ") {
				text = inServer(text)
			}
			for _, f := range lint(t, text) {
				fmt.Fprintf(&out, "\t%d %s: %s\n\t\t%s\n", f.Pos.Line, f.Rule, f.Message, f.Fix)
			}
		}
		return out.String()
	})
}

func TestDifferencesDependOnTheSettings(t *testing.T) {
	t.Parallel()
	for _, c := range []struct{ topic, with, without string }{
		{"Caching", "proxy_cache pages;\nlocation / { proxy_pass http://app; }",
			"proxy_cache pages; proxy_cache_rfc off; location / { proxy_pass http://app; }"},
		{"Caching", "location / { proxy_cache pages; proxy_pass http://app; }",
			"proxy_cache pages; location / { proxy_cache off; proxy_pass http://app; }"},
		{"Backend connections", "location / { proxy_pass http://app; }", "proxy_http_version 1.0; location / { proxy_pass http://app; }"},
		{"HTTP/2 and gRPC backends", "location / { grpc_pass app; }", "location / { proxy_pass http://app; }"},
		{"FastCGI, uwsgi, SCGI", "location / { uwsgi_pass app; }", "uwsgi_param A b;"},
		{"Regular expressions", "location ~ ^/(?!a) {}", "location ~ ^/a {}"},
		{"IPv6", "listen [::]:80;", "listen 81;"},
		{"Subrequests", "ssi on;", "ssi off;"},
		{"$request_body", "set $a $request_body;", "set $a $request_body_file;"},
		{"proxy_set_header", "proxy_set_header Content-Length 1;", "proxy_set_header Host a;"},
		{"keepalive_timeout", "keepalive_timeout 5;", "types { keepalive_timeout a; }"},
		{"sendfile", "sendfile on;", ""},
	} {
		for text, want := range map[string]string{c.with: "[2]", c.without: "[]"} {
			var lines []int
			for _, d := range Differences(load(t, inServer("\n"+text))) {
				if d.Topic == c.topic {
					lines = append(lines, d.Pos.Line)
				}
			}
			if fmt.Sprint(lines) != want {
				t.Errorf("%s: %s is listed for the lines %v, want %s", text, c.topic, lines, want)
			}
		}
	}
}

// repeat returns n lines, with their number in place of N.
func repeat(n int, line string) string {
	var b strings.Builder
	for i := range n {
		b.WriteString(strings.ReplaceAll(line, "N", fmt.Sprint(i)) + "\n")
	}
	return b.String()
}

// TestWorkGrowsLinearly counts allocations, which do not depend on the machine's load.
func TestWorkGrowsLinearly(t *testing.T) {
	allocations := func(n int) float64 {
		cfg, tree := load(t, inServer(repeat(n, `deny fd00::N; add_header X-N a; proxy_set_header X-N a;
			location /pN/ { deny all; } location ~ ^/pN/.*\.php$ { add_header A b; proxy_set_header A b; proxy_pass http://app; }`)))
		return testing.AllocsPerRun(1, func() {
			if got := len(Findings(cfg, tree)); got != 3*n {
				t.Errorf("%d findings, want %d", got, 3*n)
			}
		})
	}
	small := allocations(50)
	if large := allocations(500); large > 13*small {
		t.Errorf("%v allocations, and %v for ten times the size", small, large)
	}
}

func TestUnfinishedSearchIsAFinding(t *testing.T) {
	testtier.Slow(t)
	t.Parallel()
	findings := lint(t, inServer(repeat(1000, `location /protected/N/ { deny all; } location ~ ^/\d+/N$ {}`)))
	if len(findings) != 1 || !strings.Contains(findings[0].Message, "were not checked") {
		t.Errorf("findings: %v", findings)
	}
}

func FuzzLint(f *testing.F) {
	f.Add("location /a/ { deny all; } # weir-lint: ignore slash-mismatch -- a\nlocation ~* ^/(?<b>a)(.*) { alias /a/$2; }")
	f.Add("location ~ ^/a(.+) { set $a 'b\n#'; if ($http_origin ~ a) { return 301 $uri; } proxy_pass http://$1/a/$1; }")
	f.Fuzz(func(t *testing.T, text string) {
		config.File{Text: []byte(text)}.Comments()
		cfg, err := tryLoad(inServer(text))
		if err != nil {
			return
		}
		for _, finding := range Findings(cfg, cfg.ParseTree()) {
			if finding.Pos.Line == 0 {
				t.Errorf("finding without a line: %v", finding)
			}
		}
	})
}
