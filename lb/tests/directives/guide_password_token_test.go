package directives

import (
	"encoding/base64"
	"os"
	"strings"
	"testing"

	"github.com/weir-lb/weir/internal/testing/fixture"
	"github.com/weir-lb/weir/lb/lbtest"
)

// TestLoginExamples checks that the password and token examples in docs/guides/authentication.md admit the right users and
// pass their identity to the application.
func TestLoginExamples(t *testing.T) {
	t.Parallel()
	page, err := os.ReadFile("../../../docs/guides/authentication.md")
	if err != nil {
		t.Fatal(err)
	}
	be := lbtest.StartBackend(t, lbtest.EchoRequest)
	start := func(section string) *lbtest.Client {
		_, example, _ := strings.Cut(string(page), "\n## "+section+"\n")
		_, example, _ = strings.Cut(example, "```nginx\n")
		example, _, _ = strings.Cut(example, "```")
		b := lbtest.New(t)
		b.Write("users", "ann:{SHA}5en6G6MezRroT3XKqkdPOmY/BfQ=\n")
		b.Write("keys.json", `{"keys":[{"k":"ZmFudGFzdGljand0","kty":"oct","kid":"0001"}]}`)
		fixture.Reload(t, b, "events {} http {"+
			strings.NewReplacer("listen 80;", "listen "+fixture.Addr+";", "192.168.33.11:8080", be.Addr(), "192.168.1.0/24", "127.0.0.1").Replace(example)+"}")
		return b.Dial(fixture.Addr)
	}
	c := start("Basic auth")
	ann := "\nAuthorization: Basic " + base64.StdEncoding.EncodeToString([]byte("ann:secret"))
	if r := c.Do("GET / HTTP/1.1\nHost: a" + ann); r.Status != 200 || !strings.Contains(r.Body, "X-User: ann") {
		t.Errorf("with a password: %v", r)
	}
	if r := c.Do("GET / HTTP/1.1\nHost: a"); r.Status != 401 || r.Header("WWW-Authenticate") != `Basic realm="Members"` {
		t.Errorf("without one: %v", r)
	}
	if r := c.Do("GET /office/ HTTP/1.1\nHost: a"); r.Status != 200 {
		t.Errorf("from the office: %v", r)
	}
	c = start("JWT")
	const eve = "\nAuthorization: Bearer eyJ0eXAiOiJKV1QiLCJhbGciOiJIUzI1NiIsImtpZCI6IjAwMDEifQ." +
		"eyJuYW1lIjoiRXZlIiwic3ViIjoiMiIsInJvbGUiOiJub25lIiwiZXhwIjo0MTAyNDQ0ODAwfQ.wSAakKEmeDSUzrq7i3L_76uRMiXBr_2O8oAu6E6iMdM"
	if r := c.Do("GET / HTTP/1.1\nHost: a" + eve); r.Status != 200 || !strings.Contains(r.Body, "X-User: 2") {
		t.Errorf("with a token: %v", r)
	}
	if r := c.Do("GET /admin/ HTTP/1.1\nHost: a" + eve); r.Status != 403 {
		t.Errorf("with another user's token: %v", r)
	}
	if r := c.Do("GET / HTTP/1.1\nHost: a" + ann); r.Status != 401 {
		t.Errorf("without one: %v", r)
	}
}
