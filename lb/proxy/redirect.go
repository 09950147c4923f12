package proxy

import (
	"bytes"
	"slices"

	"github.com/weir-lb/weir/internal/ascii"
	"github.com/weir-lb/weir/lb/http1"
	"github.com/weir-lb/weir/lb/request"
	"github.com/weir-lb/weir/lb/variable"
)

// redirectRule is one proxy_redirect.
type redirectRule struct {
	matchText   *variable.Template
	regex       *variable.Regex // if nil, matchText is matched as a prefix
	replacement *variable.Template
}

// rewriteRedirect rewrites a Location or Refresh header with the first matching rule.
func (d *responseDelivery) rewriteRedirect(f *request.HeaderField) {
	header := &d.r.UpstreamHeader
	value := header.Value(f)
	at := 0
	if f.ID == request.HeaderRefresh {
		i := bytes.Index(ascii.ToLower(value), []byte("url="))
		if i < 0 {
			return
		}
		at = i + len("url=")
	}
	for i := range d.h.redirectRules {
		target, ok := d.h.redirectRules[i].apply(d.r, value[at:])
		if !ok {
			continue
		}
		if f.ID == request.HeaderLocation {
			f.SkipForwarding = true
			d.r.Response.Location = target
			return
		}
		whole := append(d.r.Arena().Scratch(), value[:at]...)
		d.replaceHeader(f, d.r.Arena().CommitScratch(append(whole, target...)))
		return
	}
}

// replaceHeader changes a response header's value in place. Order matters: among cookies with the same name, the last
// one wins.
func (d *responseDelivery) replaceHeader(f *request.HeaderField, value []byte) {
	h := &d.r.UpstreamHeader
	name := h.Name(f)
	d.copyHeaderBufOnAppend()
	buf := h.Buf
	at := uint32(len(buf))
	buf = append(append(buf, name...), ": "...)
	f.Name = request.Span{Off: at, End: uint32(len(buf)) - 2}
	buf = http1.AppendSanitized(buf, value)
	f.Value = request.Span{Off: f.Name.End + 2, End: uint32(len(buf))}
	h.Buf = append(buf, "\r\n"...)
	f.LineEnd = uint32(len(h.Buf))
}

// addHeader adds a response header as if the upstream had sent it.
func (d *responseDelivery) addHeader(name string, value []byte) {
	d.copyHeaderBufOnAppend()
	d.r.UpstreamHeader.Add([]byte(name), value)
}

// copyHeaderBufOnAppend makes the first append to the header's buffer copy it, because it may belong to a cache entry.
func (d *responseDelivery) copyHeaderBufOnAppend() {
	if !d.ownsHeaderBuf {
		d.r.UpstreamHeader.Buf = slices.Clip(d.r.UpstreamHeader.Buf)
		d.ownsHeaderBuf = true
	}
}

// apply returns the rewritten URL and reports whether the rule matched.
func (d *redirectRule) apply(r *request.Request, url []byte) ([]byte, bool) {
	if d.regex != nil {
		if !d.regex.Match(r, url) {
			return nil, false
		}
		return d.replacement.Value(r), true
	}
	from := d.matchText.Value(r)
	if !bytes.HasPrefix(url, from) {
		return nil, false
	}
	to := d.replacement.Value(r)
	dst := append(r.Arena().Scratch(), to...)
	return r.Arena().CommitScratch(append(dst, url[len(from):]...)), true
}
