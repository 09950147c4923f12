package http1

import (
	"bytes"

	"github.com/weir-lb/weir/internal/ascii"
	"github.com/weir-lb/weir/lb/request"
)

// checkHost validates Host and sets HostRaw, HostName and HostHasUpper (RFC 9112, 3.2). The host of an absolute-form
// target, validated earlier, takes precedence, but the Host header must still be valid.
func checkHost(r *request.Request) *request.Error {
	if i := r.Header.Index(request.HeaderHost); i >= 0 {
		f := &r.Header.Fields[i]
		name, upper := hostNameLength(r.Header.Value(f))
		if name == 0 {
			return headerError(400, "client sent invalid host header")
		}
		if r.HostRaw.Len() == 0 || r.HostRaw == f.Value {
			r.HostRaw = f.Value
			r.HostName = request.Span{Off: f.Value.Off, End: f.Value.Off + uint32(name)}
			r.HostHasUpper = upper
			return nil
		}
	} else if r.Version >= request.HTTP11 {
		return headerError(400, "client sent HTTP/1.1 request without \"Host\" header")
	}
	name, upper := hostNameLength(r.Header.Bytes(r.HostRaw))
	r.HostName = request.Span{Off: r.HostRaw.Off, End: r.HostRaw.Off + uint32(name)}
	r.HostHasUpper = upper
	return nil
}

// NormalizeHost splits raw into host and port (RFC 3986, 3.2). host is in lower case and has no trailing dot; an IPv6
// address keeps its brackets. port is empty if absent. host is a subslice of raw if that is already in lower case, and
// is appended to dst otherwise. ok is false for an invalid host, including one with userinfo.
func NormalizeHost(dst, raw []byte) (host, port []byte, ok bool) {
	name, upper := hostNameLength(raw)
	if name == 0 {
		return nil, nil, false
	}
	rest := raw[name:]
	rest = bytes.TrimPrefix(rest, []byte("."))
	if len(rest) > 0 {
		port = rest[1:]
	}
	if !upper {
		return raw[:name], port, true
	}
	return AppendLower(dst, raw[:name])[len(dst):], port, true
}

// AppendLower appends host in lower case.
func AppendLower(dst, host []byte) []byte {
	for _, c := range host {
		dst = append(dst, ascii.LowerByte(c))
	}
	return dst
}

// hostNameLength returns the length of the name in host[:port], excluding a trailing dot, and whether it contains
// upper-case letters. It returns 0 for an invalid host.
func hostNameLength(raw []byte) (n int, upper bool) {
	n, upper, ok := hostEnd(raw)
	if !ok || (n < len(raw) && !isPort(raw[n+1:])) {
		return 0, false
	}
	if raw[n-1] == '.' {
		n--
	}
	return n, upper
}

func validHost(raw []byte) bool {
	n, _ := hostNameLength(raw)
	return n > 0
}

// hostEnd returns the offset of the colon before the port, or len(raw). ok is false if the host is empty or has an
// empty label; a trailing dot is allowed.
func hostEnd(raw []byte) (end int, upper, ok bool) {
	if len(raw) > 0 && raw[0] == '[' {
		return ipv6LiteralEnd(raw)
	}
	for i, c := range raw {
		switch class := byteClass[c] & (validInHost | byteIsUpperCase); {
		case class == validInHost:
		case class == validInHost|byteIsUpperCase:
			upper = true
		case c == ':':
			return i, upper, i > 0
		case c != '.' || (i > 0 && raw[i-1] == '.'):
			return 0, false, false
		}
	}
	return len(raw), upper, len(raw) > 0
}

// ipv6LiteralEnd is hostEnd for a bracketed IPv6 address (RFC 3986, 3.2.2). It validates only the characters, because
// the address is only compared with server names.
func ipv6LiteralEnd(raw []byte) (end int, upper, ok bool) {
	colons := 0
	for i := 1; i < len(raw); i++ {
		c := raw[i]
		class := byteClass[c]
		switch {
		case c == ']':
			end = i + 1
			return end, upper, colons > 1 && (end == len(raw) || raw[end] == ':')
		case c == ':':
			colons++
		case class&byteIsHexDigit == 0 && c != '.':
			return 0, false, false
		}
		upper = upper || class&byteIsUpperCase != 0
	}
	return 0, false, false
}

// isPort reports whether p is a valid port number or empty.
func isPort(p []byte) bool {
	n := 0
	for _, c := range p {
		n = 10*n + int(c-'0')
		if !isDigit(c) || n > 65535 {
			return false
		}
	}
	return true
}
