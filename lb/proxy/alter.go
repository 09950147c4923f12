package proxy

import (
	"bytes"
	"slices"

	"github.com/weir-lb/weir/config/ascii"
	"github.com/weir-lb/weir/lb/http1"
	"github.com/weir-lb/weir/lb/request"
	"github.com/weir-lb/weir/lb/variable"
)

// redirectRule is one proxy_redirect.
type redirectRule struct {
	from  *variable.Text
	regex *variable.Regex // nil: from is compared as a prefix
	to    *variable.Text
}

// redirect rewrites a Location or Refresh field by the first rule that fits.
func (d *delivery) redirect(f *request.Field) {
	head := &d.r.Upstream
	value := head.Value(f)
	at := 0
	if f.ID == request.FieldRefresh {
		i := bytes.Index(ascii.ToLower(value), []byte("url="))
		if i < 0 {
			return
		}
		at = i + len("url=")
	}
	for i := range d.h.redirects {
		target, ok := d.h.redirects[i].apply(d.r, value[at:])
		if !ok {
			continue
		}
		if f.ID == request.FieldLocation {
			f.Skip = true
			d.r.Reply.Location = target
			return
		}
		whole := append(d.r.Arena().Take(), value[:at]...)
		d.replace(f, d.r.Arena().Keep(append(whole, target...)))
		return
	}
}

// replace gives a field of the reply another value and leaves it in its place:
// of cookies of one name the last one counts.
func (d *delivery) replace(f *request.Field, value []byte) {
	h := &d.r.Upstream
	name := h.Name(f)
	buf := h.Buf
	if !d.ownsHead { // a stored head is not ours to write behind
		buf, d.ownsHead = slices.Clip(buf), true
	}
	at := uint32(len(buf))
	buf = append(append(buf, name...), ": "...)
	f.Name = request.Span{Off: at, End: uint32(len(buf)) - 2}
	buf = http1.AppendClean(buf, value)
	f.Value = request.Span{Off: f.Name.End + 2, End: uint32(len(buf))}
	h.Buf = append(buf, "\r\n"...)
	f.LineEnd = uint32(len(h.Buf))
}

// apply returns what a rule makes of a URL.
func (d *redirectRule) apply(r *request.Request, url []byte) ([]byte, bool) {
	if d.regex != nil {
		if !d.regex.Match(r, url) {
			return nil, false
		}
		return d.to.Value(r), true
	}
	from := d.from.Value(r)
	if !bytes.HasPrefix(url, from) {
		return nil, false
	}
	to := d.to.Value(r)
	dst := append(r.Arena().Take(), to...)
	return r.Arena().Keep(append(dst, url[len(from):]...)), true
}
