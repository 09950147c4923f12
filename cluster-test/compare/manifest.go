package main

import (
	"fmt"
	"maps"
	"math/rand/v2"
	"slices"
	"strings"
)

// The hosts of the Ingresses. Only those of hashedHost use the Service "hashed", and all of them have upstream-hash-by.
const hashedHost = "hashed.test"

func ingressHosts() []string {
	return []string{"a.test", "a.test", "a.test", "b.a.test", "*.a.test", "", hashedHost}
}

// servicePods returns the indexes of the backends that are the pods of each Service.
func servicePods() map[string][]int {
	return map[string][]int{
		"web": {0, 1}, "api": {2, 3}, "sticky": {4, 5, 6}, "hashed": {7, 8, 9}, "canary": {10, 11}, "preview": {12, 13}, "empty": {},
	}
}

// canaryServices returns the Services of the first and the second canary of an Ingress.
func canaryServices() []string { return []string{"canary", "preview"} }

// annotationTarget is the URL of the annotations that redirect.
const annotationTarget = "https://new.test/"

// authHost is the name of the authentication service.
const authHost = "auth.app.svc.cluster.local"

// passwordFile is the key "auth" of the Secret "passwords".
const passwordFile = "a:{SHA}6dcfXufJLW3J6S/9rRe4vUlBj5g="

// fixedManifests returns the objects that all cases have.
func fixedManifests() string {
	const service = "---\n{apiVersion: v1, kind: Service, metadata: {name: %s}, spec: {ports: [{name: http, port: 80}]}}\n"
	text := `---
{apiVersion: v1, kind: Secret, metadata: {name: passwords}, stringData: {auth: "` + passwordFile + `"}}
---
{apiVersion: v1, kind: ConfigMap, metadata: {name: headers}, data: {` + clientHeader + `: $remote_addr}}
`
	for _, name := range slices.Sorted(maps.Keys(servicePods())) {
		text += fmt.Sprintf(service, name)
	}
	return text
}

// renderYAML returns the lines of the blocks below b, except removed ones. The children of a block are indented.
func renderYAML(b *block, removed map[*block]bool, indent string) (text string) {
	for _, child := range b.children {
		if !removed[child] {
			text += indent + strings.ReplaceAll(child.text, "\n", "\n"+indent) + "\n" + renderYAML(child, removed, indent+"  ")
		}
	}
	return text
}

func fixedParent(text string, children ...*block) *block {
	return &block{text: text, fixed: true, children: children}
}

// networks returns lists of networks. Each covers some of clientAddresses.
func networks() []string {
	return []string{"10.1.0.0/16", "10.1.0.0/16, 127.0.1.0/24", "192.0.2.0/24", "127.0.2.0/24, 198.51.100.7", "10.0.0.0/8, 192.0.2.9"}
}

// clientAddresses returns the addresses that PROXY headers and forwarded headers name.
func clientAddresses() []string { return []string{"10.1.0.1", "10.2.0.1", "192.0.2.9", "198.51.100.7"} }

// withValues returns the line that gives a key each of values.
func withValues(key string, values ...string) (lines []string) {
	for _, value := range values {
		lines = append(lines, fmt.Sprintf("%s: %q", key, value))
	}
	return lines
}

// newConfigMap generates the controller's settings. The keys that decide who the client is interact, so consecutive seeds have all
// their combinations.
func newConfigMap(r *rand.Rand, seed uint64) *block {
	data := fixed("add-headers: app/headers")
	for bit, lines := range [][]string{
		withValues("use-proxy-protocol", "true"),
		withValues("use-forwarded-headers", "true"),
		withValues("proxy-real-ip-cidr", "127.0.1.0/24", "127.0.0.0/8, 192.0.2.0/24", "0.0.0.0/0"),
	} {
		if seed>>bit&1 == 1 {
			data = append(data, &block{text: pick(r, lines), fixed: bit == 0}) // the requests depend on the PROXY protocol
		}
	}
	data = append(data, optional(r, 8,
		withValues("enable-real-ip", "true"),
		withValues("compute-full-forwarded-for", "true"),
		withValues("forwarded-for-header", "X-Client-IP"),
		withValues("whitelist-source-range", networks()...),
		withValues("denylist-source-range", networks()...),
		withValues("block-cidrs", "198.51.100.0/24", "127.0.2.0/24"),
		withValues("block-user-agents", "~*crawler"),
		withValues("global-auth-url", "http://"+authHost+":BACKENDPORT/verify"),
		withValues("no-auth-locations", "/a/open"),
		withValues("ssl-redirect", "false"),
		withValues("hsts", "false"),
		withValues("http-redirect-code", "301"),
		withValues("enable-underscores-in-headers", "true"),
	)...)
	return fixedParent("---", append(fixed("apiVersion: v1", "kind: ConfigMap", "metadata: {name: settings}"), fixedParent("data:", data...))...)
}

// ingressSpec describes an Ingress with one rule.
type ingressSpec struct {
	host        string
	paths       []ingressPath
	annotations []*block // without their prefix
	hasTLS      bool
}

// ingressPath is a path of an ingressSpec.
type ingressPath struct {
	path, pathType, service string
}

// newIngress generates an Ingress that is not a canary.
func newIngress(r *rand.Rand) ingressSpec {
	in := ingressSpec{host: pick(r, ingressHosts())}
	in.hasTLS = in.host != "" && r.IntN(5) == 0
	services := []string{"web", "web", "web", "api", "api", "api", "empty", "missing"}
	switch {
	case in.host == hashedHost:
		services = []string{"hashed"}
		in.annotations = fixed(pick(r, withValues("upstream-hash-by", "$request_uri", "$remote_addr")))
	case r.IntN(4) == 0:
		services = []string{"sticky"}
		in.annotations = append(fixed("affinity: cookie\nsession-cookie-name: "+sessionCookie),
			optional(r, 3, withValues("session-cookie-max-age", "600"), withValues("session-cookie-samesite", "Lax"))...)
	}
	paths := []string{"/", "/a", "/a/", "/a/b", "/b", "/a.txt"}
	if r.IntN(6) == 0 {
		paths = append(paths, "/a(/|$)(.*)", "/[ab]+/b")
		in.annotations = append(in.annotations, fixed(pick(r, []string{`use-regex: "true"`, "use-regex: \"true\"\nrewrite-target: /new/$2"}))...)
	}
	for _, i := range r.Perm(len(paths))[:1+r.IntN(3)] {
		pathType := pick(r, []string{"Prefix", "Prefix", "Prefix", "Exact", "ImplementationSpecific"})
		if strings.ContainsAny(paths[i], "([") {
			pathType = "ImplementationSpecific"
		}
		in.paths = append(in.paths, ingressPath{path: paths[i], pathType: pathType, service: pick(r, services)})
	}
	allowlists := append(withValues("whitelist-source-range", networks()...), withValues("allowlist-source-range", networks()...)...)
	in.annotations = slices.Concat(in.annotations, optional(r, 3, allowlists), optional(r, 6, accessAnnotations()...), optional(r, 16, routeAnnotations()...))
	return in
}

// accessAnnotations returns groups of alternatives.
func accessAnnotations() [][]string {
	const auth = "auth-url: http://" + authHost + ":BACKENDPORT/verify"
	return [][]string{
		withValues("denylist-source-range", networks()...),
		{"auth-type: basic\nauth-secret: passwords"},
		{auth, auth + "\nauth-response-headers: X-User", auth + "\nauth-signin: https://login.test/start"},
		withValues("satisfy", "any"),
		withValues("enable-global-auth", "false"),
	}
}

// routeAnnotations returns groups of alternatives.
func routeAnnotations() [][]string {
	return [][]string{
		{`ssl-redirect: "false"`, `force-ssl-redirect: "true"`},
		withValues("app-root", "/a"),
		{"permanent-redirect: " + annotationTarget, "temporal-redirect: " + annotationTarget},
		withValues("server-alias", "alias.test"),
		withValues("from-to-www-redirect", "true"),
		withValues("enable-cors", "true"),
		withValues("upstream-vhost", "internal.test"),
		withValues("x-forwarded-prefix", "/prefix"),
		withValues("default-backend", "api"),
	}
}

// newCanary generates a canary that has all paths of primary, and sends some of them to service. Its weight is 0 or 100, because
// any other is random.
func newCanary(r *rand.Rand, primary ingressSpec, service string) ingressSpec {
	in := ingressSpec{host: primary.host, paths: slices.Clone(primary.paths), annotations: fixed(`canary: "true"`)}
	if primary.host == hashedHost {
		in.annotations = append(in.annotations, primary.annotations[0])
	}
	changed := r.IntN(len(in.paths))
	for i := range in.paths {
		if i == changed || r.IntN(2) == 0 {
			in.paths[i].service = service
		}
	}
	in.annotations = append(in.annotations, optional(r, 2,
		withValues("canary-weight", "0", "100", "100"),
		[]string{
			"canary-by-header: X-Canary",
			"canary-by-header: X-Canary\ncanary-by-header-value: beta",
			"canary-by-header: X-Canary\ncanary-by-header-pattern: ^(al|be)",
		},
		withValues("canary-by-cookie", "canary"),
	)...)
	return in
}

// manifest returns the Ingress. A higher number is a newer one.
func (in ingressSpec) manifest(number int) *block {
	const prefix = "nginx.ingress.kubernetes.io/"
	annotations := fixedParent("annotations:", fixed("kubernetes.io/ingress.class: nginx")...)
	for _, b := range in.annotations {
		annotations.children = append(annotations.children, &block{text: prefix + strings.ReplaceAll(b.text, "\n", "\n"+prefix), fixed: b.fixed})
	}
	paths := fixedParent("paths:")
	for _, p := range in.paths {
		line := fmt.Sprintf("- {path: %q, pathType: %s, backend: {service: {name: %s, port: {number: 80}}}}", p.path, p.pathType, p.service)
		paths.children = append(paths.children, &block{text: line})
	}
	spec := fixedParent("spec:", fixedParent(fmt.Sprintf("rules:\n- host: %q", in.host), fixedParent("http:", paths)))
	if in.hasTLS {
		spec.children = append(spec.children, &block{text: fmt.Sprintf("tls: [{hosts: [%q]}]", in.host)})
	}
	identity := fixed(fmt.Sprint("name: ingress", number), fmt.Sprintf("creationTimestamp: 2024-05-06T07:08:%02dZ", number))
	metadata := fixedParent("metadata:", append(identity, annotations)...)
	return &block{text: "---", children: append(fixed("apiVersion: networking.k8s.io/v1", "kind: Ingress"), metadata, spec)}
}

// newIngressRequest generates a request, usually for the host and a path of in.
func newIngressRequest(r *rand.Rand, in ingressSpec, usesProxyProtocol bool) *request {
	q := &request{
		protocol: pick(r, []string{"plain", "plain", "tls"}),
		method:   pick(r, []string{"GET", "GET", "GET", "GET", "GET", "GET", "POST", "OPTIONS"}),
		host:     strings.Replace(in.host, "*", "x", 1),
		target:   pick(r, in.paths).path,
		client:   pick(r, []string{"127.0.1.1", "127.0.1.2", "127.0.2.1"}),
	}
	if q.host == "" || r.IntN(8) == 0 {
		q.host = pick(r, []string{"a.test", "A.test:80", "x.y.a.test", "www.a.test", "alias.test", "unknown.test"})
	}
	q.serverName, _, _ = strings.Cut(q.host, ":")
	if strings.ContainsAny(q.target, "([") || r.IntN(4) == 0 {
		q.target = pick(r, []string{
			"/", "/a", "/a/", "/A", "/ab", "/ab/b", "/a/b/c", "/a/open", "/a//b", "/b/../a", "/%61", "/a.txt", "/aXtxt", "/.well-known/acme-challenge/x",
		})
	}
	q.target += pick(r, []string{"", fmt.Sprint("?user=", r.IntN(1000))})
	if usesProxyProtocol {
		q.proxied = pick(r, clientAddresses())
	}
	one := pick(r, clientAddresses())
	for _, b := range slices.Concat(
		optional(r, 2,
			[]string{"X-Forwarded-For: " + one, "X-Forwarded-For: " + one + ", " + pick(r, clientAddresses())},
			[]string{"Authorization: Basic YTpi", "Authorization: Bearer good", "Authorization: Bearer renewed", "Authorization: Basic YTpj"}),
		optional(r, 4, []string{"X-Canary: always", "X-Canary: never", "X-Canary: beta"}, []string{"Cookie: canary=always", "Cookie: canary=never"}),
		optional(r, 10,
			[]string{"X-Client-IP: " + one, "X-Real-IP: " + one}, []string{"X-Forwarded-Proto: https"}, []string{"X-Forwarded-Host: other.test"},
			[]string{"X-Forwarded-Port: 444"}, []string{"X-User: eve"}, []string{"X_Under: score"}, []string{"User-Agent: Crawler"},
			[]string{"Origin: https://other.test"}),
	) {
		q.headers = append(q.headers, b.text)
	}
	return q
}
