package main

import (
	"bytes"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"strings"
)

// bug is a patch that breaks weir. Its file starts with a summary of one line. A later line "Tests: PACKAGE..." names the packages
// whose fast and slow tests run with it.
type bug struct {
	name     string
	summary  string
	packages string
	patch    []byte
}

var testsLine = regexp.MustCompile(`(?m)^Tests: (.+)$`)

func readBugs(dir string) (bugs []bug, err error) {
	files, err := filepath.Glob(filepath.Join(dir, "*.patch"))
	if err != nil {
		return nil, err
	}
	for _, file := range files {
		b := bug{name: strings.TrimSuffix(filepath.Base(file), ".patch")}
		b.patch, err = os.ReadFile(file)
		if err != nil {
			return nil, err
		}
		tests := testsLine.FindSubmatch(b.patch)
		if tests == nil {
			return nil, fmt.Errorf(`%s has no line that starts with "Tests: "`, file)
		}
		b.summary, _, _ = strings.Cut(string(b.patch), "\n")
		b.packages = strings.TrimSpace(string(tests[1]))
		bugs = append(bugs, b)
	}
	return bugs, nil
}

// apply runs "git apply" with some options in the root of a tree.
func (b bug) apply(dir string, options ...string) error {
	cmd := exec.Command("git", append([]string{"apply"}, options...)...)
	cmd.Dir = dir
	cmd.Env = append(os.Environ(), "GIT_DIR="+os.DevNull) // a repository around dir would change the meaning of the paths
	cmd.Stdin = bytes.NewReader(b.patch)
	if output, err := cmd.CombinedOutput(); err != nil {
		return fmt.Errorf("git apply: %w: %s", err, output)
	}
	return nil
}

// copyWorkingTree copies the files that git does not ignore.
func copyWorkingTree(to string) error {
	list, err := exec.Command("git", "ls-files", "-z", "--cached", "--others", "--exclude-standard").Output()
	if err != nil {
		return fmt.Errorf("git ls-files: %w", err)
	}
	for name := range strings.SplitSeq(strings.TrimSuffix(string(list), "\x00"), "\x00") {
		if err := copyFile(name, filepath.Join(to, name)); err != nil && !errors.Is(err, fs.ErrNotExist) { // git still lists a deleted file
			return err
		}
	}
	return nil
}

func copyFile(from, to string) error {
	info, err := os.Stat(from)
	if err != nil {
		return err
	}
	contents, err := os.ReadFile(from)
	if err != nil {
		return err
	}
	if err := os.MkdirAll(filepath.Dir(to), 0o755); err != nil {
		return err
	}
	return os.WriteFile(to, contents, info.Mode())
}
