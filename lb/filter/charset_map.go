package filter

import (
	"slices"
	"strconv"
	"unicode/utf8"

	"github.com/weir-lb/weir/config"
	"github.com/weir-lb/weir/config/ascii"
	"github.com/weir-lb/weir/lb/request"
	"github.com/weir-lb/weir/lb/variable"
)

// recoder is the filter that writes replies in another charset, by `charset_map`. Request.Recoding tells the way: twice the
// number of the map, from 1, and one more on the way back.
type recoder struct {
	*charset
	utf8 bool // by maps to or from UTF-8 only; else by the others, which leave the length of a text, and parts of it, as it is
}

func recode(conf *config.Location, table *variable.Table) (Filter, error) {
	d, err := newRecoder(conf, table, true)
	if d == nil {
		return Filter{}, err
	}
	rewrites := func(r *request.Request) bool { return d.way(r) > 0 }
	return Filter{Subrequests: true, Rewrites: rewrites, Head: d.head, Body: d.body}, err
}

func recodeBytes(conf *config.Location, table *variable.Table) (Filter, error) {
	d, err := newRecoder(conf, table, false)
	if d == nil {
		return Filter{}, err
	}
	return Filter{Subrequests: true, Head: d.head, Body: d.body}, err
}

// newRecoder returns nil where there is no map.
func newRecoder(conf *config.Location, table *variable.Table, utf8 bool) (*recoder, error) {
	if !slices.ContainsFunc(conf.Charset.Sets.Maps, func(m *config.CharsetMap) bool { return m.ToUTF8() == utf8 }) {
		return nil, nil
	}
	c, err := newCharset(conf, table)
	return &recoder{c, utf8}, err
}

// way is the Recoding of a reply; 0: it stays in its charset.
func (d *recoder) way(r *request.Request) int {
	_, from, to := d.choose(r)
	if len(from) == 0 || len(to) == 0 || declaresCoding(&r.Reply) {
		return 0
	}
	for i, m := range d.Sets.Maps {
		switch {
		case m.ToUTF8() != d.utf8:
		case ascii.EqualFold(m.From, string(from)) && ascii.EqualFold(m.To, string(to)):
			return 2*i + 2
		case ascii.EqualFold(m.To, string(from)) && ascii.EqualFold(m.From, string(to)):
			return 2*i + 3
		}
	}
	return 0
}

func (d *recoder) head(r *request.Request) {
	way := d.way(r)
	if way == 0 {
		return
	}
	r.Recoding = way
	if d.utf8 {
		unmeasure(r)
	}
	kind, _, to := d.choose(r)
	setCharset(r, kind, to)
}

func (d *recoder) body(r *request.Request, next request.Out) request.Out {
	if r.Recoding == 0 {
		return next
	}
	m, back := d.Sets.Maps[r.Recoding/2-1], r.Recoding%2 == 1
	switch {
	case m.ToUTF8() != d.utf8:
		return next
	case !back:
		return rewrite(r, next, (*recodeForth)(m))
	case d.utf8:
		return rewrite(r, next, &recodeUTF8{back: m.Back})
	}
	return rewrite(r, next, (*recodeBack)(m))
}

// recodeForth writes the bytes of one charset in another.
type recodeForth config.CharsetMap

func (m *recodeForth) write(dst, p []byte) ([]byte, error) {
	if (*config.CharsetMap)(m).ToUTF8() {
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

func (m *recodeForth) flush(dst []byte) ([]byte, error) { return dst, nil }
func (m *recodeForth) end(dst []byte) ([]byte, error)   { return dst, nil }

// recodeBack is the way back to the first charset of a map from another one of single bytes.
type recodeBack config.CharsetMap

func (m *recodeBack) write(dst, p []byte) ([]byte, error) {
	for _, c := range p {
		b, ok := m.Back[rune(c)]
		if !ok {
			b = '?'
		}
		dst = append(dst, b)
	}
	return dst, nil
}

func (m *recodeBack) flush(dst []byte) ([]byte, error) { return dst, nil }
func (m *recodeBack) end(dst []byte) ([]byte, error)   { return dst, nil }

// recodeUTF8 is the way back from UTF-8. Characters that the other charset lacks become references, which HTML knows.
type recodeUTF8 struct {
	back  map[rune]byte
	begun []byte // of a character
}

func (w *recodeUTF8) write(dst, p []byte) ([]byte, error) {
	for len(w.begun) > 0 && len(p) > 0 {
		w.begun = append(w.begun, p[0])
		p = p[1:]
		if utf8.FullRune(w.begun) {
			begun := w.begun
			w.begun = begun[:0]
			dst = w.recode(dst, begun)
		}
	}
	return w.recode(dst, p), nil
}

// recode writes p, but for a character that is not whole.
func (w *recodeUTF8) recode(dst, p []byte) []byte {
	for len(p) > 0 {
		if p[0] < utf8.RuneSelf {
			dst, p = append(dst, p[0]), p[1:]
			continue
		}
		if !utf8.FullRune(p) {
			w.begun = append(w.begun, p...)
			break
		}
		c, n := utf8.DecodeRune(p)
		p = p[n:]
		if b, ok := w.back[c]; ok {
			dst = append(dst, b)
		} else if c == utf8.RuneError && n == 1 {
			dst = append(dst, '?')
		} else {
			dst = append(strconv.AppendInt(append(dst, "&#"...), int64(c), 10), ';')
		}
	}
	return dst
}

func (w *recodeUTF8) flush(dst []byte) ([]byte, error) { return dst, nil }
func (w *recodeUTF8) end(dst []byte) ([]byte, error)   { return dst, nil }
