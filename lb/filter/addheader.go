package filter

import (
	"github.com/weir-lb/weir/config"
	"github.com/weir-lb/weir/lb/request"
	"github.com/weir-lb/weir/lb/variable"
)

// addedHeaders holds compiled add_header or add_trailer directives.
type addedHeaders []addedHeader

type addedHeader struct {
	name   string
	id     request.HeaderID
	value  *variable.Template
	always bool
}

func compileAddedHeaders(conf []config.AddHeader, table *variable.Table) (list addedHeaders, err error) {
	for _, h := range conf {
		x, err := variable.Compile(table, h.Value.Value)
		if err != nil {
			return nil, h.Pos.Errorf("%v", err)
		}
		list = append(list, addedHeader{name: h.Name, id: request.LookupHeaderID([]byte(h.Name)), value: x, always: h.Always})
	}
	return list, nil
}

// statusGetsHeaders reports whether expires, and add_header without "always", apply to a status.
func statusGetsHeaders(status int) bool {
	switch status {
	case 200, 201, 204, 206, 301, 302, 303, 304, 307, 308:
		return true
	}
	return false
}

// newAddHeaderFilter returns the filter for add_header.
func newAddHeaderFilter(conf *config.Location, table *variable.Table) (Filter, error) {
	list, err := compileAddedHeaders(conf.AddHeaders, table)
	if len(list) == 0 {
		return Filter{}, err
	}
	return Filter{Header: list.filterHeader, Validators: list.validators}, nil
}

func (list addedHeaders) validators(r *request.Request, v request.Validators) request.Validators {
	for i := range list {
		switch h := &list[i]; h.id {
		case request.HeaderETag:
			v.ETag = h.value.Value(r)
		case request.HeaderLastModified:
			v.LastModified, _ = request.ParseDate(h.value.Value(r))
		}
	}
	return v
}

func (list addedHeaders) filterHeader(r *request.Request) {
	p := &r.Response
	for i := range list {
		h := &list[i]
		if !h.always && !statusGetsHeaders(p.Status) {
			continue
		}
		switch v := h.value.Value(r); {
		case h.id == request.HeaderETag || h.id == request.HeaderLastModified || h.id == request.HeaderAge: // single-valued, so replace
			p.Set(h.id, v)
		case len(v) > 0:
			if (h.id == request.HeaderCacheControl || h.id == request.HeaderExpires) && !p.Header.HasUnskipped(request.HeaderCacheControl) && !p.Header.HasUnskipped(request.HeaderExpires) {
				p.ResetAge()
			}
			p.Add(h.name, v)
		}
	}
}

// Trailers holds the add_trailer directives. It is not a Filter, because protocols differ in when they allow trailers.
type Trailers struct{ addedHeaders }

// NewTrailers compiles a location's add_trailer directives.
func NewTrailers(conf *config.Location, table *variable.Table) (t Trailers, err error) {
	t.addedHeaders, err = compileAddedHeaders(conf.AddTrailers, table)
	return t, err
}

// AppliesTo reports whether a response with this status gets any trailer. If so, its body is chunked even if the length
// is known.
func (t Trailers) AppliesTo(status int) bool {
	for i := range t.addedHeaders {
		if t.addedHeaders[i].always || statusGetsHeaders(status) {
			return true
		}
	}
	return false
}

// Append adds the configured trailers after the upstream's trailers, which may be nil.
func (t Trailers) Append(r *request.Request, trailers *request.Header) *request.Header {
	for i := range t.addedHeaders {
		r.Response.Trailers = trailers // for $sent_trailer_*
		h := &t.addedHeaders[i]
		if !h.always && !statusGetsHeaders(r.Response.Status) {
			continue
		}
		v := h.value.Value(r)
		if len(v) == 0 {
			continue
		}
		if trailers == nil {
			trailers = &request.Header{}
			trailers.Reset(nil)
		}
		trailers.Add([]byte(h.name), v)
	}
	return trailers
}
