package filter

import (
	"bytes"
	"time"

	"github.com/weir-lb/weir/config"
	"github.com/weir-lb/weir/lb/request"
	"github.com/weir-lb/weir/lb/variable"
)

// encodingNegotiator decides which content codings a client may receive.
type encodingNegotiator struct {
	conf                *config.CompressionSettings
	gzipDisablePatterns []*variable.Regex
}

func newEncodingNegotiator(conf *config.CompressionSettings, table *variable.Table) (*encodingNegotiator, error) {
	n := &encodingNegotiator{conf: conf}
	for _, expression := range conf.GzipDisable {
		x, err := variable.CompileRegex(table, *expression)
		if err != nil {
			return nil, err
		}
		n.gzipDisablePatterns = append(n.gzipDisablePatterns, x)
	}
	return n, nil
}

// NewEncodingQValueFunc returns a function that gives a request's q-value for a content coding, in thousandths, or 0 if the
// coding must not be used.
func NewEncodingQValueFunc(conf *config.CompressionSettings, table *variable.Table) (func(*request.Request, string) int, error) {
	n, err := newEncodingNegotiator(conf, table)
	return n.qValue, err
}

// qValue returns the client's q-value for a coding, in thousandths, or 0 if the coding must not be used. For gzip it
// also applies gzip_disable and related directives.
func (n *encodingNegotiator) qValue(r *request.Request, name string) int {
	accept, ok := r.Header.Get(request.HeaderAcceptEncoding)
	if !ok || r.Parent != nil { // never compress a subrequest's body: it is embedded in another response or read internally
		return 0
	}
	q := acceptEncodingQValue(accept, name)
	if q == 0 || (name == codingGzip && !n.gzipAllowed(r)) {
		return 0
	}
	return q
}

// gzipAllowed reports whether gzip_http_version, gzip_disable and gzip_proxied allow gzip for r. It does not check
// Accept-Encoding.
func (n *encodingNegotiator) gzipAllowed(r *request.Request) bool {
	conf := n.conf
	if r.Version < request.HTTP10 || (r.Version < request.HTTP11 && !conf.GzipHTTP10) {
		return false
	}
	agent, hasAgent := r.Header.Get(request.HeaderUserAgent)
	if hasAgent && conf.GzipDisableMSIE6 && request.IsMSIE6(agent) {
		return false
	}
	if r.Header.Has(request.HeaderVia) && !n.gzipProxiedAllowed(r) {
		return false
	}
	if hasAgent {
		for _, x := range n.gzipDisablePatterns {
			if found, err := x.Find(agent); err != nil || found != nil { // a regex error also disables gzip, because an uncompressed response is always safe
				return false
			}
		}
	}
	return true
}

// gzipProxiedAllowed applies gzip_proxied to a request that came through a proxy.
func (n *encodingNegotiator) gzipProxiedAllowed(r *request.Request) bool {
	flags := n.conf.GzipProxied
	has := func(token config.GzipProxied) bool { return flags&token != 0 }
	switch {
	case has(config.GzipProxiedOff):
		return false
	case has(config.GzipProxiedAny), has(config.GzipProxiedAuth) && r.Header.Has(request.HeaderAuthorization):
		return true
	}
	if expires, ok := responseHeader(&r.Response, request.HeaderExpires); ok {
		return has(config.GzipProxiedExpired) && isExpired(r, expires)
	}
	if control, ok := responseHeader(&r.Response, request.HeaderCacheControl); ok {
		return (has(config.GzipProxiedNoCache) && hasToken(control, "no-cache")) ||
			(has(config.GzipProxiedNoStore) && hasToken(control, "no-store")) ||
			(has(config.GzipProxiedPrivate) && hasToken(control, "private"))
	}
	_, hasLastModified := responseHeader(&r.Response, request.HeaderLastModified)
	_, hasETag := responseHeader(&r.Response, request.HeaderETag)
	return !((has(config.GzipProxiedNoLastModified) && hasLastModified) ||
		(has(config.GzipProxiedNoETag) && (hasETag || r.Response.ETag != nil)))
}

// isExpired reports whether Expires is earlier than the response's Date, or than now if it has none.
func isExpired(r *request.Request, expires []byte) bool {
	end, ok := request.ParseDate(expires)
	if !ok {
		return false
	}
	now := time.Now()
	if date, ok := responseHeader(&r.Response, request.HeaderDate); ok {
		now, ok = request.ParseDate(date)
		if !ok {
			return false
		}
	}
	return end.Before(now)
}

// responseHeader returns the first value of a header that will be sent to the client.
func responseHeader(p *request.Response, id request.HeaderID) ([]byte, bool) {
	if p.Header.WillForward(id) {
		return p.Header.Get(id)
	}
	for i := range p.AddedHeaders {
		if f := &p.AddedHeaders[i]; request.EqualFold([]byte(f.Name), []byte(id.String())) {
			return f.Value, true
		}
	}
	return nil, false
}

// hasToken reports whether a list such as Cache-Control contains token without a value.
func hasToken(list []byte, token string) bool {
	for element := range bytes.SplitSeq(list, []byte(",")) {
		if request.EqualFold(bytes.Trim(element, " \t"), []byte(token)) {
			return true
		}
	}
	return false
}
