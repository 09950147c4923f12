package filter

import (
	"github.com/weir-lb/weir/config"
	"github.com/weir-lb/weir/internal/errorlog"
	"github.com/weir-lb/weir/lb/request"
	"github.com/weir-lb/weir/lb/variable"
)

// charsetFilter selects the charset of responses, from the charset directive or the upstream's X-Accel-Charset header.
type charsetFilter struct {
	*config.CharsetSettings
	targetCharset, sourceCharset *variable.Template
}

// compileCharset returns nil if the configuration cannot change any response's charset.
func compileCharset(conf *config.Settings, table *variable.Table) (c *charsetFilter, err error) {
	if len(conf.Charset.Sets.Names) == 0 && conf.Charset.Target.IsZero() {
		return nil, nil
	}
	c = &charsetFilter{CharsetSettings: &conf.Charset}
	c.targetCharset, err = variable.CompileConfig(table, conf.Charset.Target)
	if err != nil {
		return nil, err
	}
	c.sourceCharset, err = variable.CompileConfig(table, conf.Charset.Source)
	return c, err
}

// newCharsetFilter returns the filter that adds the charset to Content-Type.
func newCharsetFilter(conf *config.Settings, table *variable.Table) (Filter, error) {
	c, err := compileCharset(conf, table)
	if c == nil {
		return Filter{}, err
	}
	return Filter{AppliesToSubrequests: true, FilterHeader: c.filterHeader}, err
}

func (c *charsetFilter) filterHeader(r *request.Request) {
	mediaType, from, to := c.selectCharsets(r)
	switch {
	case len(to) > 0 && (len(from) == 0 || request.EqualFold(from, to)):
		setCharset(r, mediaType, to)
	case len(to) > 0 && !hasContentEncoding(&r.Response):
		r.LogError(errorlog.Error, `no "charset_map" between the charsets "`+string(from)+`" and "`+string(to)+`"`)
	case len(r.CharsetOverride) > 0 && len(mediaType) > 0 && !c.Sets.Has(string(r.CharsetOverride)):
		r.LogError(errorlog.Error, `unknown charset "`+string(r.CharsetOverride)+`" to override`)
	}
}

// selectCharsets returns a response's media type and its source and target charsets. from is empty if unknown, and to
// is empty if the charset should not change.
func (c *charsetFilter) selectCharsets(r *request.Request) (mediaType, from, to []byte) {
	mediaType, from = cutCharset(contentType(&r.Response))
	switch {
	case len(mediaType) == 0:
		return mediaType, from, nil
	case r.Parent != nil: // a subrequest uses the main response's charset
		_, to = cutCharset(contentType(&r.Main().Response))
	case len(r.CharsetOverride) > 0:
		if c.Sets.Has(string(r.CharsetOverride)) {
			to = r.CharsetOverride
		}
	case len(from) > 0 && c.Override, len(from) == 0 && c.Types.Has(mediaType):
		to = c.targetCharset.Value(r)
	}
	if len(from) == 0 && len(to) > 0 {
		from = c.sourceCharset.Value(r)
	}
	return mediaType, from, to
}

// setCharset sets the charset in Content-Type, except on redirects: old browsers would apply it to the next page.
func setCharset(r *request.Request, mediaType, to []byte) {
	if r.Response.Status != 301 && r.Response.Status != 302 {
		mediaType = r.Arena().CommitScratch(append(append(append(r.Arena().Scratch(), mediaType...), "; charset="...), to...))
	}
	setContentType(&r.Response, mediaType)
}
