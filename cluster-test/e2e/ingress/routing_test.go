package ingress

import (
	"fmt"
	"net/http"
	"testing"

	"github.com/weir-lb/weir/cluster-test/kubernetes"
)

const (
	fromWeb   = "^pod: web"
	fromOther = "^pod: other"
	notFound  = `\A404`
	closed    = `\A503`
)

// testServices follows Services and Ingresses that come and go.
func testServices(t *testing.T, c *controller) {
	s := c.newSite(t)
	s.must(c.Apply("tenant", `{apiVersion: v1, kind: Service, metadata: {name: outside},
		spec: {type: ExternalName, externalName: other.app.svc.cluster.local}}`))
	loser := s.add("path: /a ;; service: web:8080", "namespace: tenant ;; path: /t ;; service: outside:8080", "path: /missing ;; service: missing",
		"path: /empty ;; service: empty", "path: /vip ;; service: empty:http ;; service-upstream: true", "path: /a ;; service: other")
	s.expect("/a", fromWeb, "/missing", closed, "/empty", closed, "/vip", "^pod: cluster-ip", "/healthz | Host: 10.77.0.9", `\A200`)
	s.awaitResponse("/t", fromOther)
	s.awaitEvent("app", loser, "Warning Incomplete: HOST/a: an older Ingress")
	s.must(c.Apply("app", fmt.Sprintf(serviceFormat, "missing", "other")))
	s.awaitResponse("/missing", fromOther)
	s.must(c.Call(http.MethodDelete, kubernetes.Path("v1", "Service", "app", "missing"), nil, nil))
	s.awaitResponse("/missing", closed)

	catchAll := s.add("path: - ;; fallback: other")
	s.expect("/ | Host: unknown.test", fromOther)
	s.must(c.Call(http.MethodDelete, ingressPath("app", catchAll), nil, nil))
	s.awaitResponse("/ | Host: unknown.test", notFound)
}

func testClasses(t *testing.T, c *controller) {
	s := c.newSite(t)
	s.must(c.Apply("", `{apiVersion: networking.k8s.io/v1, kind: IngressClass, metadata: {name: foreign}, spec: {controller: example.test/foreign}}`))
	s.add("path: /foreign ;; class: foreign", "path: /none ;; class: -", "path: /later ;; class: later",
		"path: /old ;; class: - ;; kubernetes.io/ingress.class: nginx", "path: /traefik ;; class: - ;; kubernetes.io/ingress.class: traefik")
	s.expect("/foreign", notFound, "/none", notFound, "/later", notFound, "/old", fromWeb, "/traefik", notFound)
	s.must(c.Apply("", `{apiVersion: networking.k8s.io/v1, kind: IngressClass, metadata: {name: later}, spec: {controller: k8s.io/ingress-nginx}}`))
	s.awaitResponse("/later", fromWeb)
}

// testCertificates does what cert-manager does.
func testCertificates(t *testing.T, c *controller) {
	const fake = "^certificate: Kubernetes Ingress Controller Fake Certificate"
	const challenge = "/.well-known/acme-challenge/token"
	s := c.newSite(t)
	s.add("tls: issued ;; auth-type: basic ;; auth-secret: passwords ;; force-ssl-redirect: true", "path: "+challenge+" ;; type: Exact ;; service: other")
	s.expect(challenge, fromOther, "/", `\A308`, "https /", fake+` && \A401`)
	reloads := s.reloads()
	for _, step := range []struct{ name, host, want string }{
		{name: "first", host: s.host, want: "^certificate: first"},
		{name: "wrong", host: "wrong.test", want: fake},
		{name: "renewed", host: s.host, want: "^certificate: renewed"},
	} {
		s.must(c.ApplyObject("app", secret("issued", issue(t, c.root, step.name, step.host).secretData())))
		s.awaitResponse("https /", step.want)
	}
	if n := s.reloads() - reloads; n != 0 {
		t.Errorf("the certificates have caused %d reloads", n)
	}
}

func testPorts(t *testing.T, c *controller) {
	s := c.newSite(t)
	for _, tt := range []struct{ network, port, want string }{
		{network: "tcp", port: "7000", want: "^hello"},
		{network: "tcp", port: "7001", want: "^PROXY TCP4 10.77.0.3 "},
		{network: "udp", port: "7000", want: "^hello"},
	} {
		s.await(tt.want, func() string { return c.exchange(tt.network, c.pods()[0].Host.Addr.String()+":"+tt.port, "hello") })
	}
}
