package directives

import (
	"strings"
	"testing"

	"github.com/weir-lb/weir/internal/testing/fixture"
	"github.com/weir-lb/weir/lb/lbtest"
)

// A long proxied page runs its SSI includes while it streams, whatever lies between the upstream and the client.
func TestLongPageWithIncludes(t *testing.T) {
	t.Parallel()
	text := strings.Repeat("x", 100_000)
	be := lbtest.StartBackend(t, func(c *lbtest.Call) {
		if strings.HasSuffix(c.Target, "/part") {
			c.Respond(200, "(part)")
			return
		}
		c.Respond(200, strings.Repeat(text+`<!--#include virtual="part" -->`, 40), "Content-Type: text/html", "Cache-Control: max-age=60")
	})
	b := lbtest.Start(t, `events {} http { proxy_cache_path cache keys_zone=c:1m; server { listen 127.0.0.1:8080; ssi on;
		location / { proxy_pass http://`+be.Addr()+`; }
		location /whole/ { proxy_pass http://`+be.Addr()+`; proxy_buffering off; }
		location /paced/ { proxy_pass http://`+be.Addr()+`; limit_rate 100m; }
		location /cached/ { proxy_pass http://`+be.Addr()+`; proxy_cache c; proxy_cache_valid 1m; } } }`)
	want := strings.Repeat(text+"(part)", 40)
	for _, path := range []string{"/page", "/whole/page", "/paced/page", "/cached/page", "/cached/page"} {
		if r := b.Get(fixture.Addr, path); r.Status != 200 || r.Body != want {
			t.Errorf("%s: %d, %d bytes instead of %d", path, r.Status, len(r.Body), len(want))
		}
	}
	if n := len(b.Errors.String()); n > 0 {
		t.Error(b.Errors)
	}
}
