package directives

import (
	"compress/gzip"
	"io"
	"net/http"
	"os"
	"strings"
	"testing"

	"github.com/weir-lb/weir/internal/testing/fixture"
	"github.com/weir-lb/weir/internal/testing/program"
	"github.com/weir-lb/weir/internal/testing/testtier"
	"github.com/weir-lb/weir/lb/lbtest"
)

// Unbuffered responses and event streams are compressed chunk by chunk, so the client can read each chunk before the
// upstream sends the next.
func TestCompressedEvents(t *testing.T) {
	t.Parallel()
	for _, how := range []string{
		"gzip_types text/event-stream; proxy_buffering off;", "gzip_types text/event-stream;",
	} {
		t.Run(how, func(t *testing.T) {
			t.Parallel()
			compressedEvents(t, how)
		})
	}
}

func compressedEvents(t *testing.T, how string) {
	read := make(chan bool)
	be := lbtest.StartBackend(t, func(c *lbtest.Call) {
		c.Send("HTTP/1.1 200 OK\r\nContent-Type: text/event-stream\r\nTransfer-Encoding: chunked\r\n\r\n")
		for range 3 {
			c.Send("9\r\ndata: 1\n\n\r\n")
			<-read
		}
		c.Send("0\r\n\r\n")
	})
	b := lbtest.Start(t, fixture.Site("gzip on; "+how+" location / { proxy_http_version 1.1; proxy_pass http://"+be.Addr()+"; }"))
	req, err := http.NewRequest("GET", "http://"+b.Addr(fixture.Addr)+"/", nil)
	if err != nil {
		t.Fatal(err)
	}
	req.Header.Set("Accept-Encoding", "gzip")
	res, err := (&http.Client{Timeout: lbtest.Timeout}).Do(req)
	if err != nil {
		t.Fatal(err)
	}
	defer res.Body.Close()
	z, err := gzip.NewReader(res.Body)
	if err != nil {
		t.Fatal(err)
	}
	event := make([]byte, 9)
	for range 3 {
		if _, err := io.ReadFull(z, event); err != nil || string(event) != "data: 1\n\n" {
			t.Fatalf("%q, %v", event, err)
		}
		read <- true
	}
	if rest, err := io.ReadAll(z); err != nil || len(rest) > 0 {
		t.Errorf("%q, %v", rest, err)
	}
}

// Output is at most 5 % larger than nginx's at the same level.
// The test is not parallel: until its exec, a child process would keep open the sockets that other tests close.
func TestGzipSizeMatchesNginx(t *testing.T) {
	testtier.Slow(t)
	program.Require(t, "nginx")
	page := ""
	for _, name := range []string{"proxy", "cache", "tls", "upstream"} {
		text, err := os.ReadFile("../../../docs/reference/directives/" + name + ".md")
		if err != nil {
			t.Fatal(err)
		}
		page += string(text)
	}
	page = page[:30<<10]
	conf := fixture.Site("gzip on; default_type text/html; root PREFIX; location /1/ { gzip_comp_level 1; } " +
		"location /5/ { gzip_comp_level 5; } location /9/ { gzip_comp_level 9; }")
	b := lbtest.New(t)
	for _, level := range []string{"1", "5", "9"} {
		b.Write(level+"/page", page)
	}
	conf = strings.ReplaceAll(conf, "PREFIX", b.Dir)
	fixture.Load(t, b, conf)
	theirs := fixture.StartNginx(t, b.Dir, conf)
	for _, level := range []string{"1", "5", "9"} {
		var size [2]int
		for i, s := range []fixture.Proxy{fixture.Weir{Balancer: b}, theirs} {
			c := s.Dial(fixture.Addr)
			c.Send("GET /" + level + "/page HTTP/1.1\r\nHost: a\r\nAccept-Encoding: gzip\r\n\r\n")
			r := c.ReadResponse()
			if text, err := r.Decompress(); err != nil || text != page {
				t.Fatal(level, len(text), err)
			}
			size[i] = len(r.Body)
		}
		t.Logf("level %s: %d bytes, nginx %d", level, size[0], size[1])
		if size[0]*100 > size[1]*105 {
			t.Errorf("level %s: %d bytes, nginx has %d", level, size[0], size[1])
		}
	}
}

// TestCompressionPage runs the example in the compression docs.
func TestCompressionPage(t *testing.T) {
	t.Parallel()
	page, err := os.ReadFile("../../../docs/guides/compression.md")
	if err != nil {
		t.Fatal(err)
	}
	_, example, _ := strings.Cut(string(page), "```nginx\n")
	example, _, _ = strings.Cut(example, "```")
	text := strings.Repeat("text ", 100)
	be := lbtest.StartBackend(t, func(c *lbtest.Call) { c.Respond(200, text, "Content-Type: text/css") })
	b := lbtest.New(t)
	b.Write("assets/app.js", text)
	b.Write("assets/app.js.br", "packed")
	fixture.Load(t, b, "events {} http {"+strings.NewReplacer("/srv/www", b.Dir, "listen 80;", "listen 127.0.0.1:8080;",
		"192.168.33.11:8080", be.Addr()).Replace(example)+"}")
	for _, c := range []struct{ path, accept, coding string }{
		{"/", "gzip, deflate, br, zstd", "zstd"}, {"/", "gzip, br", "gzip"}, {"/", "br", ""}, {"/assets/app.js", "gzip, br", "br"},
	} {
		r := b.Dial(fixture.Addr).Do("GET " + c.path + " HTTP/1.1\nHost: h\nAccept-Encoding: " + c.accept)
		if r.Header("Content-Encoding") != c.coding || r.Header("Vary") != "Accept-Encoding" {
			t.Errorf("%s for %s: %v", c.path, c.accept, r.Headers)
		}
	}
}
