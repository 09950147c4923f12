package filter

import (
	"net/http"

	"github.com/weir-lb/weir/config"
	"github.com/weir-lb/weir/lb/request"
	"github.com/weir-lb/weir/lb/variable"
)

// compressor is the filter of `gzip`, `brotli` and `zstd`.
type compressor struct {
	taker   *taker
	codings []coding
}

func compress(conf *config.Location, table *variable.Table) (Filter, error) {
	codings := codingsOf(&conf.Coding, func(c *config.Coding) bool { return c.On })
	if len(codings) == 0 {
		return Filter{}, nil
	}
	t, err := newTaker(&conf.Coding, table)
	c := &compressor{t, codings}
	return Filter{
		Rewrites: func(r *request.Request) bool { return c.choose(r) != nil },
		Head:     c.head, Body: c.body,
	}, err
}

// choose returns the coding of a reply that the client wants most, of equal ones the
// first; nil: none. It notes where that depends on the client.
func (c *compressor) choose(r *request.Request) (best *coding) {
	p := &r.Reply
	switch p.Status {
	case http.StatusOK, http.StatusForbidden, http.StatusNotFound:
	default:
		return nil
	}
	kind, _ := cutCharset(contentType(p))
	if len(kind) == 0 || declaresCoding(p) {
		return nil
	}
	most := 0
	for i := range c.codings {
		x := &c.codings[i]
		if p.Length >= 0 && p.Length < x.conf.MinLength || !x.conf.Types.Has(kind) {
			continue
		}
		p.Varies = c.taker.conf.GzipVary
		if q := c.taker.wants(r, x.name); q > most {
			best, most = x, q
		}
	}
	return best
}

func (c *compressor) head(r *request.Request) {
	x := c.choose(r)
	r.Reply.Coding, r.Reply.Unpacked, r.Reply.PlainLength = x.name, 0, r.Reply.Length
	r.Reply.Set(request.FieldContentEncoding, x.value)
	rewriteHead(r)
}

func (c *compressor) body(r *request.Request, next request.Out) request.Out {
	for i := range c.codings {
		if x := &c.codings[i]; x.name == r.Reply.Coding {
			return rewrite(r, next, pack(r, x.pool(r.Reply.PlainLength)))
		}
	}
	return next
}
