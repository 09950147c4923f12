package filter

import (
	"sync"

	"github.com/weir-lb/weir/config"
	"github.com/weir-lb/weir/internal/ascii"
	"github.com/weir-lb/weir/lb/request"
	"github.com/weir-lb/weir/lb/variable"
)

// subFilter implements sub_filter, which replaces text in responses.
type subFilter struct {
	*config.SubSettings
	rules []subRule
}

type subRule struct{ pattern, replacement *variable.Template }

func newSubFilter(conf *config.Location, table *variable.Table) (f Filter, err error) {
	s := &subFilter{SubSettings: &conf.Sub}
	for _, c := range conf.Sub.Filters {
		var p subRule
		if p.pattern, err = variable.CompileConfig(table, c.Pattern); err != nil {
			return f, err
		}
		if p.replacement, err = variable.CompileConfig(table, c.With); err != nil {
			return f, err
		}
		s.rules = append(s.rules, p)
	}
	if len(s.rules) == 0 {
		return f, nil
	}
	return Filter{Subrequests: true, Rewrites: s.rewrites, Header: s.filterHeader, Body: s.filterBody}, nil
}

// rewrites reports whether the response is uncompressed, has a matching type, and there is a pattern to search for.
func (s *subFilter) rewrites(r *request.Request) bool {
	p := &r.Response
	mediaType, _ := cutCharset(contentType(p))
	if p.Length == 0 || !s.Types.Has(mediaType) || isEncoded(p) {
		return false
	}
	for i := range s.rules {
		if len(s.rules[i].pattern.Value(r)) > 0 {
			return true
		}
	}
	return false
}

func (s *subFilter) filterHeader(r *request.Request) { markDynamic(r, s.LastModified) }

func (s *subFilter) filterBody(r *request.Request, next request.ResponseWriter) request.ResponseWriter {
	w := substitutorPool.Get().(*substitutor)
	w.once = s.Once
	for i := range s.rules {
		if pattern := s.rules[i].pattern.Value(r); len(pattern) > 0 {
			w.terms = append(w.terms, subTerm{ascii.ToLower(pattern), s.rules[i].replacement.Value(r)})
		}
	}
	w.indexFirstBytes()
	out := newRewriteOut(r, next, w)
	for _, t := range w.terms { // a long replacement must not multiply a whole chunk
		out.chunkSize = min(out.chunkSize, len(t.pattern)*max(1, maxPooledBuffer/(1+len(t.replacement))))
	}
	return out
}

var substitutorPool = sync.Pool{New: func() any { return new(substitutor) }}

// substitutor replaces the search terms in one body. If several match at the same position, the first wins. It buffers
// at most a prefix of one term.
type substitutor struct {
	once       bool
	terms      []subTerm // terms still being searched for
	firstBytes [256]bool // bytes that can start a term
	pending    []byte
}

type subTerm struct {
	pattern     []byte // in lower case
	replacement []byte
}

// Release implements request.Resource.
func (w *substitutor) Release() {
	clear(w.terms)
	pending := w.pending[:0]
	if cap(pending) > maxPooledBuffer {
		pending = nil
	}
	*w = substitutor{terms: w.terms[:0], pending: pending}
	substitutorPool.Put(w)
}

// indexFirstBytes rebuilds firstBytes from the terms.
func (w *substitutor) indexFirstBytes() {
	clear(w.firstBytes[:])
	for i := range w.terms {
		c := w.terms[i].pattern[0]
		w.firstBytes[c] = true
		if 'a' <= c && c <= 'z' {
			w.firstBytes[c-'a'+'A'] = true
		}
	}
}

func (w *substitutor) write(dst, p []byte) ([]byte, error) {
	if len(w.pending) == 0 {
		dst, rest := w.replace(dst, p, false)
		w.pending = append(w.pending, rest...)
		return dst, nil
	}
	w.pending = append(w.pending, p...)
	dst, rest := w.replace(dst, w.pending, false)
	w.pending = w.pending[:copy(w.pending, rest)]
	return dst, nil
}

// flush implements rewriter. A possible prefix of a term stays buffered.
func (w *substitutor) flush(dst []byte) ([]byte, error) { return dst, nil }

func (w *substitutor) end(dst []byte) ([]byte, error) {
	dst, _ = w.replace(dst, w.pending, true)
	w.pending = w.pending[:0]
	return dst, nil
}

// replace appends p to dst with all terms replaced. Unless last is set, it returns a trailing partial match as rest.
func (w *substitutor) replace(dst, p []byte, last bool) (written, rest []byte) {
	from, i := 0, 0
	for i < len(p) && len(w.terms) > 0 {
		if !w.firstBytes[p[i]] {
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
			dst = w.appendReplacement(dst, term)
		}
	}
	return append(dst, p[from:]...), nil
}

// match returns the index of the first term that matches at the start of p, or -1. whole is false if the term extends
// beyond p.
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

// appendReplacement appends a term's replacement. With sub_filter_once, it also removes the term.
func (w *substitutor) appendReplacement(dst []byte, term int) []byte {
	dst = append(dst, w.terms[term].replacement...)
	if w.once {
		w.terms = append(w.terms[:term], w.terms[term+1:]...)
		w.indexFirstBytes()
	}
	return dst
}
