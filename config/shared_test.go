package config

import (
	"fmt"
	"os"
	"path/filepath"
	"regexp"
	"strings"
	"testing"
)

// testVersion is a version whose files are in the directory /packed.
type testVersion map[string]string

func (v testVersion) MainFile() string              { return "/packed/main.conf" }
func (v testVersion) Glob(string) ([]string, error) { return nil, nil }

func (v testVersion) Include(name string) ([]byte, error) {
	_, data, err := v.Data(name)
	return data, err
}

func (v testVersion) IsNodeLocal(string) bool { return false }

func (v testVersion) Secret(name string) (string, bool) { return "value of " + name, name != "missing" }

func (v testVersion) Data(path string) (string, []byte, error) {
	name := strings.TrimPrefix(path, "/packed/")
	if text, ok := v[name]; ok {
		return name, []byte(text), nil
	}
	return "", nil, ErrNotPacked
}

// loadOwnFile loads a node's own file with the given shared_config lines. Its directory has www, with links that lead
// out of it, and local.
func loadOwnFile(t *testing.T, lines string) (own *Config, dir string, err error) {
	t.Helper()
	dir = t.TempDir()
	for _, err := range []error{
		os.Mkdir(dir+"/www", 0o755), os.Mkdir(dir+"/local", 0o755), os.Mkdir(dir+"/logs", 0o755), os.Mkdir(dir+"/data", 0o755),
		os.Symlink("../data", dir+"/www/link"), os.Symlink("../weir.conf", dir+"/logs/link"),
		os.WriteFile(dir+"/local/listen.conf", []byte("listen 8081;"), 0o644),
		os.WriteFile(dir+"/weir.conf",
			[]byte("user nobody; include conf.d/*.conf; cluster { name c; node n; listen 127.0.0.1; "+
				"secret secret; data data; } shared_config { "+lines+" }"), 0o644),
	} {
		if err != nil {
			t.Fatal(err)
		}
	}
	own, err = Load(Options{File: dir + "/weir.conf", DefaultPort: 8080})
	return own, dir, err
}

func TestLoadVersion(t *testing.T) {
	own, dir, err := loadOwnFile(t, "ports 8080-8081; read www; write logs; sockets run; local local;")
	if err != nil {
		t.Fatal(err)
	}
	if len(own.Warnings) > 0 {
		t.Errorf("a file without an http block: %v", own.Warnings)
	}
	cfg, err := LoadSharedConfig(own, testVersion{"users": "u:p", "main.conf": `user root; env A=1; cluster { address 10.0.0.1/8 run=/bin/sh; }
		http { access_log logs/a.log; access_log /dev/stdout; server { include @local/listen.conf; root www; auth_basic_user_file users;
		location / { proxy_pass http://unix:` + dir + `/run/a.sock:/x/; } } }`})
	if err != nil {
		t.Fatal(err)
	}
	if cfg.User != "nobody" || cfg.Env != nil || cfg.Cluster != own.Cluster ||
		!strings.Contains(fmt.Sprint(cfg.Warnings), `ignoring "user", "env", "cluster"`) {
		t.Errorf("the version changed local settings, or did so silently: %+v %v", cfg.Main, cfg.Warnings)
	}
	s := cfg.HTTP.Servers[0]
	if data, _ := cfg.PackedFile(s.AuthBasicUserFile.Value); string(data) != "u:p" || s.Listens[0].Port != 8081 {
		t.Errorf("password file %q has %q, port is %d", s.AuthBasicUserFile.Value, data, s.Listens[0].Port)
	}
}

func TestVersionIsConfined(t *testing.T) {
	own, dir, err := loadOwnFile(t, "ports 8080; read www; write logs; sockets run; local local;")
	if err != nil {
		t.Fatal(err)
	}
	for want, cases := range map[string][]string{
		"is not allowed in a shared configuration": {
			"root DIR;", "root DIR/data;", "root DIR/www/link;", "root www/../data;", "root local;", "server { location / { alias DIR/secret; } }",
			"ssl_certificate_key DIR/secret;", "ssl_certificate_key @local/../secret;", "ssl_password_file DIR/other;", "auth_basic_user_file DIR/www/link/x;",
			"auth_jwt_key_file DIR/other;", "ssl_session_ticket_key DIR/secret;", "sticky_key DIR/secret;", "proxy_ssl_trusted_certificate DIR/other;",
			"access_log DIR/weir.conf;", "access_log logs/link;", "access_log logs/../x;", "error_log DIR/data/x;", "access_log www/x;",
			"proxy_cache_path DIR/data keys_zone=z:1m;", "client_body_temp_path DIR/x;", "proxy_temp_path /dev/null;",
			"upstream u { zone u 64k; state DIR/secret; }", "keyval_zone zone=z:1m state=DIR/weir.conf;",
			"proxy_store on;", "proxy_bind $remote_addr transparent;", "server { listen 22; }", "server { listen 8080-8081; }",
			"server { listen unix:DIR/x.sock; }", "upstream u { server UNIX:DIR/data/control.sock; }", "upstream u { server unix:DIR/run/a:/../../x; }",
			"server { location / { proxy_pass http://unix:DIR/data/control.sock:/; } }", "access_log syslog:server=unix:DIR/x,tag=a;",
		},
		"cannot contain variables": {
			"access_log $x;",
			"access_log logs/$host;",
			"ssl_certificate $x;",
			"proxy_ssl_certificate_key www/$x;",
			"auth_basic_user_file $x;",
			"auth_jwt_key_file www/$x;",
		},
		"does not allow it": {"include DIR/secret;", "include @local/../weir.conf;", "include ../..DIR/www/link/x;"},
	} {
		for _, text := range cases {
			_, err := LoadSharedConfig(own, testVersion{"main.conf": "http {\n" + strings.ReplaceAll(text, "DIR", dir) + "\n}"})
			if !regexp.MustCompile(want + `.* in /packed/main.conf:2`).MatchString(fmt.Sprint(err)) {
				t.Errorf("%s: got %v, want %q", text, err, want)
			}
		}
	}
}

func TestSharedConfigErrors(t *testing.T) {
	for lines, want := range map[string]string{
		"write .;":          "must not contain",
		"write /;":          "must not contain",
		"write data;":       "must not contain",
		"write conf.d;":     "must not contain the included files",
		"port 80;":          `did you mean "ports"`,
		"ports 0;":          "invalid port",
		"read;":             "invalid number of arguments",
		"local a; local b;": "is duplicate",
		"read $x;":          "invalid parameter",
	} {
		if _, _, err := loadOwnFile(t, lines); !strings.Contains(fmt.Sprint(err), want) {
			t.Errorf("%s: got %v, want %q", lines, err, want)
		}
	}
}

// TestDirectivesResolvePathsThroughConfinement fails if a directive resolves a file name by itself, which would exempt it
// from the confinement of a shared configuration.
func TestDirectivesResolvePathsThroughConfinement(t *testing.T) {
	names, err := filepath.Glob("*.go")
	if err != nil {
		t.Fatal(err)
	}
	direct := regexp.MustCompile(`absPath\((s|b|c)\.cfg\.|cfg\.(Conf)?Prefix \+`)
	for _, name := range names {
		text, err := os.ReadFile(name)
		if err != nil {
			t.Fatal(err)
		}
		// setter.go has pathFromConfDir and writablePathFromPrefix, and static.go has pathText.
		got := len(direct.FindAll(text, -1))
		want := map[string]int{"setter.go": 2, "static.go": 1}[name]
		if got != want && !strings.HasSuffix(name, "_test.go") {
			t.Errorf("%s resolves %d file names directly, want %d; use fileFromConfDir or writableFileFromPrefix", name, got, want)
		}
	}
}
