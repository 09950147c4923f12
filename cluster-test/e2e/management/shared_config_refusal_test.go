package management

import (
	"encoding/json"
	"errors"
	"fmt"
	"net"
	"path/filepath"
	"strings"
	"testing"

	"github.com/weir-lb/weir/cluster-test/harness"
	"github.com/weir-lb/weir/internal/testing/loopback"
	"github.com/weir-lb/weir/internal/testing/testtier"
	"github.com/weir-lb/weir/node/bundle"
	"github.com/weir-lb/weir/node/feature/rollout"
)

// A node must never serve without rules that a wildcard includes.
func TestSharedConfigRefusesUnreadableWildcard(t *testing.T) {
	testtier.Slow(t)
	t.Parallel()
	rules := t.TempDir()
	absent := filepath.Join(t.TempDir(), "absent")
	harness.WriteTree(t, rules, map[string]string{"deny.conf": "deny all;"})
	c := newSharedCluster(t, 2, "")
	allowed, other := c.Nodes[0], c.Nodes[1]
	c.writeOwnFile(allowed, "", "read "+rules+" "+absent+";")
	c.start()
	for _, dir := range []string{rules, absent} {
		site := c.site("rules", "location /admin { include "+dir+"/*.conf; }")
		out := c.expect(allowed, 1, "invalid on node "+other.Name, "apply", "--now", site)
		if !strings.Contains(out, `"read"`) {
			t.Errorf("the error does not name the fix:\n%s", out)
		}
	}
	c.writeOwnFile(other, "", "read "+rules+";")
	other.CLI("-s", "reload")
	c.mustApply(allowed, c.site("rules", "location /admin { include "+rules+"/*.conf; include none/*.conf; }"), "--now")
	for _, n := range c.Nodes {
		if got := c.get(n, "/admin"); !strings.HasPrefix(got, "403") {
			t.Errorf("%s: got %.50s, want 403", n.Name, got)
		}
	}
}

func TestSharedConfigIncludesAndErrors(t *testing.T) {
	testtier.Slow(t)
	t.Parallel()
	c := newSharedCluster(t, 3, "")
	c.start()
	n := c.Nodes[0]
	harness.WriteTree(t, n.Path(""), map[string]string{"proxy_params": "add_header X-From the-node;"})
	out := c.mustApply(n, c.site("packaged", "include mime.types; include fastcgi_params; include proxy_params;"), "--now")
	for _, want := range []string{"text/css", "QUERY_STRING", "the-node"} {
		if !strings.Contains(out, want) {
			t.Errorf("the version lacks %q:\n%s", want, out)
		}
	}

	out = c.expect(n, 1, `unknown directive "bogus"`, "apply", c.site("invalid", "bogus on;"))
	if count := strings.Count(out, "unknown directive"); count != 1 {
		t.Errorf("the error is printed %d times:\n%s", count, out)
	}

	harness.WriteTree(t, c.Dir, map[string]string{"discovery.conf": "discovery dc consul { }\nhttp { upstream a { zone a 1m; server web discovery=dc; } }"})
	c.expect(n, 1, "each node's own file", "apply", filepath.Join(c.Dir, "discovery.conf"))
}

func TestSharedConfigAPI(t *testing.T) {
	testtier.Slow(t)
	t.Parallel()
	c := newSharedCluster(t, 1, "")
	c.start()
	n := c.Nodes[0]
	const api = "server_name lb.example; client_max_body_size 0; location /rw/ { api role=admin; } location /details/ { api details=on; }"
	c.mustApply(n, c.site("api", api), "--now")

	t.Run("DNS rebinding", func(t *testing.T) {
		// Over plain HTTP, a browser's same-origin GET has neither Origin nor Sec-Fetch-Site.
		browsers := [][]string{{"User-Agent", "Mozilla/5.0"}, {"User-Agent", "set by a script", "Accept-Language", "en"}, {"Sec-Fetch-Site", "same-origin"}}
		for _, path := range []string{"/rw/weir/2/config/versions/2", "/rw/weir/2/config/versions/2/diff", "/details/weir/2/top"} {
			url := "http://" + n.Addr + path
			for _, browser := range browsers {
				for host, want := range map[string]int{"other.example": 403, "lb.example": 200, n.Addr: 200} {
					r := apiRequest(t, "GET", url, "", append([]string{"Host", host}, browser...)...)
					if r.status != want || (want == 403 && !strings.Contains(r.body, "UnknownHost")) {
						t.Errorf("%s, host %s, %q: got %d %.200s, want %d", path, host, browser, r.status, r.body, want)
					}
				}
			}
			if r := apiRequest(t, "GET", url, "", "Host", "other.example"); r.status != 200 {
				t.Errorf("%s without a browser: got %+v, want 200", path, r)
			}
		}
	})

	t.Run("packaged includes", func(t *testing.T) {
		files := []bundle.File{{Name: "site.conf", Data: []byte("http { include mime.types; }")}}
		body, err := json.Marshal(rollout.ApplyRequest{Bundle: bundle.Bundle{Dir: "/site", Main: "site.conf", Files: files}, DryRun: true, Force: true})
		if err != nil {
			t.Fatal(err)
		}
		r := apiRequest(t, "POST", "http://"+n.Addr+"/rw/weir/2/config/versions", string(body))
		var result rollout.Result
		if err := json.Unmarshal([]byte(r.body), &result); err != nil || result.Rollout == nil {
			t.Fatalf("got %d %.300s", r.status, r.body)
		}
		c.awaitPhase(n, result.Rollout, rollout.DryRunPassed)
		if result.Rollout.Phase != rollout.DryRunPassed {
			t.Errorf("the version was refused: %v", result.Rollout.Errors)
		}
	})

	t.Run("size of a version", func(t *testing.T) {
		for size, want := range map[int]string{bundle.MaxBytes - 1<<16: "200 ", bundle.MaxBytes: "limited to 8 MB", 2 * bundle.MaxBytes: "413 "} {
			text := "http { }\n" + strings.Repeat("#"+strings.Repeat("x", 1022)+"\n", size>>10)
			files := []bundle.File{{Name: "site.conf", Data: []byte(text)}}
			body, err := json.Marshal(rollout.ApplyRequest{Bundle: bundle.Bundle{Dir: "/site", Main: "site.conf", Files: files}, DryRun: true})
			if err != nil {
				t.Fatal(err)
			}
			got := c.fetch(n, "POST", "/rw/weir/2/config/versions", string(body))
			got = got[:min(len(got), 300)]
			if !strings.Contains(got, want) {
				t.Errorf("%d bytes: got %s, want %s", size, got, want)
			}
		}
	})
}

func TestUDPHealthCheckObeysSocketsList(t *testing.T) {
	testtier.Slow(t)
	t.Parallel()
	c := newSharedCluster(t, 1, "")
	c.start()
	n := c.Nodes[0]
	path := filepath.Join(t.TempDir(), "s")
	socket, err := net.ListenPacket("unixgram", path)
	if err != nil {
		t.Fatal(err)
	}
	defer socket.Close()
	received := make(chan struct{})
	go func() {
		if _, _, err := socket.ReadFrom(make([]byte, 100)); err == nil {
			close(received)
		}
	}()
	harness.WriteTree(t, c.Dir, map[string]string{"udp.conf": fmt.Sprintf(`stream {
		upstream dns { zone dns 64k; }
		match ping { send ping; }
		server { listen %s udp; proxy_pass dns; health_check udp match=ping interval=100ms; } }`, loopback.FreeAddr(t))})
	c.mustApply(n, filepath.Join(c.Dir, "udp.conf"), "--now", "--force")
	n.CLI("upstream", "add", "stream/dns", "unix:"+path)
	c.Await("the failed check", func() error {
		select {
		case <-received:
			t.Fatal("the health check reached a socket that shared_config does not allow")
		default:
		}
		if !strings.Contains(n.Log(), "Permission denied") {
			return errors.New(n.Log())
		}
		return nil
	})
}
