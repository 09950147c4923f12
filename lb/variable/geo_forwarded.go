package variable

import (
	"bytes"
	"net/netip"
	"slices"
	"strconv"
	"unsafe"
)

// ForwardedAddr returns the client address reported by a trusted proxy: the last address in the comma-separated list
// or, if recursive, the last untrusted one. It returns client if client is not trusted. At an invalid entry it stops
// and returns the address found so far.
func ForwardedAddr(client netip.Addr, list []byte, trusted []netip.Prefix, recursive bool) netip.Addr {
	for isTrusted(client, trusted) {
		list = bytes.TrimRight(list, " ,")
		at := bytes.LastIndexAny(list, " ,") + 1
		addr, ok := ParseAddrPort(list[at:])
		if !ok {
			return client
		}
		client = addr.Addr()
		list = list[:at]
		if !recursive {
			return client
		}
	}
	return client
}

func isTrusted(a netip.Addr, trusted []netip.Prefix) bool {
	a = a.Unmap().WithZone("")
	return slices.ContainsFunc(trusted, func(p netip.Prefix) bool { return p.Contains(a) })
}

// ParseAddrPort parses "192.0.2.1", "192.0.2.1:80", "2001:db8::1" and "[2001:db8::1]:80".
func ParseAddrPort(b []byte) (a netip.AddrPort, ok bool) {
	colon := bytes.LastIndexByte(b, ':')
	bracketed := len(b) > 0 && b[0] == '['
	if colon < 0 || (!bracketed && bytes.IndexByte(b, ':') < colon) {
		addr, ok := ParseAddr(b)
		return netip.AddrPortFrom(addr, 0), ok
	}
	port, ok := parsePort(b[colon+1:])
	if !ok {
		return a, false
	}
	host := b[:colon]
	if bracketed {
		if host[len(host)-1] != ']' {
			return a, false
		}
		host = host[1 : len(host)-1]
	}
	addr, ok := ParseAddr(host)
	return netip.AddrPortFrom(addr, port), ok
}

func parsePort(b []byte) (uint16, bool) {
	if len(b) == 0 || len(b) > 5 {
		return 0, false
	}
	n, err := strconv.ParseUint(string(b), 10, 16)
	return uint16(n), err == nil && n > 0
}

// ParseAddr parses an IP address without allocating. It rejects IPv6 zones, which have no meaning on this host.
func ParseAddr(b []byte) (netip.Addr, bool) {
	if v4, ok := parseIPv4(b); ok {
		return v4, true
	}
	if bytes.IndexByte(b, ':') < 0 || bytes.IndexByte(b, '%') >= 0 {
		return netip.Addr{}, false
	}
	// A string conversion would allocate on every request. The unsafe string escapes only in the error, which is
	// discarded.
	a, err := netip.ParseAddr(unsafe.String(&b[0], len(b)))
	return a, err == nil
}

// parseIPv4 accepts leading zeros, as nginx does, because some proxies send them. Octets are always decimal.
func parseIPv4(b []byte) (addr netip.Addr, ok bool) {
	var quad [4]byte
	n := 0
	value := 0
	digits := 0
	for _, c := range b {
		switch {
		case '0' <= c && c <= '9':
			value = 10*value + int(c-'0')
			digits++
			if value > 255 {
				return addr, false
			}
		case c == '.' && digits > 0 && n < 3:
			quad[n] = byte(value)
			n++
			value, digits = 0, 0
		default:
			return addr, false
		}
	}
	if n != 3 || digits == 0 {
		return addr, false
	}
	quad[3] = byte(value)
	return netip.AddrFrom4(quad), true
}
