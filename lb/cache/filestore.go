package cache

import (
	"bytes"
	"errors"
	"io"
	"io/fs"
	"net/http"
	"os"
	"path/filepath"
	"time"

	"github.com/weir-lb/weir/config"
	"github.com/weir-lb/weir/internal/errorlog"
	"github.com/weir-lb/weir/lb/cache/store"
	"github.com/weir-lb/weir/lb/request"
	"github.com/weir-lb/weir/lb/variable"
)

// FileStoreOptions configure a location's proxy_store.
type FileStoreOptions struct {
	Location    *config.Location
	Variables   *variable.Table
	BaseDir     string // base directory for relative paths
	NextFetcher request.Fetcher
}

// FileStore saves the responses of another Fetcher as plain files (proxy_store). It never reads them; directives such
// as try_files do.
type FileStore struct {
	next         request.Fetcher
	pathTemplate *variable.Template // nil means the path given by root or alias
	baseDir      string
	fileMode     fs.FileMode
}

// NewFileStore compiles the proxy_store of a location.
func NewFileStore(o FileStoreOptions) (*FileStore, error) {
	conf := &o.Location.UpstreamSettings().Cache.Store
	m := &FileStore{next: o.NextFetcher, baseDir: o.BaseDir, fileMode: conf.Access}
	if conf.Path.IsZero() {
		return m, nil
	}
	var err error
	m.pathTemplate, err = variable.CompileConfig(o.Variables, conf.Path)
	return m, err
}

// Fetch implements request.Fetcher. It saves complete 200 responses to GET requests.
func (m *FileStore) Fetch(r *request.Request) (request.ResponseBody, request.Action) {
	body, action := m.next.Fetch(r)
	if body == nil || r.MethodID != request.MethodGet || r.Response.Status != http.StatusOK {
		return body, action
	}
	target, ok := m.targetPath(r)
	if !ok || r.Explanation != nil {
		return body, action
	}
	file, err := m.createTemp(target)
	if err != nil {
		m.logError(r, err)
		return body, action
	}
	r.FetchOptions.IgnoreClientAbort = true
	b := &fileStoreBody{ResponseBody: body, fileStore: m, r: r, file: file, targetPath: target, contentLength: r.Response.Length}
	b.finishIfComplete()
	return b, action
}

// targetPath returns the file to save the response in, or false if the path is invalid or could escape its directory.
func (m *FileStore) targetPath(r *request.Request) (string, bool) {
	var name []byte
	if m.pathTemplate != nil {
		name = m.pathTemplate.Value(r)
	} else {
		cut := 0
		if r.RootIsAlias && r.AliasPrefixLen > 0 {
			cut = min(r.AliasPrefixLen, len(r.Path))
		}
		name = append(append(name, r.Root.Value(r)...), r.Path[cut:]...)
	}
	if r.EvalFailed() || len(name) == 0 || name[len(name)-1] == '/' || bytes.IndexByte(name, 0) >= 0 || hasDotDot(name) {
		return "", false
	}
	if !filepath.IsAbs(string(name)) {
		return filepath.Join(m.baseDir, string(name)), true
	}
	return string(name), true
}

// hasDotDot reports whether a path contains a ".." segment.
func hasDotDot(name []byte) bool {
	for segment := range bytes.SplitSeq(name, []byte("/")) {
		if string(segment) == ".." {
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
	r.LogError(errorlog.Crit, "proxy_store: "+store.FormatFSError(err))
}

// fileStoreBody is a response body that is written to a file as it streams to the client.
type fileStoreBody struct {
	request.ResponseBody
	fileStore     *FileStore
	r             *request.Request
	file          *os.File // the temporary file, or nil once it is renamed or removed
	targetPath    string
	contentLength int64 // declared length, or -1 if unknown
	bytesWritten  int64
}

func (b *fileStoreBody) Next() (request.Chunk, error) {
	p, err := b.ResponseBody.Next()
	switch {
	case b.file == nil:
	case err == io.EOF:
		b.finish(b.contentLength < 0 || b.bytesWritten == b.contentLength)
	case err != nil:
		b.finish(false)
	default:
		b.bytesWritten += int64(len(p.Bytes))
		if _, writeErr := b.file.Write(p.Bytes); writeErr != nil {
			b.fileStore.logError(b.r, writeErr)
			b.finish(false)
		}
		b.finishIfComplete()
	}
	return p, err
}

// finishIfComplete saves the file once it has its declared length, so that it exists when the client has the response.
func (b *fileStoreBody) finishIfComplete() {
	if b.file != nil && b.bytesWritten == b.contentLength {
		b.finish(true)
	}
}

// finish renames the file to its target if it is complete, and otherwise removes it.
func (b *fileStoreBody) finish(complete bool) {
	file := b.file
	b.file = nil
	err := errors.Join(file.Chmod(b.fileStore.fileMode), file.Close())
	if err == nil && complete {
		if at := validatorsFromHeader(&b.r.UpstreamHeader).LastModified; !at.IsZero() {
			err = os.Chtimes(file.Name(), time.Now(), at)
		}
		if err == nil {
			err = os.Rename(file.Name(), b.targetPath)
		}
	}
	if err != nil || !complete {
		err = errors.Join(err, os.Remove(file.Name()))
	}
	if err != nil {
		b.fileStore.logError(b.r, err)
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
