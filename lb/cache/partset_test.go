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
		var p partSet
		for i := 0; i+1 < len(spans); i += 2 {
			start := int64(spans[i] % total)
			p.all = append(p.all, part{total: total, span: request.Range{Start: start, End: min(start+1+int64(spans[i+1]%total), total)}})
		}
		p.computeGap()
		for at := range p.total() {
			there := p.covering(at).span.End > at
			switch {
			case !there && (at < p.gap.Start || at >= p.gap.End):
				t.Errorf("%v: byte %d lies outside %v and is not there", p.all, at, p.gap)
			case there && p.gap.Len() > 0 && (at == p.gap.Start || at == p.gap.End-1):
				t.Errorf("%v: byte %d at the end of %v is there", p.all, at, p.gap)
			}
		}
	})
}
