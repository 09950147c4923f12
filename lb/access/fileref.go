package access

import (
	"errors"
	"io/fs"
	"path/filepath"

	"github.com/weir-lb/weir/config"
	"github.com/weir-lb/weir/internal/errno"
	"github.com/weir-lb/weir/lb/errorlog"
	"github.com/weir-lb/weir/lb/filecache"
	"github.com/weir-lb/weir/lb/request"
	"github.com/weir-lb/weir/lb/variable"
)

// fileRef refers to a cached file whose name may differ per request.
type fileRef[T any] struct {
	name   *variable.Template
	files  *filecache.Cache[T]
	file   *filecache.File[T] // nil if the name contains variables
	prefix string             // for relative names
}

func newFileRef[T any](name config.Text, t *variable.Table, files *filecache.Cache[T], prefix string) (f fileRef[T], err error) {
	f.files, f.prefix = files, prefix
	if f.name, err = variable.CompileConfig(t, name); err != nil {
		return f, err
	}
	if name, static := f.name.Static(); static {
		f.file = files.Get(name)
	}
	return f, nil
}

// resolve returns the file for a request, or an error if its variables produce an unsafe path.
func (f *fileRef[T]) resolve(r *request.Request) (*filecache.File[T], error) {
	if f.file != nil {
		return f.file, nil
	}
	name, err := f.name.Path(r)
	if err != nil {
		return nil, err
	}
	if !filepath.IsAbs(string(name)) {
		name = append([]byte(f.prefix), name...)
	}
	return f.files.Get(name), nil
}

// logReadError logs a failure to read a file, in nginx's wording.
func logReadError(r *request.Request, name string, err error) {
	reason, level := err.Error(), errorlog.Crit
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
