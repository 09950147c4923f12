package cache

import (
	"testing"

	"github.com/weir-lb/weir/lb/request"
)

// FuzzGap checks that the parts cover everything outside the gap, and that the gap's first and last bytes are really
// missing.
func FuzzGap(f *testing.F) {
	for _, s := range []string{"", "\x00\x04\x08\x02", "\x04\x02", "\x00\x14", "\x01\x04\x03\x07\x04\x02", "\x00\x05\x05\x0f", "\x05\x0f\x06\x01"} {
		f.Add([]byte(s))
	}
	f.Fuzz(func(t *testing.T, spans []byte) {
		const total = 20
		var p partialResponseSet
		for i := 0; i+1 < len(spans); i += 2 {
			start := int64(spans[i] % total)
			p.parts = append(p.parts, storedPartialResponse{
				totalLength: total,
				byteRange:   request.Range{Start: start, End: min(start+1+int64(spans[i+1]%total), total)},
			})
		}
		p.computeMissingRange()
		for at := range p.totalLength() {
			there := p.partContaining(at).byteRange.End > at
			switch {
			case !there && (at < p.missingRange.Start || at >= p.missingRange.End):
				t.Errorf("%v: byte %d lies outside %v and is missing", p.parts, at, p.missingRange)
			case there && p.missingRange.Len() > 0 && (at == p.missingRange.Start || at == p.missingRange.End-1):
				t.Errorf("%v: byte %d at the end of %v is stored", p.parts, at, p.missingRange)
			}
		}
	})
}
