package cache

import (
	"bytes"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"net/http"
	"os"
	"path/filepath"
	"time"

	"github.com/weir-lb/weir/config"
	"github.com/weir-lb/weir/internal/errno"
	"github.com/weir-lb/weir/lb/errorlog"
	"github.com/weir-lb/weir/lb/request"
	"github.com/weir-lb/weir/lb/variable"
)

// FileStoreOptions configure a location's proxy_store.
type FileStoreOptions struct {
	Location *config.Location
	Table    *variable.Table
	Prefix   string // base directory for relative paths
	Next     request.Fetcher
}

// FileStore saves the responses of another Fetcher as plain files (proxy_store). It never reads them; directives such
// as try_files do.
type FileStore struct {
	next   request.Fetcher
	path   *variable.Template // nil means the path given by root or alias
	prefix string
	temp   string
	access fs.FileMode
}

// NewFileStore compiles the proxy_store of a location.
func NewFileStore(o FileStoreOptions) (*FileStore, error) {
	conf := &o.Location.ProxySettings.Cache.Store
	m := &FileStore{next: o.Next, prefix: o.Prefix, temp: o.Location.ProxySettings.TempPath.Path, access: conf.Access}
	if conf.Path.IsZero() {
		return m, nil
	}
	var err error
	m.path, err = variable.CompileConfig(o.Table, conf.Path)
	return m, err
}

// Fetch implements request.Fetcher. It saves complete 200 responses to GET requests.
func (m *FileStore) Fetch(r *request.Request) (request.ResponseBody, request.Action) {
	body, action := m.next.Fetch(r)
	if body == nil || r.MethodID != request.MethodGet || r.Response.Status != http.StatusOK {
		return body, action
	}
	target, ok := m.targetPath(r)
	if !ok {
		return body, action
	}
	file, err := m.createTemp(target)
	if err != nil {
		m.logError(r, err)
		return body, action
	}
	r.FetchOptions.IgnoreClientAbort = true
	return &fileStoreBody{ResponseBody: body, m: m, r: r, file: file, target: target, length: r.Response.Length}, action
}

// targetPath returns the file to save the response in, or false if the path is invalid or could escape its directory.
func (m *FileStore) targetPath(r *request.Request) (string, bool) {
	var name []byte
	if m.path != nil {
		name = m.path.Value(r)
	} else {
		cut := 0
		if r.Alias && r.AliasPrefixLen > 0 {
			cut = min(r.AliasPrefixLen, len(r.Path))
		}
		name = append(append(name, r.Root.Value(r)...), r.Path[cut:]...)
	}
	if r.Failed() || len(name) == 0 || name[len(name)-1] == '/' || bytes.IndexByte(name, 0) >= 0 || hasDotDot(name) {
		return "", false
	}
	if !filepath.IsAbs(string(name)) {
		return filepath.Join(m.prefix, string(name)), true
	}
	return string(name), true
}

// hasDotDot reports whether a path contains a ".." segment.
func hasDotDot(name []byte) bool {
	for len(name) > 0 {
		var segment []byte
		if segment, name, _ = bytes.Cut(name, []byte("/")); string(segment) == ".." {
			return true
		}
	}
	return false
}

// createTemp creates a temporary file in the target's directory, so that the rename is atomic.
func (m *FileStore) createTemp(target string) (*os.File, error) {
	dir := filepath.Dir(target)
	file, err := os.CreateTemp(dir, ".weir-store-*")
	if errors.Is(err, fs.ErrNotExist) {
		if err := os.MkdirAll(dir, 0o700); err != nil {
			return nil, err
		}
		file, err = os.CreateTemp(dir, ".weir-store-*")
	}
	return file, err
}

func (m *FileStore) logError(r *request.Request, err error) {
	r.LogError(errorlog.Crit, "proxy_store: "+formatFSError(err))
}

// formatFSError formats a file system error as nginx does.
func formatFSError(err error) string {
	if e, ok := errors.AsType[*fs.PathError](err); ok {
		return fmt.Sprintf("%s() %q failed (%s)", e.Op, e.Path, errno.Text(err))
	}
	return errno.Text(err)
}

// fileStoreBody is a response body that is written to a file as it streams to the client.
type fileStoreBody struct {
	request.ResponseBody
	m      *FileStore
	r      *request.Request
	file   *os.File // nil once finished
	target string
	length int64 // declared length, or -1 if unknown
	size   int64
}

// Next implements request.ResponseBody.
func (b *fileStoreBody) Next() (request.Chunk, error) {
	p, err := b.ResponseBody.Next()
	switch {
	case b.file == nil:
	case err == io.EOF:
		b.finish(b.length < 0 || b.size == b.length)
	case err != nil:
		b.finish(false)
	default:
		b.size += int64(len(p.Bytes))
		if _, writeErr := b.file.Write(p.Bytes); writeErr != nil {
			b.m.logError(b.r, writeErr)
			b.finish(false)
		}
	}
	return p, err
}

// finish renames the file to its target if it is complete, and otherwise removes it.
func (b *fileStoreBody) finish(complete bool) {
	file := b.file
	b.file = nil
	err := errors.Join(file.Chmod(b.m.access), file.Close())
	if err == nil && complete {
		if v, ok := b.r.Upstream.Get(request.HeaderLastModified); ok {
			if at, ok := request.ParseDate(v); ok {
				err = os.Chtimes(file.Name(), time.Now(), at)
			}
		}
		if err == nil {
			err = os.Rename(file.Name(), b.target)
		}
	}
	if err != nil || !complete {
		err = errors.Join(err, os.Remove(file.Name()))
	}
	if err != nil {
		b.m.logError(b.r, err)
	}
}

// Close implements request.ResponseBody. It also saves the part of the body that the client did not read.
func (b *fileStoreBody) Close() {
	for b.file != nil {
		if _, err := b.Next(); err != nil {
			break
		}
	}
	b.ResponseBody.Close()
}
