// Command planted measures the tests and the search by the bugs that they find. It applies each patch in the directory bugs to a copy
// of the working tree, and reports which tests fail and how long the search takes. `make planted-bugs` runs it in the repository root.
//
// It takes its options from the environment:
//
//	BUG    a regular expression for the names of the bugs
//	PARTS  tests, search, or both with a comma
//	TIME   how long the search for one bug may take
//	SEED   the first seed of each search
package main

import (
	"cmp"
	"errors"
	"fmt"
	"os"
	"regexp"
	"slices"
	"strings"
)

const (
	bugsDir    = "cluster-test/planted/bugs"
	resultsDir = "bin/planted"
)

func main() {
	if err := run(); err != nil {
		fmt.Fprintln(os.Stderr, "planted:", err)
		os.Exit(1)
	}
}

func run() error {
	parts := strings.Split(cmp.Or(os.Getenv("PARTS"), "tests,search"), ",")
	if slices.ContainsFunc(parts, func(part string) bool { return part != "tests" && part != "search" }) {
		return fmt.Errorf("PARTS is %q, want tests, search, or both with a comma", os.Getenv("PARTS"))
	}
	bugs, err := selectBugs(os.Getenv("BUG"))
	if err != nil {
		return err
	}
	if err := os.MkdirAll(resultsDir, 0o755); err != nil {
		return err
	}
	dir, err := os.MkdirTemp("", "weir-planted")
	if err != nil {
		return err
	}
	defer os.RemoveAll(dir)
	if err := copyWorkingTree(dir); err != nil {
		return err
	}

	missed := map[string][]string{}
	for _, b := range bugs {
		fmt.Printf("%s: %s\n", b.name, b.summary)
		missedBy, err := try(b, dir, parts)
		if err != nil {
			return fmt.Errorf("%s: %w", b.name, err)
		}
		for _, part := range missedBy {
			missed[part] = append(missed[part], b.name)
		}
	}
	fmt.Println()
	for _, part := range parts {
		fmt.Printf("%s: %d of %d bugs found; missed: %v\n", part, len(bugs)-len(missed[part]), len(bugs), missed[part])
	}
	if len(missed["tests"]) > 0 {
		return errors.New("each bug must fail a test")
	}
	return nil
}

func selectBugs(pattern string) ([]bug, error) {
	names, err := regexp.Compile(pattern)
	if err != nil {
		return nil, fmt.Errorf("BUG: %w", err)
	}
	bugs, err := readBugs(bugsDir)
	bugs = slices.DeleteFunc(bugs, func(b bug) bool { return !names.MatchString(b.name) })
	if err == nil && len(bugs) == 0 {
		err = fmt.Errorf("no bug in %s matches %q", bugsDir, pattern)
	}
	return bugs, err
}

// try plants a bug in a copy of the tree, prints the result of each part, and returns those that have missed the bug.
func try(b bug, dir string, parts []string) (missedBy []string, err error) {
	if err := b.apply(dir); err != nil {
		return nil, err
	}
	for _, part := range parts {
		find := runTests
		if part == "search" {
			find = runSearch
		}
		finding, err := find(b, dir)
		if err != nil {
			return nil, err
		}
		fmt.Printf("  %-7s %s\n", part+":", finding.text)
		if !finding.isFound {
			missedBy = append(missedBy, part)
		}
	}
	return missedBy, b.apply(dir, "--reverse")
}
