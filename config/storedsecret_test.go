package config

import (
	"fmt"
	"slices"
	"strings"
	"testing"
)

// loadHTTPVersion loads an http block as a version in which every secret but "missing" is stored.
func loadHTTPVersion(t *testing.T, text string) (*Config, error) {
	t.Helper()
	own, _, err := loadOwnFile(t, "")
	if err != nil {
		t.Fatal(err)
	}
	return LoadSharedConfig(own, testVersion{"main.conf": "http { " + text + " }"})
}

func TestStoredSecretWhereNoVariablesAreTaken(t *testing.T) {
	const want = "is not replaced with the secret"
	for _, text := range []string{
		"map $http_key $ok { $secret_a 1; }",
		"map $http_key $ok { $secret_a $secret_a; }",
		"geo $key { default $secret_a; }",
		"server { if ($http_key ~ $secret_a) { return 200; } }",
		"secure_link_secret x$secret_a;",
		"proxy_set_header $secret_a b;",
		"upstream u { server 127.0.0.1; sticky cookie c path=$secret_a; }",
	} {
		if _, err := loadHTTPVersion(t, text); !strings.Contains(fmt.Sprint(err), want) {
			t.Errorf("%s: got %v", text, err)
		}
		cfg, err := loadHTTPVersion(t, strings.ReplaceAll(text, "secret_a", "secret_missing"))
		if err != nil {
			t.Errorf("%s without a stored secret: %v", text, err)
		} else if !strings.Contains(fmt.Sprint(cfg.Warnings), want) {
			t.Errorf("%s without a stored secret: warnings %v", text, cfg.Warnings)
		}
	}
}

func TestStoredSecretWhereVariablesAreTaken(t *testing.T) {
	cfg, err := loadHTTPVersion(t, `
		otel_exporter { endpoint 127.0.0.1:4317; header Authorization "Bearer ${secret_a}"; }
		map $secret_a $secret_mapped { default $secret_a; a $secret_a; }
		log_format f '$secret_a ' '$secret_a';
		match m { require $secret_a; }
		upstream u { server 127.0.0.1; hash $secret_a; sticky cookie c domain=$secret_a; }
		server {
			set $secret_own "$secret_a";
			if ($secret_a = "x$secret_a") { return 200 $secret_a; }
			rewrite ^ /?key=$secret_a?;
			add_header A $secret_a;
			more_set_input_headers "A: $secret_a";
			sub_filter $secret_a $secret_a;
			proxy_redirect $secret_a $secret_a;
			proxy_cache_bypass $secret_a;
			location /a { proxy_pass http://u/$secret_a; proxy_set_body $secret_a; proxy_set_header A $secret_a; }
			location /b { grpc_pass u; grpc_set_header A $secret_a; }
			location /c { uwsgi_param A $secret_a; scgi_param A $secret_a; fastcgi_param A $secret_a if_not_empty; }
			location /d { secure_link_secret $secret_a; }
		}`)
	if err != nil {
		t.Fatal(err)
	}
	if strings.Contains(fmt.Sprint(cfg.Warnings), "secret_") {
		t.Errorf("warnings: %v", cfg.Warnings)
	}
	if got := cfg.HTTP.OTel.Exporter.Headers[0].Value.Value; got != "Bearer value of a" {
		t.Errorf("header of otel_exporter: got %q", got)
	}
	if _, err := loadHTTPVersion(t, "secure_link_secret $secret_missing;"); !strings.Contains(fmt.Sprint(err), "weir secret set missing") {
		t.Errorf("got %v", err)
	}
}

func FuzzStoredSecretReferences(f *testing.F) {
	f.Add("a $secret_one '${SECRET_Two}x'; # $secret_comment\n$secret_three b; c ${secret_open")
	f.Fuzz(func(t *testing.T, text string) {
		for name := range StoredSecretReferences([]byte(text)) {
			if name == "" || strings.ContainsAny(name, "${} ") {
				t.Errorf("invalid name %q", name)
			}
		}
	})
}

func TestStoredSecretReferences(t *testing.T) {
	got := slices.Collect(StoredSecretReferences([]byte("\ufeffa $secret_one '${SECRET_Two}x';\r\n# $secret_comment\r\n$secret_three b;")))
	if want := []string{"one", "two", "three"}; !slices.Equal(got, want) {
		t.Errorf("got %q, want %q", got, want)
	}
}
