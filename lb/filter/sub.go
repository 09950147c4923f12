package filter

import (
	"sync"

	"github.com/weir-lb/weir/config"
	"github.com/weir-lb/weir/config/ascii"
	"github.com/weir-lb/weir/lb/request"
	"github.com/weir-lb/weir/lb/variable"
)

// substitution is the filter of `sub_filter`, which replaces text in replies.
type substitution struct {
	*config.SubSettings
	pairs []subPair
}

type subPair struct{ pattern, with *variable.Text }

func substitute(conf *config.Location, table *variable.Table) (f Filter, err error) {
	s := &substitution{SubSettings: &conf.Sub}
	for _, c := range conf.Sub.Filters {
		var p subPair
		if p.pattern, err = variable.CompileConfig(table, c.Pattern); err != nil {
			return f, err
		}
		if p.with, err = variable.CompileConfig(table, c.With); err != nil {
			return f, err
		}
		s.pairs = append(s.pairs, p)
	}
	if len(s.pairs) == 0 {
		return f, nil
	}
	return Filter{Subrequests: true, Rewrites: s.rewrites, Head: s.head, Body: s.body}, nil
}

// rewrites tells whether there is text to look for in a reply. What is compressed has none.
func (s *substitution) rewrites(r *request.Request) bool {
	p := &r.Reply
	kind, _ := cutCharset(contentType(p))
	if p.Length == 0 || !s.Types.Has(kind) || isEncoded(p) {
		return false
	}
	for i := range s.pairs {
		if len(s.pairs[i].pattern.Value(r)) > 0 {
			return true
		}
	}
	return false
}

func (s *substitution) head(r *request.Request) { rewriteDated(r, s.LastModified) }

func (s *substitution) body(r *request.Request, next request.Out) request.Out {
	w := substitutors.Get().(*substitutor)
	w.once = s.Once
	for i := range s.pairs {
		if pattern := s.pairs[i].pattern.Value(r); len(pattern) > 0 {
			w.terms = append(w.terms, subTerm{ascii.ToLower(pattern), s.pairs[i].with.Value(r)})
		}
	}
	w.find()
	out := rewrite(r, next, w)
	for _, t := range w.terms { // a long replacement must not multiply a whole chunk
		out.chunk = min(out.chunk, len(t.pattern)*max(1, rewrittenKept/(1+len(t.with))))
	}
	return out
}

var substitutors = sync.Pool{New: func() any { return new(substitutor) }}

// substitutor replaces the terms in one body. Where several begin at the same place the first of them counts. It holds
// back no more than the beginning of one.
type substitutor struct {
	once  bool
	terms []subTerm // those that are still looked for
	first [256]bool // bytes with which one of them begins
	held  []byte
}

type subTerm struct {
	pattern []byte // in lower case
	with    []byte
}

// GiveBack implements request.Lent.
func (w *substitutor) GiveBack() {
	clear(w.terms)
	held := w.held[:0]
	if cap(held) > rewrittenKept {
		held = nil
	}
	*w = substitutor{terms: w.terms[:0], held: held}
	substitutors.Put(w)
}

// find notes how terms begin.
func (w *substitutor) find() {
	clear(w.first[:])
	for i := range w.terms {
		c := w.terms[i].pattern[0]
		w.first[c] = true
		if 'a' <= c && c <= 'z' {
			w.first[c-'a'+'A'] = true
		}
	}
}

func (w *substitutor) write(dst, p []byte) ([]byte, error) {
	if len(w.held) == 0 {
		dst, rest := w.replace(dst, p, false)
		w.held = append(w.held, rest...)
		return dst, nil
	}
	w.held = append(w.held, p...)
	dst, rest := w.replace(dst, w.held, false)
	w.held = w.held[:copy(w.held, rest)]
	return dst, nil
}

// flush implements rewriter: what may be the beginning of a term waits for the rest.
func (w *substitutor) flush(dst []byte) ([]byte, error) { return dst, nil }

func (w *substitutor) end(dst []byte) ([]byte, error) {
	dst, _ = w.replace(dst, w.held, true)
	w.held = w.held[:0]
	return dst, nil
}

// replace writes p with all terms replaced. Unless p is the last of the body, what may begin one is left over.
func (w *substitutor) replace(dst, p []byte, last bool) (written, rest []byte) {
	from, i := 0, 0
	for i < len(p) && len(w.terms) > 0 {
		if !w.first[p[i]] {
			i++
			continue
		}
		term, whole := w.match(p[i:], last)
		switch {
		case term < 0:
			i++
		case !whole:
			return append(dst, p[from:i]...), p[i:]
		default:
			dst = append(dst, p[from:i]...)
			i += len(w.terms[term].pattern)
			from = i
			dst = w.put(dst, term)
		}
	}
	return append(dst, p[from:]...), nil
}

// match returns the first term with which p begins, or that may go on behind p; below 0: there is none.
func (w *substitutor) match(p []byte, last bool) (term int, whole bool) {
	for i := range w.terms {
		pattern := w.terms[i].pattern
		whole = len(p) >= len(pattern)
		if (whole || !last) && request.EqualFold(p[:min(len(p), len(pattern))], pattern[:min(len(p), len(pattern))]) {
			return i, whole
		}
	}
	return -1, false
}

// put writes what stands in the place of a term.
func (w *substitutor) put(dst []byte, term int) []byte {
	dst = append(dst, w.terms[term].with...)
	if w.once {
		w.terms = append(w.terms[:term], w.terms[term+1:]...)
		w.find()
	}
	return dst
}
