package config

import (
	"bytes"
	"errors"
	"fmt"
	"strings"
	"testing"
)

// testSecret stands for a key. Like most, it is base64 and can be mistaken for a path.
const testSecret = "U0VDUkVU//S3cr3tQUJDREVGR0hJSg=="

const testPEM = "-----BEGIN EC PRIVATE KEY-----\n" + testSecret + "\n-----END EC PRIVATE KEY-----\n"

// showsSecret reports whether text has a recognizable part of testSecret.
func showsSecret(text string) bool {
	return strings.Contains(text, "U0VDUkVU") || strings.Contains(text, "S3cr3t")
}

// secretDirectives returns directives of an http block that contain testSecret, including invalid ones.
func secretDirectives() []string {
	var list []string
	for _, text := range []string{
		"acme_issuer a { external_account_key kid data:KEY; }", "acme_issuer a { external_account_key kid KEY; }",
		"acme_issuer a { dns_update 192.0.2.1 key=k secret=data:KEY; }", `acme_issuer a { dns_update 192.0.2.1 key=k "secret=KEY" delay=1s; }`,
		"acme_issuer a { dns_update 192.0.2.1 key=k secrett=data:KEY; }", "acme_issuer a { dns_update 192.0.2.1 key=k secret KEY; }",
		"acme_issuer a { dns_updat 192.0.2.1 key=k secret=data:KEY; }", "acme_issuer a { account_key 'PEM'; }",
		"acme_issuer a { challenge http\n external_account_key kid KEY; }", "acme_issuer a { uri ftp://user:S3cr3t-word@ca.test/; }",
		"acme_issuer a { external_account_key kid “data:KEY”; }", "acme_issuer a { external_account_key kid data:KEY\u00a0; }",
		"acme_issuer a { external_account_key kid \"data:KEY;\n}", "external_account_key kid data:KEY;",
		`ssl_certificate_key "PEM";`, `ssl_certificate_key "data:PEM";`, "ssl_certificate_key PEM;", `ssl_certificate "data:PEM"; server { }`,
		`proxy_ssl_certificate "data:PEM"; server { location / { proxy_pass https://a; } }`, "grpc_ssl_certificate_key KEY;", "sticky_key KEY;",
		"ssl_session_ticket_key KEY;", "ssl_password_file KEY;", "quic_host_key KEY;", "oidc_provider p { client_secret KEY; }",
		`auth_jwt_key_file '{"keys":[{"k":"KEY"}]}';`,
		"secure_link_secret KEY;", `secure_link_md5 "$uri KEY";`, "otel_exporter { header x-team KEY; }",
		`proxy_set_header Authorization "Basic KEY";`, "grpc_set_header X-Api-Key KEY;", "fastcgi_param DB_PASSWORD KEY if_not_empty;",
		"uwsgi_param DATABASE_URL postgres://app:S3cr3t-word@db/app;", `more_set_input_headers -r "X-Auth-Token: KEY";`,
		"mqtt_set_connect password KEY;", "env AWS_SECRET_ACCESS_KEY=KEY_;", "discovery consul { token_file KEY; }", "cluster { secret KEY; }",
		"# secure_link_secret KEY;\n", "etag on; ## dns_update 192.0.2.1 secret=data:KEY;\n", "secure_link_secret # old: data:KEY\n KEY;",
		"secure_link_secret " + strings.Repeat("KEY", 200) + ";", `secure_link_secret "` + strings.Repeat("KEY", 200) + `";`,
	} {
		list = append(list, strings.NewReplacer("_KEY=KEY_", "_KEY="+testSecret, "KEY", testSecret, "PEM", testPEM).Replace(text))
	}
	return list
}

func TestSecretsAreRedacted(t *testing.T) {
	t.Parallel()
	r := NewRedactor()
	for _, text := range secretDirectives() {
		for _, file := range []string{text, "\ufeff" + text, strings.ReplaceAll(text, "\n", "\r")} {
			if got := r.Redact([]byte(file)); showsSecret(string(got)) || !bytes.Contains(got, []byte(hiddenSecret)) {
				t.Errorf("redacted file: %.200q", got)
			}
		}
		cfg, err := loadText("http {" + text + "}")
		if failed, ok := errors.AsType[*LoadError](err); ok {
			cfg = failed.Config
		}
		var dump strings.Builder
		if err := cfg.DumpFiles(&dump); err != nil {
			t.Fatal(err)
		}
		if shown := fmt.Sprint(cfg.Diagnostics(), dump.String()); showsSecret(shown) {
			t.Errorf("%.80s: %.300s", text, shown)
		}
	}
	utf16 := strings.Join(strings.Split("secure_link_secret word;", ""), "\x00") + "\x00"
	for text, want := range map[string]string{"\xff\xfe" + utf16: "secure_link_secret " + hiddenSecret + ";", utf16: hiddenSecret + "\n"} {
		if got := r.Redact([]byte(text)); string(got) != want {
			t.Errorf("%q: got %q, want %q", text, got, want)
		}
	}
}

func TestRedactKeepsEverythingElse(t *testing.T) {
	t.Parallel()
	text := `# it's the secret of our success
ssl_certificate "data:-----BEGIN CERTIFICATE-----\nMIIB\n-----END CERTIFICATE-----"; ssl_certificate_key data:$key;
ssl_certificate_key /etc/letsencrypt/live/example.com/privkey.pem; token_file /run/secrets/consul_token; secret secret;
dns_update 192.0.2.1 key=a-long-name-of-a-tsig-key secret=tsig.secret algorithm=hmac-sha256 delay=30s;
proxy_set_header Authorization $http_authorization; proxy_set_header Authorization "Bearer ${token}"; proxy_set_header Cookie "";
proxy_set_header Host example.com; fastcgi_param REMOTE_AUTH $remote_user if_not_empty; env TZ=UTC; least_time header inflight;
add_header Content-Security-Policy "img-src data: https://a.test:443/@b"; return 302 "data:image/gif;base64,R0lG";
`
	if got := NewRedactor().Redact([]byte(text)); string(got) != text {
		t.Errorf("got\n%s", got)
	}
}

func TestRedactChangeShowsChangedSecrets(t *testing.T) {
	t.Parallel()
	before, after := NewRedactor().RedactChange(
		[]byte("secure_link_secret a; header k 'b';"), []byte("secure_link_secret a; header k 'c';"))
	if string(before) != "secure_link_secret (hidden); header k '(hidden)';" || string(after) != "secure_link_secret (hidden); header k '(hidden:new)';" {
		t.Errorf("got %s and %s", before, after)
	}
}

func TestRedactError(t *testing.T) {
	t.Parallel()
	cfg, err := loadText(`http { ssl_certificate_key "` + testPEM + `"; sticky_key ` + testSecret + "; }")
	if err != nil {
		t.Fatal(err)
	}
	for _, name := range []string{cfg.HTTP.TLS.CertificateKeys[0].Value, cfg.HTTP.StickyKeys[0].File} {
		got := cfg.RedactError(fmt.Errorf("open %q and %[1]s failed", name))
		if want := `open "/etc/weir/(hidden)" and /etc/weir/(hidden) failed`; got.Error() != want {
			t.Errorf("got %v, want %s", got, want)
		}
	}
	if other := errors.New("other"); cfg.RedactError(other) != other {
		t.Error("an error without secrets was replaced")
	}
	if !strings.Contains(fmt.Sprint(cfg.Warnings), `write "data:" before the key`) {
		t.Errorf("warnings: %v", cfg.Warnings)
	}
}

func TestRedactedTextCanBeTestedButNotServed(t *testing.T) {
	t.Parallel()
	own, _, err := loadOwnFile(t, "")
	if err != nil {
		t.Fatal(err)
	}
	text := NewRedactor().Redact([]byte("http { access_log off; secure_link_secret word; sticky_key a_file_with_a_long_name; }"))
	version := testVersion{"main.conf": string(text)}
	if _, err := LoadSharedConfig(own, RedactedFiles{version}); err != nil {
		t.Errorf("testing: %v", err)
	}
	_, sharedErr := LoadSharedConfig(own, version)
	_, localErr := loadText(string(text))
	for _, err := range []error{sharedErr, localErr} {
		if !strings.Contains(fmt.Sprint(err), `the secret in "secure_link_secret" is a marker`) {
			t.Errorf("got %v", err)
		}
	}
}

// FuzzRedact checks that any text can be redacted, and that a secret after it is hidden if the lexer reads it as one.
func FuzzRedact(f *testing.F) {
	for _, text := range secretDirectives() {
		f.Add(strings.ReplaceAll(text, testSecret, "data"))
	}
	r := NewRedactor()
	f.Fuzz(func(t *testing.T, text string) {
		r.Redact([]byte(text))
		if showsSecret(text) || strings.Contains(text, "-----") {
			return
		}
		text = "a;\n" + text + "\nsecure_link_secret " + testSecret + ";"
		for l := newLexer("", []byte(text)); ; {
			words, end, err := l.next()
			if err != nil || end == endFile {
				return
			}
			if len(words) == 2 && words[1] == testSecret && showsSecret(string(r.Redact([]byte(text)))) {
				t.Fatal("the secret is shown")
			}
		}
	})
}
