package filter

import (
	"bytes"
	"time"

	"github.com/weir-lb/weir/config"
	"github.com/weir-lb/weir/lb/request"
	"github.com/weir-lb/weir/lb/variable"
)

// taker judges which clients may get replies in a content coding.
type taker struct {
	conf    *config.CodingSettings
	disable []*variable.Regex
}

func newTaker(conf *config.CodingSettings, table *variable.Table) (*taker, error) {
	t := &taker{conf: conf}
	for _, expression := range conf.GzipDisable {
		x, err := variable.CompileRegex(table, *expression)
		if err != nil {
			return nil, err
		}
		t.disable = append(t.disable, x)
	}
	return t, nil
}

// Wants returns a function that tells how much, in thousandths, the client of a request
// wants a content coding; 0: it must not get it.
func Wants(conf *config.CodingSettings, table *variable.Table) (func(*request.Request, string) int, error) {
	t, err := newTaker(conf, table)
	return t.wants, err
}

// wants is how much, in thousandths, the client wants a coding; 0: it does not get it.
// For gzip, the settings of gzip_disable and its kind have a say, too.
func (t *taker) wants(r *request.Request, name string) int {
	accept, ok := r.Head.Get(request.FieldAcceptEncoding)
	if !ok || r.Parent != nil { // what a subrequest brings becomes part of a reply, or is read here
		return 0
	}
	q := quality(accept, name)
	if q == 0 || name == codingGzip && !t.mayGzip(r) {
		return 0
	}
	return q
}

// mayGzip is what nginx asks beside Accept-Encoding.
func (t *taker) mayGzip(r *request.Request) bool {
	conf := t.conf
	if r.Version < request.HTTP10 || r.Version < request.HTTP11 && !conf.GzipHTTP10 {
		return false
	}
	agent, known := r.Head.Get(request.FieldUserAgent)
	if known && conf.GzipDisableMSIE6 && request.IsMSIE6(agent) {
		return false
	}
	if r.Head.Has(request.FieldVia) && !t.mayGzipProxied(r) {
		return false
	}
	if known {
		for _, x := range t.disable {
			if found, err := x.Find(agent); err != nil || found != nil { // uncompressed is always safe
				return false
			}
		}
	}
	return true
}

// mayGzipProxied judges by gzip_proxied for a request that came by a proxy.
func (t *taker) mayGzipProxied(r *request.Request) bool {
	words := t.conf.GzipProxied
	has := func(word config.GzipProxied) bool { return words&word != 0 }
	switch {
	case has(config.GzipProxiedOff):
		return false
	case has(config.GzipProxiedAny), has(config.GzipProxiedAuth) && r.Head.Has(request.FieldAuthorization):
		return true
	}
	if expires, ok := sent(&r.Reply, request.FieldExpires); ok {
		return has(config.GzipProxiedExpired) && expired(r, expires)
	}
	if control, ok := sent(&r.Reply, request.FieldCacheControl); ok {
		return has(config.GzipProxiedNoCache) && says(control, "no-cache") ||
			has(config.GzipProxiedNoStore) && says(control, "no-store") ||
			has(config.GzipProxiedPrivate) && says(control, "private")
	}
	_, modified := sent(&r.Reply, request.FieldLastModified)
	_, tagged := sent(&r.Reply, request.FieldETag)
	return !(has(config.GzipProxiedNoLastModified) && modified ||
		has(config.GzipProxiedNoETag) && (tagged || r.Reply.ETag != nil))
}

// expired tells whether a reply is too old at its own date.
func expired(r *request.Request, expires []byte) bool {
	end, ok := request.ParseDate(expires)
	if !ok {
		return false
	}
	now := time.Now()
	if date, ok := sent(&r.Reply, request.FieldDate); ok {
		if now, ok = request.ParseDate(date); !ok {
			return false
		}
	}
	return end.Before(now)
}

// sent returns the first value of a field that the client will get.
func sent(p *request.Reply, id request.FieldID) ([]byte, bool) {
	if p.Head.Kept(id) {
		return p.Head.Get(id)
	}
	for i := range p.Added {
		if f := &p.Added[i]; request.EqualFold([]byte(f.Name), []byte(id.String())) {
			return f.Value, true
		}
	}
	return nil, false
}

// says tells whether a list such as Cache-Control holds a word without a value.
func says(list []byte, word string) bool {
	for len(list) > 0 {
		element, rest, _ := bytes.Cut(list, []byte(","))
		if request.EqualFold(bytes.Trim(element, " \t"), []byte(word)) {
			return true
		}
		list = rest
	}
	return false
}
