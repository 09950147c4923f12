package config

import (
	"fmt"
	"maps"
	"reflect"
	"slices"
	"strings"
	"testing"

	"github.com/weir-lb/weir/internal/testing/golden"
)

// Templates for the directives of a fingerprintCase.
const (
	atMain     = "%s"
	atHTTP     = "http { %s }"
	atServer   = "http { server { %s } }"
	atLocation = "http { server { location / { %s } } }"
	atUpstream = "http { upstream a { zone a 64k; %s } }"
)

// fingerprintCase is a pair of configurations. Further files follow lines like "-- a.conf --".
type fingerprintCase struct{ name, template, a, b string }

func (c fingerprintCase) isEqual(t *testing.T) bool {
	t.Helper()
	of := func(directives string) Fingerprint {
		return loadFingerprint(t, testOptions(splitFiles(fmt.Sprintf(c.template, directives))))
	}
	return reflect.DeepEqual(of(c.a), of(c.b))
}

func loadFingerprint(t *testing.T, o Options) Fingerprint {
	t.Helper()
	cfg, err := Load(o)
	if err != nil {
		t.Fatal(err)
	}
	return cfg.Fingerprint()
}

func TestFingerprintIgnoresNodeLocalSettings(t *testing.T) {
	t.Parallel()
	for _, c := range []fingerprintCase{
		{"main context", atMain, "http {}", "user www; pid a.pid; error_log e; events { worker_connections 9; } http {}"},
		{"cluster", atMain, "http {}", "cluster { name s; node x; listen 10.0.0.1; data d; secret s; } http {}"},
		{"logs", atLocation, "", "access_log a.log; error_log e.log debug;"},
		{"stream logs", "stream { server { listen 53; return a; %s } }", "", "access_log off; error_log e.log;"},
		{"open file cache", atHTTP, "", "open_file_cache max=9; open_file_cache_valid 1s; open_file_cache_min_uses 2; open_file_cache_errors on;"},
		{"listen address", atServer, "listen 10.0.0.1:80;", "listen [::1]:81;"},
		{"listen socket", atServer, "listen localhost:80;", "listen unix:/run/a.sock;"},
		{"listen range", atServer, "listen 80-81;", "listen 90; listen 95;"},
		{"default listen", atServer, "", "listen 8080;"},
		{"stream listen", "stream { server { %s return a; } }", "listen 53;", "listen 10.0.0.1:54;"},
		{"state file", "http { upstream a { zone a 64k; state a.state; } }\n-- a.state --\n%s", "", "server 10.0.0.1;"},
		{"ignored", atHTTP, "", "sendfile on; types_hash_max_size 4096; ssl_dhparam dh.pem;"},
		{"not implemented", atHTTP, "", "rewrite_log on;"},
		{"unused CGI", atHTTP, "", "fastcgi_param A b; fastcgi_cache_path c keys_zone=c:1m; uwsgi_temp_path t; scgi_read_timeout 1s;"},
		{"CGI elsewhere", "http { server { location /a { fastcgi_pass 127.0.0.1:1; } location /b { %s } } }", "", "fastcgi_param A b;"},
		{"unused OIDC", atHTTP, "", "auth_oidc off; oidc_provider p { issuer https://a; client_id b; }"},
		{"unused HTTP/3", atServer, "", "http3 off; quic_retry on; ssl_early_data on;"},
	} {
		if !c.isEqual(t) {
			t.Errorf("%s: %q and %q differ", c.name, c.a, c.b)
		}
	}
}

func TestFingerprintIgnoresSpelling(t *testing.T) {
	t.Parallel()
	for _, c := range []fingerprintCase{
		{"comments and white space", atHTTP, "gzip on;", "# a comment\n\tgzip\n on ;"},
		{"quotes", atHTTP, `add_header A "b c";`, `add_header "A" 'b c';`},
		{"includes", atMain, "http { gzip on; etag off; }", "http { include *.inc; }\n-- a.inc --\ngzip on;\n-- b.inc --\netag off;"},
		{"order of directives", atHTTP, "gzip on; server {} etag off;", "etag off; gzip on; server {}"},
		{"order of blocks", atMain, "http {} stream {}", "stream {} http {}"},
		{"position of the method", atUpstream, "least_conn; server 10.0.0.1;", "server 10.0.0.1; least_conn;"},
		{"order of parameters", atUpstream, "server 10.0.0.1 weight=2 down;", "server 10.0.0.1 down weight=2;"},
		{"order of keywords", atHTTP, "proxy_next_upstream error timeout;", "proxy_next_upstream timeout error;"},
		{"listen parameters", atServer, "listen 80 default rcvbuf=1k;", "listen 80 rcvbuf=1024 default_server;"},
		{"flags", atHTTP, "gzip on;", "gzip ON;"},
		{"times", atHTTP, "send_timeout 2m; resolver 10.0.0.53 valid=1m;", "send_timeout 120; resolver 10.0.0.53 valid=60s;"},
		{"sizes", atHTTP, "client_max_body_size 2m;", "client_max_body_size 2048K;"},
		{"cache parameters", atHTTP, "proxy_cache_path c keys_zone=c:1m inactive=1h;", "proxy_cache_path c inactive=60m keys_zone=c:1024k;"},
		{"absolute paths", atHTTP, "root www; keyval_zone zone=k:64k state=k;", "root /etc/weir/www; keyval_zone zone=k:64k state=/etc/weir/k;"},
		{"server names", atServer, "server_name a.example B.example;", "server_name a.example; server_name b.example;"},
		{"location modifier", atServer, "location =/a {}", "location = /a {}"},
		{"parentheses", atServer, `if ($a = "") {}`, `if ( $a = "" ) {}`},
		{"log format strings", atHTTP, "log_format a '$status $uri';", "log_format a '$status ' '$uri';"},
		{"types", atHTTP, "types { a/b x y; c/d z; }", "types { c/d z; a/b y; a/b X; }"},
		{"map default", atHTTP, "map $uri $a { default 0; /a 1; }", "map $uri $a { /a 1; default 0; }"},
		{"match", atHTTP, "match m { status 200; body ~ a; }", "match m { body ~ a; status 200; }"},
	} {
		if !c.isEqual(t) {
			t.Errorf("%s: %q and %q differ", c.name, c.a, c.b)
		}
	}
}

func TestFingerprintDetectsDifferences(t *testing.T) {
	t.Parallel()
	for _, c := range []fingerprintCase{
		{"empty block", atMain, "http {}", "http {} stream {}"},
		{"word boundaries", atHTTP, "add_header Ab c;", "add_header A bc;"},
		{"nesting", atServer, "location / { gzip on; }", "location / {} gzip on;"},
		{"listen parameter", atServer, "listen 80;", "listen 80 proxy_protocol;"},
		{"number of ports", atServer, "listen 80;", "listen 80-81;"},
		{"log format", atHTTP, "log_format a $status;", "log_format a $uri;"},
		{"path", atHTTP, "root www;", "root /srv/www;"},
		{"session tickets", atHTTP, "", "ssl_session_cache off;"},
		{"time", atHTTP, "send_timeout 1m;", "send_timeout 1M;"},
		{"text like a time", atServer, "return 200 1m;", "return 200 60s;"},
		{"text like a flag", atServer, "add_header A on;", "add_header A ON;"},
		{"case of a regex", atServer, `server_name ~^\d$;`, `server_name ~^\D$;`},
		{"map key like a directive", atHTTP, "map $uri $a { access_log 1; upstream 1; }", "map $uri $a { access_log 2; upstream 1; }"},
		{"used CGI", "http { %s server { location / { uwsgi_pass 127.0.0.1:1; } } }", "", "uwsgi_param A b;"},
		{"FastCGI variables", atHTTP, "", "fastcgi_index a.php;"},
		{"used HTTP/3", "http { server { listen 443 quic; ssl_certificate c; ssl_certificate_key k; %s } }", "", "quic_retry on;"},
		{"order of servers", atUpstream, "server 10.0.0.1; server 10.0.0.2;", "server 10.0.0.2; server 10.0.0.1;"},
		{"repeated parameter", atUpstream, "server 10.0.0.1 weight=2 weight=3;", "server 10.0.0.1 weight=3 weight=2;"},
		{"order of virtual servers", atHTTP, "server { return 204; } server {}", "server {} server { return 204; }"},
		{"order of locations", atServer, "location ~ a {} location ~ b {}", "location ~ b {} location ~ a {}"},
		{"order of names", atServer, "server_name a b;", "server_name b a;"},
		{"order of access rules", atServer, "allow 10.0.0.1; deny all;", "deny all; allow 10.0.0.1;"},
		{"order of rewrites", atServer, "set $a 1; return 200 $a;", "return 200 $a; set $a 1;"},
		{"order of header edits", atServer, "more_set_headers A:b; more_clear_headers A;", "more_clear_headers A; more_set_headers A:b;"},
		{"order of handlers", atLocation, "empty_gif; proxy_pass http://10.0.0.1;", "proxy_pass http://10.0.0.1; empty_gif;"},
		{"order of sticky", atUpstream, "least_conn; sticky cookie a;", "sticky cookie a; least_conn;"},
		{"order of map entries", atHTTP, "map $uri $a { ~a 1; ~b 2; }", "map $uri $a { ~b 2; ~a 1; }"},
	} {
		if c.isEqual(t) {
			t.Errorf("%s: %q and %q are equal", c.name, c.a, c.b)
		}
	}
}

func TestFingerprintIgnoresInstallation(t *testing.T) {
	t.Parallel()
	of := func(dir, host string) Fingerprint {
		file := dir + "/weir.conf"
		o := testOptions(map[string]string{file: "http { server { server_name $hostname; root " + dir + "/www; } }"})
		o.File = file
		o.Hostname = host
		o.StateDir = dir
		return loadFingerprint(t, o)
	}
	if one, other := of("/opt/one", "lb1"), of("/opt/other", "lb2"); !reflect.DeepEqual(one, other) {
		t.Errorf("%v and %v differ", one, other)
	}
}

// TestFingerprintIsStable pins the fingerprints of configurations with most directives, and the directives that do not count. If a
// fingerprint changes or a name leaves the list, increment FingerprintVersion, or nodes will report drift during a rolling upgrade.
func TestFingerprintIsStable(t *testing.T) {
	t.Parallel()
	golden.RunScripts(t, "testdata/fingerprints.txt", func(t *testing.T, text string) string {
		var out strings.Builder
		fmt.Fprintf(&out, "# FingerprintVersion %d. Increment it if a fingerprint below changes, or a name is removed.\n\n", FingerprintVersion)
		withoutEffect := map[string]bool{"oidc_provider": true} // it counts only beside auth_oidc, which older versions refuse
		for _, spec := range allSpecs() {
			d := &Directive{Name: spec.name, spec: &spec}
			if !d.hasEffect() && spec.supportLevel != Refused && spec.allowedContexts&^(InMain|InEvents) != 0 {
				withoutEffect[spec.name] = true
			}
		}
		for names := range slices.Chunk(slices.Sorted(maps.Keys(withoutEffect)), 4) {
			fmt.Fprintf(&out, "# not hashed: %s\n", strings.Join(names, " "))
		}
		out.WriteString("\n")
		for _, entry := range strings.Split(text, "# fingerprint ")[1:] {
			_, conf, _ := strings.Cut(entry, "\n")
			f := loadFingerprint(t, testOptions(map[string]string{testMain: conf}))
			fmt.Fprintf(&out, "# fingerprint %x %x %x\n%s", f.HTTP, f.Stream, f.Upstreams, conf)
		}
		return out.String()
	})
}
