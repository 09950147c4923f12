package static

import (
	"bytes"
	"strings"

	"github.com/weir-lb/weir/config"
	"github.com/weir-lb/weir/internal/errno"
	"github.com/weir-lb/weir/lb/errorlog"
	"github.com/weir-lb/weir/lb/request"
	"github.com/weir-lb/weir/lb/variable"
)

// TryFiles is the handler for `try_files`. The first file that exists becomes the request path for the location's
// content handler. It is immutable and safe for concurrent use.
type TryFiles struct {
	opener   Opener
	files    []candidate
	code     int                // status if no file exists, or 0 to use fallback
	fallback *variable.Template // a path or a named location
}

type candidate struct {
	name *variable.Template
	dir  bool // written with a trailing slash, so it must be a directory
}

// NewTryFiles compiles a try_files directive.
func NewTryFiles(c *config.TryFiles, links config.Symlinks, names variable.Namespace) (*TryFiles, error) {
	t := &TryFiles{code: c.Code}
	var err error
	if t.opener, err = NewOpener(links, names); err != nil {
		return nil, err
	}
	for _, file := range c.Files {
		name, dir := strings.CutSuffix(file.Value, "/")
		text, err := variable.CompileConfig(names, config.Text{Value: name, Pos: file.Pos})
		if err != nil {
			return nil, err
		}
		t.files = append(t.files, candidate{text, dir})
	}
	if c.Code != 0 {
		return t, nil
	}
	t.fallback, err = variable.CompileConfig(names, c.Last)
	return t, err
}

// Serve implements request.Handler.
func (t *TryFiles) Serve(r *request.Request) request.Action {
	if r.Alias && r.RewriteBreak { // Files rejects this case
		return request.Next
	}
	root := r.Root.Value(r)
	for i := range t.files {
		c := &t.files[i]
		path := c.name.Value(r)
		found := path
		if r.Alias && r.AliasPrefixLen >= 0 && r.AliasPrefixLen <= len(r.Path) {
			found = bytes.TrimPrefix(path, r.Path[:r.AliasPrefixLen])
		}
		name, ok := joinPath(r, root, found)
		if !ok || !t.exists(r, name, c.dir) {
			continue
		}
		setFoundPath(r, found, c.dir)
		return request.Next
	}
	if t.code != 0 {
		return r.Reject(t.code)
	}
	path := t.fallback.Value(r)
	if len(path) > 0 && path[0] == '@' {
		return r.InternalRedirect(path, nil)
	}
	path, args, _ := bytes.Cut(path, []byte("?"))
	return r.InternalRedirect(path, args)
}

// exists reports whether name exists and is a directory exactly if dir is set.
func (t *TryFiles) exists(r *request.Request, name []byte, dir bool) bool {
	info, err := t.opener.Stat(r, name)
	if err == nil {
		return info.IsDir() == dir
	}
	if !isNotFound(err) {
		r.LogError(errorlog.Crit, t.opener.syscallName("stat()")+" "+quoted(name)+" failed ("+errno.Text(err)+")")
	}
	return false
}

// setFoundPath sets the request path to the matched file. found is relative to the root or alias.
func setFoundPath(r *request.Request, found []byte, dir bool) {
	path := found
	switch {
	case r.Alias && r.AliasPrefixLen < 0:
		if dir || len(found) == 0 { // the alias itself
			return
		}
		r.AliasPrefixLen = 0 // from now on the whole path is appended to the alias
	case r.Alias && r.AliasPrefixLen <= len(r.Path):
		arena := r.Arena()
		path = arena.Commit(append(append(arena.Scratch(), r.Path[:r.AliasPrefixLen]...), found...))
	}
	if len(path) == 0 { // "/" with its trailing slash removed: the root itself
		path = []byte{'/'}
	}
	if !bytes.Equal(path, r.Path) {
		r.Path, r.PathVerbatim = path, false
	}
}
