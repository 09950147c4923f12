package main

import (
	"io"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/weir-lb/weir/lb/sticky"
	"github.com/weir-lb/weir/node/transport"
)

// TestKeygen checks that each key is new, readable only by its owner, and never overwrites a file.
func TestKeygen(t *testing.T) {
	t.Parallel()
	dir := t.TempDir()
	weir := func(args ...string) (int, string) {
		var stderr strings.Builder
		code := run(append([]string{"weir"}, args...), io.Discard, &stderr)
		return code, stderr.String()
	}
	seen := map[[sticky.KeySize]byte]bool{}
	for _, name := range []string{"a.key", "b.key"} {
		file := filepath.Join(dir, name)
		if code, stderr := weir("keygen", "sticky", file); code != 0 || stderr != "" {
			t.Fatal(code, stderr)
		}
		text, err := os.ReadFile(file)
		if err != nil {
			t.Fatal(err)
		}
		secret, err := sticky.ParseKey(text)
		if err != nil {
			t.Error(err)
		}
		seen[secret] = true
		if info, err := os.Stat(file); err != nil || info.Mode() != 0o600 {
			t.Errorf("%v, %v", info.Mode(), err)
		}
	}
	secret := filepath.Join(dir, "cluster.secret")
	if code, stderr := weir("keygen", secret); code != 0 || stderr != "" {
		t.Fatal(code, stderr)
	}
	if _, err := transport.ReadSecret(secret); err != nil {
		t.Error(err)
	}
	if len(seen) != 2 {
		t.Error("two keys are the same")
	}
	for _, c := range []struct{ args, stderr string }{
		{"sticky " + dir + "/a.key", `weir: open() "` + dir + `/a.key" failed (17: File exists)`},
		{"sticky " + dir + "/none/a.key", `failed (2: No such file or directory)`},
		{dir + "/cluster.secret", `cluster.secret" failed (17: File exists)`},
		{"", "weir: " + keygenUsage},
		{"sticky", "weir: usage: weir keygen sticky FILE"},
		{"sesame " + dir + "/c.key", `weir: unknown key type "sesame"`},
	} {
		if code, stderr := weir(append([]string{"keygen"}, strings.Fields(c.args)...)...); code != 1 || !strings.Contains(stderr, c.stderr) {
			t.Errorf("%s: %d, %q", c.args, code, stderr)
		}
	}
}

func TestKeygenIfNotExists(t *testing.T) {
	t.Parallel()
	dir := t.TempDir()
	if err := os.WriteFile(dir+"/empty", nil, 0o600); err != nil {
		t.Fatal(err)
	}
	for _, c := range []struct {
		args, want string
		code       int
	}{
		{dir + "/secret", "created the cluster secret", 0},
		{dir + "/secret", "no changes: ", 0},
		{"sticky " + dir + "/secret", "it is a cluster secret", 1},
		{"sticky " + dir + "/key", "created the sticky key", 0},
		{"sticky " + dir + "/key", "no changes: ", 0},
		{dir + "/key", "it is a sticky key", 1},
		{dir + "/empty", "does not hold a cluster secret", 1},
	} {
		args := strings.Fields("weir keygen --if-not-exists " + c.args)
		before, missing := os.ReadFile(args[len(args)-1])
		var out strings.Builder
		if code := run(args, &out, &out); code != c.code || !strings.Contains(out.String(), c.want) {
			t.Errorf("%s: %d, %q", c.args, code, &out)
		}
		if after, _ := os.ReadFile(args[len(args)-1]); missing == nil && string(after) != string(before) {
			t.Errorf("%s has changed the file", c.args)
		}
	}
}
