package bundle

import (
	"bytes"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"slices"
	"strings"

	"github.com/weir-lb/weir/config"
)

// A configuration may name its files by absolute paths, which an export can neither write to nor change in the text. The export then
// records the directory that it stands for, and Pack looks those paths up in the export.
const (
	originFile  = ".weir-origin" // holds Bundle.Dir
	externalDir = "_external"    // holds the files from outside Bundle.Dir, under their absolute paths
)

// Export writes the files to dir, which must be new or empty, so that Pack of the main file there returns the same files. Only their
// owner can read them. It returns the names that it has written, relative to dir.
func (b *Bundle) Export(dir string) (names []string, err error) {
	files, err := b.exportedFiles()
	if err != nil {
		return nil, err
	}
	if err := os.MkdirAll(dir, 0o700); err != nil {
		return nil, err
	}
	root, err := os.OpenRoot(dir)
	if err != nil {
		return nil, err
	}
	defer root.Close()
	entries, err := fs.ReadDir(root.FS(), ".")
	if err != nil {
		return nil, err
	}
	if len(entries) > 0 { // a wildcard include would add old files to the version
		return nil, fmt.Errorf("the directory %q is not empty; name a new one", dir)
	}
	for _, f := range files {
		names = append(names, f.Name)
		if err := createFile(root, f); err != nil {
			for _, name := range names { // a part of a version may be valid, and lack access rules
				top, _, _ := strings.Cut(name, "/")
				err = errors.Join(err, root.RemoveAll(top))
			}
			return nil, err
		}
	}
	return names, nil
}

// exportedFiles returns the files under their names in an export. The main file is last, so an interrupted export cannot be applied.
func (b *Bundle) exportedFiles() (files []File, err error) {
	if err := b.Validate(); err != nil {
		return nil, err
	}
	needsOrigin := slices.ContainsFunc(b.Files, b.mayDependOnDir)
	if needsOrigin {
		files = append(files, File{Name: originFile, Data: []byte(b.Dir + "\n")})
	}
	for _, f := range b.Files {
		if f.Name == originFile || (needsOrigin && isReservedName(f.Name)) {
			return nil, fmt.Errorf("cannot export the file %q: an export reserves that name", f.Name)
		}
		if f.Name != b.Main {
			files = append(files, File{Name: exportedName(f.Name), Data: f.Data})
		}
	}
	return append(files, *b.find(b.Main)), nil
}

// mayDependOnDir reports whether f, or a file that it names, may not be found from another directory.
func (b *Bundle) mayDependOnDir(f File) bool {
	text := f.text()
	return filepath.IsAbs(f.Name) || bytes.Contains(text, []byte(b.Dir)) || bytes.Contains(text, []byte("../"))
}

func isReservedName(name string) bool {
	top, _, _ := strings.Cut(name, "/")
	return top == originFile || top == externalDir
}

func exportedName(name string) string {
	if filepath.IsAbs(name) {
		return externalDir + name
	}
	return name
}

func createFile(root *os.Root, f File) error {
	if err := root.MkdirAll(filepath.Dir(f.Name), 0o700); err != nil {
		return err
	}
	out, err := root.OpenFile(f.Name, os.O_WRONLY|os.O_CREATE|os.O_EXCL, 0o600)
	if err != nil {
		return err
	}
	_, err = out.Write(f.Data)
	return errors.Join(err, out.Close())
}

// readOrigin sets p.exportDir and p.Dir if the main file is in an export that stands for another directory.
func (p *packer) readOrigin() error {
	path := filepath.Join(p.Dir, originFile)
	if _, err := os.Lstat(path); err != nil { // if the directory is at fault, reading the main file reports that
		return nil
	}
	text, err := p.read(path)
	if err != nil {
		return fmt.Errorf("cannot read %s: %w", path, err)
	}
	dir := strings.TrimRight(string(config.DecodeText(text)), "\r\n")
	if !isValidDir(dir) {
		return fmt.Errorf("%s must contain one absolute path, that of the directory from which the version was applied", path)
	}
	p.exportDir = p.Dir
	p.Dir = dir
	return nil
}

// pathOnDisk returns where to read the file that the configuration calls path.
func (p *packer) pathOnDisk(path string) string {
	if p.exportDir == "" {
		return path
	}
	name := p.bundleNameOf(path)
	exported := filepath.Join(p.exportDir, exportedName(name))
	if _, err := os.Lstat(exported); filepath.IsAbs(name) && errors.Is(err, fs.ErrNotExist) {
		return path
	}
	return exported
}

// globOnDisk returns the files that match a pattern, as the configuration calls them.
func (p *packer) globOnDisk(pattern string) (paths []string, err error) {
	if p.exportDir == "" {
		return config.StrictGlob(pattern)
	}
	name := p.bundleNameOf(pattern)
	escapedDir := strings.NewReplacer(`\`, `\\`, `*`, `\*`, `?`, `\?`, `[`, `\[`).Replace(p.exportDir)
	matches, err := config.StrictGlob(filepath.Join(escapedDir, exportedName(name)))
	if err == nil && len(matches) == 0 && filepath.IsAbs(name) {
		return config.StrictGlob(pattern)
	}
	for _, match := range matches {
		match = strings.TrimPrefix(strings.TrimPrefix(match, p.exportDir), "/")
		if filepath.IsAbs(name) {
			paths = append(paths, strings.TrimPrefix(match, externalDir))
		} else if !isReservedName(match) {
			paths = append(paths, p.absPathOf(match))
		}
	}
	return paths, err
}
