package configcheck

import (
	"context"
	"errors"
	"fmt"
	"path/filepath"
	"slices"
	"strings"

	"github.com/weir-lb/weir/config"
	"github.com/weir-lb/weir/config/includes"
	"github.com/weir-lb/weir/config/tools/configdiff"
	"github.com/weir-lb/weir/node/bundle"
)

// A node shows a version only without its secrets. So the other side loses its secrets too, and the node's diff of the files tells which
// of them are new. That misses two secrets of one file that change places within a larger edit.

// Version is a version of the shared configuration as a node shows it.
type Version struct {
	Dir, Main string
	Files     []bundle.FileView
}

// VersionOf returns files as a node would show them.
func VersionOf(b *bundle.Bundle) Version {
	return Version{Dir: b.Dir, Main: b.Main, Files: b.RedactedFiles()}
}

// The markers of config.Redactor.
const hiddenSecret, hiddenNewSecret = "(hidden)", "(hidden:new)"

// HasSecrets reports whether a part of the version is hidden.
func (v Version) HasSecrets() bool {
	return slices.ContainsFunc(v.Files, func(f bundle.FileView) bool { return f.Hidden || strings.Contains(f.Text, hiddenSecret) })
}

// DiffVersions compares two versions. changes is the node's diff of their files, which only versions with secrets need.
// nodeDirs are the node's "read" directories.
func DiffVersions(ctx context.Context, from, to Version, changes []bundle.FileChange, nodeDirs []string) (*EffectiveDiff, error) {
	before, err := loadShown(from, nil, nodeDirs, to.Dir)
	if err != nil {
		return nil, err
	}
	after, err := loadShown(to, changes, nodeDirs, to.Dir)
	if err != nil {
		return nil, err
	}
	d, err := Diff(ctx, before, after)
	if err != nil {
		return nil, err
	}
	var removedIn, addedIn []string
	for _, c := range changes {
		isText := slices.ContainsFunc(to.Files, func(f bundle.FileView) bool { return f.Name == c.Name && !f.Hidden })
		if c.Hidden && isText && c.Change == bundle.FileChanged {
			d.addChange(configdiff.Change{Category: configdiff.Other, Setting: c.Name, Before: hiddenSecret, After: hiddenNewSecret,
				Detail: "the node does not show how this file has changed, so a secret in it may have"})
		}
		removed := len(diffLines(c.Diff, "-", hiddenSecret))
		added := len(diffLines(c.Diff, "+", "(hidden"))
		if removed > added {
			removedIn = append(removedIn, c.Name)
		} else if added > removed {
			addedIn = append(addedIn, c.Name)
		}
	}
	if len(removedIn) > 0 && len(addedIn) > 0 {
		d.addWarning(fmt.Sprintf("a secret that has moved from %s to %s cannot be compared with the node's", removedIn[0], addedIn[0]))
	}
	return d, nil
}

// diffLines returns the lines of a unified diff that start with sign and contain text, without the sign.
func diffLines(diff, sign, text string) (lines []string) {
	for line := range strings.Lines(diff) {
		if rest, ok := strings.CutPrefix(line, sign); ok && strings.Contains(rest, text) {
			lines = append(lines, rest)
		}
	}
	return lines
}

// markNewSecrets returns the text of a file with the markers for new secrets that its diff has.
func markNewSecrets(text, diff string) string {
	lines := strings.Split(text, "\n")
	number := 0 // in the new file
	for line := range strings.Lines(diff) {
		switch line[0] {
		case '@':
			_, start, _ := strings.Cut(line, "+")
			_, _ = fmt.Sscanf(start, "%d", &number) // the node has written the header
		case '+', ' ':
			if strings.Contains(line, hiddenNewSecret) && number >= 1 && number <= len(lines) {
				lines[number-1] = strings.TrimSuffix(line[1:], "\n")
			}
			number++
		}
	}
	return strings.Join(lines, "\n")
}

func loadShown(v Version, changes []bundle.FileChange, nodeDirs []string, prefix string) (*Loaded, error) {
	changeOf := map[string]bundle.FileChange{}
	for _, c := range changes {
		changeOf[c.Name] = c
	}
	files := &bundle.Bundle{Dir: v.Dir, Main: v.Main, NodeDirs: nodeDirs}
	newFiles := map[string]bool{}
	for _, f := range v.Files {
		if !f.Hidden {
			files.Files = append(files.Files, bundle.File{Name: f.Name, Data: []byte(markNewSecrets(f.Text, changeOf[f.Name].Diff))})
		} else if changeOf[f.Name].Change == bundle.FileChanged {
			newFiles[filepath.Join(v.Dir, f.Name)] = true
			newFiles[f.Name] = true
		}
	}
	if err := files.Validate(); err != nil {
		return nil, err
	}
	l := newSandboxLoader(files.MainFile(), LoadOptions{Packed: files})
	loaded := &Loaded{loader: l, newFiles: newFiles}
	if !l.loadOwnFile() {
		return nil, loaded.firstError()
	}
	unconfine(l.own, prefix)
	return loaded, loaded.finish(config.LoadSharedConfig(l.own, config.RedactedFiles{SharedConfigFiles: shownFiles{Bundle: files, loader: l}}))
}

// unconfine lets a version use any file and port, since the nodes check that.
func unconfine(own *config.Config, prefix string) {
	own.Prefix = strings.TrimSuffix(prefix, "/") + "/"
	shared := own.Shared
	shared.Readable = nil
	shared.Servable = nil
	shared.Writable = nil
	shared.Connectable = nil
	shared.Ports = []config.PortRange{{First: 1, Last: 65535}}
	shared.LocalDir = config.PackedFilePathPrefix + config.NodeLocalPathPrefix
}

// shownFiles is a config.SharedConfigFiles that reads only the nodes' includes from this machine. Its directory may hold other files by now.
type shownFiles struct {
	*bundle.Bundle
	loader *sandboxLoader
}

// Include implements config.SharedConfigFiles.
func (f shownFiles) Include(name string) ([]byte, error) {
	if text, err := f.Bundle.Include(name); err == nil {
		return text, nil
	}
	if name == noMatch {
		return []byte{}, nil
	}
	if f.IsNodeLocal(name) {
		return f.loader.Include(name)
	}
	if text, isStandard := includes.Standard(filepath.Base(name)); isStandard {
		return text, nil
	}
	return nil, errors.New("the node does not show this file")
}

// Glob implements config.SharedConfigFiles. config would search this machine if nothing matched, so it then returns an empty file.
func (f shownFiles) Glob(pattern string) ([]string, error) {
	if f.IsNodeLocal(pattern) {
		return f.loader.Glob(pattern)
	}
	names, err := f.Bundle.Glob(pattern)
	if len(names) == 0 && err == nil {
		return []string{noMatch}, nil
	}
	return names, err
}

// noMatch is the name of an empty file.
const noMatch = "/(no match)"

// Data implements config.SharedConfigFiles. A file keeps its path, and is never read.
func (shownFiles) Data(string) (packedName string, data []byte, err error) {
	return "", nil, config.ErrNotPacked
}

// Secret implements config.SharedConfigFiles.
func (shownFiles) Secret(name string) (value string, ok bool) {
	return config.RedactedFiles{}.Secret(name)
}
