// Package filter changes replies on their way to the client, by the settings of
// a location. Each filter has a file of its own; this one says which come first.
// Their settings are in config/filter.go.
//
// Conditions (If-Modified-Since and its kind) and ranges are judged before, where
// the body comes from (packages static and cache): there a part can be had without
// the rest.
package filter

import (
	"github.com/weir-lb/weir/config"
	"github.com/weir-lb/weir/lb/request"
	"github.com/weir-lb/weir/lb/variable"
)

// filters are all there are. The head of a reply passes them in this order, and
// so does each piece of its body.
var filters = [...]func(*config.Location, *variable.Table) (Filter, error){
	expires,
	addHeader,
	userID,
	absoluteRedirect,
	gunzip,
	substitute,
	recode,
	recodeBytes,
	nameCharset,
	includeParts,
	addBodies,
	compress,
	limitRate,
}

// Filter is what one of them does to the replies of a location. It serves many
// requests at a time; a function that it does not need is nil.
type Filter struct {
	// Subrequests tells that replies to subrequests pass the filter, too, which
	// become parts of another reply.
	Subrequests bool
	// Rewrites tells by the head whether the body of a reply becomes another one;
	// where it does not, the filter leaves the reply alone. It changes nothing but
	// Reply.Varies, and is also asked before parts of a body are chosen, which there
	// are none of then.
	Rewrites func(r *request.Request) bool
	// Validators returns the ETag and Last-Modified that Head will give a response that has v.
	Validators func(r *request.Request, v request.Validators) request.Validators
	// Head changes the head of a reply, whose status is final.
	Head func(r *request.Request)
	// Body returns what the body is written to instead of next, or next itself
	// where it stays as it is. It comes after all Heads.
	Body func(r *request.Request, next request.Out) request.Out
}

// Chain are the filters of a location that have something to do.
type Chain struct{ filters []Filter }

// Compile makes the filters of a location ready; fault is told of each mistake.
func Compile(conf *config.Location, table *variable.Table, fault func(error)) (c Chain) {
	for _, compile := range filters {
		f, err := compile(conf, table)
		fault(err)
		if f.Head != nil || f.Body != nil {
			c.filters = append(c.filters, f)
		}
	}
	return c
}

// Rewrites tells whether one of them would make another body of a reply.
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

// Head changes the head of a reply, whose status is final.
func (c *Chain) Head(r *request.Request) {
	r.Reply.Rewriters = 0
	for i := range c.filters {
		f := &c.filters[i]
		if r.Parent != nil && !f.Subrequests {
			continue
		}
		if f.Rewrites != nil {
			if !f.Rewrites(r) {
				continue
			}
			r.Reply.Rewriters |= 1 << i
		}
		if f.Head != nil {
			f.Head(r)
		}
	}
}

// Body returns what the body of a reply is written to, so that it comes to out
// through all filters.
func (c *Chain) Body(r *request.Request, out request.Out) request.Out {
	for i := len(c.filters) - 1; i >= 0; i-- {
		f := &c.filters[i]
		if f.Body == nil || r.Parent != nil && !f.Subrequests || f.Rewrites != nil && (r.Reply.NoBody || r.Reply.Rewriters&(1<<i) == 0) {
			continue
		}
		out = f.Body(r, out)
	}
	return out
}
