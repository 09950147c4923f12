package config

import (
	"path/filepath"
	"strings"
	"testing"
)

const (
	haproxyFile = "# comment\nglobal\n\tdaemon\n\nfrontend web\n\tbind :80\n\tuse_backend api if { path_beg /api }\n" +
		"\thttp-response set-header Strict-Transport-Security max-age=1;\\ preload;\n"
	keepalivedFile = "! Configuration File for keepalived\nvrrp_instance VI_1 {\n  state MASTER\n  virtual_ipaddress {\n    10.0.0.9\n  }\n}\n"
)

func TestForeignFileNamesMigrationGuide(t *testing.T) {
	t.Parallel()
	for text, program := range map[string]string{haproxyFile: "HAProxy", keepalivedFile: "keepalived"} {
		windowsText := "\ufeff" + strings.ReplaceAll(text, "\n", "\r\n")
		for _, files := range []map[string]string{
			{"weir.conf": text},
			{"weir.conf": windowsText},
			{"weir.conf": "include old.cfg; http {}", "old.cfg": text},
			{"weir.conf": "http { include *.cfg; }", "old.cfg": windowsText},
		} {
			dir := writeFiles(t, files)
			name := "weir.conf"
			if len(files) > 1 {
				name = "old.cfg"
			}
			want := "found a configuration of " + program + " instead of nginx syntax in " + filepath.Join(dir, name) +
				`:2 (run "weir help guides/migrating-from-` + strings.ToLower(program) + `" to see how to translate it)`
			if _, err := Load(Options{File: filepath.Join(dir, "weir.conf")}); err == nil || err.Error() != want {
				t.Errorf("%q: got %v, want %s", files, err, want)
			}
		}
	}
}

func TestRecognizeForeignFile(t *testing.T) {
	t.Parallel()
	for text, want := range map[string]string{
		"backend app\n server a 10.0.0.1:80 check\n":       "HAProxy",
		"listen stats\n bind :9000\n":                      "HAProxy",
		".if defined(A)\ndefaults\n mode http\n.endif\n":   "HAProxy",
		"$VIP=10.0.0.9\ninclude a.conf\nglobal_defs{\n}\n": "keepalived",
		"vrrp_script check\n{\n script \"a; b\"\n}\n":      "keepalived",
		"":                                      "",
		"listen 80\nserver_name a\nroot /srv\n": "",
		"listen 80\ntimeout 5s;\n":              "",
		"listen 80\nlocation / {\n mode http\n}\n":              "",
		"backend app {\n server 10.0.0.1;\n}\n":                 "",
		"user www\nhttp {\nbackend app\n balance roundrobin\n}": "",
		"http {}\n" + keepalivedFile:                            "",
		"virtual_server 1;\nbackend 2\n":                        "",
		"# global\n# vrrp_instance a {\nhttp {":                 "",
	} {
		if got, _ := recognizeForeignFile(text); got != want {
			t.Errorf("%q: got %q, want %q", text, got, want)
		}
	}
}

func FuzzRecognizeForeignFile(f *testing.F) {
	f.Add(haproxyFile)
	f.Add(keepalivedFile)
	f.Fuzz(func(t *testing.T, text string) {
		if program, line := recognizeForeignFile(text); (program == "") != (line == 0) {
			t.Errorf("got %q in line %d", program, line)
		}
		if program, _ := recognizeForeignFile("events {}\n" + text); program != "" {
			t.Errorf("took an nginx file for one of %s", program)
		}
	})
}
