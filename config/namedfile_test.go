package config

import (
	"fmt"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"testing"
)

const namedFilesConf = "testdata/namedfiles.txt"

// readMatchingFiles returns the texts of the files that match a pattern, by name.
func readMatchingFiles(t *testing.T, pattern string) map[string]string {
	t.Helper()
	names, err := filepath.Glob(pattern)
	if len(names) == 0 {
		t.Fatalf("nothing matches %s: %v", pattern, err)
	}
	texts := map[string]string{}
	for _, name := range names {
		text, err := os.ReadFile(name)
		if err != nil {
			t.Fatal(err)
		}
		texts[name] = string(text)
	}
	return texts
}

// namedFileNames returns the sorted base names of the files of a loaded configuration, or else the error.
func namedFileNames(cfg *Config, err error) string {
	if err != nil {
		return err.Error()
	}
	var names []string
	for _, f := range cfg.NamedFiles() {
		names = append(names, filepath.Base(f.Path))
	}
	slices.Sort(names)
	return strings.Join(names, " ")
}

func TestDirectivesRecordTheirFiles(t *testing.T) {
	t.Parallel()
	uses := map[string]FileUse{
		".input": FileInput, ".optional": FileOptionalInput, ".log": FileLog, ".request": FileRequestInput,
		".output": FileOutput, ".secret": FileNodeSecret, ".program": FileProgram,
	}
	text := readMatchingFiles(t, namedFilesConf)[namedFilesConf]
	cfg, err := loadText(text)
	if err != nil {
		t.Fatal(err)
	}
	missing := map[NamedFile]bool{}
	fileName := regexp.MustCompile(`\w+\.\w+`)
	for i, line := range strings.Split(text, "\n") {
		for _, name := range fileName.FindAllString(line, -1) {
			if use, ok := uses[filepath.Ext(name)]; ok {
				missing[NamedFile{Path: cfg.Prefix + name, Pos: Pos{File: testMain, Line: i + 1}, Use: use}] = true
			}
		}
	}
	for _, f := range cfg.NamedFiles() {
		if !missing[f] {
			t.Errorf("unexpected: %+v", f)
		}
		delete(missing, f)
	}
	for f := range missing {
		t.Errorf("not listed: %+v; store the result of fileFromConfDir unchanged, where visitPaths finds it", f)
	}
}

// Every directive has a reference entry, so a new one that names a file cannot avoid TestDirectivesRecordTheirFiles.
func TestDocumentedFileArgumentsAreTested(t *testing.T) {
	t.Parallel()
	tested := regexp.MustCompile(`\w+`).FindAllString(readMatchingFiles(t, namedFilesConf)[namedFilesConf], -1)
	notRecorded := []string{"include", "index", "try_files"}
	syntax := regexp.MustCompile("(?m)(?:^== |^- `|`, `)(\\w+)[^`\n]*\\b(?:FILE|PROGRAM)\\b")
	for name, text := range readMatchingFiles(t, "reference/directives/*.txt") {
		for _, match := range syntax.FindAllStringSubmatch(text, -1) {
			if !slices.Contains(tested, match[1]) && !slices.Contains(notRecorded, match[1]) {
				t.Errorf("%s: %q names a file; add it to %s", name, match[1], namedFilesConf)
			}
		}
	}
}

func TestOnlyDirectoriesAreResolvedWithoutRecord(t *testing.T) {
	t.Parallel()
	want := map[string]int{"acme.go": 2, "cache.go": 1, "cluster.go": 1, "namedfile.go": 2, "setter.go": 1, "shared.go": 2}
	for name, text := range readMatchingFiles(t, "*.go") {
		got := strings.Count(text, ".pathFromConfDir(") + strings.Count(text, ".writablePathFromPrefix(")
		if got != want[name] && !strings.HasSuffix(name, "_test.go") {
			t.Errorf("%s resolves %d directories, want %d; for a file, use fileFromConfDir or writableFileFromPrefix", name, got, want[name])
		}
	}
}

func TestFilesWithoutEffectAreNotListed(t *testing.T) {
	t.Parallel()
	for text, want := range map[string]string{
		"http {}":   "access.log error.log",
		"stream {}": "error.log",
		"error_log stderr; http { access_log a; access_log off; access_log b; }":      "",
		"discovery kubernetes { token_file a; } stream {}":                            "a ca.crt error.log namespace",
		"http { ssl_certificate_key a; server { ssl_certificate_key b; } }":           "access.log b error.log",
		"http { ssl_certificate_key a; server {} server {} }":                         "a access.log error.log",
		"http { ssl_certificate_key /a; access_log /a; root /a; }":                    "a error.log",
		"http { ssl_certificate auto; server { ssl_certificate_key a; } }":            "a access.log auto error.log",
		"http { server { ssl_certificate /$host; ssl_certificate_key data:a; } }":     "access.log error.log",
		"http { server { location / { uwsgi_ssl_crl a; } } }":                         "access.log error.log",
		"http { acme_issuer i { uri https://ca.test; account_key a; } }":              "access.log error.log",
		"http { oidc_provider p { issuer https://p.test; client_id c; ssl_crl a; } }": "access.log error.log",
	} {
		if got := namedFileNames(loadText(text)); got != want {
			t.Errorf("%s: got %q, want %q", text, got, want)
		}
	}
}

func TestCombinedConfigHasFilesOfOwnMainContext(t *testing.T) {
	t.Parallel()
	own, err := loadText("cluster { name c; secret secret; data data; } shared_config {} http { access_log own.log; sticky_key own.key; }")
	if err != nil {
		t.Fatal(err)
	}
	const text = "http { sticky_key new.key; }"
	blocks, err := ParseSnippet("test", text)
	if err != nil {
		t.Fatal(err)
	}
	shared := namedFileNames(LoadSharedConfig(own, testVersion{"main.conf": text, "new.key": ""}))
	generated := namedFileNames(LoadGenerated(own, &Generated{Blocks: blocks, Files: map[string][]byte{"new.key": nil}}))
	if want := "access.log error.log new.key secret"; shared != want || generated != want {
		t.Errorf("shared: %q, generated: %q, want %q", shared, generated, want)
	}
	if got := namedFileNames(own, nil); got != "error.log own.key own.log secret" {
		t.Errorf("own: %q", got)
	}
}

func TestClearOptionalFilesReachesInheritedCopies(t *testing.T) {
	t.Parallel()
	cfg, err := loadText(`http { proxy_ssl_crl /missing; sticky_key /missing;
		server { ssl_crl /present; location / { proxy_buffering off; } } }`)
	if err != nil {
		t.Fatal(err)
	}
	cfg.ClearOptionalFiles(func(f NamedFile) bool { return f.Path == "/missing" })
	s := cfg.HTTP.Servers[0]
	got := []string{s.ProxySettings.TLS.CRL, s.Locations[0].ProxySettings.TLS.CRL, s.TLS.CRL, cfg.HTTP.StickyKeys[0].File}
	if want := []string{"", "", "/present", "/missing"}; !slices.Equal(got, want) {
		t.Errorf("got %q, want %q", got, want)
	}
}

func TestWriteDirectoryMustNotContainProgramsOrSecrets(t *testing.T) {
	t.Parallel()
	const cluster = "cluster { name c; listen 192.0.2.1; secret secret; data data; "
	for _, text := range []string{
		cluster + "} acme_dns_hook h /w/file;",
		cluster + "} local_check /w/file;",
		cluster + "} notify /w/file;",
		cluster + "address 192.0.2.10/24 run=/w/file; }",
		cluster + "} bgp { local_as 1; announce 203.0.113.10/32; neighbor 192.0.2.2 as=2 password_file=/w/file; }",
	} {
		_, err := loadText("shared_config { write /w; } " + text)
		if !strings.Contains(fmt.Sprint(err), `must not contain "/w/file"`) {
			t.Errorf("%s: %v", text, err)
		}
	}
}
