package proxy

import (
	"bytes"
	"slices"

	"github.com/weir-lb/weir/config"
	"github.com/weir-lb/weir/lb/cgi"
	"github.com/weir-lb/weir/lb/request"
	"github.com/weir-lb/weir/lb/variable"
)

// cgiParamEncoder encodes the parameters of a FastCGI, uwsgi or SCGI request.
type cgiParamEncoder interface {
	Begin(buf []byte, bodyLength int64) []byte
	AppendParam(buf, name, value []byte) []byte
	End(buf []byte) ([]byte, error)
}

// cgiParam is one fastcgi_param, uwsgi_param or scgi_param directive, or the default for HTTP_HOST.
type cgiParam struct {
	name       []byte
	headerID   request.HeaderID // the client header that this HTTP_* parameter replaces, if any
	value      *variable.Template
	ifNotEmpty bool
}

// cgiParamSettings holds a location's compiled parameters.
type cgiParamSettings struct {
	params                  []cgiParam
	paramsBlockedFromClient []string // parameters that are never taken from the client's headers
}

// compileParams compiles a location's fastcgi_param, uwsgi_param or scgi_param directives. It also returns the
// well-known client headers that these replace.
func (c *compiler) compileParams(ps *config.ProxySettings) (s cgiParamSettings, strip headerSet) {
	list := ps.SetHeaders
	if !slices.ContainsFunc(list, func(p config.SetHeader) bool { return p.Name == "HTTP_HOST" }) {
		host := config.SetHeader{Name: "HTTP_HOST", Value: config.Text{Value: "$host$is_request_port$request_port"}, IfNotEmpty: true}
		list = append(slices.Clip(list), host)
	}
	// Applications would take HTTP_PROXY for their outgoing proxy (the httpoxy vulnerability).
	s.paramsBlockedFromClient = []string{"HTTP_PROXY", string(cgi.AppendParamName(nil, hopsHeader))}
	for _, p := range list {
		compiled := cgiParam{name: []byte(p.Name), value: c.compileTemplate(p.Value), ifNotEmpty: p.IfNotEmpty}
		if header, ok := cgi.HeaderName(p.Name); ok {
			compiled.ifNotEmpty = p.IfNotEmpty || p.Value.Value == "" // as in nginx, an empty value suppresses the client's header and sends no parameter
			s.paramsBlockedFromClient = append(s.paramsBlockedFromClient, string(cgi.AppendParamName(nil, header)))
			compiled.headerID = request.LookupHeaderID([]byte(header))
			if compiled.headerID != request.HeaderOther {
				strip.add(header)
			}
		}
		s.params = append(s.params, compiled)
	}
	return s, strip
}

// writeParams writes the request, without its body, to x.requestBuf: first the configured parameters, then the headers.
func (x *upstreamFetch) writeParams(e cgiParamEncoder) *attemptFailure {
	r := x.r
	h := x.fetcher
	buf := e.Begin(x.requestBuf, x.body.length)
	for i := range h.params {
		p := &h.params[i]
		value := p.value.Value(r)
		if p.headerID == request.HeaderCookie && h.isHiddenCookie != nil {
			value = x.withoutHiddenCookies(value)
		}
		if (len(value) == 0 && p.ifNotEmpty) || (r.HeadersHiddenFromUpstream != 0 && x.wouldLeakHiddenHeader(p.headerID, value)) {
			continue
		}
		buf = e.AppendParam(buf, p.name, value)
	}
	for _, f := range x.headersRequestedByCache() {
		if f.value != nil {
			buf = e.AppendParam(buf, cgi.AppendParamName(r.Arena().Scratch(), f.id.String()), f.value)
		}
	}
	if x.addsEarlyDataHeader() {
		buf = e.AppendParam(buf, []byte(earlyDataParam), []byte("1"))
	}
	if h.PassHeaders {
		buf = x.appendHeaderParams(buf, e)
	}
	var err error
	x.requestBuf, err = e.End(buf)
	if err != nil {
		return &attemptFailure{status: 500, isLocalError: true, message: err.Error(), cause: err}
	}
	return nil
}

// appendHeaderParams appends the client's headers. As in nginx, that includes hop-by-hop headers: the application is
// part of this hop.
func (x *upstreamFetch) appendHeaderParams(buf []byte, e cgiParamEncoder) []byte {
	header := &x.r.Header
	header.ClearForwardingSkips()
	withheld := x.clientHeadersToOmit()
	header.SkipForwardingSet(withheld)
	if x.fetcher.isHiddenCookie != nil {
		name := []byte("HTTP_COOKIE")
		if cookies := x.takeVisibleCookies(); len(cookies) > 0 && !x.fetcher.isBlockedFromClient(name) {
			buf = e.AppendParam(buf, name, cookies)
		}
	}
	for i := range header.Fields {
		if header.IsForwardingSkipped(&header.Fields[i]) {
			continue
		}
		name := header.Name(&header.Fields[i])
		if withheld != 0 && bytes.IndexByte(name, '_') >= 0 && withheld.Has(request.LookupHeaderID(bytes.ReplaceAll(name, []byte("_"), []byte("-")))) {
			continue // skip a name such as If_Match, which maps to the same CGI parameter as the withheld If-Match
		}
		x.cgiScratch = cgi.AppendParamName(x.cgiScratch[:0], name)
		if x.fetcher.isBlockedFromClient(x.cgiScratch) || (x.addsEarlyDataHeader() && string(x.cgiScratch) == earlyDataParam) {
			continue
		}
		n := len(x.cgiScratch)
		x.cgiScratch = appendJoinedValues(x.cgiScratch, header, i)
		buf = e.AppendParam(buf, x.cgiScratch[:n], x.cgiScratch[n:])
	}
	return buf
}

func (s *cgiParamSettings) isBlockedFromClient(name []byte) bool {
	return slices.ContainsFunc(s.paramsBlockedFromClient, func(reserved string) bool { return reserved == string(name) })
}

// appendJoinedValues appends the values of field i and of the later fields with its name, and marks those as skipped.
func appendJoinedValues(dst []byte, h *request.Header, i int) []byte {
	first := &h.Fields[i]
	separator := ", "
	if first.ID == request.HeaderCookie {
		separator = "; "
	}
	dst = append(dst, h.Value(first)...)
	for i++; i < len(h.Fields); i++ {
		if f := &h.Fields[i]; f.ID == first.ID && request.EqualFold(h.Name(f), h.Name(first)) {
			dst = append(append(dst, separator...), h.Value(f)...)
			f.SkipForwarding = true
		}
	}
	return dst
}

// explainCGIScriptParams adds the CGI parameters that select the script to the `weir explain` output. Other parameters
// are left out because they may hold secrets.
func (x *upstreamFetch) explainCGIScriptParams() {
	for _, p := range x.fetcher.params {
		switch string(p.name) {
		case "SCRIPT_FILENAME", "SCRIPT_NAME", "PATH_INFO":
			if value := p.value.Value(x.r); len(value) > 0 {
				x.r.Explainf("parameter: %s %q", p.name, value)
			}
		}
	}
}
