package kube

import (
	"encoding/base64"
	"os"
	"path/filepath"
	"strings"
	"testing"
)

const ingressYAML = `apiVersion: networking.k8s.io/v1
kind: Ingress
metadata: {name: web, creationTimestamp: 2024-01-02T03:04:05Z, annotations: {date: 2024-01-02}}
spec: {rules: [{host: a.test, http: {paths: [{path: /, backend: {service: {name: web, port: {number: 80}}}}]}}]}
`

const mixedManifest = `Pulled: registry.test/chart:1.0
Digest: sha256:0
---
# Source: chart/templates/empty.yaml
---
apiVersion: example.test/v1
kind: AllowList
items: [1, 2]
---
apiVersion: example.test/v1
kind: Widget
items: none
spec: {1: {a: b}}
---
apiVersion: v1
kind: List
items:
  - {apiVersion: v1, kind: ConfigMap, metadata: {name: tcp, namespace: weir}, data: {5432: "db/main:5432"}}
  - {apiVersion: v1, kind: Secret, metadata: {name: s}, data: {a: YQ==}, stringData: {b: b}}
  - {apiVersion: serving.knative.dev/v1, kind: Service, metadata: {name: other}}
---
{"apiVersion": "v1", "kind": "ServiceList", "items": [{"metadata": {"name": "web"}, "spec": {"ports": [{"port": 80, "targetPort": "http"}]}}]}
---
` + ingressYAML

func TestReadManifests(t *testing.T) {
	t.Parallel()
	for name, text := range map[string]string{"plain": mixedManifest, "BOM and CRLF": "\ufeff" + strings.ReplaceAll(mixedManifest, "\n", "\r\n")} {
		o := NewObjects()
		if err := o.ReadManifests([]byte(text), "shop"); err != nil {
			t.Fatal(name, err)
		}
		in := o.Ingresses[Ref{"shop", "web"}]
		secret := o.Secrets[Ref{"shop", "s"}]
		switch {
		case in.Metadata.CreationTimestamp.Year() != 2024 || in.Metadata.Annotations["date"] != "2024-01-02":
			t.Errorf("%s: %+v", name, in)
		case string(secret.Data["a"])+string(secret.Data["b"]) != "ab" || o.ConfigMaps[Ref{"weir", "tcp"}].Data["5432"] == "" || len(o.Services) != 1:
			t.Errorf("%s: %+v", name, o)
		}
	}
}

func TestManifestErrorsNameTheCause(t *testing.T) {
	t.Parallel()
	for text, want := range map[string]string{
		strings.Replace(ingressYAML, "date: 2024-01-02", "a: true", 1):              "needs quotes",
		strings.Replace(ingressYAML, "/v1", "/v1beta1", 1):                          "serves only networking.k8s.io/v1",
		strings.Replace(ingressYAML, "name: web,", "name: A_b,", 1):                 "invalid name",
		"{{- if .Values.enabled }}\n" + ingressYAML:                                 "helm template",
		strings.Replace(ingressYAML, "name: web,", "name: {{ .Release.Name }},", 1): "helm template",
		strings.Replace(ingressYAML, "kind: Ingress", "kind: ingress", 1):           `must be written "Ingress"`,
		"a: [": "line",
	} {
		if err := NewObjects().ReadManifests([]byte(text), "shop"); err == nil || !strings.Contains(err.Error(), want) {
			t.Errorf("%q: got %v, want %q", text, err, want)
		}
	}
}

func FuzzReadManifests(f *testing.F) {
	f.Add(mixedManifest)
	f.Add("&a {kind: List, items: [*a]}")
	f.Fuzz(func(t *testing.T, text string) {
		o := NewObjects()
		_ = o.ReadManifests([]byte(text), "shop") // the objects before an error count too
		for ref := range o.Ingresses {
			if !IsName(ref.Name) || !IsName(ref.Namespace) {
				t.Errorf("accepted %q", ref)
			}
		}
	})
}

func TestReadKubeconfig(t *testing.T) {
	t.Parallel()
	dir := t.TempDir()
	files := []string{filepath.Join(dir, "first"), filepath.Join(dir, "second")}
	for name, text := range map[string]string{
		"first": `{current-context: a, contexts: [{name: a, context: {cluster: c, user: plugin}}, {name: b, context: {cluster: insecure, user: plugin}}]}`,
		"second": `{current-context: b, users: [{name: plugin, user: {exec: {command: ./plugin, env: [{name: WORD, value: abc}]}}}], clusters: [
			{name: c, cluster: {server: "https://k8s.test/clusters/7/", certificate-authority-data: ` + base64.StdEncoding.EncodeToString([]byte("CA")) + `}},
			{name: insecure, cluster: {server: "https://k8s.test", insecure-skip-tls-verify: true}}]}`,
		"plugin": "#!/bin/sh\necho '{\"status\": {\"token\": \"'$WORD'\"}}'\n",
	} {
		if err := os.WriteFile(filepath.Join(dir, name), []byte(text), 0o700); err != nil {
			t.Fatal(err)
		}
	}
	s, err := ReadKubeconfig(files, "")
	if err != nil {
		t.Fatal(err)
	}
	token, _ := s.ReadFile(s.Provider.TokenFile)
	ca, _ := s.ReadFile(s.Provider.TrustedCertificate)
	if got := s.Provider.Address + s.PathPrefix + " " + string(token) + " " + string(ca); got != "k8s.test:443/clusters/7 abc CA" {
		t.Errorf("got %q", got)
	}
	for context, want := range map[string]string{"b": "insecure-skip-tls-verify", "missing": "no context"} {
		if _, err := ReadKubeconfig(files, context); err == nil || !strings.Contains(err.Error(), want) {
			t.Errorf("%s: %v", context, err)
		}
	}
}
