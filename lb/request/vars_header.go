package request

import (
	"bytes"
	"strings"

	"github.com/weir-lb/weir/lb/variable"
)

// joiner joins the values of a repeated header. A single value is returned as is; several are concatenated in the
// arena.
type joiner struct {
	arena     *variable.Arena
	separator string
	value     []byte
	n         int
}

func (j *joiner) add(v []byte) {
	switch j.n {
	case 0:
		j.value = v
	case 1:
		j.value = append(j.arena.Scratch(), j.value...)
		fallthrough
	default:
		j.value = append(append(j.value, j.separator...), v...)
	}
	j.n++
}

func (j *joiner) result() ([]byte, bool) {
	if j.n > 1 {
		j.value = j.arena.Commit(j.value)
	}
	return j.value, j.n > 0
}

// headerVar is the header that a variable such as `$http_…` refers to.
type headerVar struct {
	name string // lower case, with underscores for hyphens
	id   HeaderID
}

func newHeaderVar(rest string) headerVar {
	return headerVar{rest, LookupHeaderID([]byte(strings.ReplaceAll(rest, "_", "-")))}
}

// matches reports whether a received header name corresponds to the variable.
func (n *headerVar) matches(name []byte) bool {
	if len(name) != len(n.name) {
		return false
	}
	for i, c := range name {
		if c = lower(c); c == '-' {
			c = '_'
		}
		if c != n.name[i] {
			return false
		}
	}
	return true
}

// collect adds the values of all matching headers to j. Headers that are not forwarded are added only if includeSkipped
// is set.
func (n *headerVar) collect(h *Header, j *joiner, includeSkipped bool) {
	from := 0
	if n.id != HeaderOther {
		if from = h.Index(n.id); from < 0 {
			return
		}
	}
	for i := from; i < len(h.Fields); i++ {
		f := &h.Fields[i]
		if f.ID == n.id && (includeSkipped || !h.IsSkipped(f)) && (n.id != HeaderOther || n.matches(h.Name(f))) {
			j.add(h.Value(f))
		}
	}
}

// lookup returns the joined values of all matching headers in h.
func (n *headerVar) lookup(r *Request, h *Header) ([]byte, bool) {
	if h == nil {
		return nil, false
	}
	j := joiner{arena: &r.arena, separator: ", "}
	if n.id == HeaderCookie {
		j.separator = "; "
	}
	n.collect(h, &j, true)
	return j.result()
}

// addHeaderVars registers the header, trailer and cookie variables.
func addHeaderVars(t *variable.Table) {
	addPrefixVars(t, "http_", func(rest string) getter {
		name := newHeaderVar(rest)
		return func(r *Request) ([]byte, bool) { return name.lookup(r, &r.Header) }
	})
	addPrefixVars(t, "upstream_http_", func(rest string) getter {
		name := newHeaderVar(rest)
		return func(r *Request) ([]byte, bool) { return name.lookup(r, &r.Upstream) }
	})
	addPrefixVars(t, "upstream_trailer_", func(rest string) getter {
		name := newHeaderVar(rest)
		return func(r *Request) ([]byte, bool) { return name.lookup(r, &r.Trailers) }
	})
	addPrefixVars(t, "sent_trailer_", func(rest string) getter {
		name := newHeaderVar(rest)
		return func(r *Request) ([]byte, bool) { return name.lookup(r, r.Response.Trailers) }
	})
	addPrefixVars(t, "cookie_", func(name string) getter {
		return func(r *Request) ([]byte, bool) { return r.Cookie(name) }
	})
	addPrefixVars(t, "upstream_cookie_", func(name string) getter {
		return func(r *Request) ([]byte, bool) { return r.upstreamCookie(name) }
	})
	addVar(t, "proxy_add_x_forwarded_for", forwardedFor)
}

// forwardedFor returns X-Forwarded-For with the client's address appended.
func forwardedFor(r *Request) ([]byte, bool) {
	name := headerVar{id: HeaderXForwardedFor}
	j := joiner{arena: &r.arena, separator: ", "}
	name.collect(&r.Header, &j, true)
	j.add(r.ClientText)
	return j.result()
}

// Cookie returns the request cookie with the given case-insensitive name.
func (r *Request) Cookie(name string) ([]byte, bool) {
	i := r.Header.Index(HeaderCookie)
	if i < 0 {
		return nil, false
	}
	for ; i < len(r.Header.Fields); i++ {
		f := &r.Header.Fields[i]
		if f.ID != HeaderCookie {
			continue
		}
		for rest := r.Header.Value(f); len(rest) > 0; rest = nextCookie(rest) {
			if v, ok := cookieValue(rest, name); ok {
				return v, true
			}
		}
	}
	return nil, false
}

// cookieValue returns the value of the cookie at the start of b if it has the given name.
func cookieValue(b []byte, name string) ([]byte, bool) {
	if len(b) < len(name) || !equalFoldString(b[:len(name)], name) {
		return nil, false
	}
	b = bytes.TrimLeft(b[len(name):], " ")
	if len(b) == 0 || b[0] != '=' {
		return nil, false
	}
	b = bytes.TrimLeft(b[1:], " ")
	if end := bytes.IndexByte(b, ';'); end >= 0 {
		b = b[:end]
	}
	return b, true
}

// nextCookie returns the part of b after the first cookie. A comma is part of a value, not a separator.
func nextCookie(b []byte) []byte {
	_, rest, _ := bytes.Cut(b, []byte(";"))
	return bytes.TrimLeft(rest, " ")
}

// upstreamCookie returns a cookie from the upstream's Set-Cookie headers.
func (r *Request) upstreamCookie(name string) ([]byte, bool) {
	h := &r.Upstream
	i := h.Index(HeaderSetCookie)
	if i < 0 {
		return nil, false
	}
	for ; i < len(h.Fields); i++ {
		if f := &h.Fields[i]; f.ID == HeaderSetCookie {
			if v, ok := cookieValue(h.Value(f), name); ok {
				return v, true
			}
		}
	}
	return nil, false
}

// ForwardedFor implements variable.Client.
func (r *Request) ForwardedFor() []byte {
	name := headerVar{id: HeaderXForwardedFor}
	j := joiner{arena: &r.arena, separator: ", "}
	name.collect(&r.Header, &j, true)
	value, _ := j.result()
	return value
}
