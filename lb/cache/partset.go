package cache

import (
	"cmp"
	"io"
	"net/http"
	"slices"

	"github.com/weir-lb/weir/lb/cache/store"
	"github.com/weir-lb/weir/lb/request"
)

// storedPartialResponse is a stored partial response.
type storedPartialResponse struct {
	key         store.Key
	meta        *store.Meta
	byteRange   request.Range // the byte range that this part holds
	totalLength int64         // length of the full response
	entry       *store.Entry  // the cache entry that holds this range; nil until opened
}

// partialResponseSet holds the parts of one version of a response, sorted by offset. The zero value is empty.
type partialResponseSet struct {
	parts                 []storedPartialResponse
	missingRange          request.Range // from the first missing byte to the last
	missingRangeRequested bool          // only missingRange was requested from the upstream
}

// newest returns the most recently stored part.
func (p *partialResponseSet) newest() *storedPartialResponse {
	newest := &p.parts[0]
	for i := range p.parts {
		if p.parts[i].meta.StoredAt > newest.meta.StoredAt {
			newest = &p.parts[i]
		}
	}
	return newest
}

// totalLength returns the length of the full response, or 0 if there are no parts.
func (p *partialResponseSet) totalLength() int64 {
	if len(p.parts) == 0 {
		return 0
	}
	return p.parts[0].totalLength
}

// computeMissingRange sorts the cached partial responses and finds the range to fetch: from the first byte that they
// lack to the last.
func (p *partialResponseSet) computeMissingRange() {
	slices.SortFunc(p.parts, func(a, b storedPartialResponse) int { return cmp.Compare(a.byteRange.Start, b.byteRange.Start) })
	p.missingRange = request.Range{End: p.totalLength()}
	for _, a := range p.parts {
		if a.byteRange.Start <= p.missingRange.Start {
			p.missingRange.Start = max(p.missingRange.Start, a.byteRange.End)
		}
	}
	for _, a := range slices.Backward(p.parts) {
		if a.byteRange.End >= p.missingRange.End {
			p.missingRange.End = min(p.missingRange.End, a.byteRange.Start)
		}
	}
	p.missingRange.End = max(p.missingRange.End, p.missingRange.Start)
}

// partContaining returns the part that contains offset at and extends farthest.
func (p *partialResponseSet) partContaining(at int64) (best storedPartialResponse) {
	for _, a := range p.parts {
		if a.byteRange.Start <= at && a.byteRange.End > max(at, best.byteRange.End) {
			best = a
		}
	}
	return best
}

// openEntries opens the cache entries of all partial responses and drops those that no longer exist. The caller must
// call release.
func (p *partialResponseSet) openEntries(l *cacheLookup) {
	for i := range p.parts {
		if a := &p.parts[i]; a.entry == nil {
			a.entry = l.z.Get(a.key, l.keyText, l.now)
		}
	}
	p.parts = slices.DeleteFunc(p.parts, func(a storedPartialResponse) bool { return a.entry == nil })
	p.computeMissingRange()
}

func (p *partialResponseSet) release() {
	for _, a := range p.parts {
		if a.entry != nil {
			a.entry.Release()
		}
	}
	*p = partialResponseSet{}
}

// bodyFromPartialResponses is a full response body made of stored parts and the fetched gap.
type bodyFromPartialResponses struct {
	request.ResponseBody // the upstream body for the missing range, or nil if nothing is missing
	partialResponseSet
	offset int64
	buf    []byte
}

func (a *bodyFromPartialResponses) Next() (request.Chunk, error) {
	switch {
	case a.offset == a.totalLength():
		return request.Chunk{}, io.EOF
	case a.offset < a.missingRange.Start, a.offset >= a.missingRange.End:
		return a.nextStoredChunk()
	}
	p, err := a.ResponseBody.Next()
	if err == io.EOF {
		err = truncatedPartError(nil)
	}
	p.Bytes = p.Bytes[:min(int64(len(p.Bytes)), a.missingRange.End-a.offset)]
	a.offset += int64(len(p.Bytes))
	return p, err
}

func (a *bodyFromPartialResponses) nextStoredChunk() (request.Chunk, error) {
	from := a.partContaining(a.offset)
	end := from.byteRange.End
	if a.offset < a.missingRange.Start {
		end = min(end, a.missingRange.Start)
	}
	at := a.offset - from.byteRange.Start
	n := end - a.offset
	p, ok := from.entry.Bytes()
	if ok {
		p = p[at : at+n]
	} else {
		if a.buf == nil {
			a.buf = make([]byte, readBufferSize)
		}
		file, offset := from.entry.File()
		p = a.buf[:min(n, int64(len(a.buf)))]
		if _, err := file.ReadAt(p, offset+at); err != nil {
			return request.Chunk{}, truncatedPartError(err)
		}
	}
	a.offset += int64(len(p))
	return request.Chunk{Bytes: p}, nil
}

func truncatedPartError(cause error) error {
	return &request.Error{Source: request.Upstream, Status: http.StatusBadGateway, Reason: Truncated.String(), Cause: cause}
}

func (a *bodyFromPartialResponses) Remaining() int64 { return a.totalLength() - a.offset }

func (a *bodyFromPartialResponses) SetLogContext() {
	if a.ResponseBody != nil {
		a.ResponseBody.SetLogContext()
	}
}

func (a *bodyFromPartialResponses) Close() {
	a.release()
	if a.ResponseBody != nil {
		a.ResponseBody.Close()
	}
}
