package request

import (
	"strconv"

	"github.com/weir-lb/weir/lb/variable"
)

// addReply adds what went back to the client.
func addReply(t *variable.Table) {
	add(t, "status", status)
	add(t, "body_bytes_sent", func(r *Request) ([]byte, bool) { return r.number(r.bodyBytesSent()) })
	add(t, "bytes_sent", func(r *Request) ([]byte, bool) { return r.number(r.Reply.Sent) })
	add(t, "request_completion", func(r *Request) ([]byte, bool) {
		if r.Reply.Completed {
			return textOK, true
		}
		return nil, true
	})
	for name, coding := range map[string]string{"gzip_ratio": "gzip", "brotli_ratio": "br", "zstd_ratio": "zstd"} {
		add(t, name, func(r *Request) ([]byte, bool) { return r.ratio(coding) })
	}
	addFamily(t, "sent_http_", func(rest string) getter {
		name := newFieldName(rest)
		own := sentFields[rest]
		return func(r *Request) ([]byte, bool) {
			if own != nil {
				if v, ok := own(r); ok {
					return v, true
				}
			}
			return r.sentField(&name)
		}
	})
}

var textOK, textBytes = []byte("OK"), []byte("bytes")

// ratio is how many times shorter a reply became by a coding, with two digits.
func (r *Request) ratio(coding string) ([]byte, bool) {
	p := &r.Reply
	if p.Coding != coding || !p.Completed || p.BodySent == 0 {
		return nil, false
	}
	hundredths := (p.Unpacked*1000/p.BodySent + 5) / 10
	dst := strconv.AppendInt(r.arena.Take(), hundredths/100, 10)
	return r.arena.Keep(append(dst, '.', byte('0'+hundredths/10%10), byte('0'+hundredths%10))), true
}

// status is always three digits.
func status(r *Request) ([]byte, bool) {
	n := r.Reply.Status
	if r.ErrStatus != 0 { // an error page is being made for it
		n = r.ErrStatus
	}
	return r.arena.Keep(append(r.arena.Take(), byte('0'+n/100%10), byte('0'+n/10%10), byte('0'+n%10))), true
}

// sentField collects the values of a field of the reply, of weir's own first.
func (r *Request) sentField(name *fieldName) ([]byte, bool) {
	j := joiner{arena: &r.arena, separator: ", "}
	for i := range r.Reply.Added {
		if f := &r.Reply.Added[i]; name.matchesString(f.Name) {
			j.add(f.Value)
		}
	}
	if r.Reply.Head != nil {
		name.collect(r.Reply.Head, &j, false)
	}
	return j.result()
}

func (n *fieldName) matchesString(name string) bool {
	if len(name) != len(n.variable) {
		return false
	}
	for i := range len(name) {
		c := lower(name[i])
		if c == '-' {
			c = '_'
		}
		if c != n.variable[i] {
			return false
		}
	}
	return true
}

// sentFields are the fields that a Reply holds apart from its lists.
var sentFields = map[string]getter{
	"content_type":      sentType,
	"location":          func(r *Request) ([]byte, bool) { return r.Reply.Location, r.Reply.Location != nil },
	"etag":              func(r *Request) ([]byte, bool) { return r.Reply.ETag, r.Reply.ETag != nil },
	"accept_ranges":     sentRanges,
	"content_length":    sentLength,
	"last_modified":     sentModified,
	"connection":        sentConnection,
	"transfer_encoding": sentEncoding,
}

// httpDate is the layout of IMF-fixdate (RFC 9110, 5.6.7), of times in UTC.
const httpDate = "Mon, 02 Jan 2006 15:04:05 GMT"

// sentType is weir's own type, which only stands in for one of the upstream's.
func sentType(r *Request) ([]byte, bool) {
	return r.Reply.ContentType, r.Reply.ContentType != nil && !r.Reply.Head.Kept(FieldContentType)
}

// sentRanges is known only once all filters have run: any of them may withdraw the offer.
func sentRanges(r *Request) ([]byte, bool) {
	return textBytes, r.Reply.HeadSent && r.Reply.Ranges && !r.Reply.Head.Kept(FieldAcceptRanges)
}

func sentLength(r *Request) ([]byte, bool) {
	if r.Reply.Length < 0 {
		return nil, false
	}
	return r.number(r.Reply.Length)
}

func sentModified(r *Request) ([]byte, bool) {
	if r.Reply.LastModified.IsZero() {
		return nil, false
	}
	return r.arena.Keep(r.Reply.LastModified.UTC().AppendFormat(r.arena.Take(), httpDate)), true
}

var (
	textUpgrade, textClose, textKeepAlive = []byte("upgrade"), []byte("close"), []byte("keep-alive")
	textChunked                           = []byte("chunked")
)

// bodyBytesSent is what the client got behind the head, the framing of chunks
// included; that of HTTP/2 is not the request's.
func (r *Request) bodyBytesSent() int64 {
	if r.Version == HTTP20 {
		return r.Reply.BodySent
	}
	return max(r.Reply.Sent-r.Reply.HeadSize, 0)
}

func sentConnection(r *Request) ([]byte, bool) {
	switch {
	case r.Reply.Status == 101:
		return textUpgrade, true
	case r.Reply.Close:
		return textClose, true
	}
	return textKeepAlive, true
}

func sentEncoding(r *Request) ([]byte, bool) {
	if r.Reply.Length >= 0 || r.Reply.NoBody || r.Version != HTTP11 || !r.Reply.HeadSent {
		return nil, false
	}
	return textChunked, true
}
