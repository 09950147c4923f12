package config

import (
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"syscall"
	"testing"
)

// numbered returns n copies of format, in which # stands for the number of the copy.
func numbered(n int, format string) string {
	var text strings.Builder
	for i := range n {
		text.WriteString(strings.ReplaceAll(format, "#", fmt.Sprint(i)) + "\n")
	}
	return text.String()
}

// doublingIncludes returns files that include leaf 2^60 times.
func doublingIncludes(leaf string) map[string]string {
	files := map[string]string{testMain: "http { include 0.inc; }", "/etc/weir/60.inc": leaf}
	for i := range 60 {
		files[fmt.Sprintf("/etc/weir/%d.inc", i)] = fmt.Sprintf("include %d.inc; include %[1]d.in[c];", i+1)
	}
	return files
}

func TestExpansionIsLimited(t *testing.T) {
	t.Parallel()
	http := func(text string) map[string]string { return map[string]string{testMain: "http {" + text + "}"} }
	long := strings.Repeat("x", 4000)
	for name, c := range map[string]struct {
		files map[string]string
		want  string
	}{
		"includes of a comment": {doublingIncludes("#" + long), "files are included too many times"},
		"includes of an error":  {doublingIncludes("}"), "too many errors"},
		"port ranges":           {http(numbered(5, "server { listen 127.0.0.#:1-65535; }")), "more than 262144 ports"},
		"names on many ports":   {http("server { listen 1-2000; " + numbered(1000, "server_name n#;") + "}"), "too many combinations"},
		"inherited directives": {
			http(numbered(200, "add_header X-# "+long+";") + "server {" + numbered(2000, "location /# { }") + "}"), "too many blocks inherit",
		},
		"errors": {http(strings.Repeat("etag;", 50_000)), "too many errors"},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			_, err := Load(testOptions(c.files))
			failed, ok := errors.AsType[*LoadError](err)
			if !ok || !strings.Contains(err.Error(), c.want) || len(failed.Config.Errors) > maxErrors+1 {
				t.Errorf("got %.300v, want %q", err, c.want)
			}
		})
	}
}

// Building the model of the directives read so far would take several times the memory that the limit allows.
func TestRefusedIncludesAreNotBuilt(t *testing.T) {
	t.Parallel()
	_, err := Load(testOptions(doublingIncludes(numbered(20, "server { }"))))
	failed, ok := errors.AsType[*LoadError](err)
	if !ok || !strings.Contains(err.Error(), "files are included too many times") {
		t.Fatalf("got %.300v", err)
	}
	if failed.Config.HTTP != nil {
		t.Errorf("%d servers were built", len(failed.Config.HTTP.Servers))
	}
}

func TestLargeConfigurationsLoad(t *testing.T) {
	t.Parallel()
	files := map[string]string{
		testMain: "http {" + strings.Repeat("deny 10.0.0.1; set_real_ip_from 10.0.0.1;", 3000) +
			numbered(200, "server { server_name n#; include common.inc; }") + "}",
		"/etc/weir/common.inc": numbered(10, "location /# { include proxy.inc; }"),
		"/etc/weir/proxy.inc":  numbered(10, "proxy_set_header X-# $host;"),
	}
	if _, err := Load(testOptions(files)); err != nil {
		t.Error(err)
	}
}

func TestGeoDeletesManyNetworks(t *testing.T) {
	t.Parallel()
	cfg, err := loadText("http { geo $a {" + numbered(9999, "::#/128 1;") + numbered(9998, "delete ::#/128;") + "::5/128 2; } }")
	if err != nil {
		t.Fatal(err)
	}
	if got := cfg.HTTP.Geos[0].Entries; len(got) != 2 || got[0].Prefix.String() != "::9998/128" || got[1].Value != "2" {
		t.Errorf("entries: %.300v", fmt.Sprint(got))
	}
}

func TestLargestHashRingsAreScaled(t *testing.T) {
	t.Parallel()
	text := "http { server { } upstream one { hash $uri consistent; server 10.0.0.1 weight=1000000; }"
	for name, weight := range map[string]int{"huge": 1_000_000, "a": 120_000, "b": 110_000, "c": 100_000, "small": 100} {
		text += fmt.Sprintf("upstream %s { hash $uri consistent; server 10.0.0.1 weight=%d; server 10.0.0.2; }", name, weight)
	}
	cfg, err := loadText(text + "}")
	if err != nil {
		t.Fatal(err)
	}
	var scaled []string
	for _, u := range cfg.Upstreams() {
		if u.Method.ScaleRing {
			scaled = append(scaled, u.Name)
		}
	}
	slices.Sort(scaled)
	if !slices.Equal(scaled, []string{"a", "huge"}) || len(cfg.Warnings) != 2 {
		t.Errorf("scaled: %v; warnings: %v", scaled, cfg.Warnings)
	}
}

func TestBuffersDoNotOverflow(t *testing.T) {
	t.Parallel()
	for b, want := range map[Buffers]int{{4, 8192}: 32768, {1 << 30, 1 << 34}: 1 << 30, {2, 1 << 62}: 1 << 30} {
		if got := b.TotalSize(); got != want {
			t.Errorf("%v: %d, want %d", b, got, want)
		}
	}
}

func TestEndlessAndHugeFilesAreRefused(t *testing.T) {
	t.Parallel()
	dir := writeFiles(t, map[string]string{"sparse": ""})
	if err := os.Truncate(dir+"/sparse", maxFileSize+1); err != nil {
		t.Fatal(err)
	}
	for _, name := range []string{"/dev/zero", dir + "/sparse"} {
		if _, err := Load(Options{File: name}); !errors.Is(err, syscall.EFBIG) {
			t.Errorf("%s: %v", name, err)
		}
	}
}

func TestGlob(t *testing.T) {
	t.Parallel()
	dir := writeFiles(t, map[string]string{"a/x.conf": "", "a/y": "", "a-b/x.conf": "", "[c]/d/x.conf": "", ".e/x.conf": "", "f": ""})
	for _, pattern := range []string{"*", "*/*", "*/x.conf", "*/*/*.conf", `\[c\]/*/*`, "*/", "*/..", "*/[", "none/*/*"} {
		want, wantErr := filepath.Glob(dir + "/" + pattern)
		got, err := Glob(dir + "/" + pattern)
		if !slices.Equal(got, want) || (err == nil) != (wantErr == nil) {
			t.Errorf("%s: %v, %v; want %v, %v", pattern, got, err, want, wantErr)
		}
	}

	loops := writeFiles(t, map[string]string{"weir.conf": "include */*/*/*/*/*/*;"})
	for i := range 500 {
		if err := os.Symlink(".", filepath.Join(loops, fmt.Sprint(i))); err != nil {
			t.Fatal(err)
		}
	}
	_, err := Load(Options{File: loops + "/weir.conf"})
	if err == nil || !strings.Contains(err.Error(), "matches more than 200000 files") {
		t.Errorf("symbolic links in a loop: %v", err)
	}
}

func TestHugeBuffersAreAccepted(t *testing.T) {
	t.Parallel()
	for _, text := range []string{
		"proxy_buffers 4611686018427387905 4k;",
		"proxy_buffers 4 4611686018427387904; proxy_max_temp_file_size 0;",
	} {
		if _, err := Load(testOptions(map[string]string{
			testMain: "events { } http { server { location / { proxy_pass http://127.0.0.1;" + text + "} } }",
		})); err != nil {
			t.Errorf("%s: %v", text, err)
		}
	}
}

func TestTooLargeWeightIsReportedAtItsLine(t *testing.T) {
	t.Parallel()
	_, err := Load(testOptions(map[string]string{testMain: "events { } http { upstream u {\nserver 127.0.0.1 weight=2147483648;\n} }"}))
	if want := `invalid parameter "weight=2147483648" in ` + testMain + ":2"; err == nil || !strings.Contains(err.Error(), want) {
		t.Errorf("got %v, want %s", err, want)
	}
}
