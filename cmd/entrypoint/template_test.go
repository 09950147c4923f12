package main

import (
	"os"
	"path/filepath"
	"testing"
)

// TestSubstitute checks that substitute behaves like envsubst with an explicit variable list.
func TestSubstitute(t *testing.T) {
	t.Parallel()
	values, err := templateVars([]string{"APP_HOST=app", "APP_PORT=3000", "EMPTY=", "HOST=never", "APP_EQUAL=a=b"}, "^(APP_|EMPTY)")
	if err != nil {
		t.Fatal(err)
	}
	for text, want := range map[string]string{
		"server ${APP_HOST}:$APP_PORT;":      "server app:3000;",
		"$host $HOST ${HOST} $APP_HOSTS":     "$host $HOST ${HOST} $APP_HOSTS",
		"[$EMPTY] $APP_EQUAL":                "[] a=b",
		"$ $$APP_HOST ${APP_HOST ${APP_HOST": "$ $app ${APP_HOST ${APP_HOST",
		"^/a$ {$APP_HOST}":                   "^/a$ {app}",
	} {
		if got := substituteVars(text, values); got != want {
			t.Errorf("%s became %s, not %s", text, got, want)
		}
	}
}

// TestExpandDir checks that templates keep their relative paths, including behind Kubernetes-style symlinks.
func TestExpandDir(t *testing.T) {
	t.Parallel()
	dir := t.TempDir()
	out := t.TempDir()
	for name, text := range map[string]string{
		"..data/site.conf.template":     "listen $PORT;",
		"sub/b.conf.template":           "b",
		"..data/linked/c.conf.template": "c",
		"other.conf":                    "$PORT",
	} {
		path := filepath.Join(dir, name)
		if err := os.MkdirAll(filepath.Dir(path), 0o755); err != nil {
			t.Fatal(err)
		}
		if err := os.WriteFile(path, []byte(text), 0o644); err != nil {
			t.Fatal(err)
		}
	}
	for link, target := range map[string]string{"site.conf.template": "..data/site.conf.template", "linked": "..data/linked", "sub/loop": ".."} {
		if err := os.Symlink(target, filepath.Join(dir, link)); err != nil {
			t.Fatal(err)
		}
	}
	if n, err := expandTemplateDir(dir+"/", ".template", out, map[string]string{"PORT": "81"}); n != 3 || err != nil {
		t.Fatalf("%d templates, want 3: %v", n, err)
	}
	for name, want := range map[string]string{"site.conf": "listen 81;", "sub/b.conf": "b", "linked/c.conf": "c"} {
		if got, err := os.ReadFile(filepath.Join(out, name)); err != nil || string(got) != want {
			t.Errorf("%s: %q, %v", name, got, err)
		}
	}
	if _, err := os.Stat(filepath.Join(out, "other.conf")); err == nil {
		t.Error("a file without the suffix was taken for a template")
	}
	if n, err := expandTemplateDir(filepath.Join(dir, "none"), ".template", out, nil); n != 0 || err != nil {
		t.Errorf("without a template directory: %d, %v", n, err)
	}
}
