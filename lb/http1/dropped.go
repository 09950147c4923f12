package http1

import "github.com/weir-lb/weir/lb/request"

// NextDroppedHeader returns, for logging, the first header line at or after from that ParseRequest dropped because of
// its name (ignore_invalid_headers). Continue the search at line.End. The parser keeps no list of dropped lines; they
// are the gaps between r's fields. It must be called before anything is added to r.Head.
func NextDroppedHeader(r *request.Request, from uint32) (line request.Span, ok bool) {
	h := &r.Header
	end := r.Line.Off + uint32(r.Length)
	at := nextLineStart(h.Buf, r.Line.End)
	for i := 0; ; i++ {
		next := end
		if i < len(h.Fields) {
			next = h.Fields[i].Name.Off
		}
		// The bytes between at and next are dropped lines, or the final empty line.
		for at < next && h.Buf[at] != '\r' && h.Buf[at] != '\n' {
			stop := at + uint32(lineLength(h.Buf[at:]))
			if at >= from {
				return request.Span{Off: at, End: stop}, true
			}
			at = nextLineStart(h.Buf, stop)
		}
		if i >= len(h.Fields) {
			return request.Span{}, false
		}
		at = h.Fields[i].LineEnd
	}
}

// nextLineStart returns the offset just past the line ending at i.
func nextLineStart(buf []byte, i uint32) uint32 {
	if buf[i] == '\r' {
		i++
	}
	return i + 1
}
