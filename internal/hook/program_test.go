package hook

import (
	"errors"
	"fmt"
	"os"
	"strings"
	"testing"

	"github.com/weir-lb/weir/internal/testing/program"
)

func TestCheckProgram(t *testing.T) {
	t.Parallel()
	program.RequireRoot(t)
	dir := t.TempDir() + "/"
	script := func(name string, mode os.FileMode) error {
		return errors.Join(os.WriteFile(dir+name, []byte("#!/bin/sh\n"), 0o600), os.Chmod(dir+name, mode))
	}
	err := errors.Join(
		os.Mkdir(dir+"open", 0o700), os.Chmod(dir+"open", 0o777),
		script("safe", 0o755), script("text", 0o644), script("shared", 0o775), script("open/safe", 0o755),
		script("foreign", 0o755), os.Chown(dir+"foreign", nobodyID, 0),
		os.Symlink("safe", dir+"link"), os.Symlink(dir+"safe", dir+"open/link"), os.Symlink("open/link", dir+"detour"),
		os.Symlink("safe", dir+"foreign-link"), os.Lchown(dir+"foreign-link", nobodyID, 0),
	)
	if err != nil {
		t.Fatal(err)
	}
	for name, want := range map[string]string{
		"safe":         "<nil>",
		"link":         "<nil>",
		"missing":      "cannot find the program",
		"text":         "not an executable file",
		"open":         "not an executable file",
		"shared":       `shared" is writable`,
		"foreign":      `foreign" is writable`,
		"open/safe":    `open" is writable`,
		"detour":       `open" is writable`,
		"foreign-link": `foreign-link" is writable`,
	} {
		if got := fmt.Sprint(CheckProgram(dir + name)); !strings.Contains(got, want) {
			t.Errorf("%s: got %s, want %s", name, got, want)
		}
	}
}

func TestProgramReadsStdin(t *testing.T) {
	t.Parallel()
	c := shell("cat")
	c.Stdin = []byte("{}\n")
	if output, err := c.Run(t.Context()); output != "{}" || err != nil {
		t.Errorf("got %q, %v", output, err)
	}
}

func TestInputIsConfined(t *testing.T) {
	t.Parallel()
	for _, in := range []Input{{}, {Stdin: []byte(`{"a":"b\n"}` + "\n"), Env: []string{"WEIR_NOTIFY_TEXT=a b=c"}}} {
		if err := in.Check(); err != nil {
			t.Errorf("%q: %v", in, err)
		}
	}
	for _, in := range []Input{
		{Stdin: []byte("text")}, {Stdin: []byte("{\n}")}, {Stdin: []byte("{} {}")}, {Stdin: []byte("{" + strings.Repeat(" ", MaxStdin) + "}")},
		{Env: []string{"LD_PRELOAD=/a"}}, {Env: []string{"WEIR_SERVER=a"}}, {Env: []string{"WEIR_NOTIFY_TEXT=a\nb"}},
	} {
		if in.Check() == nil {
			t.Errorf("%.40q is accepted", in)
		}
	}
}
