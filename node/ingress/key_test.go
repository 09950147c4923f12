package ingress

import (
	"fmt"
	"maps"
	"regexp"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/weir-lb/weir/discovery/kube"
	"github.com/weir-lb/weir/internal/testing/testtier"
)

// setKeys replaces the controller's ConfigMap with a text such as "hsts: false ;; use-gzip: true".
func (f *fixture) setKeys(text string) {
	data := map[string]string{}
	for entry := range strings.SplitSeq(text, " ;; ") {
		key, value, _ := strings.Cut(entry, ": ")
		data[key] = value
	}
	f.objects.ConfigMaps[configMapRef] = &kube.ConfigMap{Metadata: configMapRef, Data: data}
}

// newKeyFixture returns a fixture with an Ingress and a UDP port.
func newKeyFixture(t testing.TB) *fixture {
	f := newFixture(t)
	f.set("a", "a.test", "/", "limit-connections", "5")
	ref := kube.Ref{Namespace: "weir", Name: "udp"}
	f.options.UDPServices = ref
	f.objects.ConfigMaps[ref] = &kube.ConfigMap{Metadata: ref, Data: map[string]string{"5353": "app/web:53"}}
	return f
}

// The keys with more logic than a directive have tests with requests in cluster-test/e2e/ingress.
func TestKeysBecomeDirectives(t *testing.T) {
	testtier.NoRace(t)
	t.Parallel()
	f := newKeyFixture(t)
	f.options.Cluster.Join = "replicas.test"
	plain := f.options.Render(f.translate())
	for keys, patterns := range map[string][]string{
		"brotli-level: 7 ;; brotli-min-length: 9 ;; brotli-types: a/b c/d": {"brotli_comp_level 7;", "brotli_min_length 9;", "brotli_types a/b c/d;"},

		"default-type: a/b ;; http2-max-concurrent-streams: 7 ;; grpc-buffer-size-kb: 9 ;; disable-ipv6-dns: true": {
			"default_type a/b;", "http2_max_concurrent_streams 7;", "grpc_buffer_size 9k;", "ipv6=off;",
		},
		"ssl-ecdh-curve: X25519 ;; ssl-session-timeout: 1h ;; ssl-session-cache: false ;; enable-ocsp: true": {
			"ssl_ecdh_curve X25519;", "ssl_session_timeout 1h;", "ssl_session_tickets off;", "ssl_stapling on;",
		},
		"ssl-session-cache: false ;; ssl-session-tickets: true ;; ssl-session-ticket-key: " + strings.Repeat("A", 64): {
			"ssl_session_tickets on;", "ssl_session_ticket_key tickets.key;",
		},
		"upstream-keepalive-time: 2h ;; upstream-keepalive-requests: 7 ;; worker-processes: 3 ;; worker-shutdown-timeout: 9s": {
			"keepalive_time 2h;", "keepalive_requests 7;", "worker_processes 3;", "worker_shutdown_timeout 9s;", `shutdown_delay \w+;\s+discovery`,
		},
		"proxy-stream-timeout: 9s ;; proxy-stream-responses: 2 ;; proxy-protocol-header-timeout: 8s": {
			"proxy_timeout 9s;", "proxy_responses 2;", "proxy_protocol_timeout 8s;",
		},
		"proxy-stream-next-upstream: false ;; proxy-stream-next-upstream-timeout: 9s ;; proxy-stream-next-upstream-tries: 7": {
			"proxy_next_upstream off;", "proxy_next_upstream_timeout 9s;", "proxy_next_upstream_tries 7;",
		},
		"error-log-level: warn ;; access-log-params: buffer=4k flush=1s ;; access-log-path: /var/log/nginx/access.log": {
			"(?s)error_log stderr warn;.*error_log stderr warn;", "access_log /dev/stdout upstreaminfo buffer=4k flush=1s;",
		},
		"http-access-log-path: /run/weir/a ;; stream-access-log-path: /dev/null ;; error-log-path: /dev/stdout": {
			"access_log /run/weir/a upstreaminfo;", "access_log /dev/null log_stream;", "error_log /dev/stdout notice;",
		},
		"disable-http-access-log: true ;; disable-stream-access-log: true": {
			"access_log off;.*disable-http", "access_log off;.*disable-stream",
		},
		"enable-syslog: true ;; syslog-host: log.invalid ;; syslog-port: 5140": {
			"access_log syslog:server=log.invalid:5140 ", "error_log syslog:server=log.invalid:5140 ",
		},
		"otlp-collector-host: otel.test ;; otel-schedule-delay-millis: 9 ;; otel-max-export-batch-size: 10 ;; otel-max-queuesize: 70": {
			"interval 9ms;", "batch_size 10;", "batch_count 7;",
		},
		"bind-address: 127.0.0.2, ::1 ;; nginx-status-ipv6-whitelist: ::1": {"listen 127.0.0.2:8080;", `listen \[::1\]:5353 udp;`, "allow ::1;"},

		"disable-ipv6: true":            {`listen 5353 udp;\s+proxy`},
		"http-snippet: brotli_types *;": {`brotli_types \*;`},
		"shared-load: true":             {`zone app_web_80 64k sync;\s+least_time`, `_udp 64k sync;\s+least_conn`, "limit_conn_zone .* sync;"},
	} {
		f.setKeys(keys)
		result := f.translate()
		if result.SettingsErr != nil || slices.ContainsFunc(result.Reports[0].Findings, Finding.NeedsAttention) {
			t.Errorf("%s: %v, %v", keys, result.SettingsErr, result.Reports[0].Findings)
		}
		for _, pattern := range patterns {
			if re := regexp.MustCompile(pattern); !re.Match(f.options.Render(result)) || re.Match(plain) {
				t.Errorf("%s: %q must match only with these keys", keys, pattern)
			}
		}
	}
}

func TestOnlyAccessRulesRejectTheConfigMap(t *testing.T) {
	testtier.NoRace(t)
	t.Parallel()
	f := newKeyFixture(t)
	for outcome, cases := range map[Outcome][]string{
		Ignored: {
			"ssl-ciphers: NONE", "ssl-ecdh-curve: none", "large-client-header-buffers: 8k", "proxy-cookie-path: a b c", "keep-alive: soon",
			"proxy-buffering: on ;; proxy-max-temp-file-size: 1", "access-log-params: flush=1s", "access-log-path: /var/log/a", "log-format-upstream: ${",
			"limit-conn-zone-variable: $unknown", "proxy-set-headers: missing", "shared-load: true", "use-geoip2: true", "enable-syslog: true",
			"modsecurity-snippet: SecRuleEngine On", "global-auth-method: 1", "server-snippet: }", "http-snippet: root /etc; deny 192.0.2.1;",
			"http-snippet: map $unknown $a { default 1; } ;; location-snippet: add_header A $a;", "location-snippet: set $a $unknown;",
			"server-snippet: location /a { content_by_lua_block { return 1 } }", "location-snippet: modsecurity off;",
			"http-snippet: init_by_lua_block {\n-- it's }\nreturn\n}\ndeny 192.0.2.1;", "location-snippet: proxy_cache missing;",
		},
		Closed: {
			"http-snippet: map $unknown $a { default 1; } ;; server-snippet: if ($a) { return 403; }",
			"server-snippet: set $a 0; if ($unknown) { set $a 1; } if ($a) { return 403; }",
			"log-format-upstream: $geoip2_city ;; location-snippet: if ($geoip2_city) { return 403; }",
			"location-snippet: access_by_lua_block { ngx.exit(403) }", "http-snippet: include /etc/rules;", "server-snippet: denny all;",
			"server-snippet: location ~ ( { deny all; }", "http-snippet: auth_basic a; auth_basic_user_file /etc/users;",
			"global-auth-url: http://auth.test ;; global-auth-snippet: typo;", "block-referers: 'a,b'", "stream-snippet: deny typo;",
		},
	} {
		for _, keys := range cases {
			f.setKeys(keys + " ;; use-gzip: true")
			reports, err := Check(f.options, f.objects, false)
			if err != nil {
				t.Fatalf("%s: %v", keys, err)
			}
			list := reports[0].Findings
			hasOutcome := slices.ContainsFunc(list, func(f Finding) bool { return f.Outcome == outcome })
			keepsOthers := slices.Contains(list, Finding{Subject: "use-gzip", Outcome: Supported}) && !reports[len(reports)-1].IsClosed()
			if !hasOutcome || !keepsOthers || reports[0].IsClosed() != (outcome == Closed) {
				t.Errorf("%s: want %s, got %#v", keys, outcome, list)
			}
		}
	}
}

func TestAccessRuleThatFailsToLoadIsTriedAgain(t *testing.T) {
	t.Parallel()
	load := func(result *Translation) error {
		for _, d := range result.Config.Blocks[0].Block {
			if d.Name == "set_real_ip_from" {
				return fmt.Errorf("host not found in %s", d.Pos)
			}
		}
		return nil
	}
	f := newKeyFixture(t)
	f.translate()
	f.setKeys("http-snippet: set_real_ip_from proxy.test;")
	f.set("b", "b.test", "/")
	if _, err := newKeyFixture(t).Translate(f.objects, load); err == nil {
		t.Error("a new replica serves without the rule")
	}
	result, err := f.Translate(f.objects, load)
	if err != nil || result.server("b.test") == "" || result.RetryAt.IsZero() {
		t.Fatalf("a running replica: %v, retry at %v", err, result.RetryAt)
	}
	if !f.translate().RejectedSettings.IsClosed() {
		t.Error("the rule was tried again too early")
	}
	f.retryAt = time.Now()
	if result := f.translate(); result.SettingsErr != nil || !result.RetryAt.IsZero() {
		t.Errorf("after the cause has passed: %v, retry at %v", result.SettingsErr, result.RetryAt)
	}
}

func TestEachKeyIsDefinedOnce(t *testing.T) {
	t.Parallel()
	seen := map[string]bool{}
	for _, key := range slices.Concat(mirroredKeys(), ownKeys()) {
		if seen[key.name] {
			t.Errorf("%s is defined twice", key.name)
		}
		seen[key.name] = true
	}
}

func FuzzConfigMap(f *testing.F) {
	testtier.NoRace(f)
	names := slices.Sorted(maps.Keys(keysByName()))
	for i, text := range hostileValues() {
		f.Add(uint8(i*5), text)
	}
	f.Add(uint8(slices.Index(names, "block-referers")), `~*a\.b, "c d", default`)
	f.Add(uint8(slices.Index(names, "server-snippet")), "set_by_lua_block $a { return [[}]] } if ($a) { set $b 1; }")
	shared := newKeyFixture(f)
	shared.translate()
	f.Fuzz(func(t *testing.T, index uint8, text string) {
		shared.TB = t
		name := names[int(index)%len(names)]
		shared.objects.ConfigMaps[configMapRef] = &kube.ConfigMap{Metadata: configMapRef, Data: map[string]string{name: text}}
		result := shared.translate()
		if !keysByName()[name].isAccessRule && result.SettingsErr != nil {
			t.Errorf("%s: %q has stopped the others: %v", name, text, result.SettingsErr)
		}
	})
}

func TestCheckWarnsOfForwardedHeadersThatAnyClientCanSet(t *testing.T) {
	t.Parallel()
	f := newFixture(t)
	const forwarded = "use-forwarded-headers: true"
	const both = forwarded + " ;; use-proxy-protocol: true"
	const anyClient = "any client can choose its address with X-Forwarded-For"
	for keys, want := range map[string]string{
		both:                   `use-forwarded-headers: X-Forwarded-For is ignored .*"proxy-real-ip-cidr"`,
		forwarded:              "$",
		"enable-real-ip: true": "$",

		both + " ;; proxy-real-ip-cidr: 10.0.0.0/8,::/0": "proxy-real-ip-cidr: " + anyClient,
		forwarded + " ;; proxy-real-ip-cidr: 0.0.0.0/0":  "proxy-real-ip-cidr: " + anyClient,
		both + " ;; restrict-forwarded-headers: true":    "use-forwarded-headers: .*ignored.*\n$",

		"restrict-forwarded-headers: true ;; proxy-real-ip-cidr: 0.0.0.0/0": "restrict-forwarded-headers: it restricts nothing",

		both + " ;; proxy-real-ip-cidr: 10.0.0.0/8":                 "$",
		"use-proxy-protocol: true ;; enable-real-ip: true":          "$",
		"use-proxy-protocol: true ;; proxy-real-ip-cidr: 0.0.0.0/0": "$",
	} {
		f.setKeys(keys)
		reports, err := Check(f.options, f.objects, false)
		if err != nil {
			t.Fatal(err)
		}
		var got string
		for _, finding := range reports[0].Findings {
			if finding.Outcome == Warning {
				got += finding.String() + "\n"
			}
		}
		if !regexp.MustCompile("^" + want).MatchString(got) {
			t.Errorf("%s: got the warnings %q, want %q", keys, got, want)
		}
	}
}
