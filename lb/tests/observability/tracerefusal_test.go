package observability

import (
	"crypto/tls"
	"fmt"
	"slices"
	"strings"
	"testing"

	"github.com/weir-lb/weir/internal/testing/fixture"
	"github.com/weir-lb/weir/lb"
	"github.com/weir-lb/weir/lb/activity"
	"github.com/weir-lb/weir/lb/lbtest"
)

// awaitTrace returns the newest trace or sample that matches.
func awaitTrace(t *testing.T, b *lbtest.Balancer, what string, matches func(*lb.Traced) bool) *lb.Traced {
	t.Helper()
	var all []*lb.Traced
	lbtest.Await(t, func() bool {
		all = slices.Concat(b.Traces(""), b.TraceSamples(""))
		return slices.ContainsFunc(all, matches)
	}, func() string {
		text := "no trace of " + what + " among"
		for _, o := range all {
			text += fmt.Sprintf("\n%+v", *o)
		}
		return text
	})
	return all[slices.IndexFunc(all, matches)]
}

func awaitRefusal(t *testing.T, b *lbtest.Balancer, layer, directive, message string) {
	t.Helper()
	awaitTrace(t, b, directive+" "+message, func(o *lb.Traced) bool {
		isRefusal := slices.Contains(o.Kinds, lb.TraceRefused) && o.Layer == layer
		return isRefusal && o.Directive == directive && strings.Contains(strings.Join(o.Errors, ""), message)
	})
}

func TestRefusalsNameTheirDirective(t *testing.T) {
	fixture.ForEachProtocol(t, func(t *testing.T, start func(httpBlock, server string) *fixture.SiteClient) {
		app := lbtest.StartBackend(t, func(c *lbtest.Call) { c.Respond(403, "own") })
		c := start("limit_req_zone $server_port zone=one:1m rate=1r/m; limit_req_status 429;", strings.ReplaceAll(`
			client_max_body_size 5; large_client_header_buffers 2 1k;
			location /deny { deny all; }
			location /basic { auth_basic x; auth_basic_user_file /dev/null; }
			location /any { satisfy any; deny all; auth_basic x; auth_basic_user_file /dev/null; }
			location /auth { auth_request /backend; }
			location /require { auth_require $arg_x; }
			location /internal { internal; }
			location /return { return 410 "gone"; }
			location /if { if ($uri) { return 403; } }
			location /except { limit_except PUT { deny all; } }
			location /try { try_files /none =404; }
			location /alias { alias /nonexistent; }
			location /limit { limit_req zone=one; error_page 429 = @json; proxy_pass http://APP; }
			location @json { return 429 "{}"; }
			location /page { error_page 413 /ok; }
			location /backend { proxy_pass http://APP; }
			location /intercepted { proxy_pass http://APP; proxy_intercept_errors on; error_page 403 /ok; }
			location /fallback { try_files /none =404; error_page 404 = /backend; }
			location /replaced { return 418; error_page 418 =200 /ok; }
			location /login { deny all; error_page 403 = @login; }
			location @login { return 302 /ok; }
			location /ok { return 200; }`, "APP", app.Addr()))
		notRefused := []string{"/backend", "/intercepted", "/fallback", "/replaced"}
		for _, path := range append(notRefused, "/limit") {
			_, _, _ = c.Send("GET", path, nil)
		}
		for path, want := range map[string]string{
			"/deny": "deny", "/basic": "auth_basic", "/any": "auth_basic", "/auth": "auth_request", "/require": "auth_require",
			"/internal": "internal", "/return": "return", "/if": "return in if", "/except": "deny in limit_except",
			"/try": "try_files", "/alias": "alias", "/missing": "root", "/limit": "limit_req zone=one", "/login": "deny",
		} {
			_, _, _ = c.Send("GET", path, nil)
			if o := awaitTrace(t, c.Balancer, path, func(o *lb.Traced) bool { return o.URI == path && o.Directive != "" }); o.Directive != want {
				t.Errorf("%s: got %q, want %q", path, o.Directive, want)
			}
		}
		for _, o := range slices.Concat(c.Traces(""), c.TraceSamples("")) {
			if slices.Contains(notRefused, o.URI) && slices.Contains(o.Kinds, lb.TraceRefused) {
				t.Errorf("%s counts as refused by %q", o.URI, o.Directive)
			}
		}
		_, _, _ = c.Send("POST", "/backend", strings.NewReader("0123456789")) // the client may see the connection close first
		awaitRefusal(t, c.Balancer, "", "client_max_body_size", "too large body")
		_, _, _ = c.Send("POST", "/backend", struct{ *strings.Reader }{strings.NewReader("0123456789")})
		awaitRefusal(t, c.Balancer, "", "client_max_body_size", "too large chunked body")
		_, _, _ = c.Send("POST", "/page", strings.NewReader("0123456789"))
		awaitTrace(t, c.Balancer, "POST /page", func(o *lb.Traced) bool { return o.URI == "/page" && o.Method == "POST" })
	})
}

func TestRefusalsBeforeAndAfterThePhasesAreSampled(t *testing.T) {
	app := lbtest.StartBackend(t, func(c *lbtest.Call) {
		if c.Target == "/hang" {
			c.Hang()
			return
		}
		c.Respond(200, strings.Repeat("x", 32<<20))
	})
	b := lbtest.New(t)
	fixture.WriteKeyPair(t, b, "site", fixture.ECKey(t))
	fixture.Load(t, b, `http { error_log stderr emerg; large_client_header_buffers 2 1k; client_body_timeout 1ms; send_timeout 1ms;
		upstream single { server `+app.Addr()+` max_conns=1; }
		server { listen 127.0.0.1:8080; http2 on; proxy_buffering off;
			location / { proxy_pass http://`+app.Addr()+`; } location /hang { proxy_pass http://single; } }
		server { listen 127.0.0.1:8081; client_header_timeout 200ms; }
		server { listen 127.0.0.1:8082 proxy_protocol; }
		server { listen 127.0.0.1:8443 ssl; ssl_reject_handshake on; }
		server { listen 127.0.0.1:8444 ssl; ssl_protocols TLSv1.3; ssl_certificate site.crt; ssl_certificate_key site.key; } }
		stream { server { listen 127.0.0.1:9000; deny all; return x; } }`)
	b.Dial("127.0.0.1:8080").Send("GET /hang HTTP/1.0\r\n\r\n")
	app.AwaitCalls(t, 1)
	for _, test := range []struct{ port, text, layer, directive, message string }{
		{"8080", "GET /hang HTTP/1.0\r\n\r\n", "", "max_conns", ""},
		{"8080", "GET / HTTP/1.0\r\nCookie: " + strings.Repeat("SECRET", 200) + "\r\n\r\n", "", "large_client_header_buffers", `too long header line: "…"`},
		{"8080", "GET /%00 HTTP/1.0\r\n\r\n", "", "", "client sent invalid"},
		{"8080", "POST / HTTP/1.0\r\nContent-Length: 5\r\n\r\n", "", "client_body_timeout", "timed out"},
		{"8080", "GET / HTTP/1.0\r\n\r\n", "", "send_timeout", "timed out"},
		{"8080", "PRI * HTTP/2.0\r\n\r\nSM\r\n\r\n\x00\x00\x00\x00\x00\x00\x00\x00\x00", "connection", "", "HTTP/2 connection"},
		{"8081", "GET / HTTP/1.0\r\n", "", "client_header_timeout", "timed out"},
		{"8082", "GET / HTTP/1.0\r\n\r\n", "connection", "listen proxy_protocol", "PROXY protocol"},
		{"8444", "GET / HTTP/1.0\r\n\r\n", "", "listen ssl", "plain HTTP"},
		{"9000", "", "stream", "deny", "access forbidden"},
	} {
		b.Dial("127.0.0.1:" + test.port).Send(test.text)
		awaitRefusal(t, b, test.layer, test.directive, test.message)
	}
	for port, directive := range map[string]string{"8443": "ssl_reject_handshake", "8444": "ssl_protocols"} {
		if _, err := b.Dial("127.0.0.1:" + port).TLS(&tls.Config{InsecureSkipVerify: true, MaxVersion: tls.VersionTLS12}); err == nil {
			t.Errorf("port %s accepts the handshake", port)
		}
		awaitRefusal(t, b, "connection", directive, "TLS handshake")
		awaitTrace(t, b, "port "+port, func(o *lb.Traced) bool { return o.Directive == directive && o.Host == b.Addr("127.0.0.1:"+port) })
	}
	for _, o := range b.Traces("") {
		if o.Layer != "" {
			t.Errorf("the default list has %+v", *o)
		}
	}
}

func TestClientsThatGiveUpAreSampled(t *testing.T) {
	app := lbtest.StartBackend(t, (*lbtest.Call).Hang)
	b := lbtest.Start(t, fixture.HTTPSite("limit_req_zone $server_port zone=one:1m rate=1r/m;",
		"location / { proxy_pass http://"+app.Addr()+"; } location /limit { limit_req zone=one burst=5; }"))
	b.Get(fixture.Addr, "/limit/first")
	for path, text := range map[string]string{
		"/upload": "POST /upload HTTP/1.0\r\nContent-Length: 5\r\n\r\nx",
		"/header": "GET /header HTTP/1.0\r\n",
		"/limit":  "GET /limit HTTP/1.0\r\n\r\n",
		"/server": "GET /server HTTP/1.0\r\n\r\n",
	} {
		c := b.Dial(fixture.Addr)
		c.Send(text)
		c.Close()
		o := awaitTrace(t, b, path, func(o *lb.Traced) bool { return o.URI == path })
		if !slices.Contains(o.Kinds, lb.TraceAbandoned) || slices.Contains(o.Kinds, lb.TraceFailed) {
			t.Errorf("%s: got %+v", path, *o)
		}
	}
}

func TestSlowClientsAreListedWhileTheyWait(t *testing.T) {
	app := lbtest.StartBackend(t, func(c *lbtest.Call) { c.Respond(200, strings.Repeat("x", 32<<20)) })
	b := lbtest.Start(t, fixture.Site("proxy_max_temp_file_size 0; location / { proxy_pass http://"+app.Addr()+"; }"+
		"location /streamed { proxy_pass http://"+app.Addr()+"; proxy_request_buffering off; proxy_http_version 1.1; }"))
	b.Dial(fixture.Addr).Send("POST /buffered HTTP/1.1\r\nHost: a\r\nContent-Length: 5\r\n\r\nx")
	b.Dial(fixture.Addr).Send("POST /streamed HTTP/1.1\r\nHost: a\r\nContent-Length: 5\r\n\r\nx")
	b.Dial(fixture.Addr).Send("GET /download HTTP/1.1\r\nHost: a\r\n\r\n")
	want := fmt.Sprint(map[string]activity.Stage{
		"/buffered": activity.StageRequestBody, "/streamed": activity.StageRequestBody, "/download": activity.StageSend,
	})
	var got map[string]activity.Stage
	lbtest.Await(t, func() bool {
		got = map[string]activity.Stage{}
		for _, o := range b.WaitingRequests("") {
			got[o.URI] = o.Waits[0].Stage
		}
		return fmt.Sprint(got) == want
	}, func() string { return fmt.Sprint(got) })
}

func TestSamplesReachNewProcessApartFromFailures(t *testing.T) {
	conf := fixture.Site("deny all;")
	old := lbtest.Start(t, conf)
	next := lbtest.Start(t, conf)
	old.Get(fixture.Addr, "/")
	awaitRefusal(t, old, "", "deny", "")
	update := old.ExportStats(true)
	next.ImportStats(update, false)
	awaitRefusal(t, next, "", "deny", "")
	if slices.ContainsFunc(update.Traces, (*lb.Traced).IsSample) {
		t.Errorf("%+v is among the failures", update.Traces)
	}
}
