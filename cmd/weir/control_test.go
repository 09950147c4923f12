package main

import (
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/weir-lb/weir/internal/testing/golden"
	"github.com/weir-lb/weir/node/control"
)

// TestControl runs testdata/control.txt, which lists commands with their exit codes and output. DIR and ALONE are data
// directories of running nodes, and NONE is one without a node.
func TestControl(t *testing.T) {
	t.Parallel()
	base, err := os.MkdirTemp("", "weir") // socket paths have a length limit
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _ = os.RemoveAll(base) })
	places := strings.NewReplacer("DIR", base+"/dir", "ALONE", base+"/alone", "LOST", base+"/lost", "NONE", base+"/none", "WELL", base+"/well")
	epoch := time.Unix(0, 0)
	back := strings.NewReplacer(epoch.Format(time.DateTime), epoch.UTC().Format(time.DateTime), base+"/dir",
		"DIR", base+"/alone", "ALONE", base+"/lost", "LOST", base+"/none", "NONE", base+"/well", "WELL")
	for _, name := range []string{"dir", "alone", "lost", "none", "well"} {
		data := filepath.Join(base, name)
		conf := fmt.Sprintf("data %s; events {} http { }", data)
		if err := os.MkdirAll(data, 0o700); err != nil {
			t.Fatal(err)
		}
		if err := os.WriteFile(filepath.Join(data, "weir.conf"), []byte(conf), 0o600); err != nil {
			t.Fatal(err)
		}
		if name == "none" {
			if err := os.WriteFile(filepath.Join(data, "dataless.conf"), []byte("pid weir.pid; events {} http { }"), 0o600); err != nil {
				t.Fatal(err)
			}
			if err := os.WriteFile(filepath.Join(data, "faulty.conf"), []byte("http { foo; bar; }"), 0o600); err != nil {
				t.Fatal(err)
			}
			continue
		}
		s, err := control.Open(control.Options{
			Path:  control.SocketPath(data),
			Table: fakeNode{standalone: name == "alone" || name == "well", raftStopped: name == "lost", healthy: name == "well"}.table(),
			Log:   func(text string) { t.Error(text) },
		})
		if err != nil {
			t.Fatal(err)
		}
		s.Serve()
		t.Cleanup(func() { _ = s.Close() })
	}
	runScript(t, filepath.Join("testdata", "control.txt"), func(args []string) string {
		for i := range args {
			args[i] = places.Replace(args[i])
		}
		var stdout, stderr strings.Builder
		code := run(args, &stdout, &stderr)
		return back.Replace(fmt.Sprintf("%s%sexit %d\n", stdout.String(), stderr.String(), code))
	})
}

// runScript runs the lines of a script that start with "$ " and compares their output with the script. Quoted words may
// contain spaces.
func runScript(t *testing.T, file string, do func(args []string) string) {
	t.Helper()
	script, err := os.ReadFile(file)
	if err != nil {
		t.Fatal(err)
	}
	var out strings.Builder
	for line := range strings.Lines(string(script)) {
		command, ok := strings.CutPrefix(strings.TrimRight(line, "\n"), "$ ")
		switch {
		case ok:
			out.WriteString(line)
			var args []string
			for i, part := range strings.Split(command, "'") {
				if i%2 == 1 {
					args = append(args, part)
				} else {
					args = append(args, strings.Fields(part)...)
				}
			}
			out.WriteString(do(args) + "\n")
		case strings.HasPrefix(line, "#"):
			out.WriteString(line)
		}
	}
	golden.Compare(t, file, out.String())
}
