// Package bundle packs a configuration with the files that it names into one value, and compares such values. A bundle
// is the content of one version of the shared configuration; package rollout stores and activates it.
//
// A node never unpacks a bundle to disk. Its file names are only keys, so no name can overwrite or reveal a file of a node.
package bundle

import (
	"crypto/sha256"
	"fmt"
	"io/fs"
	"path/filepath"
	"slices"
	"strings"
	"unicode"

	"github.com/weir-lb/weir/config"
)

// Limits of a bundle.
const (
	MaxBytes   = 8 << 20 // total size of a bundle's files
	MaxFiles   = 2000
	maxNameLen = 1024
)

// Bundle is a configuration with its includes and the files that its directives name.
type Bundle struct {
	Dir   string `json:"dir"`  // absolute directory of the main configuration file when it was packed
	Main  string `json:"main"` // name of the main configuration file
	Files []File `json:"files"`

	// NodeDirs are the directories whose files are left out, because each node has its own. They are the "read"
	// directories of the node that receives the bundle, so they are not sent with it.
	NodeDirs []string `json:"-"`
	// Secrets are the values of the stored secrets that the files refer to, by name. A node adds them when it loads a version.
	// They are neither sent nor stored with the files, and are not part of Digest.
	Secrets map[string]string `json:"-"`
}

// File is a file of a bundle.
type File struct {
	Name string `json:"name"` // relative to Bundle.Dir if the file was below it, and otherwise absolute
	Data []byte `json:"data"`
	// Hidden is set for a data file that a directive refers to, such as a key or password file. Its contents are never
	// shown to operators.
	Hidden bool `json:"hidden,omitempty"`
}

var (
	errTooLarge = fmt.Errorf("a version of the shared configuration is limited to %d MB; "+
		"keep large files on the nodes, in a \"read\" directory of \"shared_config\"", MaxBytes>>20)
	errTooManyFiles = fmt.Errorf("a version of the shared configuration is limited to %d files", MaxFiles)
)

// Validate checks the names and limits of a bundle from an untrusted source, and sorts its files by name.
func (b *Bundle) Validate() error {
	switch {
	case len(b.Files) > MaxFiles:
		return errTooManyFiles
	case b.Size() > MaxBytes:
		return errTooLarge
	case !isValidDir(b.Dir):
		return fmt.Errorf("invalid directory %.200q: want a clean absolute path", b.Dir)
	}
	slices.SortFunc(b.Files, func(x, y File) int { return strings.Compare(x.Name, y.Name) })
	for i, f := range b.Files {
		if !isValidName(f.Name) || b.bundleNameOf(b.absPathOf(f.Name)) != f.Name {
			return fmt.Errorf(`invalid file name %.200q: want a clean path in UTF-8, without ".." and control characters`, f.Name)
		}
		if i > 0 && f.Name == b.Files[i-1].Name {
			return fmt.Errorf("duplicate file name %q", f.Name)
		}
	}
	if b.find(b.Main) == nil || strings.Contains(b.Main, "/") {
		return fmt.Errorf("the main configuration file %.200q is not among the files of the configuration directory", b.Main)
	}
	return nil
}

func isValidDir(dir string) bool { return dir == "/" || (filepath.IsAbs(dir) && isValidName(dir)) }

func isValidName(name string) bool {
	return name != "." && len(name) <= maxNameLen && fs.ValidPath(strings.TrimPrefix(name, "/")) && !strings.ContainsFunc(name, unicode.IsControl)
}

// Size returns the total size of the files in bytes.
func (b *Bundle) Size() (n int) {
	for _, f := range b.Files {
		n += len(f.Data)
	}
	return n
}

// Digest returns a hash of the bundle's content that does not depend on the directory in which it was packed.
func (b *Bundle) Digest() string {
	h := sha256.New()
	fmt.Fprintf(h, "%q\n", b.Main)
	for _, f := range b.Files {
		fmt.Fprintf(h, "%q %t %x\n", f.Name, f.Hidden, sha256.Sum256(f.Data))
	}
	return fmt.Sprintf("%x", h.Sum(nil))
}

// ContentHashes returns two hashes of what Diff compares: one of the files as they are, and one with each CRLF replaced by LF. Their
// definition is part of the API.
func (b *Bundle) ContentHashes() (exact, lf string) {
	exactHash := sha256.New()
	lfHash := sha256.New()
	for _, f := range b.Files {
		fmt.Fprintf(exactHash, "%x  %s\n", sha256.Sum256(f.Data), f.Name)
		fmt.Fprintf(lfHash, "%x  %s\n", sha256.Sum256(withLF(f.Data)), f.Name)
	}
	return fmt.Sprintf("%x", exactHash.Sum(nil)), fmt.Sprintf("%x", lfHash.Sum(nil))
}

// bundleNameOf returns the name in the bundle of an absolute path. absPathOf is its inverse.
func (b *Bundle) bundleNameOf(path string) string {
	return strings.TrimPrefix(filepath.Clean(path), strings.TrimSuffix(b.Dir, "/")+"/")
}

func (b *Bundle) absPathOf(name string) string {
	if filepath.IsAbs(name) {
		return name
	}
	return filepath.Join(b.Dir, name)
}

func (b *Bundle) search(name string) (index int, found bool) {
	return slices.BinarySearchFunc(b.Files, name, func(f File, name string) int { return strings.Compare(f.Name, name) })
}

func (b *Bundle) find(name string) *File {
	if i, found := b.search(name); found {
		return &b.Files[i]
	}
	return nil
}

// MainFile implements config.SharedConfigFiles.
func (b *Bundle) MainFile() string { return b.absPathOf(b.Main) }

// Include implements config.SharedConfigFiles.
func (b *Bundle) Include(path string) ([]byte, error) {
	_, data, err := b.Data(path)
	return data, err
}

// Data implements config.SharedConfigFiles.
func (b *Bundle) Data(path string) (name string, data []byte, err error) {
	if f := b.find(b.bundleNameOf(path)); f != nil {
		return f.Name, f.Data, nil
	}
	return "", nil, config.ErrNotPacked
}

// Glob implements config.SharedConfigFiles.
func (b *Bundle) Glob(pattern string) (paths []string, err error) {
	pattern = filepath.Clean(pattern)
	for _, f := range b.Files {
		path := b.absPathOf(f.Name)
		matches, err := filepath.Match(pattern, path)
		if err != nil {
			return nil, err
		}
		if matches {
			paths = append(paths, path)
		}
	}
	// Sort in the same order as filepath.Glob.
	slices.SortFunc(paths, func(x, y string) int { return slices.Compare(strings.Split(x, "/"), strings.Split(y, "/")) })
	return paths, nil
}

// IsNodeLocal implements config.SharedConfigFiles. Files below the directory of the main file are always packed.
func (b *Bundle) IsNodeLocal(path string) bool {
	isBelow := func(dir string) bool { return config.IsBelow(dir, path) }
	if isBelow(config.PackedFilePathPrefix) {
		return true
	}
	return !isBelow(b.Dir) && slices.ContainsFunc(b.NodeDirs, isBelow)
}
