package directives

import (
	"slices"
	"testing"

	"github.com/weir-lb/weir/internal/testing/fixture"
	"github.com/weir-lb/weir/lb/lbtest"
)

func TestSliceWithoutCache(t *testing.T) {
	fixture.ForEachProtocol(t, func(t *testing.T, start func(string, string) *fixture.SiteClient) {
		be, requests := contentServer(t, "0123456789")
		c := start("proxy_cache_path cache keys_zone=z:1m;", `slice 4; proxy_cache z; proxy_set_header Range $slice_range;
			location /off { proxy_cache off; proxy_pass `+be+`; }
			location /variable { proxy_cache $arg_zone; proxy_pass `+be+`; }
			location /unsliced { proxy_cache off; proxy_set_header X-Other 1; proxy_pass `+be+`; }`)
		for path, slices := range map[string]int64{"/off": 2, "/variable": 2, "/unsliced": 1} {
			requests.Store(0)
			resp := c.Expect("206 5678", path, "Range: bytes=5-8")
			if got := resp.Header["Content-Range"]; len(got) != 1 || got[0] != "bytes 5-8/10" || requests.Load() != slices {
				t.Errorf("%s: Content-Range %q after %d requests", path, got, requests.Load())
			}
			c.Expect("200 0123456789", path)
			c.Expect("206 89", path, "Range: bytes=-2")
			c.Expect("304", path, `If-None-Match: "v1"`)
		}
	})
}

func TestRangeOfUncacheableResponse(t *testing.T) {
	fixture.ForEachProtocol(t, func(t *testing.T, start func(string, string) *fixture.SiteClient) {
		be := lbtest.StartBackend(t, func(c *lbtest.Call) {
			c.Respond(200, "0123456789", "Accept-Ranges: bytes", "Content-Range: bytes 0-9/10", `ETag: "backend"`)
		})
		for _, conf := range []string{"proxy_cache z;", "proxy_force_ranges on;"} {
			c := start("proxy_cache_path cache keys_zone=z:1m;", conf+`location / { add_header ETag '"own"'; proxy_pass http://`+be.Addr()+`; }`)
			if got := c.Expect("206 12", "/", "Range: bytes=1-2").Header["Content-Range"]; !slices.Equal(got, []string{"bytes 1-2/10"}) {
				t.Errorf("%s Content-Range: %q", conf, got)
			}
			c.Expect("206 12", "/", "Range: bytes=1-2", `If-Range: "own"`)
			c.Expect("200", "/", "Range: bytes=1-2", `If-Range: "backend"`)
		}
	})
}
