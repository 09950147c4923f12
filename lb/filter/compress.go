package filter

import (
	"net/http"

	"github.com/weir-lb/weir/config"
	"github.com/weir-lb/weir/lb/request"
	"github.com/weir-lb/weir/lb/variable"
)

// compressFilter implements the gzip, brotli and zstd directives.
type compressFilter struct {
	negotiator *encodingNegotiator
	codings    []contentCoding
}

func newCompressFilter(conf *config.Settings, table *variable.Table) (Filter, error) {
	codings := codingsMatching(&conf.Coding, func(c *config.CompressorSettings) bool { return c.On })
	if len(codings) == 0 {
		return Filter{}, nil
	}
	t, err := newEncodingNegotiator(&conf.Coding, table)
	c := &compressFilter{t, codings}
	return Filter{
		RewritesBody: func(r *request.Request) bool { return c.selectCoding(r) != nil },
		FilterHeader: c.filterHeader, WrapBodyWriter: c.filterBody,
	}, err
}

// selectCoding returns the applicable coding with the highest q-value (the first on a tie), or nil. It also records
// whether the response needs Vary: Accept-Encoding.
func (c *compressFilter) selectCoding(r *request.Request) (best *contentCoding) {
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
		if (p.Length >= 0 && p.Length < x.conf.MinLength) || !x.conf.Types.Has(mediaType) {
			continue
		}
		p.VaryAcceptEncoding = c.negotiator.conf.GzipVary
		if q := c.negotiator.qValue(r, x.name); q > bestQuality {
			best = x
			bestQuality = q
		}
	}
	return best
}

func (c *compressFilter) filterHeader(r *request.Request) {
	x := c.selectCoding(r)
	r.Response.AppliedContentEncoding = x.name
	r.Response.UncompressedBytesSoFar = 0
	r.Response.UncompressedLength = r.Response.Length
	r.Response.Set(request.HeaderContentEncoding, x.headerValue)
	markBodyRewritten(r)
}

func (c *compressFilter) filterBody(r *request.Request, next request.ResponseWriter) request.ResponseWriter {
	for i := range c.codings {
		if x := &c.codings[i]; x.name == r.Response.AppliedContentEncoding {
			return newRewritingWriter(r, next, acquireCompressor(r, x.compressorPool(r.Response.UncompressedLength)))
		}
	}
	return next
}
