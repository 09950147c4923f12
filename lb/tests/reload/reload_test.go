package reload

import (
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"testing"

	"github.com/weir-lb/weir/config"
	"github.com/weir-lb/weir/internal/testing/fixture"
	"github.com/weir-lb/weir/internal/testing/testtier"
	"github.com/weir-lb/weir/lb/lbtest"
)

// siteReturning returns a configuration whose server responds with word.
func siteReturning(word string) string {
	return fixture.Site(`location / { return 200 "` + word + `"; }`)
}

func TestReloadKeepsIdleConnections(t *testing.T) {
	t.Parallel()
	b := lbtest.Start(t, siteReturning("one"))
	c := b.Dial(fixture.Addr)
	fresh := b.Dial(fixture.Addr)
	if r := c.Do(fixture.Get); r.Body != "one" {
		t.Fatal(r)
	}
	fixture.AwaitClosed(t, "the old generation's end", fixture.Reload(t, b, siteReturning("two")))
	for _, c := range []*lbtest.Client{c, fresh} {
		if r := c.Do(fixture.Get); r.Body != "two" {
			t.Error(r)
		}
	}
}

// A request in flight keeps its generation.
func TestReloadUnderRequest(t *testing.T) {
	t.Parallel()
	hold := make(chan struct{})
	be := lbtest.StartBackend(t, func(c *lbtest.Call) {
		if c.Target == "/slow" {
			<-hold
		}
		c.Respond(200, c.Target)
	})
	conf := func(word string) string {
		return `events {} http { log_format w "` + word + ` $uri"; access_log access.log w; server { listen 127.0.0.1:8080;
			location / { proxy_pass http://` + be.Addr() + `; add_header X-Word ` + word + `; } } }`
	}
	b := lbtest.Start(t, conf("one"))
	c := b.Dial(fixture.Addr)
	c.Send("GET /slow HTTP/1.1\r\nHost: a\r\n\r\n")
	be.AwaitCalls(t, 1)
	retired := fixture.Reload(t, b, conf("two"))
	if r := b.Get(fixture.Addr, "/fast"); r.Header("X-Word") != "two" {
		t.Error(r)
	}
	if !fixture.Pending(retired) {
		t.Error("the generation was retired with a request in flight")
	}
	close(hold)
	if r := c.ReadResponse(); r.Body != "/slow" || r.Header("X-Word") != "one" || r.Header("Connection") != "keep-alive" {
		t.Error(r)
	}
	fixture.AwaitClosed(t, "the old generation's end", retired)
	if r := c.Do("GET /then HTTP/1.1\nHost: a"); r.Header("X-Word") != "two" {
		t.Error(r)
	}
	got := b.Access.AwaitLines(t, 3)
	slices.Sort(got) // responses are read before they are logged
	if strings.Join(got, ",") != "one /slow,two /fast,two /then" {
		t.Error(got)
	}
}

// A tunnel holds no generation, but is logged with the settings of the one it started in.
func TestReloadUnderTunnel(t *testing.T) {
	t.Parallel()
	be := lbtest.StartBackend(t, func(c *lbtest.Call) {
		c.Send("HTTP/1.1 101 Switching Protocols\r\nConnection: upgrade\r\nUpgrade: x\r\n\r\nfirst")
		c.Echo()
	})
	conf := func(word string) string {
		return `events {} http { log_format w "` + word + ` $status $body_bytes_sent"; access_log access.log w; server { listen 127.0.0.1:8080;
			location / { proxy_pass http://` + be.Addr() + `; proxy_set_header Upgrade $http_upgrade; proxy_set_header Connection upgrade; } } }`
	}
	b := lbtest.Start(t, conf("one"))
	c := b.Dial(fixture.Addr)
	c.Send("GET / HTTP/1.1\r\nHost: a\r\nConnection: upgrade\r\nUpgrade: x\r\n\r\nearly")
	if r := c.ReadResponse(); r.Status != 101 {
		t.Fatal(r)
	}
	c.Expect("firstearly")
	fixture.AwaitClosed(t, "the end of a generation with a tunnel", fixture.Reload(t, b, conf("two")))
	c.Send("late")
	c.Expect("late")
	c.Close()
	if got := b.Access.AwaitLines(t, 1)[0]; !strings.HasPrefix(got, "one 101") {
		t.Error(got)
	}
}

func TestReloadChangesListeners(t *testing.T) {
	t.Parallel()
	path := filepath.Join(t.TempDir(), "s")
	two := `events {} http { server { listen 127.0.0.1:8081; listen unix:` + path + `; location / { return 200 "two $server_addr"; } } }`
	b := lbtest.Start(t, siteReturning("one"))
	idle := b.Dial(fixture.Addr)
	fresh := b.Dial(fixture.Addr)
	idle.Do(fixture.Get)
	old := b.Addr(fixture.Addr)
	fixture.Reload(t, b, two)
	if r := b.Get("127.0.0.1:8081", "/"); r.Body != "two 127.0.0.1" {
		t.Error(r)
	}
	if r := b.Dial("unix:" + path).Do(fixture.Get); r.Body != "two unix:"+path {
		t.Error(r)
	}
	if !idle.AwaitClose() || !fresh.AwaitClose() {
		t.Error("connections of a dropped listener were reset")
	}
	if _, ok := b.Addrs()[old]; ok {
		t.Error("the dropped listener is still there")
	}
	fixture.Reload(t, b, siteReturning("three"))
	if _, err := os.Stat(path); err == nil {
		t.Error("the file of the dropped unix socket is still there")
	}
	if r := b.Get(fixture.Addr, "/"); r.Body != "three" {
		t.Error(r)
	}
}

// A failed reload changes nothing, whichever step fails.
func TestReloadFails(t *testing.T) {
	t.Parallel()
	taken := lbtest.StartBackend(t, lbtest.EchoRequest)
	b := lbtest.Start(t, siteReturning("one"))
	c := b.Dial(fixture.Addr)
	c.Do(fixture.Get)
	for _, tt := range []struct{ name, conf, want string }{
		{"syntax", "events {", "unexpected end of file"},
		{"certificate", fixture.Site("listen 127.0.0.1:8443 ssl; ssl_certificate none.pem; ssl_certificate_key none.pem;"), "none.pem"},
		{"log", fixture.Site("access_log none/access.log;"), "none/access.log"},
		{"upstream", fixture.Site("location / { proxy_pass http://no.such.invalid; }"), "host not found"},
		{"variable", fixture.Site("location / { return 200 $none; }"), "none"},
		{"socket", fixture.Site("listen unix:/none/none.sock;"), "none.sock"},
		{"address in use", strings.Replace(siteReturning("no"), "127.0.0.1:8080;", "127.0.0.1:8080; listen 127.0.0.1:8081;", 1), "in use"},
	} {
		var err error
		if tt.name == "address in use" {
			var cfg *config.Config
			cfg, err = b.Load(tt.conf)
			if err != nil {
				t.Fatal(err)
			}
			l := &cfg.HTTP.Servers[0].Listens[1]
			l.Addr = b.AddrPort(taken.Addr())
			_, err = b.Prepare(cfg)
		} else {
			_, err = b.Reload(tt.conf)
		}
		if err == nil || !strings.Contains(err.Error(), tt.want) {
			t.Errorf("%s: %v", tt.name, err)
		}
		if r := c.Do(fixture.Get); r.Body != "one" {
			t.Errorf("%s: %v", tt.name, r)
		}
	}
	if n := len(b.Addrs()); n != 1 {
		t.Errorf("%d listeners are left", n)
	}
}

func TestDrain(t *testing.T) {
	t.Parallel()
	hold := make(chan struct{})
	be := lbtest.StartBackend(t, func(c *lbtest.Call) {
		<-hold
		c.Respond(200, "late")
	})
	b := lbtest.Start(t, fixture.Site("location / { return 200 ok; } location /slow { proxy_pass http://"+be.Addr()+"; }"))
	idle := b.Dial(fixture.Addr)
	slow := b.Dial(fixture.Addr)
	idle.Do(fixture.Get)
	slow.Send("GET /slow HTTP/1.1\r\nHost: a\r\n\r\n")
	be.AwaitCalls(t, 1)
	done := make(chan struct{})
	go func() {
		defer close(done)
		b.MustDrain()
	}()
	if !idle.AwaitClose() {
		t.Error("the idle connection was reset")
	}
	if !fixture.Pending(done) {
		t.Error("drained with a request in flight")
	}
	close(hold)
	if r := slow.ReadResponse(); r.Body != "late" || r.Header("Connection") != "close" {
		t.Error(r)
	}
	fixture.AwaitClosed(t, "the drain's end", done)
}

// A shutdown waits only for a limited time for a request, a handshake or a PROXY header.
func TestDrainBeforeTheFirstByte(t *testing.T) {
	testtier.Slow(t)
	t.Parallel()
	b := fixture.StartTLS(t, `events {} http { client_header_timeout 1h; ssl_certificate open.crt; ssl_certificate_key open.key;
		server { listen 127.0.0.1:8443 ssl; return 200; }
		server { listen 127.0.0.1:8444 ssl proxy_protocol; return 200; } server { listen 127.0.0.1:8080 proxy_protocol; return 200; }
		server { listen 127.0.0.1:8081; location / { stub_status; } } }`)
	silent := []*lbtest.Client{b.Dial(fixture.TLSAddr), b.Dial("127.0.0.1:8444"), b.Dial(fixture.Addr), b.Dial("127.0.0.1:8081")}
	named := b.Dial("127.0.0.1:8444")
	named.Send("PROXY TCP4 192.0.2.1 192.0.2.2 1 2\r\n")
	status := b.Dial("127.0.0.1:8081")
	lbtest.Await(t, func() bool { return strings.Contains(status.Do(fixture.Get).Body, "connections: 6 ") }, b.Errors.String)
	done := make(chan struct{})
	go func() {
		defer close(done)
		b.MustDrain()
	}()
	for i, c := range silent {
		if !c.AwaitClose() {
			t.Errorf("connection %d was reset", i)
		}
	}
	fixture.AwaitClosed(t, "the drain's end", done)
	if log := b.Errors.String(); strings.Contains(log, "handshak") || strings.Contains(log, "PROXY") {
		t.Error(log)
	}
}

// TestReloadUnderTraffic reloads while requests arrive on keepalive connections.
func TestReloadUnderTraffic(t *testing.T) {
	t.Parallel()
	be := lbtest.StartBackend(t, lbtest.EchoRequest)
	conf := func(i int) string {
		return fmt.Sprintf(`events {} http { access_log access.log; keepalive_requests 1000000; upstream u { server %s; } server { listen 127.0.0.1:8080;
			location / { proxy_pass http://u; add_header X-Generation %d; } } }`, be.Addr(), i)
	}
	b := lbtest.Start(t, conf(0))
	stop := make(chan struct{})
	var clients sync.WaitGroup
	for i := range 8 {
		c := b.Dial(fixture.Addr)
		clients.Go(func() {
			for n := 0; fixture.Pending(stop); n++ {
				body := strings.Repeat("x", n%3*5000) // covers both the read callback and the blocking path
				c.Send(fmt.Sprintf("POST /%d HTTP/1.1\r\nHost: a\r\nContent-Length: %d\r\n\r\n%s", n, len(body), body))
				if r := c.ReadResponse(); r.Status != 200 || !strings.HasSuffix(r.Body, "\n\n"+body) || r.Header("Connection") != "keep-alive" {
					t.Errorf("client %d, request %d: %s", i, n, r.Line)
					return
				}
			}
		})
	}
	const reloads = 20
	var retired []<-chan struct{}
	for i := 1; i <= reloads; i++ {
		retired = append(retired, fixture.Reload(t, b, conf(i)))
	}
	if r := b.Get(fixture.Addr, "/"); r.Header("X-Generation") != fmt.Sprint(reloads) {
		t.Error(r)
	}
	close(stop)
	clients.Wait()
	for _, c := range retired {
		fixture.AwaitClosed(t, "the end of an old generation", c)
	}
}
