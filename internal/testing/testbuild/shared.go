package testbuild

import (
	"bytes"
	"cmp"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"syscall"

	"github.com/weir-lb/weir/internal/testing/program"
)

// sharedPath returns the path of a build that the test processes of one user share. `make clean` removes it.
func sharedPath(name string) string {
	return filepath.Join(program.RepoRoot(), "bin", fmt.Sprint("test-", os.Getuid()), name)
}

// CopyWorkingTree is UnoptimizedWeir for a program that is not a test. It copies the shared build to output.
func CopyWorkingTree(output string) error {
	return copyFromWorkingTree("weir", "./cmd/weir", testFlags(), output)
}

// CopyCommit builds weir from a commit in the git history, for a program that is not a test. It copies the shared build to output.
func CopyCommit(commit, output string) error {
	shared := sharedPath(commit)
	err := createOnce(shared, func(built string) error {
		git := exec.Command("git", "archive", "--format=tar", commit)
		git.Dir = program.RepoRoot()
		archive, err := git.Output()
		if err != nil {
			return fmt.Errorf("commit %s is missing (git fetch --unshallow): git archive: %w", commit, err)
		}
		return buildArchive(archive, built)
	})
	if err != nil {
		return err
	}
	return copyProgram(shared, output)
}

// copyFromWorkingTree updates the shared build of pkg that has the given name, and copies it to output.
func copyFromWorkingTree(name, pkg, flags, output string) error {
	shared := sharedPath(name)
	unlock, err := lock(shared)
	if err != nil {
		return err
	}
	defer unlock()
	if err := goBuild(program.RepoRoot(), shared, pkg, flags); err != nil { // links only if it is out of date
		return err
	}
	return copyProgram(shared, output)
}

// buildArchive builds weir from a tar archive of its source.
func buildArchive(archive []byte, output string) error {
	source, err := os.MkdirTemp("", "weir-source")
	if err != nil {
		return err
	}
	defer os.RemoveAll(source)
	if err := ExtractTar(bytes.NewReader(archive), source); err != nil {
		return err
	}
	return goBuild(source, output, "./cmd/weir", testFlags())
}

// createOnce calls create unless path exists, and renames its output to path. Other callers in any process wait for that.
func createOnce(path string, create func(output string) error) error {
	unlock, err := lock(path)
	if err != nil {
		return err
	}
	defer unlock()
	if _, err := os.Stat(path); err == nil {
		return nil
	}
	output := path + ".new"
	if err := os.RemoveAll(output); err != nil { // left by an interrupted build
		return err
	}
	if err := create(output); err != nil {
		return err
	}
	return os.Rename(output, path)
}

// lock waits until no other goroutine or process holds the lock of path, and takes it. It creates the directory of path.
func lock(path string) (unlock func(), err error) {
	if err := os.MkdirAll(filepath.Dir(path), 0o755); err != nil {
		return nil, err
	}
	file, err := os.OpenFile(path+".lock", os.O_RDWR|os.O_CREATE, 0o644)
	if err != nil {
		return nil, err
	}
	if err := syscall.Flock(int(file.Fd()), syscall.LOCK_EX); err != nil {
		file.Close()
		return nil, fmt.Errorf("lock %s: %w", file.Name(), err)
	}
	return func() { file.Close() }, nil
}

// testFlags returns the build flags of the tests, in the syntax of GOFLAGS. A build with them reuses the packages that were compiled for
// the tests. The Makefile defines them.
func testFlags() string { return cmp.Or(os.Getenv("WEIR_TEST_GOFLAGS"), "-pgo=off") }

// goBuild builds pkg in dir, with flags in the syntax of GOFLAGS. It leaves out the debug information, which takes most of the linker's
// time. It has a low priority, so that it does not starve the clusters of other tests.
func goBuild(dir, output, pkg, flags string) error {
	cmd := exec.Command("nice", "go", "build", "-trimpath", "-buildvcs=false", "-ldflags=-w", "-o", output, pkg)
	cmd.Dir = dir
	cmd.Env = append(cmd.Environ(), "GOFLAGS="+flags, "CGO_ENABLED=0")
	if strings.HasSuffix(flags, raceFlag) {
		cmd.Env = append(cmd.Env, "CGO_ENABLED=1")
	}
	if !strings.HasPrefix(pkg, "./cluster-test/") { // the main module is released without the workspace
		cmd.Env = append(cmd.Env, "GOWORK=off")
	}
	if out, err := cmd.CombinedOutput(); err != nil {
		return fmt.Errorf("go build %s: %w: %s", pkg, err, out)
	}
	return nil
}

// copyProgram copies an executable in a child process. If this process opened it for writing, the child of a parallel
// test could inherit the descriptor, and running the copy would fail with ETXTBSY.
func copyProgram(from, to string) error {
	if out, err := exec.Command("install", "-m", "755", from, to).CombinedOutput(); err != nil {
		return fmt.Errorf("install: %w: %s", err, out)
	}
	return nil
}
