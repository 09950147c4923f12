package static

import (
	"bytes"
	"fmt"
	"strconv"
	"strings"
	"time"
	"unicode/utf8"

	"github.com/weir-lb/weir/config"
	"github.com/weir-lb/weir/internal/errorlog"
	"github.com/weir-lb/weir/lb/internal/jsonescape"
	"github.com/weir-lb/weir/lb/request"
)

// listingFormatter formats a directory listing according to `autoindex_format`.
type listingFormatter struct {
	config.Listing
	requestPath   []byte        // request path
	jsonpCallback []byte        // JSONP callback name
	isUTF8        bool          // the response charset is UTF-8
	tzOffset      time.Duration // as in nginx, the current UTC offset applies to all times
	itemsWritten  int
}

func newListingFormatter(r *request.Request, c config.Listing) *listingFormatter {
	f := &listingFormatter{Listing: c, requestPath: r.Path}
	if c.LocalTimes {
		_, seconds := time.Now().Zone()
		f.tzOffset = time.Duration(seconds) * time.Second
	}
	return f
}

// parseJSONPCallback reads and validates the JSONP callback name. Without one, the listing is plain JSON.
func (f *listingFormatter) parseJSONPCallback(r *request.Request) bool {
	const maxLen = 128
	f.jsonpCallback, _ = r.QueryArg("callback")
	switch {
	case len(f.jsonpCallback) == 0:
		f.Format = config.AutoIndexJSON
	case len(f.jsonpCallback) > maxLen:
		r.LogError(errorlog.Info, `client sent too long callback name: `+quoted(f.jsonpCallback))
		return false
	case bytes.ContainsFunc(f.jsonpCallback, func(c rune) bool { return c != '_' && c != '.' && !isLetterOrDigit(byte(min(c, 255))) }):
		r.LogError(errorlog.Info, `client sent invalid callback name: `+quoted(f.jsonpCallback))
		return false
	}
	return true
}

func isLetterOrDigit(c byte) bool { return ('0' <= c && c <= '9') || ('a' <= c|0x20 && c|0x20 <= 'z') }

func (f *listingFormatter) contentType() string {
	switch f.Format {
	case config.AutoIndexXML:
		return "text/xml; charset=utf-8"
	case config.AutoIndexJSON:
		return "application/json"
	case config.AutoIndexJSONP:
		return "application/javascript"
	}
	return "text/html"
}

func (f *listingFormatter) appendHeader(dst []byte) []byte {
	switch f.Format {
	case config.AutoIndexXML:
		return append(dst, "<?xml version=\"1.0\"?>\r\n<list>\r\n"...)
	case config.AutoIndexJSONP:
		dst = append(append(append(dst, "/* callback */\r\n"...), f.jsonpCallback...), '(')
		fallthrough
	case config.AutoIndexJSON:
		return append(dst, "[\r\n"...)
	}
	dst = request.AppendHTMLEscaped(append(dst, "<html>\r\n<head><title>Index of "...), f.requestPath)
	dst = request.AppendHTMLEscaped(append(dst, "</title></head>\r\n<body>\r\n<h1>Index of "...), f.requestPath)
	return append(dst, "</h1><hr><pre><a href=\"../\">../</a>\r\n"...)
}

func (f *listingFormatter) appendFooter(dst []byte) []byte {
	if f.itemsWritten > 0 && (f.Format == config.AutoIndexJSON || f.Format == config.AutoIndexJSONP) {
		dst = append(dst, "\r\n"...)
	}
	return append(dst, [...]string{
		config.AutoIndexHTML: "</pre><hr></body>\r\n</html>\r\n", config.AutoIndexXML: "</list>\r\n", config.AutoIndexJSON: "]", config.AutoIndexJSONP: "]);",
	}[f.Format]...)
}

func (f *listingFormatter) appendItem(dst []byte, i listingItem) []byte {
	f.itemsWritten++
	switch f.Format {
	case config.AutoIndexXML:
		return i.appendXML(dst)
	case config.AutoIndexJSON, config.AutoIndexJSONP:
		if f.itemsWritten > 1 {
			dst = append(dst, ",\r\n"...)
		}
		return i.appendJSON(dst)
	}
	return f.appendHTMLItem(dst, i)
}

// typeName returns the item's type name in XML and JSON.
func (i *listingItem) typeName() string {
	switch {
	case i.isDir:
		return "directory"
	case i.isRegular:
		return "file"
	}
	return "other"
}

func (i *listingItem) appendXML(dst []byte) []byte {
	dst = append(append(append(dst, '<'), i.typeName()...), ` mtime="`...)
	dst = append(i.modTime.UTC().AppendFormat(dst, "2006-01-02T15:04:05Z"), '"')
	if i.isRegular {
		dst = append(strconv.AppendInt(append(dst, ` size="`...), i.size, 10), '"')
	}
	dst = request.AppendHTMLEscaped(append(dst, '>'), []byte(i.name))
	return append(append(append(dst, "</"...), i.typeName()...), ">\r\n"...)
}

func (i *listingItem) appendJSON(dst []byte) []byte {
	dst = append(dst, `{ "name":"`...)
	for _, c := range []byte(i.name) {
		if c < ' ' || c == '"' || c == '\\' {
			dst = jsonescape.AppendByte(dst, c)
		} else {
			dst = append(dst, c)
		}
	}
	dst = append(append(append(dst, `", "type":"`...), i.typeName()...), `", "mtime":"`...)
	dst = append(i.modTime.UTC().AppendFormat(dst, "Mon, 02 Jan 2006 15:04:05 GMT"), '"')
	if i.isRegular {
		dst = strconv.AppendInt(append(dst, `, "size":`...), i.size, 10)
	}
	return append(dst, " }"...)
}

// urlEscapedPunctuation holds the punctuation that RFC 3986, 2.3 does not list as unreserved.
const urlEscapedPunctuation = "!\"#$%&'()*+,/:;<=>?@[\\]^`{|}"

// nameColumnWidth is the width of the name column in HTML, in characters.
const nameColumnWidth = 50

func (f *listingFormatter) appendHTMLItem(dst []byte, i listingItem) []byte {
	dst = request.AppendPercentEncoded(append(dst, `<a href="`...), []byte(i.name), urlEscapedPunctuation)
	if i.isDir {
		dst = append(dst, '/')
	}
	dst = append(dst, `">`...)
	label := i.name
	width := len(i.name)
	rest := ""
	chars := f.isUTF8 && utf8.ValidString(i.name)
	if chars {
		width = utf8.RuneCountInString(i.name)
	}
	switch {
	case width > nameColumnWidth:
		rest = "..&gt;"
		width = nameColumnWidth
		if chars {
			label = string([]rune(label)[:nameColumnWidth-3])
		} else {
			label = label[:nameColumnWidth-3]
		}
	case i.isDir && width < nameColumnWidth:
		rest = "/"
		width = width + 1
	}
	dst = append(append(request.AppendHTMLEscaped(dst, []byte(label)), rest...), "</a>"...)
	dst = append(dst, strings.Repeat(" ", nameColumnWidth-width+1)...)
	dst = i.modTime.UTC().Add(f.tzOffset).AppendFormat(dst, "02-Jan-2006 15:04 ")
	return append(f.appendSize(dst, i), "\r\n"...)
}

func (f *listingFormatter) appendSize(dst []byte, i listingItem) []byte {
	switch {
	case !f.RoundedSizes && i.isDir:
		return fmt.Appendf(dst, "%19s", "-")
	case !f.RoundedSizes:
		return fmt.Appendf(dst, "%19d", i.size)
	case i.isDir:
		return fmt.Appendf(dst, "%7s", "-")
	case i.size <= 9999:
		return fmt.Appendf(dst, "%7d", i.size)
	}
	shift := 10
	unit := 'K'
	if i.size >= 1<<30 {
		shift = 30
		unit = 'G'
	} else if i.size >= 1<<20 {
		shift = 20
		unit = 'M'
	}
	return fmt.Appendf(dst, "%6d%c", (i.size+1<<(shift-1))>>shift, unit)
}
