package config

import (
	"fmt"
	"strings"
	"testing"
)

func TestCachePurgeForms(t *testing.T) {
	t.Parallel()
	const pass = "proxy_pass http://127.0.0.1:1; "
	for _, c := range []struct{ server, location, want string }{
		{"", pass + "proxy_cache_purge $a;", "1 conditions"},
		{"", pass + "proxy_cache_purge 1;", "1 conditions"},
		{"", pass + "proxy_cache_purge $a $b; proxy_cache_purge $c;", "3 conditions"},
		{"proxy_cache_purge $a $b;", pass, "2 conditions"},
		{"", "proxy_cache_purge $a $b; location /a { " + pass + "}", "2 conditions"},
		{"", "proxy_cache_purge $a $b; root html;", "2 conditions"},
		{"proxy_cache_purge on;", pass + "proxy_cache_purge $a;", "1 conditions"},
		{"proxy_cache_purge on;", pass + `proxy_cache_purge "";`, "1 conditions"},
		{"proxy_cache_purge $a;", pass + "proxy_cache_purge off;", "0 conditions"},
		{"proxy_cache_purge $a;", pass + "proxy_cache_purge on;", "0 conditions, method {PURGE [] false}"},
		{"proxy_cache_purge BAN from all;", pass, "0 conditions, method {BAN [] false}"},
		{"", pass + "proxy_cache_purge on purge_all from ::1 10.0.0.0/8;", "0 conditions, method {PURGE [::1/128 10.0.0.0/8] true}"},
		{"proxy_cache_purge on;", "proxy_cache_purge z $uri;", "0 conditions, zone z, key $uri"},
		{"", "proxy_cache_purge $a $b;", "0 conditions, zone $a, key $b"},
	} {
		cfg, err := loadText("http { proxy_cache_path c keys_zone=z:1m; server { " + c.server + " location / { " + c.location + " } } }")
		if err != nil {
			t.Fatal(c, err)
		}
		l := cfg.HTTP.Servers[0].Locations[0]
		got := fmt.Sprint(len(l.ProxySettings.Cache.Purge), " conditions")
		if m := l.ProxySettings.Cache.PurgeMethod; m != nil {
			got += fmt.Sprint(", method ", *m)
		}
		if p := l.CachePurge; p != nil {
			got += ", zone " + p.Zone.Value + ", key " + p.Key.Value
		}
		if got != c.want {
			t.Errorf("%s location / { %s }: got %s, want %s", c.server, c.location, got, c.want)
		}
	}
}

func TestCachePurgeOnWarnsOfItsMeaning(t *testing.T) {
	t.Parallel()
	for directive, warns := range map[string]bool{
		"proxy_cache_purge on":          true,
		"fastcgi_cache_purge on":        true,
		"proxy_cache_purge yes":         true,
		"proxy_cache_purge on from ::1": false,
		"proxy_cache_purge PURGE":       false,
		"proxy_cache_purge 1":           false,
	} {
		cfg, err := loadText("http { server { " + directive + "; } }")
		if err != nil {
			t.Fatal(err)
		}
		if got := fmt.Sprint(cfg.Warnings); strings.Contains(got, `write "1"`) != warns {
			t.Errorf("%s: the warnings are %s", directive, got)
		}
	}
}
