package static

import (
	"bytes"
	"fmt"
	"strconv"
	"strings"
	"time"
	"unicode/utf8"

	"github.com/weir-lb/weir/config"
	"github.com/weir-lb/weir/lb/accesslog"
	"github.com/weir-lb/weir/lb/errorlog"
	"github.com/weir-lb/weir/lb/request"
)

// listingFormat formats a directory listing according to `autoindex_format`.
type listingFormat struct {
	config.Listing
	path     []byte        // request path
	callback []byte        // JSONP callback name
	utf8     bool          // the response charset is UTF-8
	tzOffset time.Duration // as in nginx, the current UTC offset applies to all times
	items    int           // number written so far
}

func newListingFormat(r *request.Request, c config.Listing) *listingFormat {
	f := &listingFormat{Listing: c, path: r.Path}
	if c.LocalTimes {
		_, seconds := time.Now().Zone()
		f.tzOffset = time.Duration(seconds) * time.Second
	}
	return f
}

// parseCallback reads and validates the JSONP callback name. Without one, the listing is plain JSON.
func (f *listingFormat) parseCallback(r *request.Request) bool {
	const maxLen = 128
	f.callback, _ = r.QueryArg("callback")
	switch {
	case len(f.callback) == 0:
		f.Format = config.ListJSON
	case len(f.callback) > maxLen:
		r.LogError(errorlog.Info, `client sent too long callback name: `+quoted(f.callback))
		return false
	case bytes.ContainsFunc(f.callback, func(c rune) bool { return c != '_' && c != '.' && !isLetterOrDigit(byte(min(c, 255))) }):
		r.LogError(errorlog.Info, `client sent invalid callback name: `+quoted(f.callback))
		return false
	}
	return true
}

func isLetterOrDigit(c byte) bool { return '0' <= c && c <= '9' || 'a' <= c|0x20 && c|0x20 <= 'z' }

func (f *listingFormat) contentType() string {
	switch f.Format {
	case config.ListXML:
		return "text/xml; charset=utf-8"
	case config.ListJSON:
		return "application/json"
	case config.ListJSONP:
		return "application/javascript"
	}
	return "text/html"
}

func (f *listingFormat) appendHeader(dst []byte) []byte {
	switch f.Format {
	case config.ListXML:
		return append(dst, "<?xml version=\"1.0\"?>\r\n<list>\r\n"...)
	case config.ListJSONP:
		dst = append(append(append(dst, "/* callback */\r\n"...), f.callback...), '(')
		fallthrough
	case config.ListJSON:
		return append(dst, "[\r\n"...)
	}
	dst = request.AppendHTMLEscaped(append(dst, "<html>\r\n<head><title>Index of "...), f.path)
	dst = request.AppendHTMLEscaped(append(dst, "</title></head>\r\n<body>\r\n<h1>Index of "...), f.path)
	return append(dst, "</h1><hr><pre><a href=\"../\">../</a>\r\n"...)
}

func (f *listingFormat) appendFooter(dst []byte) []byte {
	if f.items > 0 && (f.Format == config.ListJSON || f.Format == config.ListJSONP) {
		dst = append(dst, "\r\n"...)
	}
	return append(dst, [...]string{
		config.ListHTML: "</pre><hr></body>\r\n</html>\r\n", config.ListXML: "</list>\r\n", config.ListJSON: "]", config.ListJSONP: "]);",
	}[f.Format]...)
}

func (f *listingFormat) appendItem(dst []byte, i listingItem) []byte {
	f.items++
	switch f.Format {
	case config.ListXML:
		return i.appendXML(dst)
	case config.ListJSON, config.ListJSONP:
		if f.items > 1 {
			dst = append(dst, ",\r\n"...)
		}
		return i.appendJSON(dst)
	}
	return f.appendHTMLItem(dst, i)
}

// kind returns the item's type name in XML and JSON.
func (i *listingItem) kind() string {
	switch {
	case i.dir:
		return "directory"
	case i.regular:
		return "file"
	}
	return "other"
}

func (i *listingItem) appendXML(dst []byte) []byte {
	dst = append(append(append(dst, '<'), i.kind()...), ` mtime="`...)
	dst = append(i.modified.UTC().AppendFormat(dst, "2006-01-02T15:04:05Z"), '"')
	if i.regular {
		dst = append(strconv.AppendInt(append(dst, ` size="`...), i.size, 10), '"')
	}
	dst = request.AppendHTMLEscaped(append(dst, '>'), []byte(i.name))
	return append(append(append(dst, "</"...), i.kind()...), ">\r\n"...)
}

func (i *listingItem) appendJSON(dst []byte) []byte {
	dst = append(dst, `{ "name":"`...)
	for _, c := range []byte(i.name) {
		if c < ' ' || c == '"' || c == '\\' {
			dst = accesslog.AppendJSONEscape(dst, c)
		} else {
			dst = append(dst, c)
		}
	}
	dst = append(append(append(dst, `", "type":"`...), i.kind()...), `", "mtime":"`...)
	dst = append(i.modified.UTC().AppendFormat(dst, "Mon, 02 Jan 2006 15:04:05 GMT"), '"')
	if i.regular {
		dst = strconv.AppendInt(append(dst, `, "size":`...), i.size, 10)
	}
	return append(dst, " }"...)
}

// nameWidth is the width of the name column in HTML, in characters.
const nameWidth = 50

func (f *listingFormat) appendHTMLItem(dst []byte, i listingItem) []byte {
	dst = appendURLComponent(append(dst, `<a href="`...), i.name)
	if i.dir {
		dst = append(dst, '/')
	}
	dst = append(dst, `">`...)
	shown, width, rest := i.name, len(i.name), ""
	chars := f.utf8 && utf8.ValidString(i.name)
	if chars {
		width = utf8.RuneCountInString(i.name)
	}
	switch {
	case width > nameWidth:
		rest, width = "..&gt;", nameWidth
		if chars {
			shown = string([]rune(shown)[:nameWidth-3])
		} else {
			shown = shown[:nameWidth-3]
		}
	case i.dir && width < nameWidth:
		rest, width = "/", width+1
	}
	dst = append(append(request.AppendHTMLEscaped(dst, []byte(shown)), rest...), "</a>"...)
	dst = append(dst, strings.Repeat(" ", nameWidth-width+1)...)
	dst = i.modified.UTC().Add(f.tzOffset).AppendFormat(dst, "02-Jan-2006 15:04 ")
	return append(f.appendSize(dst, i), "\r\n"...)
}

func (f *listingFormat) appendSize(dst []byte, i listingItem) []byte {
	switch {
	case !f.RoundedSizes && i.dir:
		return fmt.Appendf(dst, "%19s", "-")
	case !f.RoundedSizes:
		return fmt.Appendf(dst, "%19d", i.size)
	case i.dir:
		return fmt.Appendf(dst, "%7s", "-")
	case i.size <= 9999:
		return fmt.Appendf(dst, "%7d", i.size)
	}
	shift, unit := 10, 'K'
	if i.size >= 1<<30 {
		shift, unit = 30, 'G'
	} else if i.size >= 1<<20 {
		shift, unit = 20, 'M'
	}
	return fmt.Appendf(dst, "%6d%c", (i.size+1<<(shift-1))>>shift, unit)
}

// appendURLComponent appends name with all but the unreserved characters percent-encoded.
func appendURLComponent(dst []byte, name string) []byte {
	const hex = "0123456789ABCDEF"
	for _, c := range []byte(name) {
		if isLetterOrDigit(c) || strings.IndexByte("-._~", c) >= 0 {
			dst = append(dst, c)
		} else {
			dst = append(dst, '%', hex[c>>4], hex[c&15])
		}
	}
	return dst
}
