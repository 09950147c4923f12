package ingress

import (
	"cmp"
	"fmt"
	"regexp"
	"slices"
	"strings"
	"testing"

	"github.com/weir-lb/weir/discovery"
	"github.com/weir-lb/weir/discovery/dnstest"
	"github.com/weir-lb/weir/discovery/kube"
	"github.com/weir-lb/weir/internal/testing/testtier"
	"github.com/weir-lb/weir/lb"
	"github.com/weir-lb/weir/node/ingress"
)

// routeCase is a host with several Ingresses.
type routeCase struct {
	name      string
	ingresses []string // the oldest first; see virtualHost.object
	checks    []string // see virtualHost.check
	findings  string   // must match the result of findingsOf; if it is empty, there must be none
}

// findingsOf returns what "weir ingress check" says of the Ingresses from addHost, as lines of "INDEX OUTCOME SUBJECT: MESSAGE".
func (p *manifestProxy) findingsOf(s *virtualHost) (text string) {
	prefix := "h" + strings.TrimSuffix(strings.TrimPrefix(s.host, "nginx"), ".example.test") + "-"
	for _, r := range p.reports {
		for _, f := range r.Findings {
			if index, ok := strings.CutPrefix(r.Name, prefix); ok && f.Outcome != ingress.Supported {
				text += fmt.Sprintln(index, f.Outcome, f)
			}
		}
	}
	return text
}

func (p *manifestProxy) checkFindings(s *virtualHost, want string) {
	s.t.Helper()
	if got := p.findingsOf(s); !s.matches(got, cmp.Or(want, "!.")) {
		s.t.Errorf("want the findings %q, got:\n%s", want, got)
	}
}

func (p *manifestProxy) addService(name, spec string) {
	p.must(p.objects.ReadManifests([]byte("{apiVersion: v1, kind: Service, metadata: {name: "+name+"}, spec: "+spec+"}"), "app"))
}

func (p *manifestProxy) enableKey(name string) {
	p.objects.ConfigMaps[p.options.ConfigMap].Data[name] = "true"
}

func TestRoutesFromManifests(t *testing.T) {
	testtier.Slow(t)
	testtier.NoRace(t)
	t.Parallel()
	p := newManifestProxy(t)
	p.copiesServices = true
	p.options.ServiceHTTPSPort = 443
	p.addService("ports", "{ports: [{name: https, port: 443, targetPort: 8443}, {name: http, port: 8443, targetPort: pod-http}]}")
	p.pods["ports"] = p.pods["other"]
	p.must(p.apply("app", secret("apps", issue(t, p.root, "apps", "*.apps.test").secretData())))
	cases := slices.Concat(pathCases(), hostCases(), unmatchedCases(), orderCases(), listCases(), canaryRouteCases(), differenceCases(), rejectionCases())
	var hosts []*virtualHost
	for _, tt := range cases {
		hosts = append(hosts, p.addHost(tt.ingresses...))
	}
	p.start()
	for i, tt := range cases {
		t.Run(tt.name, func(t *testing.T) {
			hosts[i].t = t
			hosts[i].check(tt.checks...)
			p.checkFindings(hosts[i], tt.findings)
		})
	}
}

func TestDefaultsWithoutAnnotations(t *testing.T) {
	testtier.Slow(t)
	t.Parallel()
	p := newManifestProxy(t)
	s := p.addHost("tls: wildcard" + showAttempts)
	one := p.addHost("service: other:http", "path: /silent ;; service: web:7777")
	p.start()
	const forged = " | X-Forwarded-For: 192.0.2.1 | X-Forwarded-Host: forged.test | X-Forwarded-Proto: ftp | X-Real-IP: 192.0.2.1 | Proxy: x"
	s.check(
		"/a/?b=c | Host: HOST:8080", `\A308 && ^< Location: https://HOST/a/\?b=c$ && !Strict-Transport`,
		"https / | Host: HOST:444"+forged, `^> Host: HOST:444$ && ^> X-Forwarded-Host: HOST:444$ && ^> X-Real-Ip: CLIENT$ && `+
			`^> X-Forwarded-For: CLIENT$ && ^> X-Forwarded-Proto: https$ && ^> X-Forwarded-Scheme: https$ && ^> X-Scheme: https$ && `+
			`^> X-Forwarded-Port: 443$ && ^> X-Request-Id: [0-9a-f]{32}$ && ^> X-Original-Forwarded-For: 192.0.2.1$ && `+
			`^> X-Original-Forwarded-Host: forged.test$ && !^> Proxy: && ^request: GET / HTTP/1.1`,
		"https / | X-Request-ID: mine", `^> X-Request-Id: mine$ && ^< Strict-Transport-Security: max-age=31536000; includeSubDomains$`,
		"POST https / | body: 1048576", `\A200`,
		"POST https / | body: 1048577 | Expect: 100-continue", `\A413`,
		"POST https / | chunked: 200000", `^body: 200000 \[\]`,
		"https / | X-Echo-Header-Size: 3000", `\A200`,
		"https / | X-Echo-Header-Size: 5000", `\A502`,
		"https / | X-Echo-Status: 503", "Attempts: 503$",
		"https / | X-Echo-Header: Location: http://app_web_80/a", "^< Location: http://app_web_80/a$",
		"https / | Accept-Encoding: gzip | X-Echo-Size: 5000", "!Content-Encoding",
		"https / | h2", `\A200 HTTP/2.0`,
		"https / | tls12", `\A200 && ^cipher: TLS_ECDHE`,
		"/healthz | Host: 10.77.0.9", `\A200`,
	)
	if got := repeat(6, "https /", pod)(s); !s.matches(got, `^web\S+ web\S+ web\S+$`) {
		t.Errorf("round robin has used %s", got)
	}
	one.await(`^\S+$`, func() string { return repeat(5, "/", `^from: (.*)`)(one) }) // one connection
	one.check("/", "^> X-Forwarded-Port: 80$", "/silent", `\A504 && ^seconds: ([5-9]|[1-4][0-9])$`)
	one.await(`CLIENT - - \[.*\] "GET / HTTP/1.1" 200 .* \[app-other-http\] \[\] [0-9.]+:8080 [0-9]+ [0-9.]+ 200 [0-9a-f]{32}`, p.accessLog)
}

func TestRulesWithoutHost(t *testing.T) {
	testtier.Slow(t)
	testtier.NoRace(t)
	t.Parallel()
	const fromController = `\A200 && !pod`
	for _, tt := range []routeCase{
		{name: "Exact", ingresses: []string{"host: - ;; path: /healthz ;; type: Exact"}, checks: []string{"/healthz", fromWeb, "/", notFound}},
		{name: "Prefix", ingresses: []string{"host: - ;; path: /healthz"}, checks: []string{"/healthz", fromWeb}},
		{name: "closed", ingresses: []string{"host: - ;; path: /healthz" + lostPassword}, checks: []string{"/healthz", fromController}, findings: "closed"},
		{name: "regex", ingresses: []string{"host: - ;; " + regexPath + "/.*"}, checks: []string{"/healthz", fromController}, findings: "still answers"},
		{name: "TLS", ingresses: []string{"host: - ;; tls: wildcard"}, checks: []string{"/", fromWeb, "/healthz", fromController}},
		{name: "fallback", ingresses: []string{"host: - ;; path: /a ;; fallback: other"}, checks: []string{"/", fromOther}, findings: "has rules"},
		{
			name:      "catch-all",
			ingresses: []string{"host: - ;; path: /any ;; fallback: web", "path: - ;; fallback: other", "host: real.HOST ;; path: /r"},
			checks:    []string{"/any", fromWeb, "/", fromOther, "/any | Host: real.HOST", notFound},
		},
	} {
		t.Run(tt.name, func(t *testing.T) {
			p := newManifestProxy(t)
			s := p.addHost(tt.ingresses...)
			p.start()
			s.check(tt.checks...)
			p.checkFindings(s, tt.findings)
		})
	}
}

func TestDefaultBackendOfTheController(t *testing.T) {
	testtier.Slow(t)
	t.Parallel()
	for service, want := range map[string]string{"other": fromOther, "empty": notFound} {
		p := newManifestProxy(t)
		p.options.DefaultBackend = kube.Ref{Namespace: "app", Name: service}
		s := p.addHost("path: /a" + toHTTPS + withPassword)
		p.start()
		s.check("/", `\A401`, annsRequest, want, "/ | Host: unknown.test", want)
	}
}

func TestAffinityAndBalancingBelongToTheServicePort(t *testing.T) {
	testtier.Slow(t)
	t.Parallel()
	p := newManifestProxy(t)
	p.copiesServices = true
	s := p.addHost("path: /ws", "affinity: cookie", "path: /own ;; affinity: cookie", "host: second.HOST")
	hashed := p.addHost("upstream-hash-by: $host", "path: /ws")
	p.start()
	first := s.do("/")
	cookie := " | Cookie: " + regexp.MustCompile(`INGRESSCOOKIE=[^;]*`).FindString(first)
	want := regexp.MustCompile("(?m)" + pod).FindStringSubmatch(first)[1]
	for _, request := range []string{"/", "/ws", "/own", "/ | Host: second.HOST"} {
		if got := repeat(6, request+cookie, pod)(s); got != want {
			t.Errorf("%s has reached %s, want %s", request, got, want)
		}
	}
	s.check("/ws", "!Set-Cookie", "/own", "httponly; path=/own$", "https /", "; secure; path=/$")
	if got, want := repeat(6, "/ws", pod)(hashed), repeat(1, "/", pod)(hashed); got != want {
		t.Errorf("the second Ingress has reached %s, want %s", got, want)
	}
}

func TestExternalNameUsesSearchDomains(t *testing.T) {
	testtier.Slow(t)
	t.Parallel()
	p := newManifestProxy(t, func(o *lb.Options) {
		o.Resolver = discovery.New()
		o.LookupHost = nil
	})
	server := dnstest.Start(t)
	server.SetHost("b.infra.svc.cluster.local", 30, p.pods["other"][0].String())
	server.SetHost("b.infra", 30, p.pods["web"][0].String())
	p.options.NameServers = []string{server.Addr}
	p.options.SearchDomains = []string{"weir.svc.cluster.local", "svc.cluster.local"}
	p.options.NDots = 5
	p.addService("short", "{type: ExternalName, externalName: b.infra}")
	p.addService("absolute", "{type: ExternalName, externalName: b.infra.}")
	p.enableKey("allow-snippet-proxy-pass")
	s := p.addHost("service: short:8080 ;; affinity: cookie ;; configuration-snippet: if ($arg_a) { proxy_pass http://b.infra.:8080; }",
		"path: /absolute ;; service: absolute:8080", "path: /short ;; service: short:8080")
	p.start()
	s.check("/", fromOther, "/?a=1", fromWeb, "/absolute", fromWeb, "/short", fromOther)
	p.checkFindings(s, "^0 different .*ExternalName && !^[12]")
}

func TestAdministratorAllowsOtherNamespaces(t *testing.T) {
	testtier.Slow(t)
	t.Parallel()
	p := newManifestProxy(t)
	p.enableKey("allow-cross-namespace-resources")
	p.must(p.objects.ReadManifests(fmt.Appendf(nil, serviceFormat, "web", "web"), "tenant"))
	s := p.addHost("namespace: tenant ;; auth-type: basic ;; auth-secret: app/passwords ;; custom-headers: app/headers ;; default-backend: app/other",
		"host: *.example.test ;; tls: wildcard")
	p.start()
	s.check("https /", `\A401 && ^certificate: wildcard`, "https "+annsRequest, fromWeb+" && ^< X-Extra")
	p.checkFindings(s, "^0 ignored default-backend: .*another namespace")
}

func TestAdministratorAllowsProxyPassInSnippets(t *testing.T) {
	testtier.Slow(t)
	t.Parallel()
	for _, forbidsLoopback := range []bool{false, true} { // the pods have loopback addresses
		p := newManifestProxy(t)
		p.forbidsLoopback = forbidsLoopback
		p.enableKey("allow-snippet-proxy-pass")
		address := p.pods["other"][0].String() + ":8080"
		s := p.addHost(`server-snippet: location /plain { proxy_pass http://a.test:8080; } location /old/ { proxy_pass http://a.test:8080/new/; }
			location /variable { set $to http://`+address+`; proxy_pass $to; }`,
			"path: /if ;; configuration-snippet: if ($arg_a) { proxy_pass http://a.test:8080; }",
			"path: /top ;; configuration-snippet: proxy_pass http://a.test:8080;",
			"path: /literal ;; configuration-snippet: if ($arg_a) { proxy_pass http://"+address+"; }")
		p.start()
		s.check("/", fromWeb, "/literal", closed)
		for request, want := range map[string]string{
			"/plain/a%2Fb?c":  `GET /plain/a%2Fb\?c && ^> Host: a.test:8080$`,
			"/old/a%20b%3F?c": `GET /new/a%20b%3F\?c `,
			"/variable":       "GET /variable",
			"/if?a=1":         "^> Host: HOST$",
			"/top":            "GET /top",
		} {
			want += " && " + fromOther
			if forbidsLoopback {
				want = `\A403`
			}
			s.check(request, want)
		}
	}
}

func TestRetriesAvoidPodsThatHaveExited(t *testing.T) {
	testtier.Slow(t)
	t.Parallel()
	p := newManifestProxy(t)
	ip := p.pods["other"][0]
	for range 5 {
		ip = ip.Next()
		p.pods["web"] = append(p.pods["web"], ip) // nothing listens there
	}
	p.copiesServices = true
	hosts := []*virtualHost{p.addHost("path: /"), p.addHost("affinity: cookie"), p.addHost("load-balance: ewma")}
	p.start()
	for _, s := range hosts {
		failures := 0
		for range 60 {
			if !s.matches(s.do("/"), fromWeb) {
				failures++
			}
		}
		if failures > 2 { // a request fails only if both its retries are the first attempts at their pods
			t.Errorf("%s: %d of 60 requests have failed", s.host, failures)
		}
	}
}
