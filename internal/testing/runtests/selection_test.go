package main

import (
	"os"
	"path/filepath"
	"strings"
	"testing"
)

func TestSelection(t *testing.T) {
	t.Parallel()
	var packages []*testPackage
	for _, source := range []struct{ name, text string }{
		{name: "a", text: `
			func TestMain(m *testing.M) {}
			func TestFast(t *testing.T) {}
			func TestSkipped(t *testing.T) { testtier.Slow(t); testtier.Race(t) }
			func TestProcesses(t *testing.T) { testtier.RaceProcesses(t) }
			func FuzzNew(f *testing.F) {}
			func (x x) TestMethod() {}`},
		{name: "b", text: "func TestAsUser(t *testing.T) { if os.Geteuid() == 0 { testtier.Race(t) } }"},
		{name: "c", text: "func TestDone(t *testing.T) {}"},
	} {
		dir := t.TempDir()
		if err := os.WriteFile(filepath.Join(dir, "x_test.go"), []byte("package x\n"+source.text), 0o600); err != nil {
			t.Fatal(err)
		}
		p, err := readPackage(modulePrefix+source.name, dir)
		if err != nil {
			t.Fatal(err)
		}
		packages = append(packages, p)
	}
	r := newReport(&strings.Builder{})
	follow(r, strings.NewReader(encode(t, "pass a.TestFast", "skip a.TestSkipped/part", "pass a.TestSkipped", "pass b.TestAsUser", "pass c.TestDone")))

	for name, test := range map[string]struct {
		selector selector
		want     string
	}{
		"tier":       {selector: inTier("Race"), want: "^(TestSkipped)$ a"},
		"empty tier": {selector: inTier("Timed"), want: "these packages have no such tests"},
		"remaining":  {selector: notRunYet(r.times()), want: "^(FuzzNew|TestAsUser|TestSkipped)$ a b"},
	} {
		run, paths, err := selectTests(packages, test.selector)
		got := run + " " + strings.ReplaceAll(strings.Join(paths, " "), modulePrefix, "")
		if err != nil {
			got = err.Error()
		}
		if got != test.want {
			t.Errorf("%s: got %q, want %q", name, got, test.want)
		}
	}
}
