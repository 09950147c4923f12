package cache

import (
	"cmp"
	"io"
	"net/http"
	"slices"

	"github.com/weir-lb/weir/lb/cache/store"
	"github.com/weir-lb/weir/lb/request"
)

// part is a stored partial response.
type part struct {
	key   store.Key
	meta  *store.Meta
	span  request.Range // the bytes it holds
	total int64         // length of the full response
	entry *store.Entry  // nil until opened
}

// partSet holds the parts of one version of a response, sorted by offset. The zero value is empty.
type partSet struct {
	all          []part
	gap          request.Range // from the first missing byte to the last
	gapRequested bool          // only gap was requested from the upstream
}

// newest returns the most recently stored part.
func (p *partSet) newest() *part {
	newest := &p.all[0]
	for i := range p.all {
		if p.all[i].meta.StoredAt > newest.meta.StoredAt {
			newest = &p.all[i]
		}
	}
	return newest
}

// total returns the length of the full response, or 0 if there are no parts.
func (p *partSet) total() int64 {
	if len(p.all) == 0 {
		return 0
	}
	return p.all[0].total
}

// computeGap sorts the parts and finds the gap between the contiguous prefix and the contiguous suffix that they cover.
func (p *partSet) computeGap() {
	slices.SortFunc(p.all, func(a, b part) int { return cmp.Compare(a.span.Start, b.span.Start) })
	p.gap = request.Range{End: p.total()}
	for _, a := range p.all {
		if a.span.Start <= p.gap.Start {
			p.gap.Start = max(p.gap.Start, a.span.End)
		}
	}
	for _, a := range slices.Backward(p.all) {
		if a.span.End >= p.gap.End {
			p.gap.End = min(p.gap.End, a.span.Start)
		}
	}
	p.gap.End = max(p.gap.End, p.gap.Start)
}

// covering returns the part that contains offset at and extends farthest.
func (p *partSet) covering(at int64) (best part) {
	for _, a := range p.all {
		if a.span.Start <= at && a.span.End > max(at, best.span.End) {
			best = a
		}
	}
	return best
}

// open opens all parts and drops those that no longer exist. The caller must call release.
func (p *partSet) open(l *lookup) {
	for i := range p.all {
		if a := &p.all[i]; a.entry == nil {
			a.entry = l.z.Get(a.key, l.keyText, l.now)
		}
	}
	p.all = slices.DeleteFunc(p.all, func(a part) bool { return a.entry == nil })
	p.computeGap()
}

func (p *partSet) release() {
	for _, a := range p.all {
		if a.entry != nil {
			a.entry.Release()
		}
	}
	*p = partSet{}
}

// assembledBody is a full response body made of stored parts and the fetched gap.
type assembledBody struct {
	request.ResponseBody // the gap, or nil if there is none
	partSet
	offset int64
	buf    []byte
}

// Next implements request.ResponseBody.
func (a *assembledBody) Next() (request.Chunk, error) {
	switch {
	case a.offset == a.total():
		return request.Chunk{}, io.EOF
	case a.offset < a.gap.Start, a.offset >= a.gap.End:
		return a.nextStoredChunk()
	}
	p, err := a.ResponseBody.Next()
	if err == io.EOF {
		err = truncatedPartError(nil)
	}
	p.Bytes = p.Bytes[:min(int64(len(p.Bytes)), a.gap.End-a.offset)]
	a.offset += int64(len(p.Bytes))
	return p, err
}

// nextStoredChunk returns the next chunk from a stored part.
func (a *assembledBody) nextStoredChunk() (request.Chunk, error) {
	from := a.covering(a.offset)
	end := from.span.End
	if a.offset < a.gap.Start {
		end = min(end, a.gap.Start)
	}
	at, n := a.offset-from.span.Start, end-a.offset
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

// Remaining implements request.ResponseBody.
func (a *assembledBody) Remaining() int64 { return a.total() - a.offset }

// SetLogContext implements request.ResponseBody.
func (a *assembledBody) SetLogContext() {
	if a.ResponseBody != nil {
		a.ResponseBody.SetLogContext()
	}
}

// Close implements request.ResponseBody.
func (a *assembledBody) Close() {
	a.release()
	if a.ResponseBody != nil {
		a.ResponseBody.Close()
	}
}
