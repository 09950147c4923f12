package main

import (
	"os"
	"strings"
	"testing"
)

func TestHelpDirective(t *testing.T) {
	t.Parallel()
	for _, c := range []struct {
		args           string
		code           int
		stdout, stderr string // expected prefixes
	}{
		{"proxy_pass", 0, "proxy_pass URL;\n", ""},
		{"$remote_addr", 0, "$remote_addr\n", ""},
		{"upstream", 0, "usage: weir upstream", ""},
		{"directive upstream", 0, "upstream NAME { ... }\n", ""},
		{"directive keygen", exitChangeRejected, "", `weir: unknown directive or variable "keygen"`},
		{"directive", exitUsage, "", "usage: weir help directive NAME\n"},
	} {
		var stdout, stderr strings.Builder
		code := run(strings.Fields("weir help "+c.args), &stdout, &stderr)
		if code != c.code || !strings.HasPrefix(stdout.String(), c.stdout) || !strings.HasPrefix(stderr.String(), c.stderr) {
			t.Errorf("weir help %s: got %d, %q, %q; want %d, %q, %q", c.args, code, &stdout, &stderr, c.code, c.stdout, c.stderr)
		}
	}
}

func TestCommandReferenceIsUpToDate(t *testing.T) {
	t.Parallel()
	var want strings.Builder
	run([]string{"weir", "help", "--markdown"}, &want, &want)
	if got, err := os.ReadFile("../../docs/reference/commands.md"); err != nil || string(got) != want.String() {
		t.Errorf("docs/reference/commands.md is out of date (read error: %v); run go generate ./cmd/weir", err)
	}
}
