package proxy

import (
	"bytes"
	"net/http"
	"strconv"

	"github.com/weir-lb/weir/internal/errorlog"
	"github.com/weir-lb/weir/lb/http1"
	"github.com/weir-lb/weir/lb/request"
)

// filterHeaders marks the response headers to hide and rewrites those that refer to the upstream.
func (d *responseDelivery) filterHeaders() {
	h := &d.h.responseRules
	r := d.r
	header := &r.UpstreamHeader
	before := r.Response.Header
	r.Response.Header = header
	r.Response.Unbuffered = !h.Buffering
	if header.PresentIDs()&interpretedResponseHeaders != 0 {
		d.applyRewritesAndAccelHeaders(header)
	}
	h.hiddenHeaders.markSkipped(header)
	header.SkipForwarding(request.HeaderContentLength) // Content-Length is generated from the response's Length field instead
	if r.Response.Status == http.StatusUpgradeRequired && r.Version < request.HTTP20 {
		// A 426 response must keep its Upgrade header (RFC 9110, 15.5.22).
		if v, ok := header.Get(request.HeaderUpgrade); ok && !h.hiddenHeaders.wellKnownIDs.Has(request.HeaderUpgrade) {
			r.Response.Add("Upgrade", v)
		}
	}
	if r.Response.NoBody && r.MethodID != request.MethodHead && statusRequiresBody(r.ErrorPageStatusOverride) {
		// This response has no body, but it is sent with an overriding status that requires one, so send an empty body.
		r.Response.NoBody = false
		r.Response.Length = 0
	}
	if before != nil { // restore the headers kept from the earlier upstream response whose X-Accel-Redirect led here
		r.Response.ContentType, _ = before.Get(request.HeaderContentType)
		if ranges, ok := before.Get(request.HeaderAcceptRanges); ok && !header.Has(request.HeaderAcceptRanges) {
			d.addHeader("Accept-Ranges", ranges)
		}
		d.moveHeadersKeptOnRedirect()
	}
}

// interpretedResponseHeaders are the response headers that are rewritten or interpreted.
var interpretedResponseHeaders = request.NewHeaderSet(
	request.HeaderLocation, request.HeaderRefresh, request.HeaderSetCookie,
	request.HeaderXAccelBuffering, request.HeaderXAccelLimitRate, request.HeaderXAccelCharset,
)

// applyRewritesAndAccelHeaders rewrites headers that refer to the upstream and applies X-Accel-* headers.
func (d *responseDelivery) applyRewritesAndAccelHeaders(header *request.Header) {
	h := &d.h.responseRules
	r := d.r
	for i := range header.Fields {
		f := &header.Fields[i]
		if header.IsForwardingSkipped(f) {
			continue
		}
		switch f.ID {
		case request.HeaderLocation, request.HeaderRefresh:
			d.rewriteRedirect(f)
		case request.HeaderSetCookie:
			d.rewriteCookie(f)
		case request.HeaderXAccelBuffering:
			if h.honorsHeader(request.HeaderXAccelBuffering) {
				r.Response.Unbuffered = !request.EqualFold(header.Value(f), "yes") && (r.Response.Unbuffered || request.EqualFold(header.Value(f), "no"))
			}
		case request.HeaderXAccelLimitRate:
			d.applyAccelLimitRate(f)
		case request.HeaderXAccelCharset:
			if h.honorsHeader(request.HeaderXAccelCharset) {
				r.CharsetOverride = r.Arena().Copy(header.Value(f))
			}
		}
	}
}

// applyAccelLimitRate applies X-Accel-Limit-Rate.
func (d *responseDelivery) applyAccelLimitRate(f *request.HeaderField) {
	n, err := strconv.ParseInt(string(d.r.UpstreamHeader.Value(f)), 10, 64)
	if err == nil && n >= 0 && d.h.honorsHeader(request.HeaderXAccelLimitRate) {
		d.r.LimitRateBytesPerSec = n
		d.r.LimitRateOverridden = true
	}
}

// interceptError hands the response over to error_page.
func (d *responseDelivery) interceptError() request.Action {
	r := d.r
	r.Response.RemoveAgeAndCachedDate() // the error page gets no Age, even if the error response came from the cache
	for i := range r.UpstreamHeader.Fields {
		if f := &r.UpstreamHeader.Fields[i]; f.ID == request.HeaderWWWAuthenticate && r.Response.Status == http.StatusUnauthorized {
			r.Response.Add("WWW-Authenticate", r.Arena().Copy(r.UpstreamHeader.Value(f)))
		}
	}
	return r.Reject(r.Response.Status)
}

// accelRedirect performs the internal redirect requested by X-Accel-Redirect.
func (d *responseDelivery) accelRedirect() request.Action {
	r := d.r
	to, _ := r.UpstreamHeader.Get(request.HeaderXAccelRedirect)
	d.filterHeaders()
	r.Response.Status = 0
	r.Response.ReasonPhrase = nil
	r.Response.Length = -1
	r.Response.NoBody = false
	r.Response.Location = nil
	d.keepHeadersForAccelRedirect()
	if len(to) > 0 && to[0] == '@' {
		return r.InternalRedirect(to, nil)
	}
	if r.MethodID != request.MethodHead {
		r.MethodID = request.MethodGet
	}
	path, args, _ := bytes.Cut(to, []byte("?"))
	dst, safe := http1.DecodeRedirectPath(r.Arena().Scratch(), path)
	if !safe {
		r.LogError(errorlog.Error, "unsafe URI \""+string(to)+"\" was detected in X-Accel-Redirect")
		return r.Reject(404)
	}
	return r.InternalRedirect(r.Arena().CommitScratch(dst), args)
}

// keepHeadersForAccelRedirect preserves the headers that survive X-Accel-Redirect. The new response header holds only
// Content-Type and Accept-Ranges, which apply unless the target location gets them from an upstream or generates its own page.
func (d *responseDelivery) keepHeadersForAccelRedirect() {
	header := &d.r.UpstreamHeader
	response := &d.r.Response
	response.Header = &request.Header{AllLinesEndInCRLF: true}
	for _, id := range [...]request.HeaderID{request.HeaderContentType, request.HeaderAcceptRanges} {
		if value, _ := header.Get(id); len(value) > 0 && header.WillForward(id) {
			response.Header.Add([]byte(id.String()), value)
		}
	}
	d.moveHeadersKeptOnRedirect()
}

// moveHeadersKeptOnRedirect moves the upstream headers that survive X-Accel-Redirect, such as Set-Cookie and Cache-Control,
// to the response's added headers, so that they stay in arrival order.
func (d *responseDelivery) moveHeadersKeptOnRedirect() {
	header := &d.r.UpstreamHeader
	for i := range header.Fields {
		f := &header.Fields[i]
		if header.IsForwardingSkipped(f) ||
			(!headersKeptAcrossRedirects.Has(f.ID) && !request.EqualFold(header.Name(f), "Content-Disposition")) {
			continue
		}
		f.SkipForwarding = true
		d.r.Response.Add(string(header.Name(f)), d.r.Arena().Copy(header.Value(f)))
	}
}

var headersKeptAcrossRedirects = request.NewHeaderSet(request.HeaderSetCookie, request.HeaderCacheControl, request.HeaderExpires)

// statusRequiresBody reports whether a response whose status error_page has replaced with status needs a body, if only an empty one.
func statusRequiresBody(status int) bool {
	return status > http.StatusOK && status != http.StatusNoContent && status != http.StatusNotModified
}
