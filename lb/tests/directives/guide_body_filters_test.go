package directives

import (
	"os"
	"strings"
	"testing"

	"github.com/weir-lb/weir/internal/testing/fixture"
	"github.com/weir-lb/weir/lb/lbtest"
)

// TestBodyFilterGuide checks that the body filter example in docs/guides/reverse-proxy.md does what its comments say.
func TestBodyFilterGuide(t *testing.T) {
	t.Parallel()
	page, err := os.ReadFile("../../../docs/guides/reverse-proxy.md")
	if err != nil {
		t.Fatal(err)
	}
	_, example, _ := strings.Cut(string(page), "## Modify response bodies\n")
	_, example, _ = strings.Cut(example, "```nginx\n")
	example, _, _ = strings.Cut(example, "```")
	be := lbtest.StartBackend(t, func(c *lbtest.Call) {
		c.Respond(200, "<head></head>HTTP://inside.example/x http://INSIDE.example/y", "Content-Type: text/html")
	})
	b := lbtest.New(t)
	b.Write("pages/a.html", `[<!--#include virtual="/pages/menu.html" -->]`)
	b.Write("pages/menu.html", "menu")
	b.Write("html/footer.html", "footer")
	fixture.Load(t, b, "events {} http { types { text/html html; }"+
		strings.NewReplacer("listen 80;", "listen "+fixture.Addr+"; location = /footer.html { root html; }",
			"192.168.33.11:8080", be.Addr(), "/srv/www", b.Dir).Replace(example)+"}")
	for path, want := range map[string]string{
		"/":             "<head><script src=/own.js></script></head>https://a/x https://a/y",
		"/pages/a.html": "[menu]footer",
	} {
		c := b.Dial(fixture.Addr)
		if r := c.Do("GET " + path + " HTTP/1.1\nHost: a"); r.Body != want || !strings.Contains(r.String(), "text/html; charset=utf-8") {
			t.Errorf("%s: %s", path, r)
		}
	}
}
