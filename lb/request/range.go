package request

import (
	"bytes"
	"math"
	"strconv"
)

// Range is the byte range [Start, End) of a resource.
type Range struct{ Start, End int64 }

// Len returns the length in bytes.
func (r Range) Len() int64 { return r.End - r.Start }

// RangeOutcome selects the response to a Range header.
type RangeOutcome uint8

// RangeOutcome values.
const (
	RangeIgnored       RangeOutcome = iota // 200 with the whole resource
	RangePartial                           // 206 with the ranges
	RangeUnsatisfiable                     // 416 Range Not Satisfiable
)

// ParseRanges parses a Range header (RFC 9110, 14.2) for a resource of length bytes and appends the ranges to dst in
// request order. Ranges past the end are dropped. The header is ignored if it has more than limit ranges (negative
// means unlimited) or if they add up to more than the resource, because serving them would cost more than it saves.
func ParseRanges(dst []Range, value []byte, length int64, limit int) ([]Range, RangeOutcome) {
	const unit = "bytes="
	if limit == 0 || len(value) <= len(unit) || !EqualFold(value[:len(unit)], unit) {
		return dst, RangeIgnored
	}
	p := rangeParser{rest: value[len(unit):], resourceLength: length}
	total := int64(0)
	for {
		r, ok := p.next()
		if !ok {
			return dst, RangeUnsatisfiable
		}
		switch {
		case r.Start < r.End:
			if limit > 0 && len(dst) == limit {
				return dst, RangeIgnored
			}
			if total > math.MaxInt64-r.Len() {
				return dst, RangeUnsatisfiable
			}
			dst = append(dst, r)
			total = total + r.Len()
		case r.Start == 0: // a range from 0 is unsatisfiable only for an empty resource, which is served whole
			return dst, RangeIgnored
		}
		if len(p.rest) == 0 {
			break
		}
		p.rest = p.rest[1:] // skip the comma
	}
	switch {
	case len(dst) == 0:
		return dst, RangeUnsatisfiable
	case total > length:
		return dst, RangeIgnored
	}
	return dst, RangePartial
}

// rangeParser parses a list of ranges, accepting spaces wherever nginx does.
type rangeParser struct {
	rest           []byte
	resourceLength int64
}

// next parses one range, up to the next comma or the end of the list.
func (p *rangeParser) next() (r Range, ok bool) {
	p.skipSpaces()
	if len(p.rest) > 0 && p.rest[0] == '-' {
		p.rest = p.rest[1:]
		n, ok := p.parseNumber()
		if !ok {
			return r, false
		}
		// Suffix range. As in nginx, a suffix of length 0 counts as past the end.
		return Range{max(p.resourceLength-n, 0), p.resourceLength}, p.atEnd()
	}
	r.Start, ok = p.parseNumber()
	if !ok {
		return r, false
	}
	p.skipSpaces()
	if len(p.rest) == 0 || p.rest[0] != '-' {
		return r, false
	}
	p.rest = p.rest[1:]
	p.skipSpaces()
	if len(p.rest) == 0 || p.rest[0] == ',' {
		r.End = p.resourceLength
		return r, true
	}
	last, ok := p.parseNumber()
	if !ok {
		return r, false
	}
	r.End = p.resourceLength
	if last < p.resourceLength {
		r.End = last + 1
	}
	return r, p.atEnd()
}

func (p *rangeParser) skipSpaces() { p.rest = bytes.TrimLeft(p.rest, " ") }

// atEnd skips spaces and reports whether a range may end here.
func (p *rangeParser) atEnd() bool {
	p.skipSpaces()
	return len(p.rest) == 0 || p.rest[0] == ','
}

func (p *rangeParser) parseNumber() (n int64, ok bool) {
	i := 0
	for ; i < len(p.rest) && '0' <= p.rest[i] && p.rest[i] <= '9'; i++ {
		d := int64(p.rest[i] - '0')
		if n > (math.MaxInt64-d)/10 {
			return 0, false
		}
		n = 10*n + d
	}
	p.rest = p.rest[i:]
	return n, i > 0
}

// AppendContentRange appends the Content-Range value for range r of a resource of length bytes.
func AppendContentRange(dst []byte, r Range, length int64) []byte {
	dst = append(dst, "bytes "...)
	dst = strconv.AppendInt(dst, r.Start, 10)
	dst = append(dst, '-')
	dst = strconv.AppendInt(dst, r.End-1, 10)
	dst = append(dst, '/')
	return strconv.AppendInt(dst, length, 10)
}

// AppendUnsatisfiedRange appends the Content-Range value of a 416 response.
func AppendUnsatisfiedRange(dst []byte, length int64) []byte {
	return strconv.AppendInt(append(dst, "bytes */"...), length, 10)
}
