package filter

import (
	"github.com/weir-lb/weir/config"
	"github.com/weir-lb/weir/lb/request"
	"github.com/weir-lb/weir/lb/variable"
)

// added are the lines of add_header or add_trailer.
type added []addedField

type addedField struct {
	name   string
	id     request.FieldID
	value  *variable.Text
	always bool
}

func newAdded(conf []config.AddHeader, table *variable.Table) (list added, err error) {
	for _, h := range conf {
		x, err := variable.Compile(table, h.Value.Value)
		if err != nil {
			return nil, h.Pos.Errorf("%v", err)
		}
		list = append(list, addedField{name: h.Name, id: request.Known([]byte(h.Name)), value: x, always: h.Always})
	}
	return list, nil
}

// adds tells whether a reply gets headers without "always", and `expires`.
func adds(status int) bool {
	switch status {
	case 200, 201, 204, 206, 301, 302, 303, 304, 307, 308:
		return true
	}
	return false
}

// addHeader is the filter of `add_header`.
func addHeader(conf *config.Location, table *variable.Table) (Filter, error) {
	list, err := newAdded(conf.AddHeaders, table)
	if len(list) == 0 {
		return Filter{}, err
	}
	return Filter{Head: list.head, Validators: list.validators}, nil
}

func (list added) validators(r *request.Request, v request.Validators) request.Validators {
	for i := range list {
		switch h := &list[i]; h.id {
		case request.FieldETag:
			v.ETag = h.value.Value(r)
		case request.FieldLastModified:
			v.LastModified, _ = request.ParseDate(h.value.Value(r))
		}
	}
	return v
}

func (list added) head(r *request.Request) {
	p := &r.Reply
	for i := range list {
		h := &list[i]
		if !h.always && !adds(p.Status) {
			continue
		}
		switch v := h.value.Value(r); {
		case h.id == request.FieldETag || h.id == request.FieldLastModified || h.id == request.FieldAge: // a reply has one of each
			p.Set(h.id, v)
		case len(v) > 0:
			if (h.id == request.FieldCacheControl || h.id == request.FieldExpires) && !p.Head.Kept(request.FieldCacheControl) && !p.Head.Kept(request.FieldExpires) {
				p.Renew()
			}
			p.Add(h.name, v)
		}
	}
}

// Trailers are the lines of `add_trailer`. They are no Filter, since protocols
// differ in where trailers may stand.
type Trailers struct{ added }

// NewTrailers compiles them.
func NewTrailers(conf *config.Location, table *variable.Table) (t Trailers, err error) {
	t.added, err = newAdded(conf.AddTrailers, table)
	return t, err
}

// Any tells whether there is something for a reply. Its body is then chunked
// although its length is known.
func (t Trailers) Any(status int) bool {
	for i := range t.added {
		if t.added[i].always || adds(status) {
			return true
		}
	}
	return false
}

// Append puts them behind the trailers of the upstream, which may be nil.
func (t Trailers) Append(r *request.Request, trailers *request.Head) *request.Head {
	for i := range t.added {
		r.Reply.Trailers = trailers // for $sent_trailer_*
		h := &t.added[i]
		if !h.always && !adds(r.Reply.Status) {
			continue
		}
		v := h.value.Value(r)
		if len(v) == 0 {
			continue
		}
		if trailers == nil {
			trailers = &request.Head{}
			trailers.Reset(nil)
		}
		trailers.Add([]byte(h.name), v)
	}
	return trailers
}
