package sticky

import (
	"cmp"
	"strings"

	"github.com/weir-lb/weir/config"
	"github.com/weir-lb/weir/internal/ascii"
)

// CookieScopes holds the domain and path of the upstreams' cookies. A browser keeps cookies of one name apart if those differ, so such
// upstreams do not share their clients.
type CookieScopes map[uint32]cookieScope // by scope.upstreamTag

type cookieScope struct{ domain, path string }

// Add records the attributes of an upstream's cookie.
func (m CookieScopes) Add(upstream config.UpstreamKey, domain, path string) {
	m[upstreamTagOf(upstream)] = cookieScope{domain: ascii.ToLower(strings.TrimPrefix(domain, ".")), path: cmp.Or(path, "/")}
}

// differ reports whether two upstreams are known to set different cookies.
func (m CookieScopes) differ(tag, otherTag uint32) bool {
	own, isKnown := m[tag]
	other, isOtherKnown := m[otherTag]
	return isKnown && isOtherKnown && own != other
}
