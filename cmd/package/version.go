package main

import (
	"fmt"
	"os"
	"os/exec"
	"strings"
)

// commitVersion returns the package version for this checkout. next is the version that the binary reports.
func commitVersion(next string) (string, error) {
	at := exec.Command("git", "log", "-1", "--format=%cd.%h", "--abbrev=12", "--date=format-local:%Y%m%d%H%M%S")
	at.Env = append(os.Environ(), "TZ=UTC")
	commit, err := at.Output()
	if err != nil {
		return next, nil // a release archive without git history
	}
	tag, _ := output("git", "describe", "--tags", "--abbrev=0", "--match=v[0-9]*") // fails if there is no tag
	here, err := output("git", "tag", "--points-at=HEAD", "v[0-9]*")
	if err != nil {
		return "", err
	}
	changed, err := output("git", "status", "--porcelain", "--untracked-files=no")
	if err != nil {
		return "", err
	}
	c := strings.TrimSpace(string(commit))
	if changed != "" {
		c += ".changed"
	}
	return packageVersion(next, tag, here != "" && changed == "", c)
}

// packageVersion returns a version that sorts chronologically for both dpkg and RPM. A commit sorts before the upcoming
// release with ~, or after the latest release with + while the binary still has that release's number. tag is the
// latest release tag up to this commit, or empty; released reports whether it points at this commit.
func packageVersion(next, tag string, released bool, commit string) (string, error) {
	switch {
	case released && tag != "v"+next:
		return "", fmt.Errorf("the commit has the tag %s, but the program calls itself %s: see cmd/weir/version.go", tag, next)
	case released:
		return next, nil
	case tag == "v"+next:
		return next + "+" + commit, nil
	}
	return next + "~" + commit, nil
}
