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
		kind := map[bool]string{true: "error: ", false: ""}
		_, isError := r.(*Error)
		fmt.Fprintf(&b, "%s%s\n", kind[isError], r)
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
		}, `error: unknown directive "nonsense" in weir.conf:1
error: invalid value "maybe" in "sendfile" directive, it must be "on" or "off" in a.inc:2
error: "dav_methods" directive is not supported by weir: WebDAV is not implemented in weir.conf:4
error: unknown directive "rooot" in weir.conf:5 (did you mean "root"?)
conflicting server name "a" on 0.0.0.0:80, ignored in weir.conf:5
error: "worker_processes" directive invalid value in weir.conf:7
`},
		{"an error before a syntax error", map[string]string{testMain: "nonsense;\nhttp {\nserver { listn 80;\n"},
			"error: unknown directive \"nonsense\" in weir.conf:1\nerror: unknown directive \"listn\" in weir.conf:3 (did you mean \"listen\"?)\n" +
				"error: unexpected end of file, expecting \"}\" in weir.conf:4\n"},
		{"several files with syntax errors", map[string]string{
			testMain: "http {\ninclude *.inc; include no.conf; }", "/etc/weir/a.inc": "server {", "/etc/weir/b.inc": "}\nfoo;",
		}, "error: open() \"no.conf\" failed (2: No such file or directory) in weir.conf:2\n" +
			"error: unexpected end of file, expecting \"}\" in a.inc:1\nerror: unexpected \"}\" in b.inc:1\n"},
		{"consequences", map[string]string{testMain: "http {\nupstream u { srver a; }\nserver { listen 443 ssl; ssl_certificat x;\nproxy_cache c; } }"},
			"error: unknown directive \"srver\" in weir.conf:2 (did you mean \"server\"?)\n" +
				"error: unknown directive \"ssl_certificat\" in weir.conf:3 (did you mean \"ssl_certificate\"?)\n"},
		{"several errors from whole-configuration checks",
			map[string]string{
				testMain: "http { proxy_cache c;\nserver { listen 443 ssl; location / { } }\nserver { location / { health_check; } } }",
			},
			"error: \"proxy_cache\" zone \"c\" is unknown in weir.conf:1\n" +
				"error: no \"ssl_certificate\" is defined for the \"listen ... ssl\" directive in weir.conf:2\n" +
				"error: \"health_check\" requires \"proxy_pass\", \"grpc_pass\", \"fastcgi_pass\", " +
				"\"uwsgi_pass\" or \"scgi_pass\" without variables in the same location in weir.conf:3\n"},
	} {
		if got := formatDiagnostics(c.files); got != c.want {
			t.Errorf("%s:\ngot\n%swant\n%s", c.name, got, c.want)
		}
	}
}

// Harmless ignored directives share one line. Those whose absence a user could notice keep their own.
func TestIgnoredDirectivesShareOneLine(t *testing.T) {
	t.Parallel()
	got := formatDiagnostics(map[string]string{testMain: `events { worker_connections 512; }
http { sendfile on; ssl_early_data on; server { sendfile on; tcp_nopush on; } }
stream { server { listen 9000; zone_sync; } }`})
	const want = `"ssl_early_data" differs from nginx: early data (0-RTT) is accepted only over HTTP/3 in weir.conf:2
"zone_sync" has no effect: weir synchronizes zones between the nodes of a cluster; configure a "cluster" block instead in weir.conf:3
ignoring directives that weir does not need: worker_connections, sendfile, tcp_nopush
`
	if got != want {
		t.Errorf("got\n%swant\n%s", got, want)
	}
}

func TestUnknownDirectiveHint(t *testing.T) {
	t.Parallel()
	for text, want := range map[string]string{
		"http { server { location / { proxy_pas a; } } }": `"proxy_pas" in weir.conf:1 (did you mean "proxy_pass"?)`,
		"http { proxy_pas a; }":                           `"proxy_pas" in weir.conf:1`, // proxy_pass is not allowed there
		"http { inlcude a; }":                             `"inlcude" in weir.conf:1 (did you mean "include"?)`,
		"http { match m { staus 200; } }":                 `"staus" in weir.conf:1 (did you mean "status"?)`,
		"http { nonsense; }":                              `"nonsense" in weir.conf:1`,
	} {
		if got, want := formatDiagnostics(map[string]string{testMain: text}), "error: unknown directive "+want+"\n"; got != want {
			t.Errorf("%s: got %q, want %q", text, got, want)
		}
	}
}

// Settings of a module that weir lacks are accepted as long as nothing enables the module.
func TestUnusedModuleSettingsAreIgnored(t *testing.T) {
	t.Parallel()
	const refused = "error: "
	const idle = "no error"
	const silent = "no remark" // because the behavior matches nginx
	for _, c := range []struct{ text, want string }{
		{"memcached_buffer_size 16k; server { }", silent},
		{"server { location / { memcached_pass a; } }", refused},
		{"dav_access user:rw;", idle},
		{"dav_methods PUT;", refused},
		{"server { location / { auth_basic x; } }", "allows all requests"},
		{"auth_basic off; auth_basic_user_file /etc/htpasswd; server { location / { } location /a { auth_basic x; } }", ""},
		{"oidc_provider x { }", "the provider is ignored"},
		{"http3_hq on;", idle},
		{"ssl_conf_command SignatureAlgorithms ed25519;", idle},
		{"server { listen 443 ssl; ssl_certificate c; ssl_certificate_key k; ssl_conf_command SignatureAlgorithms ed25519; }", refused},
		{"server { listen 443 ssl; ssl_certificate c; ssl_certificate_key k; ssl_conf_command Options KTLS; }", idle},
		{"proxy_ssl_conf_command RecordPadding 1; server { location / { proxy_pass http://a; } }", idle},
		{"proxy_ssl_conf_command RecordPadding 1; server { location / { proxy_pass https://a; } }", refused},
		{"ssl_ocsp on;", idle},
		{"js_import a.js;", idle},
		{"server { location / { js_content a.b; } }", refused},
	} {
		got := formatDiagnostics(map[string]string{testMain: "http { " + c.text + " }"})
		if strings.Contains(got, refused) != (c.want == refused) || (c.want == silent && got != "") {
			t.Errorf("%s: %s", c.text, got)
		}
	}
	got := formatDiagnostics(map[string]string{testMain: "http { } stream { server { listen 1; return a; js_preread a.b; } }"})
	if !strings.Contains(got, refused) {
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
		got := formatDiagnostics(map[string]string{testMain: "http { server { " + c.text + " } }"})
		if strings.Contains(got, "lets any client change upstreams") != c.open {
			t.Errorf("%s: %q", c.text, got)
		}
	}
}
