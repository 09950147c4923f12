package bundle

import (
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
)

func TestExportPacksToTheSameVersion(t *testing.T) {
	for text, wantsOrigin := range map[string]bool{
		"include mime.types; include conf.d/*.conf;": false,
		"include DIR/conf/conf.d/*.conf;":            true,
		"include ../conf/conf.d/a.conf;":             true,
		"include ../other/*.conf; include */a.conf;": true,
		"auth_basic_user_file DIR/other/users;":      true,
	} {
		source := writeFiles(t, map[string]string{
			"conf/site.conf":     "\ufeffhttp {\r\n" + text + "}",
			"conf/conf.d/a.conf": "auth_basic_user_file users; proxy_set_header Authorization hunter2;",
			"conf/users":         "a:\xff", "other/b.conf": "gzip on;", "other/users": "b:c",
		})
		b, err := Pack(source+"/conf/site.conf", PackOptions{})
		if err != nil || len(b.Files) < 2 {
			t.Fatalf("%s: %+v, %v", text, b, err)
		}
		if err := os.RemoveAll(source); err != nil {
			t.Fatal(err)
		}
		dir := filepath.Join(t.TempDir(), "new", "my export")
		names, err := b.Export(dir)
		if err != nil || slices.Contains(names, originFile) != wantsOrigin {
			t.Fatalf("%s: %q, %v", text, names, err)
		}
		if again, err := Pack(dir+"/site.conf", PackOptions{}); err != nil || again.Digest() != b.Digest() {
			t.Errorf("%s: packed %+v, %v", text, again, err)
		}
		for _, name := range names {
			if info, err := os.Stat(filepath.Join(dir, name)); err != nil || info.Mode() != 0o600 {
				t.Errorf("%s: %v, %v", name, info, err)
			}
		}
		if _, err := b.Export(dir); err == nil || !strings.Contains(err.Error(), "not empty") {
			t.Errorf("a second export: %v", err)
		}
	}
}

func TestFailedExportLeavesNoFile(t *testing.T) {
	for _, name := range []string{"../escaped", "/../../escaped", "a/../../escaped", "site.conf/a", originFile, "a\nb", ""} {
		parent := t.TempDir()
		b := &Bundle{Dir: "/site", Main: "site.conf", Files: []File{{Name: "site.conf"}, {Name: name}}}
		_, err := b.Export(parent + "/export")
		_ = os.Remove(parent + "/export") // only if it is empty
		if left, _ := os.ReadDir(parent); err == nil || len(left) > 0 {
			t.Errorf("%q: %v, leaving %v", name, err, left)
		}
	}
}

func TestPackReadsOrigin(t *testing.T) {
	for text, isValid := range map[string]bool{"/etc/weir": true, "\ufeff/etc/weir\r\n": true, "": false, "etc": false, "/a/../b": false, "/a\n/b": false} {
		b, err := Pack(writeFiles(t, map[string]string{"site.conf": "http {}", originFile: text})+"/site.conf", PackOptions{})
		if (err == nil) != isValid || (isValid && b.Dir != "/etc/weir") {
			t.Errorf("%q: %+v, %v", text, b, err)
		}
	}
}
