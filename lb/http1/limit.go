package http1

import "math"

// Limits holds the header size limits and the rules for header names. It is created once per configuration, shared by
// all connections and never modified. Sizes are in bytes and include line endings; 0 means no limit.
type Limits struct {
	LineSize         int  // request line or status line
	FieldSize        int  // one header line
	TotalSize        int  // the whole header, and also the trailers
	MaxFields        int  // number of header lines (max_headers)
	AllowUnderscores bool // accept "_" in names (underscores_in_headers)
	IgnoreInvalid    bool // drop other invalid names (ignore_invalid_headers)
	AllowConnect     bool // accept CONNECT (tunnel_pass)
}

// maxHeaderFields is the most fields that a header's index can hold.
const maxHeaderFields = math.MaxUint16 - 1

// limitEnd returns the smaller of at+size and end, or end if size is 0.
func limitEnd(at, size, end int) int {
	if size > 0 && size < end-at {
		return at + size
	}
	return end
}

func (l *Limits) maxFields() int {
	if l.MaxFields <= 0 || l.MaxFields > maxHeaderFields {
		return maxHeaderFields
	}
	return l.MaxFields
}
