package filter

import (
	"net/http"

	"github.com/weir-lb/weir/config"
	"github.com/weir-lb/weir/lb/request"
	"github.com/weir-lb/weir/lb/variable"
)

// compressFilter implements the gzip, brotli and zstd directives.
type compressFilter struct {
	negotiator *negotiator
	codings    []coding
}

func newCompressFilter(conf *config.Location, table *variable.Table) (Filter, error) {
	codings := selectCodings(&conf.Coding, func(c *config.Coding) bool { return c.On })
	if len(codings) == 0 {
		return Filter{}, nil
	}
	t, err := newNegotiator(&conf.Coding, table)
	c := &compressFilter{t, codings}
	return Filter{
		Rewrites: func(r *request.Request) bool { return c.selectCoding(r) != nil },
		Header:   c.filterHeader, Body: c.filterBody,
	}, err
}

// selectCoding returns the applicable coding with the highest q-value (the first on a tie), or nil. It also records
// whether the response needs Vary: Accept-Encoding.
func (c *compressFilter) selectCoding(r *request.Request) (best *coding) {
	p := &r.Response
	switch p.Status {
	case http.StatusOK, http.StatusForbidden, http.StatusNotFound:
	default:
		return nil
	}
	mediaType, _ := cutCharset(contentType(p))
	if len(mediaType) == 0 || hasContentEncoding(p) {
		return nil
	}
	bestQuality := 0
	for i := range c.codings {
		x := &c.codings[i]
		if p.Length >= 0 && p.Length < x.conf.MinLength || !x.conf.Types.Has(mediaType) {
			continue
		}
		p.VaryEncoding = c.negotiator.conf.GzipVary
		if q := c.negotiator.quality(r, x.name); q > bestQuality {
			best, bestQuality = x, q
		}
	}
	return best
}

func (c *compressFilter) filterHeader(r *request.Request) {
	x := c.selectCoding(r)
	r.Response.Encoding, r.Response.UncompressedBytes, r.Response.UncompressedLength = x.name, 0, r.Response.Length
	r.Response.Set(request.HeaderContentEncoding, x.value)
	markRewritten(r)
}

func (c *compressFilter) filterBody(r *request.Request, next request.ResponseWriter) request.ResponseWriter {
	for i := range c.codings {
		if x := &c.codings[i]; x.name == r.Response.Encoding {
			return newRewriteOut(r, next, acquireCompressor(r, x.pool(r.Response.UncompressedLength)))
		}
	}
	return next
}
