package config

import (
	"strings"
	"unicode"
)

// lint warns of what is legal and hardly meant.
func (b *builder) lint() {
	if b.unread == 0 && len(b.cfg.HTTP.Servers) == 0 { // perhaps the files that an include names have gone
		b.cfg.Warnings = append(b.cfg.Warnings, Warning{Pos: b.cfg.HTTP.Pos, Msg: `no "server" is defined in the "http" block`, Hint: "no port is open for clients"})
	}
	for _, m := range b.cfg.HTTP.Maps {
		b.lintMap(m)
	}
	b.lintSchemes()
	b.lintStickyCookies()
	b.lintCaches()
	b.lintLogins()
	b.lintAPI()
	b.noteConnectionFields()
}

// noteConnectionFields tells of fields that are set for upstreams to which
// HTTP/2 is spoken, which does not have them (RFC 9113, 8.2.2).
func (b *builder) noteConnectionFields() {
	type place struct {
		at   Pos
		name string
	}
	told := map[place]bool{}
	for _, l := range b.locations() {
		if l.Proxy == nil || l.Exchanges().HTTPVersion != HTTP20 {
			continue
		}
		for _, h := range l.Exchanges().SetHeaders {
			if h.Value.Value == "" || told[place{h.Pos, h.Name}] || !isConnectionField(h.Name) {
				continue
			}
			told[place{h.Pos, h.Name}] = true
			what := "proxy_set_header " + h.Name
			if l.Proxy.GRPC {
				what = "grpc_set_header " + h.Name
			}
			b.cfg.Notes = append(b.cfg.Notes, Note{Pos: h.Pos, Directive: what, State: Meaningless,
				Msg: `"` + what + `" has no effect on requests over HTTP/2, which has neither this field nor upgrades of connections`})
		}
	}
}

// isConnectionField tells whether a field is one of HTTP/1's own.
func isConnectionField(name string) bool {
	return indexFold([]string{"Connection", "Upgrade", "Keep-Alive", "Proxy-Connection", "Transfer-Encoding", "HTTP2-Settings"}, name) >= 0
}

// lintCaches finds caches that store nothing unless the replies ask for it,
// which those of most applications do not.
func (b *builder) lintCaches() {
	warned := map[Pos]bool{}
	for _, l := range b.locations() {
		c := &l.Exchanges().Cache
		if l.Proxy == nil || l.Proxy.GRPC || c.Zone.IsZero() || len(c.Valid) > 0 || c.Heuristic > 0 || warned[c.Zone.Pos] {
			continue
		}
		warned[c.Zone.Pos] = true
		b.cfg.Notes = append(b.cfg.Notes, Note{Pos: c.Zone.Pos, Directive: "proxy_cache", State: Supported,
			Msg: `"proxy_cache" without "proxy_cache_valid" stores only replies that say themselves how long they are fresh: ` +
				`most applications do not; "proxy_cache_valid 200 1m;" would store theirs`})
	}
}

// lintLogins finds places that ask nobody for a password though they look as if
// they did.
func (b *builder) lintLogins() {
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

// lintMap finds the map of the WebSocket recipe with one space where an empty
// key is meant: ordinary requests then carry "Connection: upgrade".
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

// lintSchemes finds upstream groups that are passed to with TLS and without:
// servers hardly ever speak both on one port.
func (b *builder) lintSchemes() {
	first := map[*Upstream]*ProxyPass{}
	warned := map[*Upstream]bool{}
	for _, p := range b.proxies() {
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
