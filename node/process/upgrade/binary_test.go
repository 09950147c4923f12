package upgrade

import (
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/weir-lb/weir/internal/testing/program"
)

// A binary owned by root is in another user's directory, where that user could replace it. The test names it in several
// ways.
func TestBinaryInUserDirectoryRejected(t *testing.T) {
	program.RequireRoot(t)
	const nobody = 65534
	safe := t.TempDir()
	dir := filepath.Join(safe, "user")
	file := filepath.Join(dir, "weir")
	for _, err := range []error{
		os.Mkdir(dir, 0o755), os.WriteFile(file, nil, 0o755), os.Chown(dir, nobody, nobody), os.Symlink("user/weir", filepath.Join(safe, "link")),
	} {
		if err != nil {
			t.Fatal(err)
		}
	}
	t.Chdir(dir)
	for path, want := range map[string]string{
		"weir":                      "not an absolute path",
		"./weir":                    "not an absolute path",
		"../user/weir":              "not an absolute path",
		file:                        "a non-root user can modify",
		filepath.Join(safe, "link"): "a non-root user can modify",
		"/proc/self/cwd/weir":       "a non-root user can modify",
	} {
		if _, err := CheckBinary(path); err == nil || !strings.Contains(err.Error(), want) {
			t.Errorf("%s: %v, want %q", path, err, want)
		}
	}
}

func TestBinaryBeforeLastReleaseIsRefused(t *testing.T) {
	for version, wantRefusal := range map[string]bool{"0.2.0": true, "0.3.0 (commit 83c9eb89ab57 of 2027-01-08)": false} {
		file := filepath.Join(t.TempDir(), "weir")
		script := "#!/bin/sh\n[ $1 = -v ] && echo 'weir version: weir/" + version + "' >&2\n"
		if err := os.WriteFile(file, []byte(script), 0o755); err != nil {
			t.Fatal(err)
		}
		err := checkBinaryVersion(file, file)
		if (err != nil) != wantRefusal || (wantRefusal && !strings.Contains(err.Error(), "stop all nodes, install")) {
			t.Errorf("%s: %v", version, err)
		}
	}
}
