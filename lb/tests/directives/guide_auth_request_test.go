package directives

import (
	"os"
	"strings"
	"testing"

	"github.com/weir-lb/weir/internal/testing/fixture"
	"github.com/weir-lb/weir/lb/lbtest"
)

// TestAuthenticationGuide checks that the example in docs/guides/authentication.md redirects unauthenticated clients to the
// login and passes the identity of others to the application.
func TestAuthenticationGuide(t *testing.T) {
	t.Parallel()
	page, err := os.ReadFile("../../../docs/guides/authentication.md")
	if err != nil {
		t.Fatal(err)
	}
	_, example, _ := strings.Cut(string(page), "```nginx\nserver {\n    listen 80;\n\n    location / {\n        auth_request ")
	example, _, _ = strings.Cut(example, "```")
	auth := lbtest.StartBackend(t, func(c *lbtest.Call) {
		switch {
		case !strings.HasPrefix(c.Target, "/oauth2/auth"):
			c.Respond(200, "who are you?")
		case c.Header("Cookie") == "session=joe" && c.Header("X-Original-URL") == "http://a.example/x?y":
			c.Respond(202, "", "X-Auth-Request-User: joe")
		default:
			c.Respond(401, "")
		}
	})
	conf := strings.NewReplacer("192.168.33.11:8080", lbtest.StartBackend(t, lbtest.EchoRequest).Addr(), "192.168.33.21:4180", auth.Addr()).Replace(example)
	b := lbtest.Start(t, "events {} http { server { listen "+fixture.Addr+"; location / { auth_request "+conf+"}")
	c := b.Dial(fixture.Addr)
	if r := c.Do("GET /x?y HTTP/1.1\nHost: a.example\nCookie: session=joe"); r.Status != 200 || !strings.Contains(r.Body, "X-User: joe") {
		t.Errorf("%v", r)
	}
	if r := c.Do("GET /x?y HTTP/1.1\nHost: a.example\nX-User: joe"); r.Status != 302 || !strings.HasSuffix(r.Header("Location"), "/oauth2/sign_in?rd=/x?y") {
		t.Errorf("%v", r)
	}
	if r := c.Do("GET /oauth2/sign_in HTTP/1.1\nHost: a.example"); r.Body != "who are you?" {
		t.Errorf("%v", r)
	}
}
