// Package filter implements the response filters: added headers, compression, substitution, SSI, charsets and bandwidth
// limiting. Each filter has its own file, and this one defines their order. Their per-location settings are in
// config/filter.go.
//
// Conditional and range requests are handled earlier, at the source of the body (packages static and cache), where a
// range can be read without the rest.
package filter

import (
	"github.com/weir-lb/weir/config"
	"github.com/weir-lb/weir/lb/request"
	"github.com/weir-lb/weir/lb/variable"
)

// filterConstructors lists all filters in the order in which they process the response headers and each body chunk.
var filterConstructors = [...]func(*config.Settings, *variable.Table) (Filter, error){
	newMoreHeadersFilter,
	newExpiresFilter,
	newAddHeaderFilter,
	newUserIDFilter,
	newRedirectFilter,
	newGunzipFilter,
	newSubFilter,
	newUTF8RecodeFilter,
	newSingleByteRecodeFilter,
	newCharsetFilter,
	newSSIFilter,
	newAdditionFilter,
	newCompressFilter,
	newLimitRateFilter,
}

// Filter is one filter, compiled for a location. It is shared by concurrent requests. Functions that it does not need
// are nil.
type Filter struct {
	// AppliesToSubrequests makes the filter also apply to subrequest responses, which are embedded in another response.
	AppliesToSubrequests bool
	// RewritesBody reports, from the headers, whether the filter changes the body. If it returns false, the filter is
	// skipped. Its only side effect is on Response.VaryAcceptEncoding. It is also called before ranges are selected, since a rewritten
	// body cannot be served in ranges.
	RewritesBody func(r *request.Request) bool
	// OverrideValidators returns the ETag and Last-Modified that the response will have after FilterHeader runs, given
	// the original ones in v.
	OverrideValidators func(r *request.Request, v request.Validators) request.Validators
	// FilterHeader filters the response headers. The status is final by then.
	FilterHeader func(r *request.Request)
	// WrapBodyWriter returns a writer that wraps next, or next itself if the body is unchanged. It is called after all
	// FilterHeader functions.
	WrapBodyWriter func(r *request.Request, next request.ResponseWriter) request.ResponseWriter
}

// Chain holds the filters that are active in a location.
type Chain struct{ filters []Filter }

// Compile builds a location's filter chain and passes each configuration error to reportError.
func Compile(conf *config.Settings, table *variable.Table, reportError func(error)) (c Chain) {
	for _, compile := range filterConstructors {
		f, err := compile(conf, table)
		reportError(err)
		if f.FilterHeader != nil || f.WrapBodyWriter != nil {
			c.filters = append(c.filters, f)
		}
	}
	return c
}

// RewritesBody reports whether any filter would change the response body.
func (c *Chain) RewritesBody(r *request.Request) bool {
	for i := range c.filters {
		if f := &c.filters[i]; f.RewritesBody != nil && (r.Parent == nil || f.AppliesToSubrequests) && f.RewritesBody(r) {
			return true
		}
	}
	return false
}

// FinalValidators returns the ETag and Last-Modified that the client will see after filtering, given the original ones in v.
func (c *Chain) FinalValidators(r *request.Request, v request.Validators) request.Validators {
	for i := range c.filters {
		if f := &c.filters[i]; f.OverrideValidators != nil {
			v = f.OverrideValidators(r, v)
		}
	}
	return v
}

// FilterHeader filters the response headers. The status is final by then.
func (c *Chain) FilterHeader(r *request.Request) {
	r.Response.BodyFilterMask = 0
	for i := range c.filters {
		f := &c.filters[i]
		if r.Parent != nil && !f.AppliesToSubrequests {
			continue
		}
		if f.RewritesBody != nil {
			if !f.RewritesBody(r) {
				continue
			}
			r.Response.BodyFilterMask |= 1 << i
		}
		if f.FilterHeader != nil {
			f.FilterHeader(r)
		}
	}
}

// WrapBodyWriter returns a writer that passes the response body through all filters to out.
func (c *Chain) WrapBodyWriter(r *request.Request, out request.ResponseWriter) request.ResponseWriter {
	for i := len(c.filters) - 1; i >= 0; i-- {
		f := &c.filters[i]
		if f.WrapBodyWriter == nil || (r.Parent != nil && !f.AppliesToSubrequests) {
			continue
		}
		if f.RewritesBody != nil && (r.Response.NoBody || r.Response.BodyFilterMask&(1<<i) == 0) {
			continue
		}
		out = f.WrapBodyWriter(r, out)
	}
	return out
}
