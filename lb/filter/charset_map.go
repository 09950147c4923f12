package filter

import (
	"slices"
	"strconv"
	"unicode/utf8"

	"github.com/weir-lb/weir/config"
	"github.com/weir-lb/weir/internal/ascii"
	"github.com/weir-lb/weir/lb/request"
	"github.com/weir-lb/weir/lb/variable"
)

// recodeFilter converts response bodies between charsets using charset_map. Request.Recoding identifies the conversion:
// twice the map's 1-based index, plus one for the reverse direction.
type recodeFilter struct {
	*charsetFilter
	utf8 bool // use only UTF-8 maps; otherwise only single-byte maps, which preserve length and ranges
}

func newUTF8RecodeFilter(conf *config.Location, table *variable.Table) (Filter, error) {
	d, err := compileRecodeFilter(conf, table, true)
	if d == nil {
		return Filter{}, err
	}
	rewrites := func(r *request.Request) bool { return d.conversion(r) > 0 }
	return Filter{Subrequests: true, Rewrites: rewrites, Header: d.filterHeader, Body: d.filterBody}, err
}

func newSingleByteRecodeFilter(conf *config.Location, table *variable.Table) (Filter, error) {
	d, err := compileRecodeFilter(conf, table, false)
	if d == nil {
		return Filter{}, err
	}
	return Filter{Subrequests: true, Header: d.filterHeader, Body: d.filterBody}, err
}

// compileRecodeFilter returns nil if there is no map of the given kind.
func compileRecodeFilter(conf *config.Location, table *variable.Table, utf8 bool) (*recodeFilter, error) {
	if !slices.ContainsFunc(conf.Charset.Sets.Maps, func(m *config.CharsetMap) bool { return m.TargetIsUTF8() == utf8 }) {
		return nil, nil
	}
	c, err := compileCharset(conf, table)
	return &recodeFilter{c, utf8}, err
}

// conversion returns the Recoding value for a response, or 0 if it is not converted.
func (d *recodeFilter) conversion(r *request.Request) int {
	_, from, to := d.selectCharsets(r)
	if len(from) == 0 || len(to) == 0 || hasContentEncoding(&r.Response) {
		return 0
	}
	for i, m := range d.Sets.Maps {
		switch {
		case m.TargetIsUTF8() != d.utf8:
		case ascii.EqualFold(m.From, string(from)) && ascii.EqualFold(m.To, string(to)):
			return 2*i + 2
		case ascii.EqualFold(m.To, string(from)) && ascii.EqualFold(m.From, string(to)):
			return 2*i + 3
		}
	}
	return 0
}

func (d *recodeFilter) filterHeader(r *request.Request) {
	conversion := d.conversion(r)
	if conversion == 0 {
		return
	}
	r.CharsetConversion = conversion
	if d.utf8 {
		clearLength(r)
	}
	mediaType, _, to := d.selectCharsets(r)
	setCharset(r, mediaType, to)
}

func (d *recodeFilter) filterBody(r *request.Request, next request.ResponseWriter) request.ResponseWriter {
	if r.CharsetConversion == 0 {
		return next
	}
	m, reverse := d.Sets.Maps[r.CharsetConversion/2-1], r.CharsetConversion%2 == 1
	switch {
	case m.TargetIsUTF8() != d.utf8:
		return next
	case !reverse:
		return newRewriteOut(r, next, (*forwardRecoder)(m))
	case d.utf8:
		return newRewriteOut(r, next, &fromUTF8Recoder{reverse: m.Back})
	}
	return newRewriteOut(r, next, (*reverseRecoder)(m))
}

// forwardRecoder converts from a map's first charset to its second.
type forwardRecoder config.CharsetMap

func (m *forwardRecoder) write(dst, p []byte) ([]byte, error) {
	if (*config.CharsetMap)(m).TargetIsUTF8() {
		for _, c := range p {
			dst = utf8.AppendRune(dst, m.Forth[c])
		}
		return dst, nil
	}
	for _, c := range p {
		dst = append(dst, byte(m.Forth[c]))
	}
	return dst, nil
}

func (m *forwardRecoder) flush(dst []byte) ([]byte, error) { return dst, nil }
func (m *forwardRecoder) end(dst []byte) ([]byte, error)   { return dst, nil }

// reverseRecoder converts from a map's second, single-byte charset to its first.
type reverseRecoder config.CharsetMap

func (m *reverseRecoder) write(dst, p []byte) ([]byte, error) {
	for _, c := range p {
		b, ok := m.Back[rune(c)]
		if !ok {
			b = '?'
		}
		dst = append(dst, b)
	}
	return dst, nil
}

func (m *reverseRecoder) flush(dst []byte) ([]byte, error) { return dst, nil }
func (m *reverseRecoder) end(dst []byte) ([]byte, error)   { return dst, nil }

// fromUTF8Recoder converts from UTF-8 to a map's first charset. Unmapped characters become HTML character references.
type fromUTF8Recoder struct {
	reverse     map[rune]byte
	partialRune []byte // incomplete UTF-8 sequence from the previous chunk
}

func (w *fromUTF8Recoder) write(dst, p []byte) ([]byte, error) {
	for len(w.partialRune) > 0 && len(p) > 0 {
		w.partialRune = append(w.partialRune, p[0])
		p = p[1:]
		if utf8.FullRune(w.partialRune) {
			partial := w.partialRune
			w.partialRune = partial[:0]
			dst = w.recode(dst, partial)
		}
	}
	return w.recode(dst, p), nil
}

// recode converts p, buffering an incomplete character at its end.
func (w *fromUTF8Recoder) recode(dst, p []byte) []byte {
	for len(p) > 0 {
		if p[0] < utf8.RuneSelf {
			dst, p = append(dst, p[0]), p[1:]
			continue
		}
		if !utf8.FullRune(p) {
			w.partialRune = append(w.partialRune, p...)
			break
		}
		c, n := utf8.DecodeRune(p)
		p = p[n:]
		if b, ok := w.reverse[c]; ok {
			dst = append(dst, b)
		} else if c == utf8.RuneError && n == 1 {
			dst = append(dst, '?')
		} else {
			dst = append(strconv.AppendInt(append(dst, "&#"...), int64(c), 10), ';')
		}
	}
	return dst
}

func (w *fromUTF8Recoder) flush(dst []byte) ([]byte, error) { return dst, nil }
func (w *fromUTF8Recoder) end(dst []byte) ([]byte, error)   { return dst, nil }
