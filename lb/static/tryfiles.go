package static

import (
	"bytes"
	"io/fs"
	"strings"

	"github.com/weir-lb/weir/config"
	"github.com/weir-lb/weir/internal/errno"
	"github.com/weir-lb/weir/internal/errorlog"
	"github.com/weir-lb/weir/lb/request"
	"github.com/weir-lb/weir/lb/variable"
)

// TryFiles is the handler for `try_files`. The first file that exists becomes the request path for the location's
// content handler. It is immutable and safe for concurrent use.
type TryFiles struct {
	opener         FileOpener
	candidates     []tryFilesCandidate
	fallbackStatus int                // status if no file exists, or 0 to redirect to fallbackURI
	fallbackURI    *variable.Template // the last try_files argument, used if no file exists: a path or a named location
}

type tryFilesCandidate struct {
	name    *variable.Template
	wantDir bool // the try_files argument ends in a slash, so it must name a directory
}

// NewTryFiles compiles a try_files directive.
func NewTryFiles(c *config.TryFiles, opener FileOpener, names variable.Namespace) (*TryFiles, error) {
	t := &TryFiles{opener: opener, fallbackStatus: c.Code}
	for _, file := range c.Files {
		name, dir := strings.CutSuffix(file.Value, "/")
		text, err := variable.CompileConfig(names, config.Text{Value: name, Pos: file.Pos})
		if err != nil {
			return nil, err
		}
		t.candidates = append(t.candidates, tryFilesCandidate{text, dir})
	}
	if c.Code != 0 {
		return t, nil
	}
	var err error
	t.fallbackURI, err = variable.CompileConfig(names, c.Last)
	return t, err
}

// Serve implements request.Handler.
func (t *TryFiles) Serve(r *request.Request) request.Action {
	if r.RootIsAlias && r.RewrittenWithBreak { // try_files is skipped, because FileHandler.Serve rejects an alias after "rewrite ... break"
		return request.Next
	}
	root := r.Root.Value(r)
	var last statResult
	for i := range t.candidates {
		c := &t.candidates[i]
		path := c.name.Value(r)
		found := path
		if r.RootIsAlias && r.AliasPrefixLen >= 0 && r.AliasPrefixLen <= len(r.Path) {
			found = bytes.TrimPrefix(path, r.Path[:r.AliasPrefixLen])
		}
		name, ok := joinPath(r, root, found)
		if !ok || !t.exists(r, name, c.wantDir, &last) {
			continue
		}
		setFoundPath(r, found, c.wantDir)
		return request.Next
	}
	if t.fallbackStatus != 0 {
		return r.Reject(t.fallbackStatus)
	}
	path := t.fallbackURI.Value(r)
	if len(path) > 0 && path[0] == '@' {
		return r.InternalRedirect(path, nil)
	}
	path, args, _ := bytes.Cut(path, []byte("?"))
	return r.InternalRedirect(path, args)
}

// statResult is the result of FileOpener.Stat for a file name.
type statResult struct {
	name []byte
	mode fs.FileMode
	err  error
}

// exists reports whether name exists as a directory (if dir is set) or as a non-directory (if not). It reuses and
// updates last, so that the common "$uri $uri/" takes one system call.
func (t *TryFiles) exists(r *request.Request, name []byte, dir bool, last *statResult) bool {
	if len(name) == 0 || !bytes.Equal(name, last.name) {
		last.name = name
		last.mode, last.err = t.opener.Stat(r, name)
	}
	if last.err == nil {
		return last.mode.IsDir() == dir
	}
	if !isNotFound(last.err) {
		r.LogError(errorlog.Crit, t.opener.syscallNameForLog("stat()")+" "+quoted(name)+" failed ("+errno.Text(last.err)+")")
	}
	return false
}

// setFoundPath sets the request path to the matched file. found is relative to the root or alias.
func setFoundPath(r *request.Request, found []byte, dir bool) {
	path := found
	switch {
	case r.RootIsAlias && r.AliasPrefixLen < 0:
		if dir || len(found) == 0 { // try_files matched the alias path itself, so the request path stays unchanged
			return
		}
		r.AliasPrefixLen = 0 // the alias of a regex location replaced the whole path; from now on, the path that try_files found is appended to it
	case r.RootIsAlias && r.AliasPrefixLen <= len(r.Path):
		arena := r.Arena()
		path = arena.CommitScratch(append(append(arena.Scratch(), r.Path[:r.AliasPrefixLen]...), found...))
	}
	if len(path) == 0 { // the try_files argument "/" became empty when its trailing slash was removed
		path = []byte{'/'}
	}
	if !bytes.Equal(path, r.Path) {
		r.Path = path
	}
}
