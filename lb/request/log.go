package request

import (
	"fmt"

	"github.com/weir-lb/weir/lb/errorlog"
)

// LogEnabled reports whether the error log accepts this level. Hot paths call it before building a message.
func (r *Request) LogEnabled(level errorlog.Level) bool { return r.Log.Enabled(level) }

// Logf is like LogError with formatting, which it skips if the level is disabled.
func (r *Request) Logf(level errorlog.Level, format string, args ...any) {
	if r.Log.Enabled(level) || r.Explanation != nil {
		r.LogError(level, fmt.Sprintf(format, args...))
	}
}

// LogError writes message to the error log, followed by the request context in nginx's format: client, server, request,
// upstream, host, referrer.
func (r *Request) LogError(level errorlog.Level, message string) {
	if r.Explanation != nil {
		r.Explanation.addLine(level, message)
		return
	}
	if !r.Log.Enabled(level) {
		return
	}
	line := make([]byte, 0, 512)
	line = append(line, message...)
	line = r.appendContext(line)
	r.Log.Log(level, r.Conn.Number, string(line))
}

// appendContext omits fields that are not known yet, for example after an invalid request line.
func (r *Request) appendContext(dst []byte) []byte {
	if r.UDP {
		dst = append(dst, ", udp client: "...)
	} else {
		dst = append(dst, ", client: "...)
	}
	dst = append(dst, r.ClientText...)
	dst = append(dst, ", server: "...)
	dst = append(dst, r.ServerName...)
	if line := r.Header.Bytes(r.Line); len(line) > 0 {
		dst = appendQuoted(dst, ", request: ", line)
	}
	if r.Parent != nil {
		dst = appendQuoted(dst, ", subrequest: ", r.Path)
	}
	if len(r.UpstreamURL) > 0 {
		dst = appendQuoted(dst, ", upstream: ", r.UpstreamURL)
	}
	if host, ok := r.Header.Get(HeaderHost); ok {
		dst = appendQuoted(dst, ", host: ", host)
	}
	if referrer, ok := r.Header.Get(HeaderReferer); ok {
		dst = appendQuoted(dst, ", referrer: ", referrer)
	}
	return dst
}

func appendQuoted(dst []byte, name string, value []byte) []byte {
	dst = append(dst, name...)
	dst = append(dst, '"')
	dst = append(dst, value...)
	return append(dst, '"')
}
