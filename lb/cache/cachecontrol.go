package cache

import (
	"bytes"

	"github.com/weir-lb/weir/internal/ascii"
	"github.com/weir-lb/weir/lb/request"
)

// cacheControl holds the Cache-Control directives of a message (RFC 9111, 5.2). Durations are in seconds, or -1 if
// absent.
type cacheControl struct {
	noStore, noCache, private, public               bool
	mustRevalidate, proxyRevalidate, mustUnderstand bool
	onlyIfCached                                    bool
	maxAge, sMaxAge, minFresh, maxStale             int64
	staleWhileRevalidate, staleIfError              int64
	noCacheFields, privateFields                    []byte // header names from no-cache="..." and private="..."
}

// maxDeltaSeconds caps delta-seconds values. It is also the value of max-stale without an argument.
const maxDeltaSeconds = 1 << 31

func emptyCacheControl() cacheControl {
	return cacheControl{maxAge: -1, sMaxAge: -1, minFresh: -1, maxStale: -1, staleWhileRevalidate: -1, staleIfError: -1}
}

func parseCacheControl(h *request.Header) cacheControl {
	c := emptyCacheControl()
	i := h.Index(request.HeaderCacheControl)
	if i < 0 {
		return c
	}
	for ; i < len(h.Fields); i++ {
		if h.Fields[i].ID == request.HeaderCacheControl {
			c.parse(h.Value(&h.Fields[i]))
		}
	}
	return c
}

// directiveSeparators are the bytes that separate directives. Only the comma is valid, but parsing is lenient: an
// upstream that quotes "private" or follows it with a semicolon still does not want the response shared.
const directiveSeparators = ",; \t"

func (c *cacheControl) parse(list []byte) {
	for {
		list = bytes.TrimLeft(list, directiveSeparators+`"`)
		if len(list) == 0 {
			return
		}
		var name, arg []byte
		var hasArg bool
		name, arg, hasArg, list = nextDirective(list)
		c.setDirective(name, arg, hasArg)
	}
}

// nextDirective splits the first directive off list. Its argument may be a token or a quoted string.
func nextDirective(list []byte) (name, arg []byte, hasArg bool, rest []byte) {
	name, rest = cutToken(list, directiveSeparators+`="`)
	arg = bytes.TrimLeft(rest, " \t")
	if len(arg) == 0 || arg[0] != '=' {
		return name, nil, false, rest
	}
	arg = bytes.TrimLeft(arg[1:], " \t")
	if len(arg) > 0 && arg[0] == '"' {
		if close := bytes.IndexByte(arg[1:], '"'); close >= 0 {
			return name, arg[1 : 1+close], true, arg[close+2:]
		}
	}
	arg, rest = cutToken(arg, directiveSeparators+`"`)
	return name, arg, true, rest
}

// cutToken splits list before the first byte that occurs in ends.
func cutToken(list []byte, ends string) (token, rest []byte) {
	end := bytes.IndexAny(list, ends)
	if end < 0 {
		end = len(list)
	}
	return list[:end], list[end:]
}

func (c *cacheControl) setDirective(name, arg []byte, hasArg bool) {
	is := func(word string) bool { return request.EqualFold(name, word) }
	switch {
	case is("max-age"):
		keepSmallerSeconds(&c.maxAge, arg)
	case is("s-maxage"):
		keepSmallerSeconds(&c.sMaxAge, arg)
	case is("no-cache"):
		setNoCacheOrPrivate(&c.noCache, &c.noCacheFields, arg, hasArg)
	case is("private"):
		setNoCacheOrPrivate(&c.private, &c.privateFields, arg, hasArg)
	case is("no-store"):
		c.noStore = true
	case is("public"):
		c.public = true
	case is("must-revalidate"):
		c.mustRevalidate = true
	case is("proxy-revalidate"):
		c.proxyRevalidate = true
	case is("must-understand"):
		c.mustUnderstand = true
	case is("only-if-cached"):
		c.onlyIfCached = true
	case is("min-fresh"):
		c.minFresh = parseDeltaSeconds(arg)
	case is("max-stale"):
		c.maxStale = maxDeltaSeconds
		if hasArg {
			c.maxStale = parseDeltaSeconds(arg)
		}
	case is("stale-while-revalidate"):
		c.staleWhileRevalidate = parseDeltaSeconds(arg)
	case is("stale-if-error"):
		c.staleIfError = parseDeltaSeconds(arg)
	}
}

// keepSmallerSeconds keeps the smallest value of a repeated directive. An invalid value counts as already expired (RFC 9111,
// 4.2.1).
func keepSmallerSeconds(to *int64, arg []byte) {
	n := max(parseDeltaSeconds(arg), 0)
	if *to < 0 || n < *to {
		*to = n
	}
}

// setNoCacheOrPrivate records no-cache or private, which may list the headers that they apply to. Without a list, or
// with a second list, the directive applies to the whole message.
func setNoCacheOrPrivate(whole *bool, fields *[]byte, arg []byte, hasArg bool) {
	if !hasArg || len(arg) == 0 || *fields != nil {
		*whole = true
		return
	}
	*fields = arg
}

// parseDeltaSeconds parses a delta-seconds value. It returns -1 if arg is not a number.
func parseDeltaSeconds(arg []byte) int64 {
	n := int64(0)
	for _, c := range arg {
		if c < '0' || c > '9' {
			return -1
		}
		n = min(10*n+int64(c-'0'), maxDeltaSeconds)
	}
	if len(arg) == 0 {
		return -1
	}
	return n
}

// listContains reports whether a comma-separated list contains name, ignoring case.
func listContains(list, name []byte) bool {
	for len(list) > 0 {
		var one []byte
		one, list, _ = bytes.Cut(list, []byte(","))
		if request.EqualFold(ascii.TrimSpace(one), name) {
			return true
		}
	}
	return false
}
