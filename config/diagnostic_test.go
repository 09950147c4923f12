package config

import (
	"errors"
	"fmt"
	"strings"
	"testing"
)

// formatDiagnostics returns all diagnostics of a configuration, one per line, without the directory in file names.
func formatDiagnostics(files map[string]string) string {
	cfg, err := Load(testOptions(files))
	var loadErr *LoadError
	if errors.As(err, &loadErr) {
		cfg = loadErr.Config
	}
	var b strings.Builder
	for _, r := range cfg.Diagnostics() {
		kind := map[bool]string{true: "fault: ", false: ""}
		_, isFault := r.(*Error)
		fmt.Fprintf(&b, "%s%s\n", kind[isFault], r)
	}
	return strings.ReplaceAll(b.String(), "/etc/weir/", "")
}

// All errors and warnings are reported in source order. Errors that only follow from an earlier error are suppressed.
func TestAllDiagnosticsAreReported(t *testing.T) {
	t.Parallel()
	for _, c := range []struct {
		name  string
		files map[string]string
		want  string
	}{
		{"order", map[string]string{
			testMain: "nonsense;\nhttp {\ninclude a.inc;\nserver { listen 80; server_name a; dav_methods PUT; }\n" +
				"server { listen 80; server_name a; rooot x; }\n}\nworker_processes x;",
			"/etc/weir/a.inc": "\nsendfile maybe;\n",
		}, `fault: unknown directive "nonsense" in weir.conf:1
fault: invalid value "maybe" in "sendfile" directive, it must be "on" or "off" in a.inc:2
fault: "dav_methods" directive is not supported by weir: files are only read in weir.conf:4
fault: unknown directive "rooot" in weir.conf:5
conflicting server name "a" on 0.0.0.0:80, ignored in weir.conf:5
fault: "worker_processes" directive invalid value in weir.conf:7
`},
		{"a fault before one of syntax", map[string]string{testMain: "nonsense;\nhttp {\nserver { listn 80;\n"},
			"fault: unknown directive \"nonsense\" in weir.conf:1\nfault: unknown directive \"listn\" in weir.conf:3\n" +
				"fault: unexpected end of file, expecting \"}\" in weir.conf:4\n"},
		{"several files with faults of syntax", map[string]string{
			testMain: "http {\ninclude *.inc; include no.conf; }", "/etc/weir/a.inc": "server {", "/etc/weir/b.inc": "}\nfoo;",
		}, "fault: open() \"no.conf\" failed (2: No such file or directory) in weir.conf:2\n" +
			"fault: unexpected end of file, expecting \"}\" in a.inc:1\nfault: unexpected \"}\" in b.inc:1\n"},
		{"consequences", map[string]string{testMain: "http {\nupstream u { srver a; }\nserver { listen 443 ssl; ssl_certificat x;\nproxy_cache c; } }"},
			"fault: unknown directive \"srver\" in weir.conf:2\nfault: unknown directive \"ssl_certificat\" in weir.conf:3\n"},
		{"several of the whole", map[string]string{testMain: "http { proxy_cache c;\nserver { listen 443 ssl; location / { } }\nserver { location / { health_check; } } }"},
			"fault: \"proxy_cache\" zone \"c\" is unknown in weir.conf:1\n" +
				"fault: no \"ssl_certificate\" is defined for the \"listen ... ssl\" directive in weir.conf:2\n" +
				"fault: \"health_check\" requires \"proxy_pass\" or \"grpc_pass\" without variables in the same location in weir.conf:3\n"},
	} {
		if got := formatDiagnostics(c.files); got != c.want {
			t.Errorf("%s:\ngot\n%swant\n%s", c.name, got, c.want)
		}
	}
}

// Settings of a module that weir lacks are accepted as long as nothing enables the module.
func TestUnusedModuleSettingsAreIgnored(t *testing.T) {
	t.Parallel()
	const refused = "fault: "
	const idle = "no fault"
	const silent = "no remark" // because the behavior matches nginx
	for _, c := range []struct{ text, want string }{
		{"fastcgi_buffers 8 16k; server { fastcgi_param A $b; }", silent},
		{"fastcgi_cache_path /tmp/c levels=1:2 keys_zone=c:1m;", idle},
		{"server { location / { fastcgi_pass a; } }", refused},
		{"uwsgi_temp_path /tmp/u;", idle},
		{"server { location / { uwsgi_pass a; } }", refused},
		{"dav_access user:rw;", idle},
		{"dav_methods PUT;", refused},
		{"server { location / { auth_basic x; } }", "lets everybody in"},
		{"auth_basic off; auth_basic_user_file /etc/htpasswd; server { location / { } location /a { auth_basic x; } }", ""},
		{"oidc_provider x { }", idle},
		{"auth_oidc x;", refused},
		{"http3 on;", idle},
		{"server { listen 443 quic; }", refused},
		{"server { listen 443 quic; listen 443; }", idle},
		{"ssl_conf_command SignatureAlgorithms ed25519;", idle},
		{"server { listen 443 ssl; ssl_certificate c; ssl_certificate_key k; ssl_conf_command SignatureAlgorithms ed25519; }", refused},
		{"server { listen 443 ssl; ssl_certificate c; ssl_certificate_key k; ssl_conf_command Options KTLS; }", idle},
		{"proxy_ssl_conf_command RecordPadding 1; server { location / { proxy_pass http://a; } }", idle},
		{"proxy_ssl_conf_command RecordPadding 1; server { location / { proxy_pass https://a; } }", refused},
		{"ssl_ocsp on;", idle},
		{"js_import a.js;", idle},
		{"server { location / { js_content a.b; } }", refused},
		{"acme_issuer x { uri y; }", idle},
	} {
		got := formatDiagnostics(map[string]string{testMain: "http { " + c.text + " }"})
		if strings.Contains(got, refused) != (c.want == refused) || c.want == silent && got != "" {
			t.Errorf("%s: %s", c.text, got)
		}
	}
	if got := formatDiagnostics(map[string]string{testMain: "http { } stream { server { listen 1; return a; js_preread a.b; } }"}); !strings.Contains(got, refused) {
		t.Errorf("stream: %s", got)
	}
}

// A writable API without access control causes a warning.
func TestUnprotectedAPIWarning(t *testing.T) {
	t.Parallel()
	for _, c := range []struct {
		text string
		open bool
	}{
		{"listen 80; location /api { api write=on; }", true},
		{"listen 127.0.0.1:80; listen 80; location / { location /api { api write=on; } }", true},
		{"listen 80; location /api { api write=on; allow 10.0.0.0/8; }", true}, // allow without deny blocks no one
		{"listen 80; location /api { api write=on; auth_basic off; }", true},
		{"listen 80; location /api { api; }", false},
		{"listen 127.0.0.1:80; listen [::1]:80; listen unix:/run/s; location /api { api write=on; }", false},
		{"listen 80; location /api { api write=on; allow 127.0.0.1; deny all; }", false},
		{"listen 80; deny all; location /api { api write=on; }", false},
		{"listen 80; location /api { api write=on; limit_except GET { deny all; } }", false},
		{"listen 80; location /api { api write=on; auth_basic x; auth_basic_user_file y; }", false},
		{"listen 80; location /api { api write=on; auth_request /who; }", false},
	} {
		if got := formatDiagnostics(map[string]string{testMain: "http { server { " + c.text + " } }"}); strings.Contains(got, "lets everybody change upstreams") != c.open {
			t.Errorf("%s: %q", c.text, got)
		}
	}
}
