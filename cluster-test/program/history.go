package program

import (
	"os/exec"
	"testing"
)

// GitArchive returns the files of an earlier commit as a tar archive. It skips the test if the commit is missing, as in
// a published or shallow checkout. dir must be inside the repository.
func GitArchive(t testing.TB, dir, commit string) []byte {
	t.Helper()
	cmd := exec.CommandContext(t.Context(), Need(t, "git"), "archive", "--format=tar", commit)
	cmd.Dir = dir
	archive, err := cmd.Output()
	if err != nil {
		t.Skipf("SKIP-PROGRAM history of the repository: git archive %s: %v", commit, err)
	}
	return archive
}
