package node

import (
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/weir-lb/weir/cluster-test/program"
)

// A binary owned by root is in another user's directory, where that user could replace it. The test names it in several
// ways.
func TestBinaryInUserDirectoryRejected(t *testing.T) {
	program.NeedRoot(t)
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
		file:                        "others than root may write",
		filepath.Join(safe, "link"): "others than root may write",
		"/proc/self/cwd/weir":       "others than root may write",
	} {
		if _, err := checkBinary(path); err == nil || !strings.Contains(err.Error(), want) {
			t.Errorf("%s: %v, want %q", path, err, want)
		}
	}
	if untrusted, rest, err := (&account{uid: nobody}).untrustedDir("weir"); untrusted != dir || rest != "weir" || err != nil {
		t.Errorf("a relative path is confined to %q, %q, %v", untrusted, rest, err)
	}
}
