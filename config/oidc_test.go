package config

import (
	"fmt"
	"strings"
	"testing"
)

func TestOIDCSessionStore(t *testing.T) {
	t.Parallel()
	cfg, err := loadText(`http { keyval_zone zone=logins:32m state=/var/lib/nginx/logins.json; auth_oidc p; server { }
		oidc_provider p { issuer https://idp.example/; client_id a; session_store logins; } }`)
	if err != nil {
		t.Fatal(err)
	}
	p := cfg.HTTP.OIDCProviders[0]
	if p.StoreSize != 32<<20 || cfg.Data != "/var/lib/nginx/weir" || p.ConfigURL != "https://idp.example/.well-known/openid-configuration" {
		t.Errorf("data %q, provider %+v", cfg.Data, p)
	}
}

func TestOIDCEndpointsBelongToTheServersThatUseThem(t *testing.T) {
	t.Parallel()
	cfg, err := loadText(`http { oidc_provider p { issuer https://idp.example; client_id a; logout_uri /logout; }
		server { listen 81; } server { listen 82; location /a { auth_oidc p; } location = /logout { } } }`)
	if err != nil {
		t.Fatal(err)
	}
	if other, own := cfg.HTTP.Servers[0].Locations, cfg.HTTP.Servers[1].Locations; len(other) != 0 || len(own) != 3 || own[1].OIDCEndpoint == nil {
		t.Errorf("got the locations %v and %v", other, own)
	}
}

func TestSharedCacheOfPersonalPagesIsWarnedOf(t *testing.T) {
	t.Parallel()
	const personal = "proxy_cache z; proxy_set_header X-User $oidc_claim_sub;"
	for directives, warns := range map[string]bool{
		personal: true,
		personal + "proxy_cache_key $oidc_claim_sub$uri;":                                                     false,
		personal + "auth_oidc off;":                                                                           false,
		"proxy_cache z; proxy_set_header X-User $mapped;":                                                     true,
		"proxy_cache z; proxy_set_header X-User $nested;":                                                     true,
		"proxy_cache z; set $user $mapped; proxy_set_body $user;":                                             true,
		"proxy_cache z; proxy_set_header X-Site $mapped_host;":                                                false,
		personal + "proxy_cache_key $mapped$uri;":                                                             false,
		"} location @app { auth_oidc off; proxy_pass http://127.0.0.1:1; " + personal:                         true,
		"} location /a { proxy_cache z; proxy_cache_key $uri; proxy_pass http://127.0.0.1:1/$oidc_claim_sub;": true,
		"proxy_cache z;": false,
		"proxy_set_header X-User $oidc_claim_sub;": false,
	} {
		cfg, err := loadText(`http { proxy_cache_path c keys_zone=z:1m; oidc_provider p { issuer https://idp.example; client_id a; }
			map $oidc_claim_sub $mapped { ann 1; } map $host $mapped_host { a 1; } auth_jwt_claim_set $nested user id;
			server { auth_oidc p; location / { proxy_pass http://127.0.0.1:1; ` + directives + ` } } }`)
		if err != nil {
			t.Fatal(err)
		}
		if got := fmt.Sprint(cfg.Warnings); strings.Contains(got, "all users share its cache") != warns {
			t.Errorf("%s: the warnings are %s", directives, got)
		}
	}
}
