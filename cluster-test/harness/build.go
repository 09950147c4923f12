package harness

import (
	"archive/tar"
	"bytes"
	"errors"
	"fmt"
	"io"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"sync"
	"syscall"
	"testing"

	"github.com/weir-lb/weir/internal/testing/program"
	"github.com/weir-lb/weir/internal/testtier"
)

// The released commits. The current binary must read what they stored and form a cluster with them; see docs/internals/formats.md.
const (
	FirstVersion  = "ff70aba" // all formats are version 1; it has no "weir upgrade", so it is upgraded by a restart
	SecondVersion = "262c154"
	ThirdVersion  = "c16165d"
)

// cacheDir holds the builds and locks that the test processes of one user share. `make clean` removes it.
var cacheDir = filepath.Join(RepoRoot, "bin", fmt.Sprint("test-", os.Getuid()))

// processDir returns the directory of this process's copies of the builds. Unlike the files in cacheDir, the copies are
// accessible to other users, and a later build does not replace them.
var processDir = sync.OnceValues(func() (string, error) {
	dir, err := os.MkdirTemp("", "weir")
	if err != nil {
		return "", err
	}
	return dir, os.Chmod(dir, 0o755)
})

// processPath returns the path of a file in processDir.
func processPath(t *testing.T, name string) string {
	t.Helper()
	dir, err := processDir()
	if err != nil {
		t.Fatal(err)
	}
	return filepath.Join(dir, name)
}

// BuildWeir builds the working tree with make's flags, and returns the binary's path.
func BuildWeir(t *testing.T) string {
	t.Helper()
	return buildWorkingTree(t, "weir")
}

// BuildWeirWithoutPGO is like BuildWeir, but ignores cmd/weir/default.pgo.
func BuildWeirWithoutPGO(t *testing.T) string {
	t.Helper()
	return buildWorkingTree(t, "no-pgo/weir", "-pgo=off")
}

func buildWorkingTree(t *testing.T, name string, flags ...string) string {
	t.Helper()
	return buildOnce(t, processPath(t, name), func(output string) {
		cached := filepath.Join(cacheDir, name)
		defer mustLock(t, cached)()
		args := append([]string{"build", "-trimpath", "-buildvcs=false", "-o", cached}, flags...)
		runGo(t, RepoRoot, append(args, "./cmd/weir")...) // links only if it is out of date
		copyProgram(t, cached, output)
	})
}

// BuildCommit builds a commit from git history and returns the binary's path.
func BuildCommit(t *testing.T, commit string) string {
	t.Helper()
	cached := buildOnce(t, filepath.Join(cacheDir, commit), func(output string) {
		source := t.TempDir()
		if err := ExtractTar(bytes.NewReader(program.GitArchive(t, RepoRoot, commit)), source); err != nil {
			t.Fatal(err)
		}
		runGo(t, source, "build", "-trimpath", "-buildvcs=false", "-pgo=off", "-o", output, "./cmd/weir")
	})
	return buildOnce(t, processPath(t, commit+"/weir"), func(output string) { copyProgram(t, cached, output) })
}

// BuildReleases builds weir and, if the slow tests are enabled, the released commits.
func BuildReleases(t *testing.T) {
	BuildWeir(t)
	t.Run("releases", func(t *testing.T) {
		testtier.Slow(t)
		BuildCommit(t, FirstVersion)
		BuildCommit(t, SecondVersion)
	})
}

// BuildTool builds a tool that go.mod lists, and returns its path.
func BuildTool(t *testing.T, name string) string {
	t.Helper()
	return buildOnce(t, processPath(t, name), func(output string) {
		defer mustLock(t, filepath.Join(cacheDir, name))()
		build := exec.Command(program.Require(t, "go"), "tool", "-n", name)
		build.Env = append(os.Environ(), "CGO_ENABLED=0")
		path, err := build.Output()
		if err != nil {
			t.Fatalf("go tool -n %s: %v", name, err)
		}
		copyProgram(t, strings.TrimSpace(string(path)), output)
	})
}

// buildOnce returns path. If path does not exist, it first calls build, which must create output or end the test. Other
// callers in any process wait for that.
func buildOnce(t *testing.T, path string, build func(output string)) string {
	t.Helper()
	defer mustLock(t, path)()
	if _, err := os.Stat(path); err == nil {
		return path
	}
	output := path + ".new"
	if err := os.RemoveAll(output); err != nil { // left by an interrupted build
		t.Fatal(err)
	}
	build(output)
	if err := os.Rename(output, path); err != nil {
		t.Fatal(err)
	}
	return path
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

func mustLock(t *testing.T, path string) (unlock func()) {
	t.Helper()
	unlock, err := lock(path)
	if err != nil {
		t.Fatal(err)
	}
	return unlock
}

// runGo runs the go command in dir, without cgo and without the workspace.
func runGo(t *testing.T, dir string, args ...string) {
	t.Helper()
	cmd := exec.Command(program.Require(t, "go"), args...)
	cmd.Dir = dir
	cmd.Env = append(os.Environ(), "CGO_ENABLED=0", "GOWORK=off")
	if out, err := cmd.CombinedOutput(); err != nil {
		t.Fatalf("go %s: %v: %s", args[0], err, out)
	}
}

// copyProgram copies an executable in a child process. If this process opened it for writing, the child of a parallel
// test could inherit the descriptor, and running the copy would fail with ETXTBSY.
func copyProgram(t *testing.T, from, to string) {
	t.Helper()
	if out, err := exec.Command("install", "-m", "755", from, to).CombinedOutput(); err != nil {
		t.Fatalf("install: %v: %s", err, out)
	}
}

// ExtractTar writes the directories and regular files of a tar archive to dir.
func ExtractTar(r io.Reader, dir string) error {
	files := tar.NewReader(r)
	for {
		h, err := files.Next()
		switch {
		case errors.Is(err, io.EOF):
			return nil
		case err != nil:
			return err
		case h.Typeflag == tar.TypeDir:
			err = os.MkdirAll(filepath.Join(dir, h.Name), 0o700)
		case h.Typeflag == tar.TypeReg:
			var text []byte
			text, err = io.ReadAll(files)
			if err == nil {
				err = errors.Join(os.MkdirAll(filepath.Dir(filepath.Join(dir, h.Name)), 0o700), os.WriteFile(filepath.Join(dir, h.Name), text, 0o600))
			}
		}
		if err != nil {
			return err
		}
	}
}
