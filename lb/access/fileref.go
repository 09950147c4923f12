package access

import (
	"errors"
	"io/fs"
	"path/filepath"

	"github.com/weir-lb/weir/config"
	"github.com/weir-lb/weir/internal/errno"
	"github.com/weir-lb/weir/internal/errorlog"
	"github.com/weir-lb/weir/lb/filecache"
	"github.com/weir-lb/weir/lb/request"
	"github.com/weir-lb/weir/lb/variable"
)

// cachedFileRef refers to a cached file whose name may differ per request.
type cachedFileRef[T any] struct {
	name          *variable.Template
	fileCache     *filecache.Cache[T]
	fixedNameFile *filecache.File[T] // nil if the name contains variables
	baseDir       string             // prepended to relative file names
}

func newCachedFileRef[T any](name config.Text, t *variable.Table, files *filecache.Cache[T], cfg *config.Config) (f cachedFileRef[T], err error) {
	f.fileCache = files
	f.baseDir = cfg.ConfPrefix
	f.name, err = variable.CompileConfig(t, name)
	if err != nil {
		return f, err
	}
	if text, ok := cfg.PackedFile(name.Value); ok {
		f.fixedNameFile, err = files.NewInMemoryFile(name.Value, text)
		if err != nil {
			return f, name.Pos.Errorf("%v", err)
		}
	} else if name, static := f.name.ConstantValue(); static {
		f.fixedNameFile = files.Get(name)
	}
	return f, nil
}

// resolve returns the file for a request, or an error if its variables produce an unsafe path.
func (f *cachedFileRef[T]) resolve(r *request.Request) (*filecache.File[T], error) {
	if f.fixedNameFile != nil {
		return f.fixedNameFile, nil
	}
	name, err := f.name.EvalSafePath(r)
	if err != nil {
		return nil, err
	}
	if !filepath.IsAbs(string(name)) {
		name = append([]byte(f.baseDir), name...)
	}
	return f.fileCache.Get(name), nil
}

// logReadError logs a failure to read a file, in nginx's wording.
func logReadError(r *request.Request, name string, err error) {
	reason := err.Error()
	level := errorlog.Crit
	if e, ok := errors.AsType[*fs.PathError](err); ok {
		call := "open"
		if e.Op == "read" {
			call = e.Op
		}
		reason = call + `() "` + name + `" failed (` + errno.Text(err) + ")"
	}
	if errors.Is(err, fs.ErrNotExist) {
		level = errorlog.Error
	}
	r.LogError(level, reason)
}
