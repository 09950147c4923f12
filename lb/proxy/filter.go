package proxy

import (
	"bytes"
	"net/http"
	"strconv"

	"github.com/weir-lb/weir/lb/errorlog"
	"github.com/weir-lb/weir/lb/http1"
	"github.com/weir-lb/weir/lb/request"
)

// filterHeaders marks the response headers to hide and rewrites those that refer to the upstream.
func (d *delivery) filterHeaders() {
	h, r := &d.h.responseRules, d.r
	header := &r.Upstream
	before := r.Response.Header
	r.Response.Header = header
	r.Response.Unbuffered = !h.Buffering
	if header.Present()&specialHeaders != 0 {
		d.processSpecialHeaders(header)
	}
	h.hide.skip(header)
	header.SkipID(request.HeaderContentLength) // written from the response's Length field
	if r.Response.Status == http.StatusUpgradeRequired && r.Version < request.HTTP20 {
		if v, ok := header.Get(request.HeaderUpgrade); ok && !h.hide.known.Has(request.HeaderUpgrade) { // a 426 must name the protocol (RFC 9110, 15.5.22)
			r.Response.Add("Upgrade", v)
		}
	}
	if r.Response.NoBody && r.MethodID != request.MethodHead && r.StatusOverride > 200 && r.StatusOverride != http.StatusNoContent && r.StatusOverride != http.StatusNotModified {
		r.Response.NoBody, r.Response.Length = false, 0 // the status sent to the client has a body
	}
	if before != nil { // redirected here by another location's response
		r.Response.ContentType, _ = before.Get(request.HeaderContentType)
		d.moveCumulativeHeaders()
	}
}

// specialHeaders are the response headers that are rewritten or interpreted.
var specialHeaders = request.NewHeaderSet(
	request.HeaderLocation, request.HeaderRefresh, request.HeaderSetCookie,
	request.HeaderXAccelBuffering, request.HeaderXAccelLimitRate, request.HeaderXAccelCharset,
)

// processSpecialHeaders rewrites headers that refer to the upstream and applies X-Accel-* headers.
func (d *delivery) processSpecialHeaders(header *request.Header) {
	h, r := &d.h.responseRules, d.r
	for i := range header.Fields {
		f := &header.Fields[i]
		if header.IsSkipped(f) {
			continue
		}
		switch f.ID {
		case request.HeaderLocation, request.HeaderRefresh:
			d.rewriteRedirect(f)
		case request.HeaderSetCookie:
			d.rewriteCookie(f)
		case request.HeaderXAccelBuffering:
			if h.honors(request.HeaderXAccelBuffering) {
				r.Response.Unbuffered = !request.EqualFold(header.Value(f), []byte("yes")) && (r.Response.Unbuffered || request.EqualFold(header.Value(f), []byte("no")))
			}
		case request.HeaderXAccelLimitRate:
			d.limitRate(f)
		case request.HeaderXAccelCharset:
			if h.honors(request.HeaderXAccelCharset) {
				r.Charset = r.Arena().Copy(header.Value(f))
			}
		}
	}
}

// limitRate applies X-Accel-Limit-Rate.
func (d *delivery) limitRate(f *request.HeaderField) {
	n, err := strconv.ParseInt(string(d.r.Upstream.Value(f)), 10, 64)
	if err == nil && n >= 0 && d.h.honors(request.HeaderXAccelLimitRate) {
		d.r.RateLimit, d.r.RateOverridden = n, true
	}
}

// interceptError hands the response over to error_page.
func (d *delivery) interceptError() request.Action {
	r := d.r
	r.Response.ResetAge() // the error page is new even if the error came from the cache
	for i := range r.Upstream.Fields {
		if f := &r.Upstream.Fields[i]; f.ID == request.HeaderWWWAuthenticate && r.Response.Status == http.StatusUnauthorized {
			r.Response.Add("WWW-Authenticate", r.Arena().Copy(r.Upstream.Value(f)))
		}
	}
	return r.Reject(r.Response.Status)
}

// accelRedirect performs the internal redirect requested by X-Accel-Redirect and reports whether there was one.
func (d *delivery) accelRedirect() (request.Action, bool) {
	to, ok := d.r.Upstream.Get(request.HeaderXAccelRedirect)
	if !ok || !d.h.honors(request.HeaderXAccelRedirect) {
		return request.Next, false
	}
	r := d.r
	d.filterHeaders()
	r.Response.Status, r.Response.Reason, r.Response.Length, r.Response.NoBody, r.Response.Location = 0, nil, -1, false, nil
	d.carryOverHeaders()
	if len(to) > 0 && to[0] == '@' {
		return r.InternalRedirect(to, nil), true
	}
	if r.MethodID != request.MethodHead {
		r.MethodID = request.MethodGet
	}
	path, args, _ := bytes.Cut(to, []byte("?"))
	dst, safe := http1.DecodeRedirectPath(r.Arena().Scratch(), path)
	if !safe {
		r.LogError(errorlog.Error, "unsafe URI \""+string(to)+"\" was detected in X-Accel-Redirect")
		return r.Reject(404), true
	}
	return r.InternalRedirect(r.Arena().Commit(dst), args), true
}

// carryOverHeaders preserves the headers that survive X-Accel-Redirect. The new response header holds only
// Content-Type, which applies unless the target location gets one from an upstream or generates its own page.
func (d *delivery) carryOverHeaders() {
	header, response := &d.r.Upstream, &d.r.Response
	response.Header = &request.Header{CRLF: true}
	if kind, ok := header.Get(request.HeaderContentType); ok && len(kind) > 0 && header.HasUnskipped(request.HeaderContentType) {
		response.Header.Add([]byte("Content-Type"), kind)
	}
	d.moveCumulativeHeaders()
}

// moveCumulativeHeaders moves the headers that accumulate across internal redirects to the response's added headers, so
// that they stay in arrival order.
func (d *delivery) moveCumulativeHeaders() {
	header := &d.r.Upstream
	for i := range header.Fields {
		f := &header.Fields[i]
		if header.IsSkipped(f) || !cumulativeHeaders.Has(f.ID) && !request.EqualFold(header.Name(f), []byte("Content-Disposition")) {
			continue
		}
		f.Skip = true
		d.r.Response.Add(string(header.Name(f)), d.r.Arena().Copy(header.Value(f)))
	}
}

var cumulativeHeaders = request.NewHeaderSet(request.HeaderSetCookie, request.HeaderCacheControl, request.HeaderExpires)
