package route

import (
	"bytes"
	"strings"

	"github.com/weir-lb/weir/config"
	"github.com/weir-lb/weir/internal/errorlog"
	"github.com/weir-lb/weir/lb/request"
	"github.com/weir-lb/weir/lb/variable"
)

// rewriteStep implements the `rewrite` directive.
type rewriteStep struct {
	regex *variable.Regex
	path  *variable.Template // the replacement path, or the whole URL for an external redirect
	args  *variable.Template // nil if the replacement has no query
	flag  config.RewriteFlag

	isRedirect bool // the rewrite responds with an external redirect
	keepArgs   bool
	hasQuery   bool // the redirect URL already has a query string
}

func compileRewrite(t *variable.Table, in *config.Rewrite) (scriptStep, error) {
	regex, err := variable.CompileRegex(t, in.Regex)
	if err != nil {
		return nil, err
	}
	s := &rewriteStep{regex: regex, flag: in.Flag, keepArgs: !in.DropArgs}
	s.isRedirect = in.External || in.Flag == config.RewriteRedirect || in.Flag == config.RewritePermanent
	text := in.Replacement
	if s.isRedirect {
		s.hasQuery = strings.Contains(text.Value, "?")
		s.path, err = variable.CompileConfig(captureEscapingNamespace{t}, text)
		return s, err
	}
	path, args, found := strings.Cut(text.Value, "?")
	s.path, err = variable.CompileConfig(t, config.Text{Value: path, Pos: text.Pos})
	if err != nil {
		return nil, err
	}
	if found || in.DropArgs {
		s.args, err = variable.CompileConfig(captureEscapingNamespace{t}, config.Text{Value: args, Pos: text.Pos})
	}
	return s, err
}

// captureEscapingNamespace looks up variables like its table, except that $1 to $9, which are captured from the decoded
// path, are percent-encoded again if the received path contained escapes. It is used for queries, redirect URLs and the
// values of set and if.
type captureEscapingNamespace struct{ table *variable.Table }

// Lookup implements variable.Namespace.
func (e captureEscapingNamespace) Lookup(name string) (*variable.Variable, error) {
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
		if !variable.ReserveBytes(s, len(escaped)) {
			return nil, false
		}
		return a.CommitScratch(escaped), true
	}}, nil
}

// pathHasEscapes reports whether the received path contains percent escapes or plus signs.
func pathHasEscapes(r *request.Request) bool {
	path, _, _ := bytes.Cut(r.URI(), questionMark)
	return bytes.IndexByte(path, '%') >= 0 || bytes.IndexByte(path, '+') >= 0
}

var questionMark = []byte("?")

func (s *rewriteStep) run(r *request.Request, o *ScriptResult, self int) int {
	if !matchOrClearCaptures(s.regex, r, r.Path) {
		return self + 1
	}
	if r.ExplainEnabled() {
		r.Explainf("rewrite: %q matches %s in %s", s.regex, r.Path, s.regex.Pos())
	}
	r.Internal = true
	r.URIChanged = true
	if s.isRedirect {
		s.redirect(r, o)
		return endOfScript
	}
	path := s.path.Value(r)
	s.replaceArgs(r)
	if r.EvalFailed() {
		return endOfScript
	}
	if len(path) == 0 {
		r.LogError(errorlog.Error, "the rewritten URI has a zero length")
		o.Action = Respond
		o.Status = 500
		return endOfScript
	}
	r.Path = path
	if r.ExplainEnabled() {
		r.Explainf("rewrite: the path is now %s", path)
	}
	o.Action = RepeatLocationLookup
	switch s.flag {
	case config.RewriteBreak:
		o.Action = Continue
		r.RewrittenWithBreak = true
		return endOfScript
	case config.RewriteLast:
		return endOfScript
	}
	return self + 1
}

// replaceArgs sets the request's query to that of the rewrite's replacement, followed by the original query if keepArgs
// is set.
func (s *rewriteStep) replaceArgs(r *request.Request) {
	if s.args == nil {
		return
	}
	args := s.args.Value(r)
	if s.keepArgs && len(r.Args) > 0 {
		args = joinInArena(r, args, '&', r.Args)
	}
	r.Args = args
}

// joinInArena concatenates a, sep and b in the arena.
func joinInArena(r *request.Request, a []byte, sep byte, b []byte) []byte {
	if !variable.ReserveBytes(r, len(a)+1+len(b)) {
		return nil
	}
	out := r.Arena().Alloc(len(a) + 1 + len(b))
	n := copy(out, a)
	out[n] = sep
	copy(out[n+1:], b)
	return out
}

// redirect responds with an external redirect to the rewrite's replacement URL.
func (s *rewriteStep) redirect(r *request.Request, o *ScriptResult) {
	text := s.path.Value(r)
	url := unescapeURL(r.Arena().Alloc(len(text))[:0], text)
	if s.keepArgs && len(r.Args) > 0 {
		sep := byte('?')
		if s.hasQuery {
			sep = '&'
		}
		url = joinInArena(r, url, sep, r.Args)
	}
	o.Action = Respond
	o.Status = 302
	o.Location = url
	if s.flag == config.RewritePermanent {
		o.Status = 301
	}
}

// unescapeURL decodes a redirect target as nginx does. Before the query, it decodes the percent escapes of ASCII
// characters from "&" to "~", and drops the "%" or "%X" of an incomplete escape.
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
			i += n
			if i < len(src) {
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

// parseEscape parses the %XX escape at the start of b into the values of its two hex digits. n is the length of its
// valid part: 3 if it is complete, otherwise 1 or 2.
func parseEscape(b []byte) (high, low byte, n int) {
	var ok bool
	if len(b) < 2 {
		return 0, 0, 1
	}
	high, ok = request.Unhex(b[1])
	if !ok {
		return 0, 0, 1
	}
	if len(b) < 3 {
		return high, 0, 2
	}
	low, ok = request.Unhex(b[2])
	if !ok {
		return high, 0, 2
	}
	return high, low, 3
}

// AppendEscapedPath percent-encodes a decoded path as nginx does: ?, #, % and all bytes that are not allowed in a URL
// path.
func AppendEscapedPath(dst, path []byte) []byte {
	return request.AppendPercentEncoded(dst, path, " \"#%<>?\\^`{|}")
}

// AppendEscapedArgs percent-encodes a query component, including delimiters and "+".
func AppendEscapedArgs(dst, args []byte) []byte {
	return request.AppendPercentEncoded(dst, args, " \"#%&+;<>?\\^`{|}")
}
