// Package buildinfo tells apart binaries that have the same version number.
package buildinfo

import (
	"crypto/sha256"
	"debug/elf"
	"fmt"
	"regexp"
	"runtime/debug"
	"strings"
	"sync"
)

// ID returns the build of this process: its release tag, its commit, or else a hash that identifies the binary. It is empty if none is known.
var ID = sync.OnceValue(func() string {
	if info, ok := debug.ReadBuildInfo(); ok {
		if id := sourceID(info); id != "" {
			return id
		}
	}
	return binaryID()
})

// sourceID returns the tag or the commit, which is the same for all architectures.
func sourceID(info *debug.BuildInfo) string {
	if version := info.Main.Version; strings.HasPrefix(version, "v") {
		return regexp.MustCompile(`^.*\d{14}-`).ReplaceAllString(version, "") // a pseudo-version ends with the commit
	}
	var commit, suffix string
	for _, s := range info.Settings {
		switch {
		case s.Key == "vcs.revision":
			commit = fmt.Sprintf("%.12s", s.Value)
		case s.Key == "vcs.modified" && s.Value == "true":
			suffix = "+dirty"
		}
	}
	return commit + suffix
}

func binaryID() string {
	file, err := elf.Open("/proc/self/exe")
	if err != nil {
		return ""
	}
	defer file.Close()
	section := file.Section(".note.go.buildid")
	if section == nil {
		return ""
	}
	note, err := section.Data()
	if err != nil {
		return ""
	}
	sum := sha256.Sum256(note)
	return fmt.Sprintf("binary-%x", sum[:4])
}
