package access

import (
	"bytes"
	"fmt"
	"net/netip"
	"slices"
	"strings"

	"github.com/weir-lb/weir/config"
	"github.com/weir-lb/weir/internal/ascii"
	"github.com/weir-lb/weir/lb/request"
	"github.com/weir-lb/weir/lb/variable"
)

// TrustedProxies is the set of addresses in `set_real_ip_from`.
type TrustedProxies struct {
	prefixes         []netip.Prefix
	trustUnixSockets bool
}

// NewTrustedProxies compiles set_real_ip_from directives. It resolves host names once, with lookup.
func NewTrustedProxies(from []config.RealIPSource, lookup func(host string) ([]netip.Addr, error)) (*TrustedProxies, error) {
	t := &TrustedProxies{}
	for _, f := range from {
		switch {
		case f.Unix:
			t.trustUnixSockets = true
		case f.Host == "":
			t.prefixes = append(t.prefixes, f.Prefix.Masked())
		default:
			addrs, err := lookup(f.Host)
			if err != nil {
				return nil, fmt.Errorf("host not found in set_real_ip_from %q: %w in %s", f.Host, err, f.Pos)
			}
			for _, a := range addrs {
				a = a.Unmap().WithZone("")
				t.prefixes = append(t.prefixes, netip.PrefixFrom(a, a.BitLen()))
			}
		}
	}
	return t, nil
}

// Contains reports whether a is trusted. An invalid address stands for a unix socket client.
func (t *TrustedProxies) Contains(a netip.Addr) bool {
	if !a.IsValid() {
		return t.trustUnixSockets
	}
	a = a.Unmap().WithZone("")
	return slices.ContainsFunc(t.prefixes, func(p netip.Prefix) bool { return p.Contains(a) })
}

// RealIP is the handler that replaces the client address with the one reported by a trusted proxy (`real_ip_header`).
// The connection's own address remains in r.Conn.
type RealIP struct {
	trustedProxies   *TrustedProxies
	headerName       []byte
	useForwardedFor  bool // the header is X-Forwarded-For, so all its occurrences are read
	useProxyProtocol bool
	useHeader        bool // with useProxyProtocol, the source in the PROXY header is the sender of the header
	recursive        bool
}

// NewRealIP compiles a location's realip settings, or returns nil if no proxy is trusted.
func NewRealIP(c config.RealIP, lookup func(host string) ([]netip.Addr, error)) (*RealIP, error) {
	if len(c.From) == 0 {
		return nil, nil
	}
	trusted, err := NewTrustedProxies(c.From, lookup)
	if err != nil {
		return nil, err
	}
	header, usesBoth := strings.CutPrefix(c.Header, "proxy_protocol,")
	usesHeader := !ascii.EqualFold(header, "proxy_protocol")
	p := &RealIP{
		trustedProxies:   trusted,
		headerName:       []byte(header),
		useForwardedFor:  ascii.EqualFold(header, request.HeaderXForwardedFor.String()),
		useProxyProtocol: usesBoth || !usesHeader,
		useHeader:        usesHeader,
		recursive:        c.Recursive,
	}
	if c.Header == "" {
		p.headerName = []byte(request.HeaderXRealIP.String())
	}
	return p, nil
}

// Serve implements request.Handler. It does nothing if the client address has already been replaced by the server-level
// realip settings.
func (p *RealIP) Serve(r *request.Request) request.Action {
	if r.ClientPort != r.Conn.Remote.Port() || !bytes.Equal(r.ClientAddrText, r.Conn.RemoteText) {
		return request.Next
	}
	client, found := p.findClient(r)
	if !found {
		return request.Next
	}
	arena := r.Arena()
	r.Client = client.Addr()
	r.ClientPort = client.Port()
	r.ClientAddrText = arena.CommitScratch(client.Addr().AppendTo(arena.Scratch()))
	return request.Next
}

// findClient returns the client address reported by the proxies.
func (p *RealIP) findClient(r *request.Request) (client netip.AddrPort, found bool) {
	direct := r.Conn.Remote.Addr()
	if !p.useProxyProtocol {
		return p.clientFromHeader(r, direct)
	}
	proxied := r.Conn.Proxied
	if proxied == nil || !proxied.Source.IsValid() || !p.trustedProxies.Contains(direct) {
		return client, false
	}
	if p.useHeader {
		if client, found := p.clientFromHeader(r, proxied.Source.Addr()); found {
			return client, true
		}
	}
	return proxied.Source, true
}

// clientFromHeader returns the client address in the header, if direct, its sender, is trusted.
func (p *RealIP) clientFromHeader(r *request.Request, direct netip.Addr) (client netip.AddrPort, found bool) {
	if p.useForwardedFor {
		return p.clientFromForwardedFor(&r.Header, direct)
	}
	value, ok := r.Header.Find(p.headerName)
	if !ok {
		return client, false
	}
	client, _, found = p.trustedProxies.ClientAddr(value, direct, p.recursive)
	return client, found
}

// clientFromForwardedFor reads the X-Forwarded-For headers in reverse order, because the nearest proxy wrote the last one.
func (p *RealIP) clientFromForwardedFor(h *request.Header, direct netip.Addr) (client netip.AddrPort, found bool) {
	first := h.Index(request.HeaderXForwardedFor)
	if first < 0 {
		return client, false
	}
	for i := len(h.Fields) - 1; i >= first; i-- {
		f := &h.Fields[i]
		if f.ID != request.HeaderXForwardedFor {
			continue
		}
		next, more, ok := p.trustedProxies.ClientAddr(h.Value(f), direct, p.recursive)
		if ok {
			client = next
			found = true
			direct = next.Addr()
		}
		if !ok || !more || !p.recursive {
			break
		}
	}
	return client, found
}

// ClientAddr returns the last address in list or, if recursive, the last untrusted one. nearest is the sender of the
// list and must be trusted. more reports that the search may continue in an earlier header.
func (t *TrustedProxies) ClientAddr(list []byte, nearest netip.Addr, recursive bool) (client netip.AddrPort, more, found bool) {
	for t.Contains(nearest) {
		list = bytes.TrimRight(list, " ,")
		at := bytes.LastIndexAny(list, " ,") + 1
		a, ok := variable.ParseAddrPort(list[at:])
		if !ok {
			return client, false, found
		}
		client = a
		nearest = a.Addr()
		found = true
		if !recursive || at == 0 {
			return client, true, true
		}
		list = list[:at-1]
	}
	return client, false, found
}
