package ingress

import (
	"fmt"
	"net/http"
	"strings"
	"testing"

	"github.com/weir-lb/weir/cluster-test/kubernetes"
)

// configure replaces the keys of the controller's ConfigMap, and waits until they are in effect.
func (s *site) configure(keys string) {
	s.t.Helper()
	data := parseKeys(s.expand(keys))
	current := 1 + s.reloads()
	object := kubernetes.Object{"metadata": kubernetes.Object{"name": "weir-ingress"}, "data": data}
	s.must(s.Call(http.MethodPut, kubernetes.Path("v1", "ConfigMap", s.class, "weir-ingress"), object, nil))
	// The API shows a generation just before requests use it. The log line follows that.
	s.await(fmt.Sprintf("generation %d is active", current+1), s.pods()[0].Log)
}

func testConfigMap(t *testing.T, e *environment) {
	c := e.install("keys", 1, "{sslPassthrough: true}")
	defer c.uninstall()
	s := c.newSite(t)
	s.add("path: /", "path: /own ;; proxy-body-size: 2k ;; enable-global-auth: false ;; whitelist-source-range: 10.77.0.3",
		"path: /snippet ;; configuration-snippet: return 418;", "host: secure.HOST ;; tls: wildcard",
		"path: /limited ;; limit-rpm: 1 ;; limit-burst-multiplier: 1")
	s.expect("/snippet", closed)
	const forwarded = "/ | X-Forwarded-For: 192.0.2.1 | X-Forwarded-Proto: https | X-Forwarded-Host: outer.test | X-Forwarded-Port: 444"
	const proxyHeader = " | prefix: PROXY TCP4 192.0.2.9 192.0.2.10 5000 444"
	for _, step := range [][]string{
		{"allow-snippet-annotations: true", "/snippet", `\A418`},
		{"proxy-body-size: 1k ;; ssl-redirect: false", "POST / | body: 1500", `\A413`, "POST /own | body: 1500", `\A200`, "/ | Host: secure.HOST", fromWeb},
		{"whitelist-source-range: 192.0.2.0/24", "/", `\A403`, "/own", fromWeb},
		{
			"use-forwarded-headers: true",
			forwarded, "X-Real-Ip: 192.0.2.1$ && X-Forwarded-For: 192.0.2.1$ && X-Forwarded-Proto: https && > Host: outer.test && X-Forwarded-Port: 444",
			"/ | Host: secure.HOST | X-Forwarded-Proto: https", fromWeb, "/ | Host: secure.HOST", `\A308`,
		},
		{"use-forwarded-headers: true ;; compute-full-forwarded-for: true", forwarded, "^> X-Forwarded-For: 192.0.2.1, 10.77.0.3$"},
		{"use-forwarded-headers: true ;; proxy-real-ip-cidr: 198.51.100.0/24", forwarded, "X-Real-Ip: 10.77.0.3$"},
		{"enable-real-ip: true ;; forwarded-for-header: X-Client", forwarded + " | X-Client: 192.0.2.2", "X-Real-Ip: 192.0.2.2$ && X-Forwarded-Proto: http$"},
		{"use-proxy-protocol: true", "/" + proxyHeader, "X-Real-Ip: 192.0.2.9$ && Port: 444", "https /" + proxyHeader, "X-Real-Ip: 192.0.2.9$ && Port: 444"},
		{"hsts-max-age: 60 ;; hsts-include-subdomains: false ;; hsts-preload: true", "https /", "Strict-Transport-Security: max-age=60; preload$"},
		{"hsts: false ;; ssl-protocols: TLSv1.3", "https /", fromWeb + " && !Strict", "https / | tls12", `\Aerror`},
		{"use-gzip: true", "/ | Accept-Encoding: gzip | X-Echo-Size: 5000", "^< Content-Encoding: gzip"},
		{
			"add-headers: app/headers ;; proxy-set-headers: app/headers ;; hide-headers: X-Hidden",
			"/ | X-Echo-Header: X-Hidden: 1", "^< X-Extra: from http$ && ^> X-Extra: from http$ && !^< X-Hidden",
		},
		{
			"global-auth-url: AUTH ;; global-auth-signin: https://login.test/ ;; global-auth-response-headers: X-User",
			"/", `\A302`, "/ | Authorization: good", "^> X-User: ann", "/own", fromWeb,
		},
		{"limit-req-status-code: 429 ;; http-redirect-code: 301", "/limited", "", "/limited", "", "/limited", `\A429`, "/ | Host: secure.HOST", `\A301`},
		{
			`http-snippet: map $uri $mapped { default yes; } ;; location-snippet: more_set_headers "X-Mapped: $mapped"; ;; ` +
				`server-snippet: location = /robots.txt { return 200 none; } ;; log-format-upstream: custom $namespace $status`,
			"/", "^< X-Mapped: yes", "/robots.txt", "^none",
		},
	} {
		s.configure(step[0])
		s.expect(step[1:]...)
	}
	s.await("^custom app 200$", c.pods()[0].Stdout)

	// A ConfigMap with an access rule that cannot be enforced leaves the previous one in effect, and stops no other change.
	unenforceable := kubernetes.Object{"data": kubernetes.Object{"enable-modsecurity": "true"}}
	s.must(c.Call(http.MethodPatch, kubernetes.Path("v1", "ConfigMap", c.class, "weir-ingress"), unenforceable, nil))
	s.await("cannot apply the current objects: weir has no ModSecurity in ConfigMap keys/weir-ingress", c.pods()[0].Log)
	s.add("path: /new ;; service: other")
	s.expect("/new", fromOther+" && ^< X-Mapped: yes")
	s.awaitEvent(c.class, "weir-ingress", "^Warning Rejected: enable-modsecurity: weir has no ModSecurity")

	// Other faults, even one that only loading shows, cost neither the other keys nor a new replica.
	s.configure("block-user-agents: bot ;; log-format-upstream: $status $geoip2_city ;; access-log-path: /run/weir/missing/log ;; " +
		"http-snippet: proxy_cache_path /tmp/cache keys_zone=c:1m; ;; worker-processes: 1 ;; worker-shutdown-timeout: 1s")
	s.awaitEvent(c.class, "weir-ingress", "^Warning KeyIgnored: access-log-path && ^Warning Incomplete: log-format-upstream: .*geoip2_city")
	c.replicas = 2
	c.upgrade("{sslPassthrough: true}")
	_, err := e.AwaitPods(t.Context(), c.class, "weir", c.replicas)
	s.must(err)
	s.awaitResponse("/ | User-Agent: bot", `\A403`)
	s.awaitResponse("/", fromWeb)
}

func testOptions(t *testing.T, e *environment) {
	c := e.install("options", 1, `{watchNamespaces: [app, tenant], exclusiveHosts: true, watchIngressWithoutClass: true, updateStatus: false,
		defaultCertificate: app/wildcard, defaultBackend: app/other}`)
	defer c.uninstall()
	e.AddNamespace("unwatched", "baseline")
	s := c.newSite(t)
	name := s.add("path: /a ;; class: - ;; rate-limit: 5")
	intruder := s.add("namespace: unwatched ;; path: /u", "namespace: tenant ;; path: /t")
	s.awaitEvent("tenant", intruder, "belongs to another namespace")
	s.expect("https /a", fromWeb+" && ^certificate: wildcard", "/t", fromOther, "/u", fromOther, "/ | Host: unknown.test", fromOther)
	s.awaitEvent("app", name, "AnnotationIgnored")
	if got := s.statusOf(name); strings.Contains(got, "ingress") || strings.Contains(c.pods()[0].Log(), "Forbidden") {
		t.Errorf("the status is %s; log:\n%s", got, c.pods()[0].Log())
	}
}
