package traffic

import (
	"fmt"
	"net/http"
	"os"
	"strings"
	"syscall"
	"testing"

	"github.com/weir-lb/weir/cluster-test/harness"
	"github.com/weir-lb/weir/internal/testing/testtier"
)

// TestStandaloneNodesShareStickyKey checks that standalone nodes with one sticky_key file accept each other's cookies,
// although each generates a key of its own in its data directory.
func TestStandaloneNodesShareStickyKey(t *testing.T) {
	testtier.Slow(t)
	t.Parallel()
	c := harness.NewCluster(t, 2)
	a, b := c.Nodes[0], c.Nodes[1]
	servers := fmt.Sprintf("server %s; server %s;", harness.StartNamedBackend(t, "one"), harness.StartNamedBackend(t, "two"))
	configure := func(n *harness.Node, directive string) {
		conf := fmt.Sprintf(`error_log error.log notice; pid weir.pid; data data;
			http { access_log off; %s upstream app { %s sticky cookie srv path=/; }
			server { listen %s; location / { proxy_pass http://app; } } }`, directive, servers, n.Addr)
		for name, text := range map[string]string{"weir.conf": conf, "sticky.key": strings.Repeat("5a", 32)} {
			if err := os.WriteFile(n.Path(name), []byte(text), 0o600); err != nil {
				t.Fatal(err)
			}
		}
	}
	get := func(n *harness.Node, cookie string) (server, newCookie string) {
		req, _ := http.NewRequestWithContext(t.Context(), http.MethodGet, "http://"+n.Addr, nil) // the URL is valid
		req.Close = true
		req.Header.Set("Cookie", cookie)
		resp, err := http.DefaultClient.Do(req)
		if err != nil {
			t.Fatal(err)
		}
		resp.Body.Close()
		server = resp.Header.Get("X-Server")
		if server == "" {
			t.Fatalf("%s responds with %s", n.Name, resp.Status)
		}
		newCookie, _, _ = strings.Cut(resp.Header.Get("Set-Cookie"), ";")
		return server, newCookie
	}

	configure(a, "")
	a.Start()
	var home, cookie string
	c.Await("a cookie encrypted with the generated key", func() error {
		home, cookie = get(a, "")
		if len(cookie) <= len("srv=")+32 { // an unencrypted cookie is an MD5 hash
			return fmt.Errorf("the cookie is %q", cookie)
		}
		return nil
	})
	expectHome := func(when string, n *harness.Node) {
		t.Helper()
		for range 4 { // round robin would alternate
			if got, _ := get(n, cookie); got != home {
				t.Fatalf("%s, %s sends the client to %s instead of %s", when, n.Name, got, home)
			}
		}
	}

	configure(a, "sticky_key sticky.key;")
	a.CLI("-s", "reload")
	expectHome("with a cookie from before sticky_key", a)
	if _, renewed := get(a, cookie); renewed != "" {
		cookie = renewed
	}
	configure(b, "sticky_key sticky.key;")
	b.Start()
	expectHome("with the other node's cookie", b)

	a.Stop(syscall.SIGTERM, harness.Timeout)
	a.Start()
	b.Upgrade()
	home, cookie = get(a, "")
	expectHome("after a restart and an upgrade", b)
	home, cookie = get(b, "")
	expectHome("after a restart and an upgrade", a)
}
