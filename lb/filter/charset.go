package filter

import (
	"github.com/weir-lb/weir/config"
	"github.com/weir-lb/weir/lb/errorlog"
	"github.com/weir-lb/weir/lb/request"
	"github.com/weir-lb/weir/lb/variable"
)

// charset says in which character set replies leave: that of `charset`, or of X-Accel-Charset, by which an upstream
// chooses it.
type charset struct {
	*config.CharsetSettings
	target, source *variable.Text
}

// newCharset returns nil where no reply can be told another charset.
func newCharset(conf *config.Location, table *variable.Table) (c *charset, err error) {
	if len(conf.Charset.Sets.Names) == 0 && conf.Charset.Target.IsZero() {
		return nil, nil
	}
	c = &charset{CharsetSettings: &conf.Charset}
	if c.target, err = variable.CompileConfig(table, conf.Charset.Target); err != nil {
		return nil, err
	}
	c.source, err = variable.CompileConfig(table, conf.Charset.Source)
	return c, err
}

// nameCharset is the filter that tells clients the charset.
func nameCharset(conf *config.Location, table *variable.Table) (Filter, error) {
	c, err := newCharset(conf, table)
	if c == nil {
		return Filter{}, err
	}
	return Filter{Subrequests: true, Head: c.head}, err
}

func (c *charset) head(r *request.Request) {
	kind, from, to := c.choose(r)
	switch {
	case len(to) > 0 && (len(from) == 0 || request.EqualFold(from, to)):
		setCharset(r, kind, to)
	case len(to) > 0 && !declaresCoding(&r.Reply):
		r.LogError(errorlog.Error, `no "charset_map" between the charsets "`+string(from)+`" and "`+string(to)+`"`)
	case len(r.Charset) > 0 && len(kind) > 0 && !c.Sets.Has(string(r.Charset)):
		r.LogError(errorlog.Error, `unknown charset "`+string(r.Charset)+`" to override`)
	}
}

// choose returns the type of a reply, the charset that it comes in, empty where nobody knows, and the one to send it in,
// empty where it is to stay as it is.
func (c *charset) choose(r *request.Request) (kind, from, to []byte) {
	kind, from = cutCharset(contentType(&r.Reply))
	switch {
	case len(kind) == 0:
		return kind, from, nil
	case r.Parent != nil: // a part of a reply is in the charset of the whole
		_, to = cutCharset(contentType(&r.Main().Reply))
	case len(r.Charset) > 0:
		if c.Sets.Has(string(r.Charset)) {
			to = r.Charset
		}
	case len(from) > 0 && c.Override, len(from) == 0 && c.Types.Has(kind):
		to = c.target.Value(r)
	}
	if len(from) == 0 && len(to) > 0 {
		from = c.source.Value(r)
	}
	return kind, from, to
}

// setCharset tells the client the charset, but not with a redirect: old browsers take it for that of the next page.
func setCharset(r *request.Request, kind, to []byte) {
	if r.Reply.Status != 301 && r.Reply.Status != 302 {
		kind = r.Arena().Keep(append(append(append(r.Arena().Take(), kind...), "; charset="...), to...))
	}
	setContentType(&r.Reply, kind)
}
