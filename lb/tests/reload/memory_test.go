package reload

import (
	"crypto/tls"
	"fmt"
	"io"
	"net/http"
	"runtime"
	"strings"
	"testing"
	"time"

	"github.com/weir-lb/weir/internal/testing/fixture"
	"github.com/weir-lb/weir/internal/testing/testtier"
	"github.com/weir-lb/weir/lb"
	"github.com/weir-lb/weir/lb/lbtest"
)

// largeConfig has many of everything that a session does not need. The routes of the sessions use many features, each of which
// could refer to the rest.
const largeConfig = `events {} http {
	error_log stderr error; # the test's log is on the heap
	map $host $unused { MAP_ENTRIES }
	map $http_upgrade $connection_upgrade { default upgrade; "" ""; }
	log_format own "$uri $status $connection_upgrade"; access_log access.log own;
	proxy_cache_path cache keys_zone=pages:64k;
	limit_req_zone $binary_remote_addr zone=rate:64k rate=100000r/s;
	limit_conn_zone $binary_remote_addr zone=conns:64k;
	ssl_certificate a.crt; ssl_certificate_key a.key; http2 on;
	upstream app { server HTTP_BACKEND; }
	server {
		listen 127.0.0.1:8080; listen 127.0.0.1:8443 ssl; listen 127.0.0.1:8443 quic; status_zone own;
		auth_basic realm; auth_basic_user_file users; allow 127.0.0.1; deny all; satisfy any;
		limit_req zone=rate burst=1000; gzip on; add_header X-Host $host; error_page 502 /other1/;
		location /websocket { proxy_pass http://app; proxy_set_header Upgrade $http_upgrade; proxy_set_header Connection $connection_upgrade; }
		location /events { proxy_pass http://app; proxy_buffering off; }
		location /cached/events { proxy_pass http://app; proxy_cache pages; limit_conn conns 1000; }
		location /download { proxy_pass http://app; proxy_buffering off; }
		location /private/events { satisfy all; auth_basic off; auth_request /check; proxy_pass http://app; }
		location /check { return 204; }
		location /grpc { grpc_pass HTTP_BACKEND; }
		LOCATIONS
	}
	server { listen 127.0.0.1:8083; location / { proxy_pass http://app; } } # until its response, a request needs all locations of its server
	SITES
}
stream {
	error_log stderr error; log_format own "$status"; access_log stream.log own;
	server { listen 127.0.0.1:8081; listen 127.0.0.1:8444 ssl; ssl_certificate a.crt; ssl_certificate_key a.key; proxy_pass TCP_BACKEND; }
	server { listen 127.0.0.1:8082 udp; proxy_pass UDP_BACKEND; }
	STREAM_SERVERS
}`

// serveLongResponse begins a response, and keeps it open until the client leaves.
func serveLongResponse(w http.ResponseWriter, r *http.Request) {
	control := http.NewResponseController(w)
	if r.Header.Get("Upgrade") != "" {
		if conn, _, err := control.Hijack(); err == nil {
			defer conn.Close()
			fmt.Fprint(conn, "HTTP/1.1 101 Switching Protocols\r\nConnection: upgrade\r\nUpgrade: websocket\r\n\r\n")
			_, _ = io.Copy(conn, conn) // it ends when the client leaves
		}
		return
	}
	if r.URL.Path == "/download" {
		w.Header().Set("Content-Length", "1000000000")
	}
	w.Header().Set("X-Accel-Buffering", "no")
	fmt.Fprint(w, "first")
	_ = control.Flush() // the client detects a failure
	<-r.Context().Done()
}

// longSessions returns functions that each open one kind of session, which lasts until the end of the test.
func longSessions(t *testing.T, b *lbtest.Balancer) []func() {
	dialTLS := func(addr string) *lbtest.Client {
		c, err := b.Dial(addr).TLS(&tls.Config{InsecureSkipVerify: true})
		if err != nil {
			t.Fatal(err)
		}
		return c
	}
	request := func(c *lbtest.Client, path, headers, wantStatus string) {
		c.Send("GET " + path + " HTTP/1.1\r\nHost: a\r\n" + headers + "\r\n")
		c.Expect("HTTP/1.1 " + wantStatus)
	}
	const upgrade = "Connection: upgrade\r\nUpgrade: websocket\r\n"
	return []func(){
		func() { request(b.Dial(fixture.Addr), "/websocket", upgrade, "101") },
		func() { request(dialTLS("127.0.0.1:8443"), "/websocket", upgrade, "101") },
		func() { request(b.Dial(fixture.Addr), "/events", "", "200") },
		func() { request(dialTLS("127.0.0.1:8443"), "/cached/events", "", "200") },
		func() { request(b.Dial(fixture.Addr), "/download", "", "200") },
		func() { request(b.Dial(fixture.Addr), "/private/events", "", "200") },
		func() {
			request(b.Dial("127.0.0.1:8083"), "/upload", "Content-Length: 9\r\nExpect: 100-continue\r\n", "100")
		},
		func() {
			client := fixture.NewH2Client(t, b, "127.0.0.1:8443")
			client.Timeout = 0
			body, send := io.Pipe()
			t.Cleanup(func() { send.Close() })
			resp, err := client.Post("https://a/grpc", "application/grpc", body)
			if err != nil || resp.StatusCode != http.StatusOK {
				t.Fatal(resp, err)
			}
			t.Cleanup(func() {
				send.Close()
				resp.Body.Close()
			})
		},
		func() {
			if _, _, err := b.DialHTTP3("127.0.0.1:8443").Start(lbtest.HTTP3Request("GET /events")).ReadFrame(); err != nil {
				t.Fatal(err)
			}
		},
		func() { b.Dial("127.0.0.1:8081").Expect("tcp\n") },
		func() { dialTLS("127.0.0.1:8444").Expect("tcp\n") },
		func() { fixture.DialPackets(t, b, "127.0.0.1:8082").RoundTrip("a") },
	}
}

func heapSize() int64 {
	runtime.GC()
	runtime.GC() // empties each sync.Pool
	var m runtime.MemStats
	runtime.ReadMemStats(&m)
	return int64(m.HeapAlloc)
}

// The test measures the heap of the process, so it does not run in parallel.
func TestLongSessionsDoNotKeepOldConfigurations(t *testing.T) {
	testtier.Slow(t)
	testtier.NoRace(t)
	const reloads, many = 100, 200
	conf := strings.NewReplacer(
		"HTTP_BACKEND", fixture.H2CBackend(t, serveLongResponse),
		"TCP_BACKEND", fixture.StartLineServer(t, "tcp").Addr().String(),
		"UDP_BACKEND", fixture.StartPacketServer(t, "udp"),
		"MAP_ENTRIES", fixture.Numbered(10*many, "host%d.example %d;\n"),
		"LOCATIONS", fixture.Numbered(many, "location /other%d/ { proxy_pass http://app; proxy_set_header X-Number $host-%d; }\n"),
		"SITES", fixture.Numbered(many, `upstream site%[1]d { server 127.0.0.1:1; } server { listen 127.0.0.1:8080; listen 127.0.0.1:8443 ssl;
			server_name site%[1]d.example; location / { proxy_pass http://site%[1]d; add_header X-Number $host-%[2]d; } }`),
		"STREAM_SERVERS", fixture.Numbered(many, "server { listen 127.0.0.1:8444; server_name site%d.example; return %d; ssl_reject_handshake on; }\n"),
	).Replace(largeConfig)
	b := lbtest.New(t, func(o *lb.Options) { o.Log = nil }) // its warnings would fill the heap
	fixture.WriteKeyPair(t, b, "a", fixture.ECKey(t))
	b.Write("users", "")
	sessions := longSessions(t, b)

	empty := heapSize()
	fixture.Load(t, b, conf)
	configSize := heapSize() - empty
	for i := range reloads {
		sessions[i%len(sessions)]()
	}
	before := heapSize()
	sessionsSize := before - empty - configSize

	for i := range reloads {
		sessions[i%len(sessions)]()
		fixture.Load(t, b, conf)
	}
	// One kind of session that keeps its configuration would add at least three.
	var keptConfigs float64
	lbtest.Await(t, func() bool {
		keptConfigs = float64(heapSize()-before-sessionsSize) / float64(configSize)
		return keptConfigs < 4
	}, func() string {
		return fmt.Sprintf("the sessions keep %.1f times the %d bytes of a configuration", keptConfigs, configSize)
	})
	t.Logf("the sessions keep %.1f times the %d bytes of a configuration", keptConfigs, configSize)
}

// A post_action runs after the response, and may still be redirected after it has turned out to be slow.
func TestSlowPostActionKeepsItsLocations(t *testing.T) {
	testtier.Slow(t)
	t.Parallel()
	backend := lbtest.StartBackend(t, func(c *lbtest.Call) {
		time.Sleep(400 * time.Millisecond)
		c.Send("HTTP/1.1 200 OK\r\nX-Accel-Redirect: /missing\r\nContent-Length: 0\r\n\r\n")
	})
	b := lbtest.Start(t, `http { server { listen 127.0.0.1:8080; location / { post_action /report; return 200; }
		location /report { proxy_pass http://`+backend.Addr()+`; } location /missing { root /nonexistent; } } }`)
	b.Get(fixture.Addr, "/")
	b.Errors.Await(t, "/nonexistent/missing")
}

// A long request drops the table of upstreams, but not while an error page or a slice may need it.
func TestLongRequestFindsUpstreamsByName(t *testing.T) {
	testtier.Slow(t)
	t.Parallel()
	body := strings.Repeat("x", 400<<10)
	backend := fixture.H2CBackend(t, func(w http.ResponseWriter, r *http.Request) {
		if r.URL.Path == "/slow" {
			time.Sleep(400 * time.Millisecond)
			w.WriteHeader(http.StatusForbidden)
			return
		}
		http.ServeContent(w, r, "", time.Time{}, strings.NewReader(body))
	})
	b := lbtest.Start(t, `http { upstream app { server `+backend+`; } server { listen 127.0.0.1:8080;
		set $name app; error_page 403 = /page;
		location / { proxy_pass http://$name; }
		location /intercepted { proxy_pass http://app/slow; proxy_intercept_errors on; }
		location /denied { auth_request /slow; }
		location /sliced { slice 150k; proxy_set_header Range $slice_range; proxy_pass http://$name; } } }`)
	for _, path := range []string{"/intercepted", "/denied", "/sliced"} {
		if r := b.Get(fixture.Addr, path); r.Body != body {
			t.Errorf("%s: status %d with %d bytes", path, r.Status, len(r.Body))
		}
	}
}
