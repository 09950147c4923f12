package directives

import (
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"testing"

	"github.com/weir-lb/weir/config"
)

// testedElsewhere maps the directives that no script covers to their Go tests, as "directory TestName". "in upstream"
// and "in cluster" distinguish directives with the same name.
func testedElsewhere() map[string]string {
	const proxy, node, process = "lb/tests/proxy ", "node ", "cmd/weir "
	const grpc, tunnel, attempt = proxy + "TestGRPCDirectives", proxy + "TestTunnelDirectives", proxy + "TestAllowAndBindArePerAttempt"
	const simulation = "cluster-test/simulation "
	const openFiles = "lb/tests/directives TestOpenFileCacheDirectives"
	return map[string]string{
		"discovery":                      "cluster-test/e2e/clustering TestServersFollowRegistry",
		"locality":                       "cluster-test/e2e/clustering TestRegistryInCluster",
		"prefer_locality":                "lb/upstream TestLocalitySpillOver",
		"shared_config":                  "cluster-test/e2e/management TestSharedConfig",
		"keyval":                         "cluster-test/e2e/management TestKeyval",
		"keyval_zone":                    "cluster-test/e2e/management TestKeyval",
		"mp4":                            "lb/tests/directives TestPseudoStreamingMatchesNginx",
		"mp4_start_key_frame":            "lb/tests/directives TestPseudoStreamingMatchesNginx",
		"mp4_max_buffer_size":            "lb/tests/directives TestMP4Settings",
		"mp4_limit_rate":                 "lb/tests/directives TestMP4Settings",
		"mp4_limit_rate_after":           "lb/tests/directives TestMP4Settings",
		"tunnel_pass":                    proxy + "TestConnect",
		"tunnel_send_timeout":            proxy + "TestTunnelSendTimeout",
		"tunnel_socket_keepalive":        "lb/tests/directives TestSocketKeepalive",
		"proxy_websocket_close_code":     "lb/tests/protocols TestCloseIdleWebSocket",
		"tunnel_connect_timeout":         tunnel,
		"tunnel_next_upstream":           tunnel,
		"tunnel_next_upstream_tries":     tunnel,
		"tunnel_next_upstream_timeout":   tunnel,
		"tunnel_allow_upstream":          tunnel,
		"tunnel_bind":                    tunnel,
		"tunnel_bind_dynamic":            tunnel,
		"tunnel_read_timeout":            tunnel,
		"proxy_allow_upstream":           attempt,
		"proxy_bind_dynamic":             attempt,
		"grpc_allow_upstream":            attempt,
		"grpc_bind_dynamic":              attempt,
		"grpc_pass":                      proxy + "TestGRPCPass",
		"grpc_connect_timeout":           proxy + "TestGRPCConnectTimeout",
		"grpc_send_timeout":              proxy + "TestHTTP2Timeouts",
		"grpc_socket_keepalive":          "lb/tests/directives TestSocketKeepalive",
		"grpc_bind":                      grpc,
		"grpc_buffer_size":               grpc,
		"grpc_hide_header":               grpc,
		"grpc_ignore_headers":            grpc,
		"grpc_intercept_errors":          grpc,
		"grpc_next_upstream":             grpc,
		"grpc_next_upstream_timeout":     grpc,
		"grpc_next_upstream_tries":       grpc,
		"grpc_pass_header":               grpc,
		"grpc_read_timeout":              grpc,
		"grpc_set_header":                grpc,
		"client_body_buffer_size":        proxy + "TestRequestBody",
		"client_body_temp_path":          process + "TestReloadAndQuit",
		"early_hints":                    proxy + "TestResponse",
		"error_log":                      "lb/tests/directives TestErrorLogOfEachBlock",
		"log_not_found":                  "lb/tests/directives TestErrorLogOfEachBlock",
		"keepalive_time":                 "lb/tests/protocols TestKeepaliveTime",
		"keepalive_time in upstream":     "lb/tests/directives TestUpstreamKeepalive",
		"keepalive_timeout":              "lb/tests/protocols TestTimeouts",
		"keepalive_timeout in upstream":  "lb/tests/directives TestUpstreamKeepalive",
		"least_time":                     "lb/upstream TestScripts",
		"lingering_close":                "lb/tests/protocols TestResetTimedoutConnection",
		"lingering_time":                 "lb/tests/protocols TestEarlyResponseIsReceived",
		"lingering_timeout":              "lb/tests/protocols TestTimeouts",
		"reset_timedout_connection":      "lb/tests/protocols TestResetTimedoutConnection",
		"proxy_buffering":                proxy + "TestSlowClient",
		"proxy_buffers":                  proxy + "TestSlowClient",
		"proxy_max_temp_file_size":       proxy + "TestSlowClient",
		"proxy_temp_path":                proxy + "TestSlowClient",
		"proxy_connect_timeout":          proxy + "TestFailureLogMessages",
		"proxy_send_timeout":             proxy + "TestUploadFailures",
		"proxy_ignore_client_abort":      proxy + "TestClientAbort",
		"proxy_request_buffering":        proxy + "TestRequestBody",
		"proxy_requests":                 "lb/tests/protocols TestStreamUDPEnd",
		"proxy_responses":                "lb/tests/protocols TestStreamUDPEnd",
		"proxy_socket_keepalive":         "lb/tests/directives TestSocketKeepalive",
		"send_timeout":                   "lb/tests/directives TestSendTimeout",
		"api":                            "cluster-test/e2e/management TestAPIClient",
		"status_zone":                    "cluster-test/e2e/management TestAPIClient",
		"metrics":                        "cluster-test/e2e/management TestMetrics",
		"dashboard":                      "cluster-test/e2e/management TestDashboard",
		"debug_connection":               "lb/tests/observability TestDebugConnection",
		"trace_requests":                 "cluster-test/e2e/management TestAPIRequestTraces",
		"vhost_traffic_status_display":   "cluster-test/e2e/management TestTrafficStatusDisplay",
		"live":                           "lb/tests/reload TestReadyReportsReason",
		"ready":                          "lb/tests/reload TestReadyReportsReason",
		"client_body_in_file_only":       "lb/tests/protocols TestBodyInFileOnly",
		"geoip2":                         "lb/tests/directives TestGeoIP2",
		"geoip2_proxy":                   "lb/tests/directives TestGeoIP2",
		"geoip2_proxy_recursive":         "lb/tests/directives TestGeoIP2",
		"geoip_country":                  "lb/tests/directives TestOldGeoIPNames",
		"geoip_city":                     "lb/tests/directives TestOldGeoIPNames",
		"geoip_org":                      "lb/tests/directives TestOldGeoIPNames",
		"geoip_proxy":                    "lb/tests/directives TestOldGeoIPNames",
		"geoip_proxy_recursive":          "lb/tests/directives TestOldGeoIPNames",
		"queue":                          "lb/tests/upstreams TestQueue",
		"health_check":                   "lb/tests/upstreams TestHealthCheck",
		"match":                          "lb/tests/upstreams TestHealthCheck",
		"resolver":                       "lb/tests/upstreams TestResolve",
		"state":                          "lb/tests/upstreams TestStateFile",
		"resolver_timeout":               "lb/tests/upstreams TestDisconnectWhileResolving",
		"ssl_session_timeout":            "lb/tests/directives TestSessionTimeoutInheritance",
		"ssl_stapling":                   "lb/tests/protocols TestStapling",
		"ssl_stapling_file":              "lb/tests/protocols TestStapling",
		"ssl_stapling_responder":         "lb/tests/protocols TestStapling",
		"ssl_ocsp":                       "lb/tests/protocols TestOCSPOfClients",
		"ssl_ocsp_cache":                 "lb/tests/protocols TestOCSPOfClients",
		"ssl_ocsp_responder":             "lb/tests/protocols TestOCSPOfClients",
		"add_header_lines":               "lb/tests/directives TestAddHeaderLines",
		"release_key":                    "lb/tests/upstreams TestReleaseKey",
		"release_force":                  "lb/tests/upstreams TestReleaseForce",
		"outlier_detection":              "cluster-test/e2e/management TestOutlierEjection",
		"expect_healthy":                 "cluster-test/simulation TestExpectHealthy",
		"retry_avoid_failed":             "lb/tests/upstreams TestRetryAvoidsFailedServers",
		"retry_budget":                   "lb/tests/upstreams TestRetryBudget",
		"unavailable_status":             "lb/tests/upstreams TestUnavailableStatus",
		"sticky_key":                     "lb/tests/upstreams TestEncryptedCookies",
		"sticky_accept":                  "lb/tests/upstreams TestEncryptedCookies",
		"sticky_upstream":                "lb/tests/upstreams TestStickyUpstreamKeepsClientsOfOtherUpstream",
		"sticky_accept_ingress_nginx":    "lb/tests/upstreams TestCookieOfIngressNginxIsReplaced",
		"sticky_hold":                    "lb/tests/upstreams TestHoldWaitsForFullServer",
		"sticky_backup":                  "lb/tests/upstreams TestStickyBackupOffReturnsClientsToPrimary",
		"drain_removed":                  "cluster-test/e2e/clustering TestRemovedServerKeepsSessionsInCluster",
		"acme_issuer":                    "cluster-test/e2e/management TestACMEIssuerSettings",
		"acme_certificate":               "cluster-test/e2e/management TestACMEIssuerSettings",
		"acme_dns_hook":                  "cluster-test/e2e/management TestACMEDNSHook",
		"acme_on_demand":                 "cluster-test/e2e/management TestOnDemandCluster",
		"acme_contact":                   "config TestACMECertificates",
		"auth_oidc":                      "lb/oidc TestLogin",
		"oidc_provider":                  "lb/oidc TestLogin",
		"otel_exporter":                  "lb/tests/observability TestTraceAcrossRetry",
		"otel_service_name":              "lb/tests/observability TestTraceAcrossRetry",
		"otel_resource_attr":             "lb/tests/observability TestTraceAcrossRetry",
		"otel_trace":                     "lb/tests/observability TestWhichRequestsHaveSpans",
		"otel_span_name":                 "lb/tests/observability TestWhichRequestsHaveSpans",
		"otel_span_attr":                 "lb/tests/observability TestWhichRequestsHaveSpans",
		"otel_trace_context":             "lb/tests/observability TestTraceContext",
		"error_log_tag":                  "lb/tests/observability TestJSONErrorLogAndTags",
		"open_file_cache":                openFiles,
		"open_file_cache_valid":          openFiles,
		"open_file_cache_min_uses":       openFiles,
		"open_file_cache_errors":         openFiles,
		"http3":                          "lb/tests/protocols TestHTTP3VirtualServersAndClientCertificates",
		"ssl_early_data":                 "lb/tests/protocols TestHTTP3EarlyData",
		"quic_host_key":                  "lb/tests/protocols TestQUICHostKey",
		"http3_max_concurrent_streams":   "lb/tests/protocols TestQUICSettings",
		"http3_stream_buffer_size":       "lb/tests/protocols TestQUICSettings",
		"quic_retry":                     "lb/tests/protocols TestQUICSettings",
		"quic_gso":                       "lb/tests/protocols TestQUICSettings",
		"brotli_window":                  "lb/tests/directives TestBrotliWindow",
		"http2":                          "lb/tests/protocols TestHTTP2Negotiation",
		"http2_recv_buffer_size":         "lb/tests/protocols TestHTTP2Negotiation",
		"http2_max_concurrent_streams":   "lb/tests/protocols TestHTTP2Limits",
		"http2_body_preread_size":        "lb/tests/protocols TestHTTP2Limits",
		"http2_chunk_size":               "lb/tests/protocols TestHTTP2Limits",
		"worker_rlimit_nofile":           process + "TestLimits",
		"worker_processes":               process + "TestLimits",
		"daemon":                         process + "TestDaemon",
		"env":                            node + "TestEnvironment",
		"pid":                            node + "TestLifecycle",
		"user":                           process + "TestUser",
		"worker_shutdown_timeout":        node + "TestShutdownTimeout",
		"shutdown_delay":                 node + "TestShutdownDelay",
		"events":                         "cluster-test/guides TestGuideConfigurations",
		"http":                           "cluster-test/guides TestGuideConfigurations",
		"proxy_timeout":                  "lb/tests/protocols TestStreamTimeout",
		"proxy_half_close":               "lb/tests/protocols TestStreamHalfClose",
		"proxy_session_drop":             "lb/tests/protocols TestStreamHealth",
		"health_check_timeout":           "lb/tests/protocols TestStreamHealth",
		"proxy_upload_rate":              "lb/tests/protocols TestStreamRates",
		"proxy_download_rate":            "lb/tests/protocols TestStreamRates",
		"server_name in stream":          "lb/tests/protocols TestStreamNames",
		"ssl_reject_handshake in stream": "lb/tests/protocols TestStreamNames",
		"ssl_alpn":                       "lb/tests/protocols TestStreamNames",
		"proxy_ssl_alpn":                 "lb/tests/protocols TestStreamNames",
		"ssl_preread":                    "lb/tests/protocols TestStreamNames",
		"preread_buffer_size":            "lb/tests/protocols TestStreamPreread",
		"preread_timeout":                "lb/tests/protocols TestStreamPreread",
		"mqtt_preread":                   "lb/tests/protocols TestStreamPreread",
		"mqtt":                           "lb/tests/protocols TestStreamMQTT",
		"mqtt_buffers":                   "lb/tests/protocols TestStreamMQTT",
		"mqtt_rewrite_buffer_size":       "lb/tests/protocols TestStreamMQTT",
		"mqtt_set_connect":               "lb/tests/protocols TestStreamMQTT",
		"api_listen":                     process + "TestAPIPortFollowsReloadsAndUpgrades",
		"local_check":                    simulation + "TestLocalCheckMovesTraffic",
		"notify":                         "cluster-test/guides TestNotificationsGuide",
		"viewer_group":                   process + "TestViewerGroup",
		"audit_log":                      "cluster-test/e2e/management TestAuditLogSurvivesFailures",
		"cluster":                        simulation + "TestClusterReplicatesChanges",
		"listen in cluster":              simulation + "TestClusterReplicatesChanges",
		"join":                           simulation + "TestClusterReplicatesChanges",
		"expect":                         simulation + "TestClusterReplicatesChanges",
		"witness":                        simulation + "TestPairWithWitnessSurvivesEitherFailure",
		"allow in cluster":               simulation + "TestClusterAllowList",
		"failover":                       simulation + "TestFailoverRequired",
		"address":                        "cluster-test/scenarios TestFailoverOfVirtualIP",
		"bgp":                            "cluster-test/scenarios TestBGPSessionOptions",
		"local_as":                       "cluster-test/scenarios TestBGPSessionOptions",
		"router_id":                      "cluster-test/scenarios TestBGPSessionOptions",
		"hold_time":                      "cluster-test/scenarios TestBGPSessionOptions",
		"announce":                       "cluster-test/scenarios TestBGPSessionOptions",
		"community":                      "cluster-test/scenarios TestBGPSessionOptions",
		"neighbor":                       "cluster-test/scenarios TestBGPSessionOptions",
		"dns":                            "cluster-test/scenarios TestClusterDNSZone",
		"data":                           simulation + "TestStandaloneNode",
		"node":                           simulation + "TestConfigDriftIsLogged",
		"name":                           simulation + "TestUnauthenticatedNodesRejected",
		"secret":                         simulation + "TestUnauthenticatedNodesRejected",
	}
}

// TestEveryDirectiveIsTested fails for each implemented directive that no script case or test covers in one of its
// contexts.
func TestEveryDirectiveIsTested(t *testing.T) {
	t.Parallel()
	shown := coveredDirectives(t)
	elsewhere := testedElsewhere()
	known := map[string]bool{}
	for _, d := range config.Directives() {
		known[d.Name] = true
		if d.State != config.Supported {
			continue
		}
		for _, in := range d.In {
			name := d.Name
			kind, _, _ := strings.Cut(in, " ")
			own := name + " in " + kind
			if kind == "upstream" || kind == "cluster" || kind == "stream" {
				known[own] = true
				if elsewhere[own] != "" {
					name = own
				}
			}
			if isCGIDirective(name) {
				continue
			}
			if elsewhere[name] == "" && !shown[d.Name][in] {
				t.Errorf("%s: no case in %s uses it in a block of kind %q", d.Name, directiveScripts, in)
			}
		}
	}
	for name, test := range elsewhere {
		if !known[name] {
			t.Errorf("%s is not a directive", name)
		}
		if !testExists(t, test) {
			t.Errorf("%s: there is no test %s", name, test)
		}
	}
}

// isCGIDirective reports whether name belongs to FastCGI, uwsgi or SCGI. TestCGIDirectivesMatchProxy in package config
// checks that each such directive has the effect of its proxy_ counterpart, and ../upstreams/cgi_test.go covers the others.
func isCGIDirective(name string) bool {
	family, _, _ := strings.Cut(name, "_")
	return family == "fastcgi" || family == "uwsgi" || family == "scgi"
}

// testExists reports whether the test "directory TestName" exists.
func testExists(t *testing.T, test string) bool {
	t.Helper()
	dir, name, _ := strings.Cut(test, " ")
	files, err := filepath.Glob(filepath.Join("../../..", dir, "*_test.go"))
	if err != nil {
		t.Fatal(err)
	}
	return slices.ContainsFunc(files, func(file string) bool {
		text, err := os.ReadFile(file)
		if err != nil {
			t.Fatal(err)
		}
		return strings.Contains(string(text), "\nfunc "+name+"(")
	})
}

// coveredDirectives returns, for each directive, the contexts in which its script cases use it.
func coveredDirectives(t *testing.T) map[string]map[string]bool {
	t.Helper()
	files, err := filepath.Glob(directiveScripts)
	if err != nil {
		t.Fatal(err)
	}
	shown := map[string]map[string]bool{}
	for _, file := range files {
		_, cases := readScript(t, file)
		for _, c := range cases {
			about, _, _ := strings.Cut(c.title, ":")
			names := strings.Split(about, ", ")
			written := map[string][]string{}
			(&blockWalk{words: wordPattern().FindAllString(c.conf(), -1), written: written}).walk("main")
			for _, name := range names {
				if len(written[name]) == 0 {
					t.Errorf("%s: case %q does not have %s", file, c.title, name)
				}
				if shown[name] == nil {
					shown[name] = map[string]bool{}
				}
				for _, in := range written[name] {
					shown[name][in] = true
				}
			}
		}
	}
	return shown
}

// wordPattern matches the tokens of a configuration.
func wordPattern() *regexp.Regexp {
	return regexp.MustCompile(`"(?:[^"\\]|\\.)*"|'(?:[^'\\]|\\.)*'|[;{}]|(?:\$\{|[^\s;{}])+`)
}

// blockWalk finds the contexts in which a configuration's directives appear.
type blockWalk struct {
	words   []string
	written map[string][]string // directive → contexts
}

// walk consumes a block up to its closing brace.
func (w *blockWalk) walk(kind string) {
	name := ""
	for len(w.words) > 0 {
		word := w.words[0]
		w.words = w.words[1:]
		switch {
		case word == "}":
			return
		case word == ";":
			name = ""
		case word == "{":
			w.walk(innerKind(kind, name))
			name = ""
		case name == "":
			name = word
			w.written[name] = append(w.written[name], kind)
		}
	}
}

// innerKind returns the context that a block directive opens.
func innerKind(outer, name string) string {
	switch name {
	case "if":
		return "if in " + outer
	case "http", "stream", "upstream", "server", "location", "limit_except":
		if outer == "stream" {
			return "stream " + name
		}
		return name
	}
	return "list" // its lines are not directives
}
