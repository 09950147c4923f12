package request

import (
	"strconv"

	"github.com/weir-lb/weir/lb/variable"
)

// addResponseVars registers the variables that describe the response.
func addResponseVars(t *variable.Table) {
	addVar(t, "status", status)
	addVar(t, "body_bytes_sent", func(r *Request) ([]byte, bool) { return r.formatInt(r.bodyBytesSent()) })
	addVar(t, "bytes_sent", func(r *Request) ([]byte, bool) { return r.formatInt(r.Response.Sent) })
	addVar(t, "request_completion", func(r *Request) ([]byte, bool) {
		if r.Response.Completed {
			return textOK, true
		}
		return nil, true
	})
	for name, coding := range map[string]string{"gzip_ratio": "gzip", "brotli_ratio": "br", "zstd_ratio": "zstd"} {
		addVar(t, name, func(r *Request) ([]byte, bool) { return r.compressionRatio(coding) })
	}
	addPrefixVars(t, "sent_http_", func(rest string) getter {
		name := newHeaderVar(rest)
		special := sentHeaderGetters[rest]
		return func(r *Request) ([]byte, bool) {
			if special != nil {
				if v, ok := special(r); ok {
					return v, true
				}
			}
			return r.sentHeader(&name)
		}
	})
}

var textOK, textBytes = []byte("OK"), []byte("bytes")

// compressionRatio returns the ratio of original to compressed size, with two decimals.
func (r *Request) compressionRatio(coding string) ([]byte, bool) {
	p := &r.Response
	if p.Encoding != coding || !p.Completed || p.BodySent == 0 {
		return nil, false
	}
	hundredths := (p.UncompressedBytes*1000/p.BodySent + 5) / 10
	dst := strconv.AppendInt(r.arena.Scratch(), hundredths/100, 10)
	return r.arena.Commit(append(dst, '.', byte('0'+hundredths/10%10), byte('0'+hundredths%10))), true
}

// status returns $status, which always has three digits.
func status(r *Request) ([]byte, bool) {
	n := r.Response.Status
	if r.StatusOverride != 0 { // an error page is being served
		n = r.StatusOverride
	}
	return r.arena.Commit(append(r.arena.Scratch(), byte('0'+n/100%10), byte('0'+n/10%10), byte('0'+n%10))), true
}

// sentHeader returns the joined values of a response header, starting with those that weir added.
func (r *Request) sentHeader(name *headerVar) ([]byte, bool) {
	j := joiner{arena: &r.arena, separator: ", "}
	for i := range r.Response.AddedHeaders {
		if f := &r.Response.AddedHeaders[i]; name.matchesString(f.Name) {
			j.add(f.Value)
		}
	}
	if r.Response.Header != nil {
		name.collect(r.Response.Header, &j, false)
	}
	return j.result()
}

func (n *headerVar) matchesString(name string) bool {
	if len(name) != len(n.name) {
		return false
	}
	for i := range len(name) {
		c := lower(name[i])
		if c == '-' {
			c = '_'
		}
		if c != n.name[i] {
			return false
		}
	}
	return true
}

// sentHeaderGetters covers the headers that a Response stores outside its header lists.
var sentHeaderGetters = map[string]getter{
	"content_type":      sentContentType,
	"location":          func(r *Request) ([]byte, bool) { return r.Response.Location, r.Response.Location != nil },
	"etag":              func(r *Request) ([]byte, bool) { return r.Response.ETag, r.Response.ETag != nil },
	"accept_ranges":     sentAcceptRanges,
	"content_length":    sentContentLength,
	"last_modified":     sentLastModified,
	"connection":        sentConnection,
	"transfer_encoding": sentTransferEncoding,
}

// httpDate is the IMF-fixdate layout (RFC 9110, 5.6.7) for UTC times.
const httpDate = "Mon, 02 Jan 2006 15:04:05 GMT"

// sentContentType returns weir's own Content-Type, which applies only if the upstream's is not forwarded.
func sentContentType(r *Request) ([]byte, bool) {
	return r.Response.ContentType, r.Response.ContentType != nil && !r.Response.Header.HasUnskipped(HeaderContentType)
}

// sentAcceptRanges has a value only after the header is sent, because any filter may disable ranges.
func sentAcceptRanges(r *Request) ([]byte, bool) {
	return textBytes, r.Response.HeadersSent && r.Response.AcceptRanges && !r.Response.Header.HasUnskipped(HeaderAcceptRanges)
}

func sentContentLength(r *Request) ([]byte, bool) {
	if r.Response.Length < 0 {
		return nil, false
	}
	return r.formatInt(r.Response.Length)
}

func sentLastModified(r *Request) ([]byte, bool) {
	if r.Response.LastModified.IsZero() {
		return nil, false
	}
	return r.arena.Commit(r.Response.LastModified.UTC().AppendFormat(r.arena.Scratch(), httpDate)), true
}

var (
	textUpgrade, textClose, textKeepAlive = []byte("upgrade"), []byte("close"), []byte("keep-alive")
	textChunked                           = []byte("chunked")
)

// bodyBytesSent returns the number of bytes sent after the header. It includes chunk framing but not HTTP/2 framing.
func (r *Request) bodyBytesSent() int64 {
	if r.Version == HTTP20 {
		return r.Response.BodySent
	}
	return max(r.Response.Sent-r.Response.HeaderBytes, 0)
}

func sentConnection(r *Request) ([]byte, bool) {
	switch {
	case r.Response.Status == 101:
		return textUpgrade, true
	case r.Response.Close:
		return textClose, true
	}
	return textKeepAlive, true
}

func sentTransferEncoding(r *Request) ([]byte, bool) {
	if r.Response.Length >= 0 || r.Response.NoBody || r.Version != HTTP11 || !r.Response.HeadersSent {
		return nil, false
	}
	return textChunked, true
}
