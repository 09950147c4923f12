package config

import (
	"strings"
	"unicode"
)

// lint warns about configuration that is valid but probably unintended.
func (b *builder) lint() {
	if b.errorCount == 0 && len(b.cfg.HTTP.Servers) == 0 { // included files may be missing
		b.cfg.Warnings = append(b.cfg.Warnings, Warning{Pos: b.cfg.HTTP.Pos, Msg: `no "server" is defined in the "http" block`, Hint: "no port is open for clients"})
	}
	for _, m := range b.cfg.HTTP.Maps {
		b.lintMap(m)
	}
	b.lintSchemes()
	b.lintStickyCookies()
	b.lintCaches()
	b.lintAuth()
	b.lintAPI()
	b.noteConnectionHeaders()
}

// noteConnectionHeaders adds a note for connection-specific headers set for HTTP/2 upstreams, where they are not
// allowed (RFC 9113, 8.2.2).
func (b *builder) noteConnectionHeaders() {
	type place struct {
		at   Pos
		name string
	}
	noted := map[place]bool{}
	for _, l := range b.locations() {
		if l.Proxy == nil || l.UpstreamSettings().HTTPVersion != HTTP20 {
			continue
		}
		for _, h := range l.UpstreamSettings().SetHeaders {
			if h.Value.Value == "" || noted[place{h.Pos, h.Name}] || !isConnectionHeader(h.Name) {
				continue
			}
			noted[place{h.Pos, h.Name}] = true
			what := "proxy_set_header " + h.Name
			if l.Proxy.GRPC {
				what = "grpc_set_header " + h.Name
			}
			b.cfg.Notes = append(b.cfg.Notes, Note{Pos: h.Pos, Directive: what, State: Ignored,
				Msg: `"` + what + `" has no effect on requests over HTTP/2, which has neither this field nor upgrades of connections`})
		}
	}
}

// isConnectionHeader reports whether name is a connection-specific HTTP/1 header.
func isConnectionHeader(name string) bool {
	return indexFold([]string{"Connection", "Upgrade", "Keep-Alive", "Proxy-Connection", "Transfer-Encoding", "HTTP2-Settings"}, name) >= 0
}

// lintCaches adds a note for caches that store only responses with explicit freshness information, which most
// applications do not send.
func (b *builder) lintCaches() {
	warned := map[Pos]bool{}
	for _, l := range b.locations() {
		c := &l.UpstreamSettings().Cache
		if l.Proxy == nil || l.Proxy.GRPC || c.Zone.IsZero() || len(c.Valid) > 0 || c.Heuristic > 0 || warned[c.Zone.Pos] {
			continue
		}
		warned[c.Zone.Pos] = true
		b.cfg.Notes = append(b.cfg.Notes, Note{Pos: c.Zone.Pos, Directive: "proxy_cache", State: Supported,
			Msg: `"proxy_cache" without "proxy_cache_valid" stores only replies that say themselves how long they are fresh: ` +
				`most applications do not; "proxy_cache_valid 200 1m;" would store theirs`})
	}
}

// lintAuth warns about incomplete authentication settings: auth_basic without a user file admits everyone, and auth_jwt
// without keys admits no one.
func (b *builder) lintAuth() {
	warned := map[Pos]bool{}
	for _, l := range b.locations() {
		a := &l.AuthSettings
		if a.AuthBasic.IsZero() || a.AuthBasic.Value == "off" || !a.AuthBasicUserFile.IsZero() || warned[a.AuthBasic.Pos] {
			continue
		}
		warned[a.AuthBasic.Pos] = true
		b.cfg.Warnings = append(b.cfg.Warnings, Warning{
			Pos:  a.AuthBasic.Pos,
			Msg:  `"auth_basic" without "auth_basic_user_file" lets everybody in`,
			Hint: `name the file of users and passwords, which "htpasswd" makes`,
		})
	}
	for _, l := range b.locations() {
		j := &l.JWT
		if j.Realm.IsZero() || j.Realm.Value == "off" || len(j.KeyFiles)+len(j.KeyPaths) > 0 || warned[j.Realm.Pos] {
			continue
		}
		warned[j.Realm.Pos] = true
		b.cfg.Warnings = append(b.cfg.Warnings, Warning{
			Pos:  j.Realm.Pos,
			Msg:  `"auth_jwt" without keys lets nobody in`,
			Hint: `"auth_jwt_key_file" names them, or "auth_jwt_key_request" who has them`,
		})
	}
}

// lintStickyCookies warns of cookies without a path, which browsers scope to the directory of each request (RFC 6265, 5.1.4).
func (b *builder) lintStickyCookies() {
	for _, u := range b.cfg.HTTP.Upstreams {
		if s := &u.Sticky; s.Kind == StickyCookieKind && s.Cookie.Path == "" {
			b.cfg.Warnings = append(b.cfg.Warnings, Warning{
				Pos:  s.Pos,
				Msg:  `"sticky cookie" without "path" gives a browser one cookie per directory, each possibly for another server`,
				Hint: `add "path=/"`,
			})
		}
	}
}

// lintMap detects the common WebSocket map written with a space where the empty key was intended. Ordinary requests
// then carry "Connection: upgrade".
func (b *builder) lintMap(m *Map) {
	for _, e := range m.Entries {
		if e.Regex == nil && e.Key != "" && strings.TrimFunc(e.Key, unicode.IsSpace) == "" {
			b.cfg.Warnings = append(b.cfg.Warnings, Warning{
				Pos:  e.Pos,
				Msg:  `the key of "map" for $` + m.Name + " is blank but not empty, so that an absent value does not match it",
				Hint: "write '' for requests without the field",
			})
		}
	}
}

// lintSchemes warns about upstreams that are used both with and without TLS, because servers rarely accept both on one
// port.
func (b *builder) lintSchemes() {
	first := map[*Upstream]*ProxyPass{}
	warned := map[*Upstream]bool{}
	for _, p := range b.proxyPasses() {
		u := b.findUpstream(p.Host)
		switch {
		case p.Vars || u == nil || warned[u]:
		case first[u] == nil:
			first[u] = p
		case first[u].TLS != p.TLS:
			warned[u] = true
			plain, tls := first[u], p
			if plain.TLS {
				plain, tls = tls, plain
			}
			b.cfg.Warnings = append(b.cfg.Warnings, Warning{
				Pos:  tls.Pos,
				Msg:  `upstream "` + u.Name + `" is passed to with ` + tls.Scheme() + ` here and with ` + plain.Scheme() + ` at ` + plain.Pos.String(),
				Hint: "if its servers do not speak TLS, the handshake fails and clients get 502",
			})
		}
	}
}
