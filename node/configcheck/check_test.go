package configcheck

import (
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"github.com/weir-lb/weir/config"
	"github.com/weir-lb/weir/examples/selfsigned"
)

const ownFile = "user no-such-user; include /no/such/more.conf; shared_config { read /no/such/www; local /no/such/local; write /no/such/var; }"

// checkFiles checks site.conf in a new working directory, which also has node.conf and the key pair tls.crt and tls.key.
func checkFiles(t *testing.T, o Options, files map[string]string) *Report {
	t.Helper()
	t.Chdir(t.TempDir())
	pair, err := selfsigned.Generate(selfsigned.ECDSA, "shop.example")
	if err != nil {
		t.Fatal(err)
	}
	for _, tree := range []map[string]string{{"node.conf": ownFile, "tls.crt": string(pair.Certificate), "tls.key": string(pair.Key)}, files} {
		for name, text := range tree {
			if err := os.MkdirAll(filepath.Dir(name), 0o755); err != nil {
				t.Fatal(err)
			}
			if err := os.WriteFile(name, []byte(text), 0o644); err != nil {
				t.Fatal(err)
			}
		}
	}
	return Check("site.conf", o)
}

// expectFindings checks that there is one finding for each of want, which has the form "POSITION: PART OF THE MESSAGE".
func expectFindings(t *testing.T, got []Finding, want ...string) {
	t.Helper()
	matches := func(f Finding, want string) bool {
		position, part, _ := strings.Cut(want, ": ")
		return f.Position() == position && strings.Contains(f.Message, part)
	}
	if !slices.EqualFunc(got, want, matches) {
		t.Errorf("got %+v\nwant %q", got, want)
	}
}

func TestAllCompileErrorsAreReported(t *testing.T) {
	r := checkFiles(t, Options{}, map[string]string{
		"site.conf": `http {
			map $uri $mapped { ~( 1; }
			upstream app { hash $first; server 127.0.0.1; }
			include conf.d/*.conf;
			log_format custom $second;
		}
		stream { server { listen 5000; return $third; } }`,
		"conf.d/a.conf": `server { listen 8080;
			location ~ [ {}
			location /a { return 200 $fourth$mapped; }
			location /b { proxy_pass http://app; access_log /dev/null custom; } }
			server { listen 8443 ssl; ssl_certificate tls.key; ssl_certificate_key tls.key; }
			server { listen 8444 ssl; ssl_certificate tls.crt; ssl_certificate_key tls.crt; }`,
	})
	expectFindings(t, r.Errors, "conf.d/a.conf:2: [", "conf.d/a.conf:3: fourth", `conf.d/a.conf:5: certificate "tls.key"`,
		`conf.d/a.conf:6: certificate key "tls.crt"`, "site.conf:2: (", "site.conf:3: first", "site.conf:5: second", "site.conf:7: third")
}

func TestAllMissingFilesAreReportedWithOtherErrors(t *testing.T) {
	r := checkFiles(t, Options{}, map[string]string{"site.conf": "http {\ninclude a.conf;\ngzipp on;\ninclude b.conf;\nroot /srv;\n}"})
	expectFindings(t, r.Errors, "site.conf:2: No such file", "site.conf:3: unknown directive", "site.conf:4: No such file", "site.conf:5: not allowed")
}

func TestWhatOnlyNodesKnowIsListed(t *testing.T) {
	r := checkFiles(t, Options{OwnFile: "node.conf"}, map[string]string{"site.conf": `http {
		include mime.types; include /no/such/www/*.conf;
		upstream app { zone app 1m; server app.invalid; } upstream saved { zone saved 1m; state /no/such/var/saved.state; }
		geoip2 /no/such/www/geo.mmdb { $country country iso_code; }
		access_log syslog:server=logs.invalid; error_log /no/such/var/error.log; resolver dns.invalid; set_real_ip_from lb.invalid;
		server { listen 443 ssl; ssl_certificate managed:shop; }
		server { listen 8443 ssl; include @local/names.conf; ssl_certificate tls.crt; ssl_certificate_key @local/tls.key;
			ssl_client_certificate /no/such/www/ca.pem; ssl_verify_client on;
			location / { proxy_pass https://apq; proxy_set_header X-Key $secret_key$country;
				proxy_ssl_verify on; proxy_ssl_trusted_certificate @local/ca.pem; } }
	}`})
	expectFindings(t, r.Errors)
	expectFindings(t, r.Warnings, `site.conf:9: did you mean the upstream "app"`)
	var got []string
	for _, u := range r.Unchecked {
		got = append(got, fmt.Sprint(u.Line, " ", u.Kind, " ", u.Name))
	}
	want := []string{
		"1 file /no/such/more.conf", "2 file /no/such/www/*.conf", "3 directory /no/such/var", "3 host_name app.invalid",
		"4 file /no/such/www/geo.mmdb", "5 host_name logs.invalid", "5 log /no/such/var/error.log", "5 host_name lb.invalid",
		"5 host_name dns.invalid", "6 listen 0.0.0.0:443", "6 certificate shop", "7 file /no/such/local/names.conf", "7 listen 0.0.0.0:8443",
		"7 file /no/such/local/tls.key", "8 file /no/such/www/ca.pem", "9 secret key", "9 host_name apq", "10 file /no/such/local/ca.pem",
		"0 memory ", "0 traffic ",
	}
	if !r.Valid || !slices.Equal(slices.Sorted(slices.Values(got)), slices.Sorted(slices.Values(want))) {
		t.Errorf("got  %q\nwant %q", got, want)
	}
}

func TestMissingNodeFilesHideNoOtherError(t *testing.T) {
	r := checkFiles(t, Options{OwnFile: "node.conf"}, map[string]string{"site.conf": `http { server { listen 443 ssl;
		ssl_certificate tls.key; ssl_certificate_key @local/tls.key;
		ssl_client_certificate site.conf;
		location / { proxy_pass https://127.0.0.1; proxy_ssl_certificate @local/a; proxy_ssl_certificate_key @local/a;
			proxy_set_header A $typo; } } }`})
	expectFindings(t, r.Errors, "site.conf:2: cannot load certificate", "site.conf:3: site.conf", "site.conf:5: typo")
}

func TestMissingIncludeMayHoldDefinitions(t *testing.T) {
	for _, text := range []string{
		"upstream app { include @local/a.conf; }",
		"include @local/a.conf; server { return 200 $region; }",
		"include @local/a.conf; server { limit_req zone=clients; }",
		"include @local/a.conf; server { limit_conn clients 1; }",
		"include @local/a.conf; access_log /dev/null custom;",
		"include @local/a.conf; server { location / { proxy_pass http://127.0.0.1; proxy_cache pages; } }",
		"server { listen 443 ssl; include @local/a.conf; }",
	} {
		files := map[string]string{"site.conf": "http { " + text + " }", "sample/a.conf": ""}
		r := checkFiles(t, Options{OwnFile: "node.conf"}, files)
		isIncomplete := slices.ContainsFunc(r.Unchecked, func(u Unchecked) bool { return u.Kind == KindIncomplete })
		if !r.Valid || len(r.Warnings) == 0 || !isIncomplete {
			t.Errorf("%s: %+v", text, r)
		}
		if r := checkFiles(t, Options{OwnFile: "node.conf", LocalDir: "sample"}, files); r.Valid {
			t.Errorf("%s is valid with an empty include", text)
		}
	}
	r := checkFiles(t, Options{OwnFile: "node.conf"}, map[string]string{"site.conf": "http { include @local/a.conf; gzipp on; }"})
	expectFindings(t, r.Errors, "site.conf:1: unknown directive")
}

func TestErrorsInOwnFile(t *testing.T) {
	for text, want := range map[string]string{
		"http {}":                       `node.conf: no "shared_config" block`,
		"shared_config {\nports x;\n}":  "node.conf:2: ports",
		"shared_config { ports 8080; }": "site.conf:1: port 80 is not allowed",
	} {
		r := checkFiles(t, Options{OwnFile: "node.conf"}, map[string]string{"node.conf": text, "site.conf": "http { server { listen 80; } }"})
		expectFindings(t, r.Errors, want)
	}
	expectFindings(t, checkFiles(t, Options{OwnFile: "absent.conf"}, nil).Errors, "absent.conf: No such file")
}

func TestPrefixNeedNotExist(t *testing.T) {
	r := checkFiles(t, Options{OwnFile: "node.conf", Prefix: "/no/such"}, map[string]string{"site.conf": "http { root www; }"})
	expectFindings(t, r.Errors)
}

func TestSecretsAreRedacted(t *testing.T) {
	const secret = "c2VjcmV0U2VjcmV0U2VjcmV0U0VDUkVU"
	for _, line := range []string{
		"listen 443 ssl; ssl_certificate tls.crt; ssl_certificate_key " + secret + ";",
		"listen 443 ssl; ssl_certificate tls.crt; ssl_certificate_key data:" + secret + ";",
		"location / { proxy_pass http://user:" + secret + "@127.0.0.1; }",
	} {
		r := checkFiles(t, Options{}, map[string]string{"site.conf": "\nhttp { server { " + line + " } }"})
		if r.Valid || r.Errors[0].Position() != "site.conf:2" || strings.Contains(fmt.Sprint(r), secret) {
			t.Errorf("%s: %+v", line, r)
		}
	}
}

func TestFilesAsEditorsSaveThem(t *testing.T) {
	windows := func(text string) string { return "\ufeff" + strings.ReplaceAll(text, "\n", "\r\n") }
	r := checkFiles(t, Options{OwnFile: "node.conf"}, map[string]string{
		"node.conf": windows("shared_config {\nports 8080;\n} # no line break follows"),
		"site.conf": windows("http {\nserver {\nlisten 8080;\nreturn 200 $typo;\n}\n}\n"),
	})
	expectFindings(t, r.Errors, "site.conf:4: typo")
	utf16 := func(text string) string { return "\xff\xfe" + strings.Join(strings.Split(text, ""), "\x00") + "\x00" }
	r = checkFiles(t, Options{OwnFile: "node.conf"}, map[string]string{
		"node.conf": utf16("shared_config { ports 8080; }"),
		"site.conf": utf16("http {\nserver { listen 8080; return 200 $typo; } }"),
	})
	expectFindings(t, r.Errors, "site.conf:2: typo")
}

func FuzzParseMessage(f *testing.F) {
	f.Add(`unknown "a" variable in /etc/weir/a b.conf:12 (a hint)`)
	f.Add(`cannot load "x" in "y"`)
	f.Fuzz(func(t *testing.T, text string) {
		e := parseMessage(text)
		if !strings.HasPrefix(text, e.Msg) || (e.File == "" && *e != config.Error{Msg: text}) {
			t.Errorf("%q became %+v", text, *e)
		}
	})
}
