package main

import (
	"bytes"
	"os"
	"path/filepath"
	"regexp"
	"strings"
	"testing"
)

const exampleIngress = "../../examples/ingress/shop.yaml"

func readText(t *testing.T, name string) string {
	t.Helper()
	text, err := os.ReadFile(name)
	if err != nil {
		t.Fatal(err)
	}
	return string(text)
}

func runIngressCommand(args ...string) (stdout, stderr string, code int) {
	var out, errOut bytes.Buffer
	code = run(append([]string{"weir", "ingress"}, args...), &out, &errOut)
	return out.String(), errOut.String(), code
}

func TestIngressGuideShowsTheOutputOfCheck(t *testing.T) {
	t.Parallel()
	stdout, stderr, code := runIngressCommand("check", exampleIngress)
	if code != 0 || !strings.Contains(readText(t, "../../docs/guides/migrating-from-ingress-nginx.md"), "shop.yaml\n"+stdout+"```") {
		t.Errorf("exit code %d, output:\n%s%s", code, stdout, stderr)
	}
}

func TestIngressCommands(t *testing.T) {
	t.Parallel()
	dir := t.TempDir()
	example := readText(t, exampleIngress)
	withSnippet := strings.NewReplacer("name: web\n", "name: snippet\n", `rate-limit: "100"`, "server-snippet: deny all;", "shop.example", "a.example")
	for name, text := range map[string]string{
		"all/shop.YML":     example,
		"all/README":       "not: [yaml",
		"all/snippet.yaml": withSnippet.Replace(example),
		"settings.yaml":    `{apiVersion: v1, kind: ConfigMap, metadata: {name: weir}, data: {allow-snippet-annotations: "true"}}`,
		"foreign.yaml":     strings.Replace(example, "Name: nginx", "Name: traefik", 1),
		"broken.yaml":      "a: [",
	} {
		if err := os.MkdirAll(filepath.Join(dir, filepath.Dir(name)), 0o755); err != nil {
			t.Fatal(err)
		}
		writeFile(t, filepath.Join(dir, name), text)
	}
	for _, tt := range []struct {
		args, want string
		code       int
	}{
		{"check DIR/all", `closed +server-snippet.*1 served, 1 with closed paths, 0 skipped`, 1},
		{"check DIR/all -o json", `"served": 1,\s+"closed": 1.*"outcome": "closed"`, 1},
		{"check DIR/all DIR/settings.yaml --configmap default/weir", "2 served, 0 with closed", 0},
		{"check DIR/all --configmap default/weir", "the ConfigMap default/weir was not found", 1},
		{"check DIR/foreign.yaml", `skipped: its IngressClass "traefik"`, 0},
		{"check DIR/foreign.yaml --ingress-class traefik", "1 served", 0},
		{"check DIR/settings.yaml", "found no Ingress", 1},
		{"check DIR/broken.yaml", "broken.yaml: .*line 1", 1},
		{"check DIR/missing.yaml", "no such file", 1},
		{"render DIR/all", `client_max_body_size 8m;.*server_name a.example.com;.*return 503.*weir: Ingress shop/snippet: closed`, 0},
		{"check --confgmap a/b", `unknown option "--confgmap".*--configmap`, exitUsage},
		{"chek", `unknown command "chek"`, exitUsage},
	} {
		stdout, stderr, code := runIngressCommand(strings.Fields(strings.ReplaceAll(tt.args, "DIR", dir))...)
		if code != tt.code || !regexp.MustCompile("(?s)"+tt.want).MatchString(stdout+stderr) {
			t.Errorf("%s: exit code %d, want %d and %q:\n%s%s", tt.args, code, tt.code, tt.want, stdout, stderr)
		}
	}
}

func TestRenderedIngressLoads(t *testing.T) {
	t.Parallel()
	dir := t.TempDir()
	text, _, _ := runIngressCommand("render", exampleIngress, "--run-dir", dir)
	file := filepath.Join(dir, "weir.conf")
	// Without an address, the provider needs the files of a pod's service account.
	writeFile(t, file, strings.Replace(text, "discovery kubernetes {", "discovery kubernetes { address http://127.0.0.1:1;", 1))
	var out bytes.Buffer
	code := run([]string{"weir", "-t", "-e", "stderr", "-p", dir, "-c", file}, &out, &out)
	if code != 0 || !strings.Contains(text, "server_name shop.example.com;") {
		t.Errorf("exit code %d:\n%s\n%s", code, &out, text)
	}
}
