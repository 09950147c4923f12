package config

import (
	"fmt"
	"os"
	"strings"
	"testing"
)

// loadMainFile loads a main file from a temporary directory, for which DIR stands.
func loadMainFile(t *testing.T, text string) (cfg *Config, dir string, err error) {
	t.Helper()
	dir = t.TempDir()
	if err := os.WriteFile(dir+"/weir.conf", []byte(strings.ReplaceAll(text, "DIR", dir)), 0o644); err != nil {
		t.Fatal(err)
	}
	cfg, err = Load(Options{File: dir + "/weir.conf", DefaultPort: 8080})
	return cfg, dir, err
}

func TestAdministrationDirectives(t *testing.T) {
	cfg, dir, err := loadMainFile(t, `api_listen 9000; api_listen [::1]; viewer_group adm; data DIR/data;
		audit_log DIR/audit.log; audit_log syslog:server=127.0.0.1; http {}`)
	if err != nil {
		t.Fatal(err)
	}
	got := fmt.Sprintln(cfg.APIListens[0].Addr, cfg.APIListens[1].Addr, cfg.ViewerGroup, cfg.AuditLogs[0].Path, cfg.AuditLogs[1].Syslog.Server)
	if want := "0.0.0.0:9000 [::1]:7948 adm " + dir + "/audit.log 127.0.0.1:514\n"; got != want {
		t.Errorf("got %q, want %q", got, want)
	}
}

func TestAdministrationErrors(t *testing.T) {
	for text, want := range map[string]string{
		"api_listen 9000; http {}":                                            `requires the "data" directive`,
		"viewer_group adm; http {}":                                           `requires the "data" directive`,
		"data d; api_listen example.com:1; http {}":                           "must be a port or an IP address",
		"data d; api_listen 70000; http {}":                                   "invalid port",
		"data d; api_listen 1; api_listen 0.0.0.0:1; http {}":                 "is duplicate",
		"data d; api_listen 9000; http { server { listen 127.0.0.1:9000; } }": `port 9000 is reserved by "api_listen"`,
		"audit_log $host; http {}":                                            "invalid value",
		"http { server { location / { api role=root; } } }":                   `invalid role "root"`,
		"http { server { location / { api role=; } } }":                       `invalid role ""`,
		"http { server { location / { api write=off role=$arg_a; } } }":       `"write=off" cannot be combined`,
		"http { server { location / { api tokens=on details=off; } } }":       `"details=off" cannot be combined`,
	} {
		if _, _, err := loadMainFile(t, text); !strings.Contains(fmt.Sprint(err), want) {
			t.Errorf("%s: got %v, want %q", text, err, want)
		}
	}
}

func TestFixedAPIRoleWithoutAccessControlWarns(t *testing.T) {
	for parameters, want := range map[string]bool{"role=admin": true, "role=viewer": false, "write=on tokens=on": false} {
		cfg, _, err := loadMainFile(t, "http { server { location / { api "+parameters+"; } } }")
		if err != nil {
			t.Fatal(err)
		}
		if got := strings.Contains(fmt.Sprint(cfg.Warnings), "without access control"); got != want {
			t.Errorf("%s: warnings %v", parameters, cfg.Warnings)
		}
	}
}

func TestVersionCannotReachAdministration(t *testing.T) {
	own, dir, err := loadMainFile(t, `cluster { name c; node n; listen 127.0.0.1; secret secret; data DIR/data; }
		shared_config { read DIR/logs; write DIR/logs; } api_listen 9000; audit_log DIR/logs/audit.log;`)
	if err != nil {
		t.Fatal(err)
	}
	for text, want := range map[string]string{
		"server { listen 9000; }":                          "is reserved",
		"access_log " + dir + "/logs/audit.log;":           "is not allowed",
		"auth_basic_user_file " + dir + "/logs/audit.log;": "is not allowed",
	} {
		if _, err := LoadSharedConfig(own, testVersion{"main.conf": "http {" + text + "}"}); !strings.Contains(fmt.Sprint(err), want) {
			t.Errorf("%s: got %v, want %q", text, err, want)
		}
	}
}

func TestVersionKeepsOnlyReferencedSecrets(t *testing.T) {
	own, _, err := loadOwnFile(t, "")
	if err != nil {
		t.Fatal(err)
	}
	cfg, err := LoadSharedConfig(own, testVersion{"main.conf": `http { map $host $a { default "x${Secret_One}y"; }
		proxy_set_header A "$secret_two $secret_missing"; } # $secret_comment`})
	if err != nil {
		t.Fatal(err)
	}
	if got := fmt.Sprint(cfg.storedSecrets); got != "map[one:value of one two:value of two]" {
		t.Errorf("got %s", got)
	}
}
