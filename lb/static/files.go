package static

import (
	"errors"
	"io/fs"
	"net/http"
	"syscall"

	"github.com/weir-lb/weir/config"
	"github.com/weir-lb/weir/internal/errno"
	"github.com/weir-lb/weir/lb/errorlog"
	"github.com/weir-lb/weir/lb/request"
	"github.com/weir-lb/weir/lb/variable"
)

// Options holds the dependencies of a location's file handlers.
type Options struct {
	Seek      SeekFunc // MP4 or FLV pseudo-streaming, or nil
	Variables variable.Namespace
	Location  string // location name, for the error log
	// EscapePath percent-encodes a decoded path.
	EscapePath func(dst, path []byte) []byte
	// EncodingQuality returns the client's q-value for a content coding, in thousandths.
	EncodingQuality func(r *request.Request, coding string) int
	// NotFound handles requests for missing files. If it is nil, they get a 404.
	NotFound request.Handler
}

// Files is the handler that serves the file named by r.Root and r.Path. It is immutable and safe for concurrent use.
type Files struct {
	types           Types
	indexes         []*variable.Template
	ifModifiedSince config.ModifiedSince
	maxRanges       int
	etag            bool
	logNotFound     bool
	listing         config.Listing
	opener          Opener
	seek            SeekFunc
	escapePath      func(dst, path []byte) []byte
	location        string
	precompressed   precompressed
	notFound        request.Handler
}

// NewFiles compiles the settings of a location.
func NewFiles(s *config.Settings, o Options) (*Files, error) {
	f := &Files{
		types: NewTypes(s), ifModifiedSince: s.IfModifiedSince, maxRanges: s.MaxRanges, etag: s.ETag,
		logNotFound: s.LogNotFound, escapePath: o.EscapePath, location: o.Location,
		listing: s.Listing, seek: o.Seek, notFound: o.NotFound,
	}
	if o.Seek == nil {
		f.precompressed = newPrecompressed(s, o.EncodingQuality)
	}
	var err error
	if f.opener, err = NewOpener(s.Symlinks, o.Variables); err != nil {
		return nil, err
	}
	f.precompressed.opener = f.opener
	for _, index := range s.Index {
		text, err := variable.CompileConfig(o.Variables, index)
		if err != nil {
			return nil, err
		}
		f.indexes = append(f.indexes, text)
	}
	return f, nil
}

// Serve implements request.Handler.
func (f *Files) Serve(r *request.Request) request.Action {
	switch r.MethodID {
	case request.MethodGet, request.MethodHead:
	case request.MethodPost:
		if f.seek != nil {
			return r.Reject(http.StatusMethodNotAllowed)
		}
	default:
		return r.Reject(http.StatusMethodNotAllowed)
	}
	if r.Alias && r.RewriteBreak { // the prefix that the alias replaces is no longer known
		r.LogError(errorlog.Alert, `"alias" cannot be used in location "`+f.location+`" where URI was rewritten`)
		return r.Reject(http.StatusInternalServerError)
	}
	root, path := r.Root.Value(r), pathUnderRoot(r)
	if n := len(r.Path); n > 0 && r.Path[n-1] == '/' {
		return f.serveIndex(r, root, path)
	}
	name, ok := joinPath(r, root, path)
	if !ok {
		return f.rejectTraversal(r, append(root[:len(root):len(root)], path...))
	}
	if file, ok := f.precompressed.openBest(r, name); ok {
		defer func() { _ = file.Close() }() // read-only
		return f.serveContent(r, file)
	}
	file, err := f.opener.open(r, name)
	if f.notFound != nil && isNotFound(err) {
		return f.notFound.Serve(r)
	}
	if err != nil {
		return f.rejectFileError(r, f.opener.syscallName("open()"), name, err)
	}
	defer func() { _ = file.Close() }() // read-only
	info, err := file.Stat()
	if err != nil {
		return f.rejectFileError(r, "fstat()", name, err)
	}
	switch {
	case info.IsDir():
		return f.redirectToSlash(r)
	case !info.Mode().IsRegular():
		r.LogError(errorlog.Crit, quoted(name)+" is not a regular file")
		return r.Reject(http.StatusNotFound)
	case r.MethodID == request.MethodPost:
		return r.Reject(http.StatusMethodNotAllowed)
	}
	o := fileContent{File: file, info: info}
	if f.seek != nil {
		if err := f.seek(r, &o); err != nil {
			r.LogError(errorlog.Error, quoted(name)+" "+err.Error())
			return r.Reject(http.StatusInternalServerError)
		}
	}
	return f.serveContent(r, o)
}

// redirectToSlash redirects a request for a directory to the path with a trailing slash.
func (f *Files) redirectToSlash(r *request.Request) request.Action {
	arena := r.Arena()
	to := append(f.escapePath(arena.Scratch(), r.Path), '/')
	if len(r.Args) > 0 {
		to = append(append(to, '?'), r.Args...)
	}
	r.Response.Location = arena.Commit(to)
	return r.Reject(http.StatusMovedPermanently)
}

// rejectTraversal logs and rejects a file name that escapes its directory.
func (f *Files) rejectTraversal(r *request.Request, name []byte) request.Action {
	r.LogError(errorlog.Error, quoted(name)+" leads out of its directory")
	return r.Reject(http.StatusNotFound)
}

// rejectFileError logs a failed file operation and rejects the request with the matching status.
func (f *Files) rejectFileError(r *request.Request, call string, name []byte, err error) request.Action {
	status, level := http.StatusInternalServerError, errorlog.Crit
	switch {
	case isNotFound(err):
		status, level = http.StatusNotFound, errorlog.Error
	case isForbidden(err):
		status, level = http.StatusForbidden, errorlog.Error
	}
	if status != http.StatusNotFound || f.logNotFound {
		r.LogError(level, call+" "+quoted(name)+" failed ("+errno.Text(err)+")")
	}
	return r.Reject(status)
}

// isNotFound reports whether err means that the file does not exist.
func isNotFound(err error) bool {
	return errors.Is(err, fs.ErrNotExist) || errors.Is(err, syscall.ENOTDIR) || errors.Is(err, syscall.ENAMETOOLONG)
}

// isForbidden reports whether err means that access to the file is denied.
func isForbidden(err error) bool {
	return errors.Is(err, fs.ErrPermission) || errors.Is(err, syscall.ELOOP) || errors.Is(err, syscall.EMLINK)
}

func quoted(name []byte) string { return `"` + string(name) + `"` }
