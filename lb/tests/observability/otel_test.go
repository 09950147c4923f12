package observability

import (
	"bytes"
	"context"
	"encoding/pem"
	"fmt"
	"net"
	"net/http"
	"net/http/httptest"
	"os"
	"path/filepath"
	"regexp"
	"strings"
	"testing"

	collectorpb "go.opentelemetry.io/proto/otlp/collector/trace/v1"
	tracepb "go.opentelemetry.io/proto/otlp/trace/v1"
	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/credentials"
	"google.golang.org/grpc/status"

	"github.com/weir-lb/weir/internal/testing/loopback"
	"github.com/weir-lb/weir/lb/lbtest"
)

const (
	front    = "127.0.0.1:8080"
	traceID  = "0af7651916cd43dd8448eb211c80319c"
	parentID = "b7ad6b7169203331"
	sampled  = "00-" + traceID + "-" + parentID + "-01"
)

// conf returns a configuration from the contents of its otel_exporter, http and server blocks.
func conf(exporter, http, server string) string {
	return fmt.Sprintf("load_module modules/ngx_otel_module.so; events {} http { otel_exporter { endpoint %s; } %s server { listen %s; %s } }",
		exporter, http, front, server)
}

func isError(s *tracepb.Span) bool { return s.Status.GetCode() == tracepb.Status_STATUS_CODE_ERROR }

func echoContext(c *lbtest.Call) { c.Respond(200, c.Header("traceparent")+" "+c.Header("tracestate")) }

func TestTraceAcrossRetry(t *testing.T) {
	t.Parallel()
	c := startCollector(t, nil)
	busy := lbtest.StartBackend(t, func(c *lbtest.Call) { c.Respond(503, "") })
	good := lbtest.StartBackend(t, echoContext)
	dead := loopback.FreeAddr(t)
	b := lbtest.Start(t, conf(c.addr+"; interval 10ms; header X-Key secret",
		fmt.Sprintf(`otel_service_name edge; otel_resource_attr env prod; access_log access.log weir_json;
			upstream app { server %s weight=9; server %s; server %s backup; }`, dead, busy.Addr(), good.Addr()),
		`server_name example.com; location /api/ { otel_trace on; otel_trace_context propagate; proxy_next_upstream error http_503; proxy_pass http://app; }`))

	r := b.Dial(front).Do("PUT /api/x?y=1 HTTP/1.1\nHost: a\nUser-Agent: curl\nTraceParent: " + sampled + "\ntracestate: k=v\nConnection: traceparent")
	spans := c.await(t, 4)
	server := spans[0]
	refused := spans[1]
	retried := spans[2]
	served := spans[3]
	if want := fmt.Sprintf("00-%s-%x-01 k=v", traceID, served.SpanId); r.Body != want {
		t.Errorf("the backend got %q, want %q", r.Body, want)
	}
	got := fmt.Sprintf("%s %v %x %s %t", server.Name, server.Kind, server.ParentSpanId, server.TraceState, isError(server))
	if got != "/api/ SPAN_KIND_SERVER "+parentID+" k=v false" {
		t.Errorf("server span: got %s", got)
	}
	ids := map[string]bool{}
	for _, s := range spans {
		ids[string(s.SpanId)] = true
		if fmt.Sprintf("%x", s.TraceId) != traceID || s.EndTimeUnixNano <= s.StartTimeUnixNano || s.EndTimeUnixNano > server.EndTimeUnixNano {
			t.Errorf("got %v, want a span of trace %s within the server span", s, traceID)
		}
		if s != server && (s.Name != "app" || s.Kind != tracepb.Span_SPAN_KIND_CLIENT ||
			!bytes.Equal(s.ParentSpanId, server.SpanId) || isError(s) != (s != served)) {
			t.Errorf("got %v, want a client span below the server span, of which only the last succeeds", s)
		}
	}
	if len(ids) != 4 || !strings.Contains(refused.Status.Message, "Connection refused") {
		t.Errorf("got %d span IDs and %q, want 4 and the cause of the first failure", len(ids), refused.Status.Message)
	}
	checkAttrs(t, server, map[string]any{
		"http.method": "PUT", "http.target": "/api/x?y=1", "http.route": "/api/", "http.scheme": "http", "http.flavor": "1.1", "http.user_agent": "curl",
		"http.request_content_length": 0, "http.response_content_length": len(r.Body), "http.status_code": 200,
		"net.host.name": "example.com", "net.host.port": int(b.AddrPort(b.Addr(front)).Port()), "net.sock.peer.addr": "127.0.0.1",
	})
	checkAttrs(t, refused, map[string]any{"net.sock.peer.port": int(dead.Port()), "http.status_code": nil, "http.resend_count": nil})
	checkAttrs(t, refused, map[string]any{"http.method": "PUT", "net.peer.name": "app"})
	checkAttrs(t, retried, map[string]any{"http.status_code": 503, "http.resend_count": 1})
	checkAttrs(t, served, map[string]any{"http.status_code": 200, "http.resend_count": 2})
	b.Access.Await(t, fmt.Sprintf(`"trace_id":"%s","span_id":"%x"`, traceID, server.SpanId))
	c.mu.Lock()
	defer c.mu.Unlock()
	if got := fmt.Sprint(c.resource, c.header["x-key"]); got != "map[env:prod host.name:host service.instance.id:host service.name:edge] [secret]" {
		t.Errorf("resource and header: got %s", got)
	}
}

// TestTracingGuide checks that the first example in docs/guides/tracing.md yields the trace that the page shows.
func TestTracingGuide(t *testing.T) {
	t.Parallel()
	page, err := os.ReadFile("../../../docs/guides/tracing.md")
	if err != nil {
		t.Fatal(err)
	}
	_, example, _ := strings.Cut(string(page), "```nginx\n")
	example, _, _ = strings.Cut(example, "```")
	c := startCollector(t, nil)
	backend := lbtest.StartBackend(t, echoContext)
	b := lbtest.Start(t, "events {} http {"+strings.NewReplacer("127.0.0.1:4317", c.addr, "listen 80", "listen "+front,
		"192.168.33.11:8080", loopback.FreeAddr(t).String(), "192.168.33.12:8080", backend.Addr()).Replace(example)+"}")
	r := b.Get(front, "/")
	b.MustDrain()
	b.Close()
	s := c.await(t, 3)
	if s[0].Name != "/" || !isError(s[1]) || r.Body != fmt.Sprintf("00-%x-%x-01 ", s[0].TraceId, s[2].SpanId) {
		t.Errorf("the backend got %q, and the collector %v", r.Body, s)
	}
}

func TestTraceContext(t *testing.T) {
	t.Parallel()
	backend := lbtest.StartBackend(t, echoContext)
	server := `add_header X-IDs "$otel_trace_id $otel_span_id $otel_parent_id,$otel_parent_sampled";`
	for _, mode := range []string{"ignore", "extract", "inject", "propagate"} {
		server += fmt.Sprintf("location /%s { otel_trace_context %[1]s; proxy_pass http://%s; }", mode, backend.Addr())
	}
	b := lbtest.Start(t, "events {} http { server { listen "+front+"; "+server+" } }")
	for _, tc := range []struct{ mode, header, parent, backend string }{
		{"ignore", sampled, ",0", sampled + " k=v"},
		{"extract", sampled, parentID + ",1", sampled + " k=v"},
		{"inject", sampled, ",0", "00-TRACE-SPAN-00 "},
		{"propagate", sampled, parentID + ",1", "00-TRACE-SPAN-00 k=v"},
		{"propagate", sampled[:54] + "0", parentID + ",0", "00-TRACE-SPAN-00 k=v"},
		{"propagate", sampled[:54] + "3", parentID + ",1", "00-TRACE-SPAN-02 k=v"},
		{"propagate", sampled[:53] + "ff", parentID + ",1", "00-TRACE-SPAN-02 k=v"},
		{"propagate", sampled + "x", ",0", "00-TRACE-SPAN-00 "},
		{"propagate", sampled + "\ntraceparent: " + sampled, ",0", "00-TRACE-SPAN-00 "},
	} {
		r := b.Dial(front).Do("GET /" + tc.mode + " HTTP/1.1\nHost: a\ntraceparent: " + tc.header + "\ntracestate: k=v")
		m := regexp.MustCompile(`^([0-9a-f]{32}) ([0-9a-f]{16}) (.*)$`).FindStringSubmatch(r.Header("X-IDs"))
		if m == nil || m[3] != tc.parent || (m[1] == traceID) != (tc.parent != ",0") {
			t.Fatalf("%s %q: got variables %q, want parent %q", tc.mode, tc.header, r.Header("X-IDs"), tc.parent)
		}
		if want := strings.NewReplacer("TRACE", m[1], "SPAN", m[2]).Replace(tc.backend); r.Body != want {
			t.Errorf("%s %q: the backend got %q, want %q", tc.mode, tc.header, r.Body, want)
		}
	}
}

// A PHP front controller is reached through try_files, and its otel_* directives must apply.
func TestTracingAfterInternalRedirect(t *testing.T) {
	t.Parallel()
	backend := lbtest.StartBackend(t, echoContext)
	for _, tc := range []struct{ server, first, last string }{
		{"", "try_files /none /index.php;", "otel_trace on; otel_trace_context propagate;"},
		{"", "rewrite ^ /index.php last;", "otel_trace $otel_parent_sampled; otel_trace_context propagate;"},
		{"otel_trace_context propagate;", "error_page 404 = /index.php; return 404;", "otel_trace on;"},
		{"otel_trace on;", "try_files /none /index.php;", "otel_trace_context propagate;"},
	} {
		c := startCollector(t, nil)
		b := lbtest.Start(t, conf(c.addr+"; interval 10ms", "", fmt.Sprintf(
			"%s location / { %s } location = /index.php { %s proxy_method POST; proxy_pass http://%s; }", tc.server, tc.first, tc.last, backend.Addr())))
		r := b.Dial(front).Do("GET /page HTTP/1.1\nHost: a\ntraceparent: " + sampled[:54] + "3\ntracestate: a=1\ntracestate: b=2")
		spans := c.await(t, 2)
		if want := fmt.Sprintf("00-%s-%x-03 ", traceID, spans[1].SpanId); !strings.HasPrefix(r.Body, want) {
			t.Errorf("%+v: the backend got %q, want %q", tc, r.Body, want)
		}
		if got := fmt.Sprintf("%x %s", spans[0].ParentSpanId, spans[0].TraceState); got != parentID+" a=1,b=2" {
			t.Errorf("%+v: the server span has the parent and state %q", tc, got)
		}
		checkAttrs(t, spans[1], map[string]any{"http.method": "POST"})
	}
}

func TestConfigurationMayDefineTheVariables(t *testing.T) {
	t.Parallel()
	b := lbtest.Start(t, `events {} http { map $uri $otel_trace_id { default a; } server { listen `+front+
		`; set $otel_span_id b; return 200 $otel_trace_id$otel_span_id; } }`)
	if got := b.Get(front, "/").Body; got != "ab" {
		t.Errorf("got %q, want ab", got)
	}
}

func TestWhichRequestsHaveSpans(t *testing.T) {
	t.Parallel()
	c := startCollector(t, nil)
	backend := lbtest.StartBackend(t, echoContext)
	cut := lbtest.StartBackend(t, func(c *lbtest.Call) { c.Send("HTTP/1.1 200 OK\r\nContent-Length: 9\r\n\r\nx"); c.Close() })
	b := lbtest.Start(t, conf(c.addr+"; interval 10ms", "otel_trace on; otel_trace_context propagate; upstream app { server "+backend.Addr()+"; } upstream cut { server "+cut.Addr()+"; }", `
		if ($arg_early) { return 500; }
		location /off { otel_trace off; try_files /none /on; }
		location /redirect { try_files /none @off; }
		location @off { otel_trace off; return 204; }
		location /on { return 204; }
		location /parent { otel_trace $otel_parent_sampled; return 204; }
		location /auth { auth_request /app; mirror /app; proxy_pass http://app; }
		location /app { proxy_pass http://app; }
		location /cut { proxy_pass http://cut; }
		location /custom { otel_span_name "$request_method $status"; otel_span_attr http.target $uri; otel_span_attr http.request.header.x $http_x; return 204; }`))
	seen := 0
	check := func(request, want string) *tracepb.Span {
		t.Helper()
		b.Dial(front).Do(request + "\nHost: a")
		var got []string
		spans := c.await(t, seen+strings.Count(want, ",")+1)[seen:]
		for _, s := range spans {
			got = append(got, s.Name)
			if isError(s) {
				got[len(got)-1] += " error"
			}
			if s != spans[0] && !bytes.Equal(s.ParentSpanId, spans[0].SpanId) {
				t.Errorf("%q: span %s is not a child of the request", request, s.Name)
			}
		}
		seen += len(spans)
		if strings.Join(got, ",") != want {
			t.Errorf("%q: got spans %q, want %q", request, got, want)
		}
		return spans[0]
	}
	b.Get(front, "/off") // no spans, or the next check fails
	b.Get(front, "/parent")
	check("GET /parent HTTP/1.1\ntraceparent: "+sampled, "/parent")
	check("GET /redirect HTTP/1.1", "@off")
	check("GET /?early=1 HTTP/1.1", "HTTP error")
	checkAttrs(t, check("GET / HTTP/1.1\nContent-Length: x", "HTTP"), map[string]any{"http.status_code": 400})
	check("GET /auth HTTP/1.1", "/auth,app,app,app")
	check("GET /cut HTTP/1.1", "/cut,cut error")
	s := check("GET /custom?token=secret HTTP/1.1\nX: \xff\nUser-Agent: "+strings.Repeat("a", 4095)+"é", "GET 204")
	checkAttrs(t, s, map[string]any{"http.target": "/custom", "http.request.header.x": "[\ufffd]", "http.user_agent": strings.Repeat("a", 4095) + "\ufffd"})
}

func TestSpansAreFlushed(t *testing.T) {
	t.Parallel()
	c := startCollector(t, nil)
	release := make(chan struct{})
	backend := lbtest.StartBackend(t, func(c *lbtest.Call) { <-release; c.Respond(200, "") })
	text := conf(c.addr+"; interval 1h; batch_size 3", "otel_trace on;", "location / { return 204; } location /slow { proxy_pass http://"+backend.Addr()+"; }")
	b := lbtest.Start(t, text)
	client := b.Dial(front)
	for range 4 {
		client.Do("GET / HTTP/1.1\nHost: a")
	}
	c.await(t, 3) // a full batch

	client.Send("GET /slow HTTP/1.1\r\nHost: a\r\n\r\n")
	backend.AwaitCalls(t, 1)
	if _, err := b.Reload(text); err != nil {
		t.Fatal(err)
	}
	c.await(t, 4) // at the reload
	close(release)
	c.await(t, 6) // after the old configuration's last request

	b.Get(front, "/")
	b.MustDrain()
	b.Close()
	c.await(t, 7)
}

func TestCollectorFailures(t *testing.T) {
	t.Parallel()
	type response = collectorpb.ExportTraceServiceResponse
	failing := startCollector(t, func(context.Context) (*response, error) { return nil, status.Error(codes.Unauthenticated, "bad key") })
	partial := startCollector(t, func(context.Context) (*response, error) {
		return &response{PartialSuccess: &collectorpb.ExportTracePartialSuccess{RejectedSpans: 1, ErrorMessage: "too old"}}, nil
	})
	for _, tc := range []struct {
		addr, message string
		dropped       uint64
	}{
		{failing.addr, `gRPC status 16: "bad key"`, 2},
		{partial.addr, `1 spans dropped: rejected by the collector: "too old"`, 1},
	} {
		b := lbtest.Start(t, conf(tc.addr+"; interval 1h; batch_size 2", "otel_trace on;", "return 204;"))
		client := b.Dial(front)
		client.Do("GET / HTTP/1.1\nHost: a")
		client.Do("GET / HTTP/1.1\nHost: a")
		b.Errors.Await(t, tc.message)
		if exported, dropped := b.SpanCounts(); dropped != tc.dropped || exported != 2-dropped {
			t.Errorf("%s: got %d exported and %d dropped, want %d of 2 dropped", tc.message, exported, dropped, tc.dropped)
		}
	}
}

func TestCollectorStartsLate(t *testing.T) {
	t.Parallel()
	path := filepath.Join(t.TempDir(), "s")
	b := startTracing(t, "unix:"+path, 2)
	b.Errors.Await(t, "no such file")
	ln, err := net.Listen("unix", path)
	if err != nil {
		t.Fatal(err)
	}
	serveCollector(t, ln, nil)
	awaitSpanCounts(t, b, 2, 0)
}

func TestHungCollectorBlocksNothing(t *testing.T) {
	t.Parallel()
	c := startCollector(t, func(ctx context.Context) (*collectorpb.ExportTraceServiceResponse, error) {
		<-ctx.Done()
		return nil, ctx.Err()
	})
	b := lbtest.Start(t, conf(c.addr+"; batch_size 1; batch_count 1", "otel_trace on;", "return 204;"))
	const n = 900
	client := b.Dial(front)
	for range n {
		if r := client.Do("GET / HTTP/1.1\nHost: a"); r.Status != 204 {
			t.Fatal(r)
		}
	}
	if _, dropped := b.SpanCounts(); dropped < n/2 {
		t.Errorf("got %d dropped spans, want most of %d", dropped, n)
	}
	b.MustDrain()
	b.Close()
	if exported, dropped := b.SpanCounts(); exported != 0 || dropped != n {
		t.Errorf("after shutdown: got %d exported and %d dropped, want 0 and %d", exported, dropped, n)
	}
}

func TestCollectorWithTLS(t *testing.T) {
	t.Parallel()
	source := httptest.NewTLSServer(http.NotFoundHandler()) // has a certificate for 127.0.0.1
	source.Close()
	c := startCollector(t, nil, grpc.Creds(credentials.NewServerTLSFromCert(&source.TLS.Certificates[0])))
	b := lbtest.Start(t, conf("https://"+c.addr+"; batch_size 1", "otel_trace on;", "return 204;"))
	b.Get(front, "/")
	b.Errors.Await(t, "failed to verify certificate")

	b.Write("ca.pem", "\ufeff"+string(pem.EncodeToMemory(&pem.Block{Type: "CERTIFICATE", Bytes: source.Certificate().Raw})))
	if _, err := b.Reload(conf("https://"+c.addr+"; batch_size 1; trusted_certificate ca.pem", "otel_trace on;", "return 204;")); err != nil {
		t.Fatal(err)
	}
	b.Get(front, "/")
	c.await(t, 1)
}

func TestInvalidConfigurations(t *testing.T) {
	t.Parallel()
	b := lbtest.New(t)
	for http, want := range map[string]string{
		"otel_trace on;":                                                         `"otel_exporter" block is missing`,
		"otel_span_attr \xff x;":                                                 "not valid UTF-8",
		"otel_trace yes;":                                                        `must be "on", "off" or a variable`,
		"otel_trace_context all;":                                                `invalid value "all"`,
		"otel_resource_attr a $host;":                                            "cannot contain variables",
		"otel_exporter { }":                                                      `no "endpoint"`,
		"otel_exporter { endpoint a:b; }":                                        "invalid endpoint",
		"otel_exporter { endpoint dns://a/b:1; }":                                "name server",
		"otel_exporter { endpoint a:1/v1; protocol grpc; }":                      "has a path",
		"otel_exporter { endpoint a:1; protocol thrift; }":                       "invalid value",
		"otel_exporter { endpiont a:1; }":                                        `unknown directive "endpiont"`,
		"otel_exporter { header a; }":                                            "invalid number of arguments",
		`otel_exporter { header a "\n"; }`:                                       "printable ASCII",
		"otel_exporter { batch_size 0; }":                                        "between 1 and",
		"otel_exporter { endpoint a:1; endpoint b:1; }":                          "is duplicate",
		"otel_exporter { endpoint a:1; interval 0; }":                            "greater than 0",
		"otel_exporter { endpoint a:1; } otel_span_name $nope;":                  `unknown "nope" variable`,
		"otel_exporter { endpoint https://a:1; trusted_certificate weir.conf; }": "contains no PEM certificate",
	} {
		if _, err := b.Reload("events {} http { " + http + " server { listen " + front + "; } }"); err == nil || !strings.Contains(err.Error(), want) {
			t.Errorf("%s: got %v, want %q", http, err, want)
		}
	}
}
