package cache

import (
	"net/http"

	"github.com/weir-lb/weir/config"
	"github.com/weir-lb/weir/lb/request"
)

// RangeFetcher serves byte ranges from another Fetcher's responses, whether or not the upstream supports ranges
// (proxy_force_ranges).
type RangeFetcher struct {
	next     request.Fetcher
	settings forceRangesSettings
}

// NewRangeFetcher returns the RangeFetcher for a location without a cache.
func NewRangeFetcher(conf *config.Location, next request.Fetcher) *RangeFetcher {
	return &RangeFetcher{next: next, settings: forceRangesSettings{conf.UpstreamSettings().Cache.ForceRanges, conf.MaxRanges}}
}

// Fetch implements request.Fetcher.
func (f *RangeFetcher) Fetch(r *request.Request) (request.ResponseBody, request.Action) {
	body, action := f.next.Fetch(r)
	if body == nil {
		return nil, action
	}
	return f.settings.apply(r, body)
}

// forceRangesSettings holds the proxy_force_ranges and max_ranges settings.
type forceRangesSettings struct {
	enabled   bool
	maxRanges int
}

func (c *Cache) applyForcedRanges(r *request.Request, body request.ResponseBody) (request.ResponseBody, request.Action) {
	return forceRangesSettings{c.ForceRanges, c.maxRanges}.apply(r, body)
}

// apply trims a full response to the single range that the client requested.
func (f forceRangesSettings) apply(r *request.Request, body request.ResponseBody) (request.ResponseBody, request.Action) {
	p := &r.Response
	if !f.enabled || f.maxRanges == 0 || r.Parent != nil {
		return body, request.Next
	}
	r.UpstreamHeader.SkipForwarding(request.HeaderAcceptRanges) // weir sends its own Accept-Ranges instead of the upstream's
	if p.Status != http.StatusOK || p.Length < 0 {
		return body, request.Next
	}
	p.AcceptRanges = true
	value, ok := r.Header.Get(request.HeaderRange)
	if !ok || !r.RangeApplies(&r.UpstreamHeader, validatorsFromHeader(&r.UpstreamHeader)) {
		return body, request.Next
	}
	ranges, outcome := request.ParseRanges(nil, value, p.Length, 1)
	switch outcome {
	case request.RangeUnsatisfiable:
		body.Close()
		p.Add("Content-Range", r.Arena().CommitScratch(request.AppendUnsatisfiedRange(r.Arena().Scratch(), p.Length)))
		return nil, r.Reject(http.StatusRequestedRangeNotSatisfiable)
	case request.RangePartial:
		r.UpstreamHeader.SkipForwarding(request.HeaderContentRange)
		p.Add("Content-Range", r.Arena().CommitScratch(request.AppendContentRange(r.Arena().Scratch(), ranges[0], p.Length)))
		p.Status = http.StatusPartialContent
		p.ReasonPhrase = nil
		p.Length = ranges[0].Len()
		p.AcceptRanges = false
		return &rangeBody{ResponseBody: body, from: ranges[0].Start, to: ranges[0].End}, request.Next
	}
	return body, request.Next
}

// validatorsFromHeader returns the ETag and Last-Modified of an upstream response.
func validatorsFromHeader(h *request.Header) (v request.Validators) {
	v.ETag, _ = h.Get(request.HeaderETag)
	if text, ok := h.Get(request.HeaderLastModified); ok {
		v.LastModified, _ = request.ParseDate(text)
	}
	return v
}
