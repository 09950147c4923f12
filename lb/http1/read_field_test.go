package http1

import (
	"testing"

	"github.com/weir-lb/weir/lb/request"
)

// The fast and slow field parsers agree for every byte at every position.
func TestFastPathMatchesSlowPath(t *testing.T) {
	t.Parallel()
	read := func(buf []byte, s headerSectionKind) (field request.HeaderField, crlf bool, next int) {
		h := request.Header{Buf: buf, AllLinesEndInCRLF: true}
		f := headerFieldReader{header: &h, limits: nginxLimits(), section: s}
		next, status := f.readLine(buf)
		if status != parseOK || len(h.Fields) != 1 {
			return field, false, 0
		}
		return h.Fields[0], h.AllLinesEndInCRLF, next
	}
	short := 0
	for _, line := range []string{"Host: a.example\r\nX", "X-Odd: 1, 2\r\n\r\n", "Accept-Language:  \tde \r\n"} {
		for place := range line {
			for c := range 256 {
				buf := []byte(line)
				buf[place] = byte(c)
				for _, s := range []headerSectionKind{requestSection, responseSection, trailerSection} {
					h := request.Header{Buf: buf, AllLinesEndInCRLF: true}
					f := headerFieldReader{header: &h, limits: nginxLimits(), section: s}
					f.readCanonicalLines(buf, 1)
					n := f.pos
					if n == 0 {
						if len(h.Fields) != 0 {
							t.Fatalf("%q: rejected, but a header was added", buf)
						}
						continue
					}
					short++
					if field, crlf, next := read(buf, s); next != n || !crlf || field != h.Fields[0] {
						t.Fatalf("%q: %+v of %d bytes, want %+v of %d", buf, h.Fields[0], n, field, next)
					}
				}
			}
		}
	}
	if short < 1000 {
		t.Errorf("only %d lines took the fast path", short)
	}
}
