package bundle

import (
	"encoding/json"
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"syscall"
	"testing"

	"github.com/weir-lb/weir/config"
)

func writeFiles(t *testing.T, files map[string]string) string {
	t.Helper()
	dir := t.TempDir()
	for name, text := range files {
		path := filepath.Join(dir, name)
		if err := os.MkdirAll(filepath.Dir(path), 0o755); err != nil {
			t.Fatal(err)
		}
		if err := os.WriteFile(path, []byte(strings.ReplaceAll(text, "DIR", dir)), 0o644); err != nil {
			t.Fatal(err)
		}
	}
	return dir
}

func TestPack(t *testing.T) {
	dir := writeFiles(t, map[string]string{
		"conf/weir.conf": "\ufeffcluster { secret secret; }\r\nhttp { include conf.d/*.conf; include @local/x.conf; include DIR/node/*.conf; }\r\n",
		"conf/conf.d/a.conf": `server { listen 8443 ssl; ssl_certificate ../ssl/a.crt; ssl_certificate_key DIR/ssl/a.key; ssl_client_certificate DIR/node/ca.crt;
			location / { auth_basic on; auth_basic_user_file users; root html; } }`,
		"conf/conf.d/.hidden.conf": "", "conf/users": "u:p", "conf/secret": "s", "conf/html/index.html": "", "ssl/a.crt": "c", "ssl/a.key": "k",
		"node/ca.crt": "", "node/n.conf": "",
	})
	b, err := Pack(dir+"/conf/weir.conf", PackOptions{NodeDirs: []string{dir + "/node"}})
	if err != nil {
		t.Fatal(err)
	}
	var got []string
	for _, f := range b.RedactedFiles() {
		got = append(got, fmt.Sprint(strings.TrimPrefix(f.Name, dir), " ", f.Hidden, " ", f.Text != ""))
	}
	if want := "[weir.conf false true /ssl/a.crt true false /ssl/a.key true false conf.d/a.conf false true users true false]"; fmt.Sprint(got) != want {
		t.Errorf("packed %v, want %s", got, want)
	}
	moved := *b
	moved.Dir = "/elsewhere"
	if moved.Digest() != b.Digest() {
		t.Error("the digest depends on the directory")
	}
}

func TestPackErrors(t *testing.T) {
	many := map[string]string{"weir.conf": "http { include many/*; }"}
	for i := range MaxFiles {
		many[fmt.Sprint("many/", i)] = ""
	}
	for want, files := range map[string]map[string]string{
		"No such file or directory) in DIR/weir.conf:2": {"weir.conf": "http {\nssl_certificate missing.crt; }"},
		"not a regular file) in DIR/weir.conf:1":        {"weir.conf": "http { include fifo; }"},
		"limited to 8 MB":                               {"weir.conf": "http { ssl_certificate big; }", "big": strings.Repeat("x", MaxBytes)},
		"limited to 2000 files":                         many,
	} {
		dir := writeFiles(t, files)
		if err := syscall.Mkfifo(dir+"/fifo", 0o600); err != nil {
			t.Fatal(err)
		}
		if _, err := Pack(dir+"/weir.conf", PackOptions{}); !strings.Contains(fmt.Sprint(err), strings.ReplaceAll(want, "DIR", dir)) {
			t.Errorf("got %v, want %s", err, want)
		}
	}
}

func TestValidateRejectsNames(t *testing.T) {
	for _, name := range []string{"", ".", "..", "../x", "a/../../x", "/etc/../x", "a//b", "a/", "a\x00", "a\n", "\xff", "main", "/dir/a"} {
		b := &Bundle{Dir: "/dir", Main: "main", Files: []File{{Name: "main"}, {Name: name}}}
		if b.Validate() == nil {
			t.Errorf("name %q was accepted", name)
		}
	}
}

func TestDiffHidesSecrets(t *testing.T) {
	inline := func(key string) []byte {
		return []byte("ssl_certificate_key 'data:-----BEGIN EC PRIVATE KEY-----\n" + key + "\n-----END EC PRIVATE KEY-----';\n")
	}
	from := &Bundle{
		Files: []File{
			{"a", []byte("1\n2\n"), false},
			{"gone", []byte("x\n"), false},
			{"inline", inline("SECRET1"), false},
			{"key", []byte("SECRET1"), true},
			{"same", nil, false},
		},
	}
	to := &Bundle{Files: []File{{"a", []byte("1\n3\n"), false}, {"inline", inline("SECRET2"), false}, {"key", []byte("SECRET2"), false}, {"same", nil, false}}}
	want := []FileChange{
		{"a", FileChanged, false, "@@ -1,2 +1,2 @@\n 1\n-2\n+3\n"},
		{"gone", FileRemoved, false, "@@ -1,1 +0,0 @@\n-x\n"},
		{"inline", FileChanged, true, ""},
		{"key", FileChanged, true, ""},
	}
	if got := Diff(from, to); fmt.Sprint(got) != fmt.Sprint(want) {
		t.Errorf("got  %v\nwant %v", got, want)
	}
	if shown := fmt.Sprint(from.RedactedFiles(), Diff(nil, from)); strings.Contains(shown, "SECRET") {
		t.Errorf("a key is shown: %s", shown)
	}
}

// FuzzValidate checks that every file of a valid bundle is found by its path, and can be parsed without a panic.
func FuzzValidate(f *testing.F) {
	f.Add(`{"dir":"/a","main":"m","files":[{"name":"m","data":"aHR0cCB7IGluY2x1ZGUgKjsgfQ=="},{"name":"/b/k","hidden":true}]}`)
	f.Add(`{"dir":"/","main":"m","files":[{"name":"m"},{"name":"../x"}]}`)
	f.Fuzz(func(t *testing.T, text string) {
		var b Bundle
		if json.Unmarshal([]byte(text), &b) != nil || b.Validate() != nil {
			return
		}
		for _, file := range b.Files {
			if name, _, err := b.Data(b.absPathOf(file.Name)); name != file.Name {
				t.Errorf("%q is found as %q: %v", file.Name, name, err)
			}
		}
		config.RequestReferencedFiles(&b)
	})
}
