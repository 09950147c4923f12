package ingress

import (
	"cmp"
	"fmt"
	"io"
	"net"
	"strconv"
	"strings"
	"testing"
	"time"

	"github.com/weir-lb/weir/cluster-test/harness"
	"github.com/weir-lb/weir/discovery/kube"
	"github.com/weir-lb/weir/internal/testing/loopback"
	"github.com/weir-lb/weir/internal/testing/testtier"
)

// parseKeys parses a text such as "hsts: false ;; use-gzip: true".
func parseKeys(text string) map[string]string {
	data := map[string]string{}
	for entry := range strings.SplitSeq(text, " ;; ") {
		key, value, _ := strings.Cut(entry, ": ")
		data[key] = value
	}
	return data
}

// setConfigMap adds or replaces a ConfigMap of the namespace "app".
func (p *manifestProxy) setConfigMap(name, keys string) kube.Ref {
	ref := kube.Ref{Namespace: "app", Name: name}
	p.objects.ConfigMaps[ref] = &kube.ConfigMap{Metadata: ref, Data: parseKeys(keys)}
	return ref
}

// keyCase is a ConfigMap and its effect.
type keyCase struct {
	keys      string
	ingress   string   // see virtualHost.object
	exchanges []string // pairs of a request and what its response must match
	log       string   // what the access log must match afterwards
}

func (tt *keyCase) run(t *testing.T, prepare func(*manifestProxy)) {
	name, _, _ := strings.Cut(tt.keys, ":")
	t.Run(name, func(t *testing.T) {
		p := newManifestProxy(t)
		s := p.addHost(cmp.Or(tt.ingress, "path: /"))
		p.setConfigMap("settings", s.expand(tt.keys))
		prepare(p)
		p.start()
		s.check(tt.exchanges...)
		s.await(tt.log, p.accessLog)
	})
}

func runKeyCases(t *testing.T, cases []keyCase) {
	testtier.Slow(t)
	t.Parallel()
	for _, tt := range cases {
		tt.run(t, func(p *manifestProxy) { p.setConfigMap("faulty", "X-Good: 1 ;; X-Country: $geoip2_city ;; a.b: c") })
	}
}

func TestBlockKeys(t *testing.T) {
	testtier.NoRace(t)
	const blocked = `\A403`
	runKeyCases(t, []keyCase{
		{
			keys: `block-user-agents: ~*crawler\/1\.0\ beta,BadBot, badbot,"Two Words",default,""`, ingress: "from-to-www-redirect: true",
			exchanges: []string{
				"/ | User-Agent: a Crawler/1.0 beta", blocked, "/ | User-Agent: BadBot", blocked, "/ | User-Agent: Two Words", blocked,
				"/ | User-Agent: ", blocked, "/ | User-Agent: BadBot2", fromWeb, "/ | User-Agent: BadBot | Host: www.HOST", blocked,
			},
		},
		{keys: `block-referers: ~spam\.test,x`, exchanges: []string{"/ | Referer: http://spam.test/", blocked, "/ | Referer: xy", fromWeb, "/", fromWeb}},
		{
			keys: "block-cidrs: SUBNET, 2001:db8::/32 ;; enable-real-ip: true", ingress: "whitelist-source-range: 0.0.0.0/0 ;; satisfy: any",
			exchanges: []string{
				"/", blocked, "/healthz", blocked, "/ | X-Forwarded-For: 192.0.2.1", fromWeb, "/ | Host: a.test", blocked, "/healthz | Host: a.test", `\A200`,
			},
		},
		{keys: "http-snippet: deny all;", exchanges: []string{"/", blocked, "/healthz | Host: a.test", `\A200`}},
	})
}

func TestProxyProtocolKeys(t *testing.T) {
	testtier.Slow(t)
	testtier.NoRace(t)
	t.Parallel()
	from := func(source, port string) string {
		return "/ | X-Forwarded-For: 203.0.113.9, 198.51.100.1, 192.0.2.2 | prefix: PROXY TCP4 " + source + " 192.0.2.10 5000 " + port
	}
	const both = "use-forwarded-headers: true ;; use-proxy-protocol: true ;; proxy-real-ip-cidr: 192.0.2.0/24"
	const restricted = "use-forwarded-headers: true ;; restrict-forwarded-headers: true ;; proxy-real-ip-cidr: "
	const claims = " | X-Forwarded-Proto: https | X-Forwarded-Host: other.test | X-Forwarded-Port: 99"
	const believed = "X-Forwarded-Proto: https && X-Forwarded-Host: other.test && X-Forwarded-Port: 99"
	const ignored = "X-Forwarded-Proto: http$ && X-Forwarded-Host: nginx && X-Forwarded-Port: 80"
	for _, tt := range []keyCase{
		{keys: restricted + "SUBNET", exchanges: []string{"/ | X-Forwarded-For: 203.0.113.9" + claims, believed}},
		{keys: restricted + "192.0.2.0/24", exchanges: []string{"/ | X-Forwarded-For: 192.0.2.1" + claims, ignored}},
		{
			keys:      both + ",SUBNET ;; restrict-forwarded-headers: true",
			exchanges: []string{from("192.0.2.1", "80") + claims, believed, from("203.0.113.1", "80") + claims, ignored},
		},
		{
			keys: "use-proxy-protocol: true", ingress: "force-ssl-redirect: true",
			exchanges: []string{
				from("192.0.2.1", "443"), "X-Forwarded-Proto: https && X-Forwarded-Port: 443 && X-Real-Ip: 192.0.2.1$",
				from("192.0.2.1", "80") + " | X-Forwarded-Proto: https", `\A308`, "https " + from("192.0.2.1", "444"), "X-Scheme: https",
			},
		},
		{
			keys: both + ",SUBNET ;; compute-full-forwarded-for: true ;; block-cidrs: 198.51.100.7",
			exchanges: []string{
				from("192.0.2.1", "80"), "X-Real-Ip: 198.51.100.1$ && > X-Forwarded-For: .*2, 192.0.2.1$ && Proto: http$",
				"https " + from("192.0.2.1", "443"), "X-Real-Ip: 198.51.100.1$",
				from("203.0.113.1", "443") + " | X-Forwarded-Proto: http", "X-Real-Ip: 203.0.113.1$ && Proto: https$",
				"https " + from("203.0.113.1", "443"), "X-Real-Ip: 203.0.113.1$",
				"/ | prefix: PROXY TCP4 192.0.2.1 192.0.2.10 5000 80", "X-Real-Ip: 192.0.2.1$",
				from("192.0.2.1", "80") + " | X-Forwarded-For: 198.51.100.7", `\A403`,
			},
		},
		{keys: both, exchanges: []string{from("192.0.2.1", "80"), "X-Real-Ip: CLIENT$", "https " + from("192.0.2.1", "443"), "X-Real-Ip: CLIENT$"}},
	} {
		for _, hasPassthrough := range []bool{false, true} {
			tt.run(t, func(p *manifestProxy) { p.options.SSLPassthrough = hasPassthrough })
		}
	}
}

func TestFaultyPartLeavesTheRestOfItsKey(t *testing.T) {
	testtier.NoRace(t)
	runKeyCases(t, []keyCase{
		{
			keys:      "log-format-upstream: $status [$geoip2_city_country_code] ${Unknown}x $opentelemetry_trace_id $namespace",
			exchanges: []string{"/", fromWeb}, log: `^200 \[-\] -x [0-9a-f]{32} app$`,
		},
		{
			keys: "http-snippet: lua_shared_dict a 1m; proxy_cache_path /tmp/nginx-cache keys_zone=c:1m; ;; proxy-buffering: on ;; " +
				"location-snippet: proxy_cache c; log_by_lua_block { a = {'}'} } proxy_cache_valid 1m; add_header X-Cache $upstream_cache_status; " +
				"proxy_set_header X-City $geoip2_city;",
			exchanges: []string{"/ | X-City: forged", "^< X-Cache: MISS && !forged", "/", "^< X-Cache: HIT"},
		},
		{
			keys:      "proxy-set-headers: faulty ;; add-headers: faulty",
			exchanges: []string{"/ | X-Country: forged", "^> X-Good: 1 && ^< X-Good: 1 && !X-Country"},
		},
		{keys: "server-snippet: location /private { root /etc; deny all; }", exchanges: []string{"/private", `\A403`, "/", fromWeb}},
	})
}

func TestKeysChangeRequests(t *testing.T) {
	testtier.NoRace(t)
	const backendServer = "/ | X-Echo-Header: Server: pod"
	const unknownHost = "/unknown | Host: a.test"
	runKeyCases(t, []keyCase{
		{
			keys: "skip-access-log-urls: /ping,~^/static/ ;; enable-access-log-for-default-backend: false",
			exchanges: []string{
				"/ping", fromWeb, "/static/a", fromWeb, unknownHost, `\A404`, "/nginx_status | Host: a.test", `\A404`,
				backendServer + " | Accept-Encoding: br", "!^< Server && !Content-Encoding && X-Request-Id && !X-Original-Uri",
			},
			log: `"GET / && !/ping && !/static && !/unknown`,
		},
		{
			keys:    "enable-auth-access-log: true ;; log-format-upstream: $uri $http_x_a ;; log-format-escape-none: true",
			ingress: "auth-url: AUTH", exchanges: []string{unknownHost + ` | X-A: "`, `\A404`, "/", `\A401`}, log: `^/unknown "$ && ^/_external-auth`,
		},
		{
			keys: "enable-brotli: true ;; use-gzip: true ;; gzip-disable: Old Browser",
			exchanges: []string{
				"/ | Accept-Encoding: br", "^< Content-Encoding: br", "/ | Accept-Encoding: gzip", "^< Content-Encoding: gzip",
				"/ | Accept-Encoding: gzip | User-Agent: Old Browser", fromWeb + " && !Content-Encoding",
			},
		},
		{
			keys: "server-tokens: true ;; allow-backend-server-header: true ;; generate-request-id: false ;; proxy-add-original-uri-header: true ;; " +
				"forwarded-host-header: X-Outer ;; ignore-invalid-headers: false ;; nginx-status-ipv4-whitelist: SUBNET ;; enable-real-ip: true",
			exchanges: []string{
				backendServer, "^< Server: pod", "/a?b | X-Outer: o | X.y: 1",
				`^< Server: weir && !X-Request-Id && X-Original-Uri: /a\?b && X-Original-Forwarded-Host: o$ && ^> X\.y: 1`,
				"/nginx_status | Host: a.test", "Active connections", "/nginx_status | Host: a.test | X-Forwarded-For: 192.0.2.1", `\A403`,
			},
		},
		{
			keys: "ssl-reject-handshake: true ;; no-tls-redirect-locations:  ;; bind-address: 127.0.0.1 ;; " +
				"disable-ipv6: true ;; enable-ocsp: true",
			ingress: "tls: wildcard ;; path: /.well-known/acme-challenge",
			exchanges: []string{
				"https /.well-known/acme-challenge", fromWeb, "https / | Host: a.test", `\Aerror`, "/.well-known/acme-challenge/", `\A308`,
			},
		},
		{
			keys: "limit-conn-zone-variable: $http_x_key", ingress: "limit-rpm: 1 ;; limit-burst-multiplier: 1",
			exchanges: []string{"/ | X-Key: a", fromWeb, "/ | X-Key: a", fromWeb, "/ | X-Key: a", `\A503`, "/ | X-Key: b", fromWeb},
		},
		{
			keys: "retry-non-idempotent: true ;; log-format-upstream: $upstream_status", ingress: "proxy-next-upstream: http_500",
			exchanges: []string{"POST / | X-Echo-Status: 500", `\A500`}, log: "^500, 500, 500$",
		},
		{keys: "annotation-value-word-blocklist: lua, evil", ingress: "upstream-vhost: evil.test", exchanges: []string{"/", closed}},
		{keys: "annotations-risk-level: Medium", ingress: "upstream-hash-by: $uri", exchanges: []string{"/", closed}},
		{keys: "annotation-value-word-blocklist: lua, ;; annotations-risk-level: Low", ingress: "upstream-vhost: evil.test", exchanges: []string{"/", fromWeb}},
		{keys: "global-allowed-response-headers: X-Other", ingress: "custom-headers: headers", exchanges: []string{"/", closed}},
		{keys: "global-allowed-response-headers: X-Extra", ingress: "custom-headers: headers", exchanges: []string{"/", "^< X-Extra"}},
	})
}

func TestSamplerKeys(t *testing.T) {
	testtier.Slow(t)
	t.Parallel()
	const parent = "/ | Traceparent: 00-0123456789abcdef0123456789abcdef-0123456789abcdef-"
	const sampled, notSampled = "Traceparent: .*-01$", "Traceparent: .*-00$"
	for _, tt := range []keyCase{
		{keys: "otel-sampler: AlwaysOn", exchanges: []string{"/", sampled, parent + "00", notSampled}},
		{keys: "otel-sampler: AlwaysOff", exchanges: []string{"/", notSampled, parent + "01", sampled}},
		{keys: "otel-sampler: TraceIdRatioBased ;; otel-sampler-parent-based: false", exchanges: []string{parent + "01", notSampled}},
		{keys: "otel-sampler-ratio: 1.0 ;; otel-sampler: TraceIdRatioBased", exchanges: []string{"/", sampled}},
	} {
		tt.run(t, func(p *manifestProxy) {
			const tracing = " ;; enable-opentelemetry: true ;; otlp-collector-port: 8080 ;; otlp-collector-host: "
			p.setConfigMap("settings", tt.keys+tracing+p.pods["other"][0].String())
		})
	}
}

// geoDatabase is a MaxMind database that has 128.0.0.0/1 in Iceland: a tree of one node, a separator, the record and the metadata.
const geoDatabase = "\x00\x00\x01\x00\x00\x11" +
	"\x00\x00\x00\x00\x00\x00\x00\x00\x00\x00\x00\x00\x00\x00\x00\x00" +
	"\xe1\x47country\xe1\x48iso_code\x42IS" +
	"\xab\xcd\xefMaxMind.com\xe3\x4anode_count\xc1\x01\x4brecord_size\xa1\x18\x4aip_version\xa1\x04"

func TestGeoIPKey(t *testing.T) {
	testtier.Slow(t)
	t.Parallel()
	tt := keyCase{
		keys:      "use-geoip2: true ;; enable-real-ip: true ;; server-snippet: if ($geoip2_city_country_code != IS) { return 403; }",
		exchanges: []string{"/", `\A403`, "/ | X-Forwarded-For: 192.0.2.1", fromWeb},
	}
	tt.run(t, func(p *manifestProxy) {
		p.options.GeoIPDatabases = map[string][]byte{}
		for _, edition := range []string{"City", "Country", "ASN", "ISP", "Connection-Type", "Anonymous-IP"} {
			p.options.GeoIPDatabases["GeoIP2-"+edition+".mmdb"] = []byte(geoDatabase)
		}
	})
}

func TestStreamKeys(t *testing.T) {
	testtier.Slow(t)
	t.Parallel()
	p := newManifestProxy(t)
	s := p.newHost()
	port := int(loopback.FreePortRange(t, 3).Port())
	p.options.TCPServices = p.setConfigMap("tcp", fmt.Sprintf("%d: app/web:80:proxy ;; %d: app/missing:1 ;; x: app/web:80 ;; 9: web", port, port+1))
	p.options.UDPServices = kube.Ref{Namespace: "app", Name: "missing"}
	p.setConfigMap("settings", "log-format-stream: $remote_addr $proxy_upstream_name $unknown ;; "+
		fmt.Sprintf("stream-snippet: lua_add_variable $a; server { listen 127.0.0.1:%d; return hello; }", port+2))
	p.start()
	got := p.send("127.0.0.1:"+strconv.Itoa(port), "pod", parseRequest("/ | prefix: PROXY TCP4 192.0.2.1 192.0.2.2 1 2"))
	if !s.matches(got, fromWeb) {
		t.Errorf("the TCP port returned %s", got)
	}
	s.await("^192.0.2.1 tcp-app-web-80 -$", p.accessLog)
	conn, err := net.Dial("tcp", "127.0.0.1:"+strconv.Itoa(port+2))
	p.must(err)
	defer conn.Close()
	p.must(conn.SetDeadline(time.Now().Add(harness.Timeout)))
	if text, err := io.ReadAll(conn); string(text) != "hello" {
		t.Errorf("the snippet's port returned %q, %v", text, err)
	}
}
