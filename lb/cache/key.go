package cache

import (
	"bytes"
	"net/url"
	"regexp"

	"github.com/weir-lb/weir/lb/request"
)

// urlVariablePattern matches the variables that depend only on what is requested, not on who requests it.
var urlVariablePattern = regexp.MustCompile(`(?i)\$\{?(scheme|(http_|proxy_)?host|server_name|(server|proxy)_port|` +
	`(request_|document_)?uri|(is_)?args|query_string|request_method|slice_range)\b`)

// methodVariablePattern matches $request_method.
var methodVariablePattern = regexp.MustCompile(`(?i)\$\{?request_method\b`)

// cacheKey returns the key text for r. The default proxy_cache_key ends in the client's request URI; after a rewrite,
// an internal redirect or in a subrequest, the current path replaces that URI.
func (c *Cache) cacheKey(r *request.Request) []byte {
	key := c.keyTemplate.Value(r)
	if !c.Key.Pos.IsZero() || !r.URIChanged {
		return key
	}
	text := append(r.Arena().Scratch(), bytes.TrimSuffix(key, r.URI())...)
	text = append(text, (&url.URL{Path: string(r.Path)}).EscapedPath()...)
	if len(r.Args) > 0 {
		text = append(append(text, '?'), r.Args...)
	}
	return r.Arena().CommitScratch(text)
}
