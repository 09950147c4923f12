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
var filterConstructors = [...]func(*config.Location, *variable.Table) (Filter, error){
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
	// Subrequests makes the filter also apply to subrequest responses, which are embedded in another response.
	Subrequests bool
	// Rewrites reports, from the headers, whether the filter changes the body. If it returns false, the filter is
	// skipped. Its only side effect is on Reply.Varies. It is also called before ranges are selected, since a rewritten
	// body cannot be served in ranges.
	Rewrites func(r *request.Request) bool
	// Validators returns the ETag and Last-Modified that Header will give a response that has v.
	Validators func(r *request.Request, v request.Validators) request.Validators
	// Header filters the response headers. The status is final by then.
	Header func(r *request.Request)
	// Body returns a writer that wraps next, or next itself if the body is unchanged. It is called after all Header
	// functions.
	Body func(r *request.Request, next request.ResponseWriter) request.ResponseWriter
}

// Chain holds the filters that are active in a location.
type Chain struct{ filters []Filter }

// Compile builds a location's filter chain and passes each configuration error to reportError.
func Compile(conf *config.Location, table *variable.Table, reportError func(error)) (c Chain) {
	for _, compile := range filterConstructors {
		f, err := compile(conf, table)
		reportError(err)
		if f.Header != nil || f.Body != nil {
			c.filters = append(c.filters, f)
		}
	}
	return c
}

// Rewrites reports whether any filter would change the response body.
func (c *Chain) Rewrites(r *request.Request) bool {
	for i := range c.filters {
		if f := &c.filters[i]; f.Rewrites != nil && (r.Parent == nil || f.Subrequests) && f.Rewrites(r) {
			return true
		}
	}
	return false
}

// Validators returns the validators that the client will see of a response that has v.
func (c *Chain) Validators(r *request.Request, v request.Validators) request.Validators {
	for i := range c.filters {
		if f := &c.filters[i]; f.Validators != nil {
			v = f.Validators(r, v)
		}
	}
	return v
}

// Header filters the response headers. The status is final by then.
func (c *Chain) Header(r *request.Request) {
	r.Response.BodyFilters = 0
	for i := range c.filters {
		f := &c.filters[i]
		if r.Parent != nil && !f.Subrequests {
			continue
		}
		if f.Rewrites != nil {
			if !f.Rewrites(r) {
				continue
			}
			r.Response.BodyFilters |= 1 << i
		}
		if f.Header != nil {
			f.Header(r)
		}
	}
}

// Body returns a writer that passes the response body through all filters to out.
func (c *Chain) Body(r *request.Request, out request.ResponseWriter) request.ResponseWriter {
	for i := len(c.filters) - 1; i >= 0; i-- {
		f := &c.filters[i]
		if f.Body == nil || r.Parent != nil && !f.Subrequests || f.Rewrites != nil && (r.Response.NoBody || r.Response.BodyFilters&(1<<i) == 0) {
			continue
		}
		out = f.Body(r, out)
	}
	return out
}
