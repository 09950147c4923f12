package http1

import (
	"github.com/weir-lb/weir/internal/ascii"
	"github.com/weir-lb/weir/lb/request"
)

// InsertRequestHeader inserts a header at position at, as if the client had sent it. CR, LF and NUL in the value become
// spaces. A valid Host header also becomes the request's host.
func InsertRequestHeader(r *request.Request, at int, name string, value []byte) {
	InsertValidRequestHeader(r, at, name, r.Arena().CommitScratch(AppendSanitized(r.Arena().Scratch(), value)))
}

// InsertValidRequestHeader is InsertRequestHeader for a value without CR, LF and NUL.
func InsertValidRequestHeader(r *request.Request, at int, name string, value []byte) {
	h := &r.Header
	arena := r.Arena()
	// Copy Buf instead of growing it: the connection or a parent request owns it.
	if need := len(name) + len(value) + len(": \r\n"); cap(h.Buf)-len(h.Buf) < need {
		const spareHeaderBytes = 512 // extra bytes for headers inserted later
		h.Buf = append(arena.Alloc(len(h.Buf) + need + spareHeaderBytes)[:0], h.Buf...)
	}
	f := h.Insert(at, name, value)
	if !hopByHopHeaders.Has(f.ID) {
		eraseConnectionOption(h, name) // remove the name from the client's Connection header, which would otherwise get the new header dropped as hop-by-hop
	}
	if f.ID != request.HeaderHost {
		return
	}
	if n, upper := hostNameLength(value); n > 0 {
		r.HostRaw = f.Value
		r.HostName = request.Span{Off: f.Value.Off, End: f.Value.Off + uint32(n)}
		r.HostHasUpper = upper
		r.Host = arena.CommitScratch(AppendLower(arena.Scratch(), value[:n]))
	}
}

// eraseConnectionOption overwrites option with spaces wherever a Connection header lists it.
func eraseConnectionOption(h *request.Header, option string) {
	for i := range h.Fields {
		if h.Fields[i].ID != request.HeaderConnection {
			continue
		}
		for list := h.Value(&h.Fields[i]); len(list) > 0; {
			var token []byte
			token, list = nextToken(list)
			if ascii.EqualFold(token, option) {
				for j := range token {
					token[j] = ' '
				}
			}
		}
	}
}
