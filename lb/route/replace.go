package route

import (
	"bytes"
	"strings"

	"github.com/weir-lb/weir/config"
	"github.com/weir-lb/weir/lb/errorlog"
	"github.com/weir-lb/weir/lb/request"
	"github.com/weir-lb/weir/lb/variable"
)

// rewriteStep implements the `rewrite` directive.
type rewriteStep struct {
	regex *variable.Regex
	path  *variable.Template // the whole URL for an external redirect
	args  *variable.Template // nil if the replacement has no query
	flag  config.RewriteFlag

	external bool // responds with a redirect
	keepArgs bool
	hasQuery bool // the external replacement already has a query
}

func compileRewrite(t *variable.Table, in *config.Rewrite) (step, error) {
	regex, err := variable.CompileRegex(t, in.Regex)
	if err != nil {
		return nil, err
	}
	s := &rewriteStep{regex: regex, flag: in.Flag, keepArgs: !in.DropArgs}
	s.external = in.External || in.Flag == config.RewriteRedirect || in.Flag == config.RewritePermanent
	text := in.Replacement
	if s.external {
		s.hasQuery = strings.Contains(text.Value, "?")
		s.path, err = variable.CompileConfig(escapedCaptures{t}, text)
		return s, err
	}
	path, args, found := strings.Cut(text.Value, "?")
	if s.path, err = variable.CompileConfig(t, config.Text{Value: path, Pos: text.Pos}); err != nil {
		return nil, err
	}
	if found || in.DropArgs {
		s.args, err = variable.CompileConfig(escapedCaptures{t}, config.Text{Value: args, Pos: text.Pos})
	}
	return s, err
}

// escapedCaptures is a namespace in which $1 to $9 are percent-encoded again if the request path contained escapes. It
// is used for queries, redirect URLs and the values of set and if.
type escapedCaptures struct{ table *variable.Table }

// Lookup implements variable.Namespace.
func (e escapedCaptures) Lookup(name string) (*variable.Variable, error) {
	v, err := e.table.Lookup(name)
	if err != nil || len(name) != 1 || name[0] < '1' || name[0] > '9' {
		return v, err
	}
	plain := v.Get
	return &variable.Variable{Name: name, Get: func(s variable.Source) ([]byte, bool) {
		value, found := plain(s)
		if !found || !pathHasEscapes(s.(*request.Request)) {
			return value, found
		}
		a := s.Arena()
		escaped := AppendEscapedArgs(a.Scratch(), value)
		if !variable.Reserve(s, len(escaped)) {
			return nil, false
		}
		return a.Commit(escaped), true
	}}, nil
}

// pathHasEscapes reports whether the received path contains percent escapes or plus signs.
func pathHasEscapes(r *request.Request) bool {
	path, _, _ := bytes.Cut(r.URI(), questionMark)
	return bytes.IndexByte(path, '%') >= 0 || bytes.IndexByte(path, '+') >= 0
}

var questionMark = []byte("?")

func (s *rewriteStep) run(r *request.Request, o *Result, self int) int {
	if !matchOrClearCaptures(s.regex, r, r.Path) {
		return self + 1
	}
	if r.ExplainEnabled() {
		r.Explainf("rewrite: %q matches %s in %s", s.regex, r.Path, s.regex.Pos())
	}
	r.Internal, r.URIChanged, r.PathVerbatim = true, true, false
	if s.external {
		s.redirect(r, o)
		return endOfScript
	}
	path := s.path.Value(r)
	s.replaceArgs(r)
	if r.Failed() {
		return endOfScript
	}
	if len(path) == 0 {
		r.LogError(errorlog.Error, "the rewritten URI has a zero length")
		o.Action, o.Status = Respond, 500
		return endOfScript
	}
	r.Path = path
	if r.ExplainEnabled() {
		r.Explainf("rewrite: the path is now %s", path)
	}
	o.Action = Relocate
	switch s.flag {
	case config.RewriteBreak:
		o.Action, r.RewriteBreak = Continue, true
		return endOfScript
	case config.RewriteLast:
		return endOfScript
	}
	return self + 1
}

// replaceArgs sets the replacement's query, followed by the original one if keepArgs is set.
func (s *rewriteStep) replaceArgs(r *request.Request) {
	if s.args == nil {
		return
	}
	args := s.args.Value(r)
	if s.keepArgs && len(r.Args) > 0 {
		args = join(r, args, '&', r.Args)
	}
	r.Args, r.HasArgs = args, len(args) > 0
}

// join concatenates a, sep and b in the arena.
func join(r *request.Request, a []byte, sep byte, b []byte) []byte {
	if !variable.Reserve(r, len(a)+1+len(b)) {
		return nil
	}
	out := r.Arena().Alloc(len(a) + 1 + len(b))
	n := copy(out, a)
	out[n] = sep
	copy(out[n+1:], b)
	return out
}

// redirect responds with the replacement as the Location.
func (s *rewriteStep) redirect(r *request.Request, o *Result) {
	text := s.path.Value(r)
	url := unescapeURL(r.Arena().Alloc(len(text))[:0], text)
	if s.keepArgs && len(r.Args) > 0 {
		sep := byte('?')
		if s.hasQuery {
			sep = '&'
		}
		url = join(r, url, sep, r.Args)
	}
	o.Action, o.Status, o.Location = Respond, 302, url
	if s.flag == config.RewritePermanent {
		o.Status = 301
	}
}

// unescapeURL decodes unnecessary escapes before the query and drops the start of incomplete ones, as nginx does for a
// redirect target.
func unescapeURL(dst, src []byte) []byte {
	for i := 0; i < len(src); i++ {
		c := src[i]
		if c == '?' {
			return append(dst, src[i:]...)
		}
		if c != '%' {
			dst = append(dst, c)
			continue
		}
		high, low, n := parseEscape(src[i:])
		if n < 3 {
			if i += n; i < len(src) {
				dst = append(dst, src[i])
			}
			continue
		}
		i += 2
		switch v := high<<4 | low; {
		case v == '?':
			return append(append(dst, v), src[i+1:]...)
		case v > '%' && v < 0x7f:
			dst = append(dst, v)
		default:
			dst = append(dst, src[i-2:i+1]...)
		}
	}
	return dst
}

// parseEscape parses the percent escape at the start of b; n is the number of valid bytes.
func parseEscape(b []byte) (high, low byte, n int) {
	var ok bool
	if len(b) < 2 {
		return 0, 0, 1
	}
	if high, ok = unhex(b[1]); !ok {
		return 0, 0, 1
	}
	if len(b) < 3 {
		return high, 0, 2
	}
	if low, ok = unhex(b[2]); !ok {
		return high, 0, 2
	}
	return high, low, 3
}

func unhex(c byte) (byte, bool) {
	switch {
	case '0' <= c && c <= '9':
		return c - '0', true
	case 'a' <= c|0x20 && c|0x20 <= 'f':
		return c | 0x20 - 'a' + 10, true
	}
	return 0, false
}
