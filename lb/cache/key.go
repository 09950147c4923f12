package cache

import (
	"bytes"
	"net/url"
	"regexp"

	"github.com/weir-lb/weir/lb/request"
)

// urlVariables matches the variables that depend only on what is requested, not on who requests it.
var urlVariables = regexp.MustCompile(`(?i)\$\{?(scheme|(http_|proxy_)?host|server_name|(server|proxy)_port|(request_|document_)?uri|(is_)?args|query_string|request_method|slice_range)\b`)

// keyOf returns the text under which the reply to r is stored. The one that holds where no proxy_cache_key is written ends
// in what the client asked for; a rewrite, an internal redirect or a subrequest has its own path in the place of that.
func (c *Cache) keyOf(r *request.Request) []byte {
	key := c.key.Value(r)
	if !c.Key.Pos.IsZero() || !r.Changed {
		return key
	}
	text := append(r.Arena().Take(), bytes.TrimSuffix(key, r.URI())...)
	text = append(text, (&url.URL{Path: string(r.Path)}).EscapedPath()...)
	if len(r.Args) > 0 {
		text = append(append(text, '?'), r.Args...)
	}
	return r.Arena().Keep(text)
}
