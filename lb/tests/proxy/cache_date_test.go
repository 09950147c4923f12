package proxy

import (
	"strings"
	"testing"
	"time"

	"github.com/weir-lb/weir/internal/testing/fixture"
	"github.com/weir-lb/weir/lb/lbtest"
)

// TestDateOfCachedResponses checks that a cached response keeps its original Date, but that a freshness lifetime set by
// the location counts from now.
func TestDateOfCachedResponses(t *testing.T) {
	t.Parallel()
	made := time.Now().Add(-time.Hour).UTC().Format("Mon, 02 Jan 2006 15:04:05 GMT")
	be := lbtest.StartBackend(t, func(c *lbtest.Call) {
		status := 200
		fields := []string{"Date: " + made}
		if c.Header("X-More") == "missing" {
			status = 404
		}
		if !strings.Contains(c.Header("X-More"), "none") {
			fields = append(fields, "Cache-Control: max-age=7200")
		}
		c.Respond(status, "ok", fields...)
	})
	b := lbtest.Start(t, cacheConf(be, "", `
		location /nginx { proxy_pass http://up; proxy_cache backcache; proxy_cache_rfc off; }
		location /expires { proxy_pass http://up; proxy_cache backcache; expires 10m; }
		location /control { proxy_pass http://up; proxy_cache backcache; proxy_cache_valid 2h; proxy_set_header X-More none; add_header_inherit merge; add_header Cache-Control max-age=600; }
		location /more { proxy_pass http://up; proxy_cache backcache; add_header_inherit merge; add_header Cache-Control public; }
		location /age { proxy_pass http://up; proxy_cache backcache; add_header_inherit merge; add_header Age $upstream_cache_age; }
		location /page { proxy_pass http://up; proxy_cache backcache; proxy_set_header X-More missing; proxy_intercept_errors on; error_page 404 =200 /text; }
		location /text { return 200 text; }
		location /passed { proxy_pass http://up; proxy_cache backcache; proxy_cache_rfc off; proxy_pass_header Date; }`))
	for _, c := range []struct {
		path     string
		old, age bool
	}{
		{"/", true, true}, {"/nginx", false, false}, {"/expires", false, false}, {"/control", false, false}, {"/more", true, true},
		{"/age", true, true}, {"/page", false, false}, {"/passed", true, false},
	} {
		r := b.Get(fixture.Addr, c.path)
		for late := time.Now().Add(lbtest.Timeout); r.Header("X-Cache") != "HIT" && time.Now().Before(late); {
			r = b.Get(fixture.Addr, c.path)
		}
		if old := r.Header("Date") == made; old != c.old || strings.HasPrefix(r.Header("Age"), "36") != c.age || strings.Count(r.String(), "Age: ") > 1 {
			t.Errorf("%s: %v", c.path, r)
		}
	}
}
