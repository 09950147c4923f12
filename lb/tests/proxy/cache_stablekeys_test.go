package proxy

import (
	"slices"
	"testing"

	"github.com/weir-lb/weir/internal/testing/fixture"
	"github.com/weir-lb/weir/lb"
	"github.com/weir-lb/weir/lb/lbtest"
)

// Cached files and the purges that nodes send each other are identified by key, so the keys must never change.
func TestCacheKeysAreStable(t *testing.T) {
	t.Parallel()
	b := lbtest.Start(t, `http { proxy_cache_path cache keys_zone=z:1m; upstream app { server 127.0.0.1:1; }
		server { listen 127.0.0.1:8080; proxy_cache z;
			location /plain/ { proxy_pass http://app; }
			location /uri/ { proxy_pass http://app/v1/; }
			location /port/ { proxy_pass https://127.0.0.1:8443; }
			location /rewrite/ { rewrite ^/rewrite(.*) /new$1 break; proxy_pass http://app; }
			location /socket/ { proxy_pass http://unix:/nowhere.sock; }
			location /variable/ { proxy_pass http://app/$host$uri; }
			location /explicit/ { proxy_cache_key "$scheme://$host$uri$is_args$args"; proxy_pass http://app/; }
		} }`)
	for _, c := range []struct{ location, key string }{
		{location: "plain", key: "httpapp/plain/a%20b?x=1"},
		{location: "uri", key: "httpapp/v1/a%20b?x=1"},
		{location: "port", key: "http127.0.0.1:8443/port/a%20b?x=1"},
		{location: "rewrite", key: "httpapp/new/a%20b?x=1"},
		{location: "socket", key: "httplocalhost:/nowhere.sock:/socket/a%20b?x=1"},
		{location: "variable", key: "httpapp/127.0.0.1/variable/a%20b"},
		{location: "explicit", key: "http://127.0.0.1/explicit/a b?x=1"},
	} {
		targets, err := b.PurgeTargets(lb.ExplainRequest{URL: "http://" + b.Addr(fixture.Addr) + "/" + c.location + "/a%20b?x=1"})
		if want := []lb.CacheKey{{Zone: "z", Key: c.key}}; err != nil || !slices.Equal(targets.Keys, want) {
			t.Errorf("%s: got %q, %v; want %q", c.location, targets.Keys, err, want)
		}
	}
}
