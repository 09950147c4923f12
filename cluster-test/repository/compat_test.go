package repository

import (
	"bytes"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"strings"
	"testing"

	"github.com/weir-lb/weir/internal/testing/program"
	"github.com/weir-lb/weir/internal/testing/testbuild"
	"github.com/weir-lb/weir/internal/testing/testtier"
)

// compatMarker starts a comment on code that serves only a node or process of one release. It is split so that this file does not match.
const compatMarker = "COM" + "PAT("

// lastReleaseVersion returns the version that testbuild.LastRelease has in its source.
func lastReleaseVersion(t *testing.T) string {
	t.Helper()
	dir := t.TempDir()
	archive := program.GitArchive(t, filepath.Join(repoRoot, "cmd/weir"), testbuild.LastRelease)
	if err := testbuild.ExtractTar(bytes.NewReader(archive), dir); err != nil {
		t.Fatal(err)
	}
	text, err := os.ReadFile(filepath.Join(dir, "version.go"))
	match := regexp.MustCompile(`const version = "(.+)"`).FindSubmatch(text)
	if match == nil {
		t.Fatalf("cmd/weir/version.go of %s has no version: %v", testbuild.LastRelease, err)
	}
	return string(match[1])
}

// TestCompatCommentsNameLastRelease lists the code that can be deleted once testbuild.LastRelease is raised.
func TestCompatCommentsNameLastRelease(t *testing.T) {
	testtier.Smoke(t) // it needs the git history
	t.Parallel()
	want := compatMarker + lastReleaseVersion(t) + "): "
	grep := exec.Command(program.Require(t, "git"), "grep", "--untracked", "-I", "-n", "-F", compatMarker, "--", ":!*.md")
	grep.Dir = repoRoot
	out, err := grep.Output()
	const noMatch = 1
	if err != nil && grep.ProcessState.ExitCode() != noMatch {
		t.Fatalf("git grep: %v", err)
	}
	for line := range strings.Lines(string(out)) {
		if !strings.Contains(line, want) {
			t.Errorf("%s\nwant %q and a reason; delete what serves only an earlier release", strings.TrimSpace(line), want)
		}
	}
}
