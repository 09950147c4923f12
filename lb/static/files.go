package static

import (
	"errors"
	"io/fs"
	"net/http"
	"syscall"

	"github.com/weir-lb/weir/config"
	"github.com/weir-lb/weir/internal/errno"
	"github.com/weir-lb/weir/internal/errorlog"
	"github.com/weir-lb/weir/lb/request"
	"github.com/weir-lb/weir/lb/variable"
)

// Options holds the dependencies of a location's file handlers.
type Options struct {
	Opener       FileOpener
	PseudoStream PseudoStreamFunc // MP4 or FLV pseudo-streaming, or nil
	Variables    variable.Namespace
	LocationName string // location name, for the error log
	// EscapePath percent-encodes a decoded path.
	EscapePath func(dst, path []byte) []byte
	// EncodingQValue returns the client's q-value for a content coding, in thousandths.
	EncodingQValue func(r *request.Request, coding string) int
	// NotFoundHandler handles requests for missing files. If it is nil, they get a 404.
	NotFoundHandler request.Handler
}

// FileHandler is the handler that serves the file named by r.Root and r.Path. It is immutable and safe for concurrent use.
type FileHandler struct {
	mimeTypes       MIMETypes
	indexFiles      []*variable.Template
	ifModifiedSince config.IfModifiedSinceMode
	maxRanges       int
	sendETag        bool
	logNotFound     bool
	listingSettings config.Listing
	opener          FileOpener
	pseudoStream    PseudoStreamFunc
	escapePath      func(dst, path []byte) []byte
	locationName    string
	precompressed   precompressedFinder
	notFoundHandler request.Handler
}

// NewFileHandler compiles the settings of a location.
func NewFileHandler(s *config.Settings, o Options) (*FileHandler, error) {
	f := &FileHandler{
		mimeTypes: NewMIMETypes(s), ifModifiedSince: s.IfModifiedSince, maxRanges: s.MaxRanges, sendETag: s.ETag,
		logNotFound: s.LogNotFound, escapePath: o.EscapePath, locationName: o.LocationName,
		listingSettings: s.Listing, pseudoStream: o.PseudoStream, notFoundHandler: o.NotFoundHandler, opener: o.Opener,
	}
	if o.PseudoStream == nil {
		f.precompressed = newPrecompressedFinder(s, o.EncodingQValue)
	}
	f.precompressed.opener = f.opener
	for _, index := range s.Index {
		text, err := variable.CompileConfig(o.Variables, index)
		if err != nil {
			return nil, err
		}
		f.indexFiles = append(f.indexFiles, text)
	}
	return f, nil
}

// Serve implements request.Handler.
func (f *FileHandler) Serve(r *request.Request) request.Action {
	switch r.MethodID {
	case request.MethodGet, request.MethodHead:
	case request.MethodPost:
		if f.pseudoStream != nil {
			return r.Reject(http.StatusMethodNotAllowed)
		}
	default:
		return r.Reject(http.StatusMethodNotAllowed)
	}
	if r.RootIsAlias && r.RewrittenWithBreak { // after "rewrite ... break", the path may lack the location prefix that the alias replaces
		r.LogError(errorlog.Alert, `"alias" cannot be used in location "`+f.locationName+`" where URI was rewritten`)
		return r.Reject(http.StatusInternalServerError)
	}
	root := r.Root.Value(r)
	path := pathUnderRoot(r)
	if n := len(r.Path); n > 0 && r.Path[n-1] == '/' {
		return f.serveIndex(r, root, path)
	}
	name, ok := joinPath(r, root, path)
	if !ok {
		return f.rejectTraversal(r, append(root[:len(root):len(root)], path...))
	}
	if file, ok := f.precompressed.openPreferredEncoding(r, name); ok {
		defer file.close()
		return f.serveContent(r, &file)
	}
	file, err := f.opener.open(r, name)
	if f.notFoundHandler != nil && isNotFound(err) {
		return f.notFoundHandler.Serve(r)
	}
	if err != nil {
		return f.rejectFileError(r, f.opener.syscallNameForLog("open()"), name, err)
	}
	defer file.close()
	switch {
	case file.mode.IsDir():
		return f.redirectToTrailingSlash(r)
	case !file.mode.IsRegular():
		r.LogError(errorlog.Crit, quoted(name)+" is not a regular file")
		return r.Reject(http.StatusNotFound)
	case r.MethodID == request.MethodPost:
		return r.Reject(http.StatusMethodNotAllowed)
	}
	content := fileContent{openFile: file}
	if f.pseudoStream != nil {
		content, err = f.pseudoStream(r, content)
		if err != nil {
			r.LogError(errorlog.Error, quoted(name)+" "+err.Error())
			return r.Reject(http.StatusInternalServerError)
		}
	}
	return f.serveContent(r, &content)
}

// redirectToTrailingSlash redirects a request for a directory to the path with a trailing slash.
func (f *FileHandler) redirectToTrailingSlash(r *request.Request) request.Action {
	arena := r.Arena()
	to := append(f.escapePath(arena.Scratch(), r.Path), '/')
	if len(r.Args) > 0 {
		to = append(append(to, '?'), r.Args...)
	}
	r.Response.Location = arena.CommitScratch(to)
	return r.Reject(http.StatusMovedPermanently)
}

// rejectTraversal logs and rejects a file name that escapes its directory.
func (f *FileHandler) rejectTraversal(r *request.Request, name []byte) request.Action {
	r.LogError(errorlog.Error, quoted(name)+" is outside the root directory")
	return r.Reject(http.StatusNotFound)
}

// rejectFileError logs a failed file operation and rejects the request with the matching status.
func (f *FileHandler) rejectFileError(r *request.Request, call string, name []byte, err error) request.Action {
	status := http.StatusInternalServerError
	level := errorlog.Crit
	switch {
	case isNotFound(err):
		status = http.StatusNotFound
		level = errorlog.Error
	case isForbidden(err):
		status = http.StatusForbidden
		level = errorlog.Error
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
