package cache

import (
	"net/url"
	"regexp"

	"github.com/weir-lb/weir/lb/request"
)

// urlVariablePattern matches the variables that depend only on what is requested, not on who requests it.
var urlVariablePattern = regexp.MustCompile(`(?i)\$\{?(scheme|(http_|proxy_)?host|server_name|(server|proxy)_port|` +
	`(request_|document_)?uri|(is_)?args|query_string|request_method|slice_range)\b`)

// methodVariablePattern matches $request_method.
var methodVariablePattern = regexp.MustCompile(`(?i)\$\{?request_method\b`)

// cacheKey returns the key text for r. The default proxy_cache_key ends in the client's request URI. As in nginx, the URI for the
// upstream replaces that if it differs: because of proxy_pass, a rewrite, an internal redirect or a subrequest.
func (c *Cache) cacheKey(r *request.Request) []byte {
	if !c.hasDefaultKey {
		return c.keyTemplate.Value(r)
	}
	var suffix []byte
	if c.keySuffix != nil {
		suffix = c.keySuffix(r)
	}
	// This takes 3% fewer instructions for a hit than the template of config.DefaultCacheKey.
	scheme := "http"
	if r.Conn.TLS != nil {
		scheme = "https"
	}
	text := append(append(r.Arena().Scratch(), scheme...), r.ProxyHost...)
	switch {
	case suffix != nil:
		text = append(text, suffix...)
	case !r.URIChanged:
		text = append(text, r.URI()...)
	default:
		text = append(text, (&url.URL{Path: string(r.Path)}).EscapedPath()...)
		if len(r.Args) > 0 {
			text = append(append(text, '?'), r.Args...)
		}
	}
	return r.Arena().CommitScratch(text)
}
