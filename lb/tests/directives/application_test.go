package directives

import (
	"compress/gzip"
	"crypto/tls"
	"io"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"testing"

	"github.com/weir-lb/weir/config"
	"github.com/weir-lb/weir/internal/testing/fixture"
	"github.com/weir-lb/weir/internal/testing/program"
	"github.com/weir-lb/weir/internal/testing/testtier"
	"github.com/weir-lb/weir/lb/lbtest"
)

// TestApplications runs the proxy configurations that well-known applications recommend (testdata/applications). They
// must load without errors or warnings and give the same responses as nginx.
// The test is not parallel: until its exec, a child process would keep open the sockets that other tests close.
func TestApplications(t *testing.T) {
	testtier.Slow(t)
	program.Require(t, "nginx")
	files, err := filepath.Glob("testdata/applications/*.conf")
	if err != nil || len(files) < 13 {
		t.Fatal(files, err)
	}
	for _, file := range files {
		t.Run(strings.TrimSuffix(filepath.Base(file), ".conf"), func(t *testing.T) {
			t.Parallel()
			text, err := os.ReadFile(file)
			if err != nil {
				t.Fatal(err)
			}
			conf := "events {}\nhttp {\ntypes { text/html html; text/css css; application/javascript js; }\n" + string(text) + "}\n"
			checkApplicationWarnings(t, conf)
			upstream := lbtest.StartBackend(t, fakeApplication)
			b := lbtest.New(t)
			other := lbtest.New(t)
			if _, err := b.Reload(localConf(t, b, conf, upstream.Addr())); err != nil {
				t.Fatal(err)
			}
			theirs := fixture.StartNginx(t, other.Dir, localConf(t, other, conf, upstream.Addr()))
			want := visitApplication(t, theirs, string(text))
			got := visitApplication(t, fixture.Weir{Balancer: b}, string(text))
			for i := range want {
				if got[i] != want[i] {
					t.Errorf("request %d\ngot\n%s\nnginx\n%s", i, got[i], want[i])
				}
			}
			if log := b.Errors.String(); strings.Contains(log, "[warn]") {
				t.Error(log)
			}
		})
	}
}

// checkApplicationWarnings checks the output of -t for the unmodified file.
func checkApplicationWarnings(t *testing.T, conf string) {
	t.Helper()
	file := filepath.Join(t.TempDir(), "weir.conf")
	if err := os.WriteFile(file, []byte(conf), 0o644); err != nil {
		t.Fatal(err)
	}
	cfg, err := config.Load(config.Options{File: file})
	if err != nil {
		t.Fatal(err)
	}
	for _, w := range cfg.Warnings {
		t.Error(w)
	}
}

// localConf substitutes this run's addresses and files into a configuration.
func localConf(t *testing.T, b *lbtest.Balancer, conf, upstream string) string {
	fixture.WritePKI(t, b)
	for _, name := range []string{"assets/app.js", "app.js", "odoo/web/static/app.js", "404.html", "500.html"} {
		b.Write("public/"+name, strings.Repeat("static ", 400))
	}
	for _, change := range [][2]string{
		{`127\.0\.0\.1:\d+`, upstream},
		{`listen \[::\][^;]*;`, ""},
		{`listen (0\.0\.0\.0:)?(80|8448)\b`, "listen 127.0.0.1:8080"},
		{`listen (0\.0\.0\.0:)?443\b`, "listen 127.0.0.1:8443"},
		{`ssl_dhparam [^;]*;`, ""},
		{`ssl_stapling on;`, "ssl_stapling on; ssl_trusted_certificate certs/ca.crt; ssl_stapling_responder http://" + upstream + "/;"}, // returns garbage
		{`rate=\d+r/[sm]`, "rate=1000r/s"}, // one client makes all requests at once
		{`/etc/ssl/site/fullchain.pem`, "certs/server.crt"},
		{`/etc/ssl/site/privkey.pem`, "certs/server.key"},
		{`X-Accel-Mapping [^;]*`, "X-Accel-Mapping /a=/b"}, // echoed by the upstream
		{`/srv/public`, b.Dir + "/public"},
		{`/var/(log/nginx|cache/nginx|nginx/cache)`, b.Dir},
		{`[a-z]+\.example\.com`, "server.test"},
	} {
		conf = regexp.MustCompile(change[0]).ReplaceAllString(conf, change[1])
	}
	return conf
}

// fakeApplication is a generic backend: it echoes requests, supports upgraded connections and authorizes requests that
// have a cookie.
func fakeApplication(c *lbtest.Call) {
	switch {
	case strings.HasPrefix(c.Target, "/api/authz/") && c.Header("Cookie") == "":
		c.Respond(401, "", "Location: https://auth.example.com/")
	case strings.EqualFold(c.Header("Upgrade"), "websocket") && strings.EqualFold(c.Header("Connection"), "upgrade"):
		c.Send("HTTP/1.1 101 Switching Protocols\r\nUpgrade: websocket\r\nConnection: Upgrade\r\n\r\n")
		c.Echo()
	default:
		lines := strings.Split(strings.TrimSpace(c.RawHeader), "\n")
		slices.Sort(lines[1:])
		c.Respond(200, strings.Join(lines, "\n")+"\n"+strconv.Itoa(len(c.Body))+strings.Repeat(" padding", 300),
			"Content-Type: text/css", "Remote-User: ada", "Set-Cookie: session_id=1", `ETag: "1"`)
	}
}

// visitApplication sends typical requests and returns the responses in a server-independent form.
func visitApplication(t *testing.T, s fixture.Proxy, conf string) (responses []string) {
	const fields = " HTTP/1.1\nHost: server.test\nCookie: a=b\nAccept-Encoding: gzip"
	secure := strings.Contains(conf, "listen 443")
	dial := func() *lbtest.Client {
		if !secure {
			return s.Dial(fixture.Addr)
		}
		c, err := s.Dial("127.0.0.1:8443").TLS(&tls.Config{InsecureSkipVerify: true, ServerName: "server.test"})
		if err != nil {
			t.Fatal(err)
		}
		return c
	}
	ports := strings.NewReplacer(s.Addr(fixture.Addr), "HTTP", portOf(s.Addr(fixture.Addr)), "HTTP")
	if secure {
		ports = strings.NewReplacer(portOf(s.Addr("127.0.0.1:8443")), "HTTPS", portOf(s.Addr(fixture.Addr)), "HTTP")
	}
	record := func(r *lbtest.Response) { responses = append(responses, ports.Replace(normalizeResponse(t, r))) }
	record(s.Dial(fixture.Addr).Do("GET /a?b=c" + fields)) // usually redirects to https
	record(dial().Do("GET /login HTTP/1.1\nHost: server.test"))
	for _, path := range []string{
		"/", "/page?private_token=1", "/assets/app.js", "/web/static/app.js", "/_matrix/client/versions", "/.well-known/matrix/server",
		"/.well-known/carddav", "/api/v4/users", "/static/0123abcd/app.js", "/http-bind?room=a", "/stylesheets/a.css", "/missing/app.js",
	} {
		record(dial().Do("GET " + path + fields))
	}
	c := dial()
	c.Send("POST /upload HTTP/1.1\r\nHost: server.test\r\nCookie: a=b\r\nContent-Length: 5000000\r\n\r\n")
	c.Send(strings.Repeat("x", 5_000_000))
	record(c.ReadResponse())
	for _, path := range []string{"/websocket", "/api/v1/streaming", "/api/live/ws", "/xmpp-websocket", "/api/v4/websocket"} {
		c := dial()
		r := c.Do("GET " + path + fields + "\nConnection: Upgrade\nUpgrade: websocket\nSec-WebSocket-Version: 13\nSec-WebSocket-Key: dGhlIHNhbXBsZSBub25jZQ==")
		record(r)
		if r.Status == 101 {
			c.Send("hello")
			c.Expect("hello")
		}
	}
	return responses
}

func portOf(addr string) string { return addr[strings.LastIndexByte(addr, ':'):] }

// normalizeResponse formats a response with sorted headers and the decompressed body. A built-in error page is reduced
// to its title.
func normalizeResponse(t *testing.T, r *lbtest.Response) string {
	body := r.Body
	if r.Header("Content-Encoding") == "gzip" {
		z, err := gzip.NewReader(strings.NewReader(body))
		if err != nil {
			t.Fatal(err)
		}
		plain, err := io.ReadAll(z)
		if err != nil {
			t.Fatal(err)
		}
		body = string(plain)
	}
	if strings.HasPrefix(body, "<html>") {
		_, body, _ = strings.Cut(body, "<title>")
		body, _, _ = strings.Cut(body, "</title>")
	}
	fields := slices.DeleteFunc(slices.Clone(r.Headers), func(f string) bool {
		name, _, _ := strings.Cut(f, ":")
		return name == "Date" || name == "Server" || name == "Expires" || name == "Last-Modified" || name == "Content-Length" ||
			(name == "ETag" && !strings.Contains(f, `"1"`))
	})
	slices.Sort(fields)
	// weir uses HTTP/1.1 for upstreams by default, as newer nginx versions do.
	body = strings.NewReplacer(" HTTP/1.0\n", " HTTP/1.1\n", "Connection: close\n", "").Replace(body)
	return r.Line + "\n" + strings.Join(fields, "\n") + "\n\n" + body
}
