package bundle

import (
	"errors"
	"fmt"
	"io"
	"io/fs"
	"os"
	"path/filepath"
	"slices"
	"syscall"

	"github.com/weir-lb/weir/config"
	"github.com/weir-lb/weir/config/includes"
)

// PackOptions describes the node that is to receive a bundle.
type PackOptions struct {
	NodeDirs []string // see Bundle.NodeDirs
	ConfDir  string   // directory of the node's own configuration file; optional

	// OnRead, if set, is called for each file from the disk, with the path that the configuration has for it.
	OnRead func(path, pathOnDisk string, data []byte)
}

// Pack reads a configuration file and the files that it needs. It does not validate the configuration.
func Pack(mainFile string, o PackOptions) (*Bundle, error) {
	path, err := filepath.Abs(mainFile)
	if err != nil {
		return nil, err
	}
	p := &packer{Bundle: &Bundle{Dir: filepath.Dir(path), Main: filepath.Base(path), NodeDirs: o.NodeDirs}, confDir: o.ConfDir, onRead: o.OnRead}
	if err := p.readOrigin(); err != nil {
		return nil, err
	}
	loadErrors := config.RequestReferencedFiles(p)
	if len(p.failures) == 0 {
		return p.Bundle, p.Validate()
	}
	loadErrors = slices.DeleteFunc(loadErrors, func(e *config.Error) bool { return !slices.Contains(p.failures, e.Err) })
	switch {
	case len(loadErrors) == 0:
		return nil, p.failures[0]
	case slices.Contains(p.failures, errTooLarge), slices.Contains(p.failures, errTooManyFiles): // all further files repeat that error
		first := slices.IndexFunc(loadErrors, func(e *config.Error) bool { return e.Err == errTooLarge || e.Err == errTooManyFiles })
		return nil, &IncompleteError{Errors: loadErrors[:max(first, 0)+1]}
	}
	return nil, &IncompleteError{Errors: loadErrors, Partial: p.Bundle}
}

// IncompleteError reports the files that Pack could not read.
type IncompleteError struct {
	Errors  []*config.Error
	Partial *Bundle // the other files; nil if they exceed a limit
}

// Error returns the first error.
func (e *IncompleteError) Error() string { return e.Errors[0].Error() }

// Unwrap returns the first error.
func (e *IncompleteError) Unwrap() error { return e.Errors[0] }

// packer is a config.SharedConfigFiles that adds each requested file to a bundle.
type packer struct {
	*Bundle
	confDir   string
	onRead    func(path, pathOnDisk string, data []byte)
	exportDir string // the directory that stands for Dir, or ""; see export.go
	size      int
	failures  []error
}

// fail records err and returns it.
func (p *packer) fail(err error) error {
	const maxFailures = 1000
	if len(p.failures) < maxFailures {
		p.failures = append(p.failures, err)
	}
	return err
}

// add returns the bundle's entry for path, first reading the file into the bundle if it is not there. The pointer is
// valid until the next call.
func (p *packer) add(path string) (*File, error) {
	if p.IsNodeLocal(path) {
		return nil, config.ErrNotPacked
	}
	name := p.bundleNameOf(path)
	i, found := p.search(name)
	if found {
		return &p.Files[i], nil
	}
	data, err := p.readAs(path, p.pathOnDisk(path))
	if errors.Is(err, fs.ErrNotExist) && name != p.Main {
		data, err = p.readStandardInclude(name, err)
	}
	if err != nil {
		return nil, p.fail(err)
	}
	p.Files = slices.Insert(p.Files, i, File{Name: name, Data: data})
	p.size += len(data)
	return &p.Files[i], nil
}

// readStandardInclude returns a file such as mime.types: the node's copy, which the operator may have edited, or else the
// packaged one. For any other name it returns notFound.
func (p *packer) readStandardInclude(name string, notFound error) ([]byte, error) {
	packaged, found := includes.Standard(name)
	if !found {
		return nil, notFound
	}
	if p.confDir == "" {
		return packaged, nil
	}
	data, err := p.readAs(p.absPathOf(name), filepath.Join(p.confDir, name))
	if errors.Is(err, fs.ErrNotExist) {
		return packaged, nil
	}
	return data, err
}

// AddStandardIncludes validates a bundle that was not made by Pack, and adds the packaged files that it includes but lacks,
// such as mime.types. Unlike Pack it reads no file, because the sender of such a bundle has no right to those of the node.
func (b *Bundle) AddStandardIncludes() error {
	if err := b.Validate(); err != nil {
		return err
	}
	for _, f := range slices.Clone(b.Files) {
		if hasOversizedDirective(f.text()) {
			continue
		}
		for arg := range config.IncludeArgs(f.Data) {
			name := b.bundleNameOf(b.absPathOf(arg))
			i, found := b.search(name)
			if found {
				continue
			}
			if data, isStandard := includes.Standard(name); isStandard {
				b.Files = slices.Insert(b.Files, i, File{Name: name, Data: data})
			}
		}
	}
	return nil
}

// readAs reads the file that the configuration calls path.
func (p *packer) readAs(path, pathOnDisk string) ([]byte, error) {
	data, err := p.read(pathOnDisk)
	if err == nil && p.onRead != nil {
		p.onRead(path, pathOnDisk, data)
	}
	return data, err
}

func (p *packer) read(path string) ([]byte, error) {
	if len(p.Files) == MaxFiles {
		return nil, errTooManyFiles
	}
	f, err := os.OpenFile(path, os.O_RDONLY|syscall.O_NONBLOCK, 0) // do not block on a FIFO
	if err != nil {
		return nil, err
	}
	defer f.Close()
	switch info, err := f.Stat(); {
	case err != nil:
		return nil, err
	case !info.Mode().IsRegular():
		return nil, errors.New("not a regular file")
	case info.Size() > int64(MaxBytes-p.size):
		return nil, errTooLarge
	}
	return io.ReadAll(io.LimitReader(f, MaxBytes+1))
}

// Include implements config.SharedConfigFiles.
func (p *packer) Include(path string) ([]byte, error) {
	f, err := p.add(path)
	if err != nil {
		return nil, err
	}
	return f.Data, nil
}

// Data implements config.SharedConfigFiles.
func (p *packer) Data(path string) (name string, data []byte, err error) {
	f, err := p.add(path)
	if err != nil {
		return "", nil, err
	}
	f.Hidden = true
	return f.Name, f.Data, nil
}

// Secret implements config.SharedConfigFiles. Only a node knows the values, and a missing one must not hide the files after it.
func (p *packer) Secret(name string) (value string, ok bool) {
	return config.RedactedFiles{}.Secret(name)
}

// Glob implements config.SharedConfigFiles.
func (p *packer) Glob(pattern string) ([]string, error) {
	if p.IsNodeLocal(pattern) {
		return nil, nil
	}
	names, err := p.globOnDisk(pattern)
	if err != nil {
		return nil, p.fail(err)
	}
	// A node would find only the packed matches.
	if i := slices.IndexFunc(names, p.IsNodeLocal); i >= 0 {
		return nil, p.fail(fmt.Errorf(`it matches %s in a "read" directory of "shared_config"; include that directory separately`, names[i]))
	}
	return names, nil
}
