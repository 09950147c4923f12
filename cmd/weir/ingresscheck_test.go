package main

import (
	"path/filepath"
	"regexp"
	"strings"
	"testing"
)

func TestIngressCheckReportsAllObjects(t *testing.T) {
	t.Parallel()
	dir := t.TempDir()
	const ingress = `{apiVersion: networking.k8s.io/v1, kind: Ingress, spec: {defaultBackend: {service: {name: web, port: {number: 80}}}`
	for name, text := range map[string]string{
		"keys": `{apiVersion: v1, kind: ConfigMap, metadata: {name: c}, data: {block-user-agents: bot, reuse-port: "true", use-geoip2: "true"}}`,
		"rule": `{apiVersion: v1, kind: ConfigMap, metadata: {name: c}, data: {block-cidrs: typo, use-gzip: "true"}}`,

		"classless": ingress + `}, metadata: {name: a, annotations: {nginx.ingress.kubernetes.io/auth-type: digest}}}`,
		"served":    ingress + `, ingressClassName: nginx}, metadata: {name: b}}`,
		"class":     `{apiVersion: networking.k8s.io/v1, kind: IngressClass, metadata: {name: nginx}, spec: {controller: example.test/other}}`,
		"external":  `{apiVersion: v1, kind: Service, metadata: {name: web}, spec: {type: ExternalName, externalName: web.test}}`,

		"GeoLite2-City.mmdb": "junk",
	} {
		writeFile(t, filepath.Join(dir, name), text)
	}
	for _, tt := range []struct {
		args, want string
		code       int
	}{
		{"DIR/served DIR/keys --configmap default/c", `reuse-port: weir has no worker processes.*supported +block-user-agents.*1 served`, 0},
		{"DIR/served DIR/keys --configmap default/c --geoip-dir DIR", `ignored +use-geoip2: [^\n]*not a MaxMind`, 0},
		{"DIR/served DIR/rule --configmap default/c", `default/c: rejected.*closed +block-cidrs: invalid value: "typo".*use-gzip.*1 served`, 1},
		{"DIR/rule --configmap default/c", `closed +block-cidrs.*found no Ingress`, 1},
		{"DIR/classless", `skipped: it has no class.*closed +auth-type.*Warning: none.*0 served, 0 with closed paths, 1 skipped`, 0},
		{"DIR/classless -o json", `"subject": "auth-type".*"warning": "none`, 0},
		{"DIR/classless DIR/served", `closed +auth-type.*\n\nIngresses: 1 served`, 0},
		{"DIR/served DIR/class", "1 skipped", 0},
		{"DIR/served DIR/class --ingress-class-by-name", "1 served", 0},
		{"DIR/served --disable-catch-all", "skipped: it has a defaultBackend", 0},
		{"DIR/served DIR/external", "1 served", 0},
		{"DIR/served DIR/external --disable-svc-external-name", "closed .*ExternalName", 1},
		{"--v=2 --election-id a --profiling DIR/served", "1 served.*ignoring --v: use --log-level.*--election-id.*--profiling", 0},
		{"DIR/served --watch-namespace-selector a=b", "does not support.*list the namespaces", exitUsage},
	} {
		stdout, stderr, code := runIngressCommand(strings.Fields(strings.ReplaceAll("check "+tt.args, "DIR", dir))...)
		if code != tt.code || !regexp.MustCompile("(?s)"+tt.want).MatchString(stdout+stderr) {
			t.Errorf("%s: exit code %d, want %d and %q:\n%s%s", tt.args, code, tt.code, tt.want, stdout, stderr)
		}
	}
	if text, _, _ := runIngressCommand("render", exampleIngress, "--shutdown-grace-period=3"); !strings.Contains(text, "shutdown_delay 3000ms;") {
		t.Errorf("--shutdown-grace-period has no effect:\n%.300s", text)
	}
}
