package reload

import (
	"fmt"
	"math/rand/v2"
	"strings"
	"sync/atomic"
	"testing"

	"github.com/weir-lb/weir/config"
	"github.com/weir-lb/weir/internal/testing/fixture"
	"github.com/weir-lb/weir/internal/testing/testtier"
	"github.com/weir-lb/weir/lb/lbtest"
	"github.com/weir-lb/weir/lb/upstream"
)

// unrelatedEdits lists words of checkedConfig, each followed by replacements that do not change what a check asks and accepts.
func unrelatedEdits() [][]string {
	return [][]string{
		{"HTTP", "proxy_read_timeout 90s;", "proxy_buffer_size 8k;", "proxy_set_header X-Real-IP $remote_addr;", "proxy_connect_timeout 30s;",
			"proxy_send_timeout 90s;", "proxy_http_version 1.0;", "gzip on;", "upstream other { server 127.0.0.1:1; }"},
		{"UPSTREAM", "keepalive 8;", "least_conn;", "hash $uri;"},
		{"SERVER", "server_name shop.example;", "location /new { return 204; }", "proxy_set_header Host $host;"},
		{"STREAM", "proxy_timeout 90s;", "proxy_connect_timeout 30s;"},
		{"CHECK", "interval=2h", "fails=3", "passes=3", "interval=3h"},
		{"WEIGHT", "weight=2", "max_fails=5"},
	}
}

const checkedConfig = `events {}
	http { access_log off; HTTP upstream app { zone app 64k; UPSTREAM server %[1]s WEIGHT; server %[2]s; }
		server { listen 127.0.0.1:8080; SERVER location / { proxy_pass http://app; health_check %[3]s CHECK; } } }
	stream { health_check_timeout 90s; STREAM upstream app { zone tcp 64k; server %[1]s WEIGHT; server %[2]s; }
		match ok { send "GET / HTTP/1.1\r\nHost: a\r\n\r\n"; expect ~ "200"; }
		server { listen 127.0.0.1:8081; proxy_pass app; health_check match=ok %[3]s CHECK; } }`

func TestUnrelatedEditChangesNoHealth(t *testing.T) {
	testtier.Slow(t)
	testtier.NoRace(t)
	t.Parallel()
	for _, mode := range []string{"", "mandatory", "mandatory persistent"} {
		t.Run(mode, func(t *testing.T) {
			t.Parallel()
			var hangs atomic.Bool // so that no new result can hide a reset
			backend := func(status int) string {
				return lbtest.StartBackend(t, func(c *lbtest.Call) {
					if hangs.Load() {
						c.Hang()
						return
					}
					c.Respond(status, "")
					c.Close()
				}).Addr()
			}
			healthy := backend(200)
			faulty := backend(500)
			random := rand.New(rand.NewPCG(1, 2))
			generate := func(choose func(edits []string) string) string {
				conf := fmt.Sprintf(checkedConfig, healthy, faulty, mode)
				for _, edits := range unrelatedEdits() {
					conf = strings.ReplaceAll(conf, " "+edits[0]+" ", " "+choose(edits[1:])+" ")
					conf = strings.ReplaceAll(conf, " "+edits[0]+";", " "+choose(edits[1:])+";")
				}
				return conf
			}
			b := lbtest.Start(t, generate(func([]string) string { return "" }))
			state := func() (text string) {
				for _, block := range []config.Context{config.InHTTP, config.InStream} {
					health := map[string]upstream.HealthStatus{}
					for _, s := range b.HealthCheckStatus(config.UpstreamKeyOf(block, "app")) {
						health[s.Peer.Addr] = s.Health
					}
					text += fmt.Sprint(health)
				}
				return text
			}
			want := strings.Repeat(fmt.Sprint(map[string]upstream.HealthStatus{healthy: upstream.HealthUsable, faulty: upstream.HealthUnhealthy}), 2)
			lbtest.Await(t, func() bool { return state() == want }, state)
			hangs.Store(true)
			for range 40 {
				conf := generate(func(edits []string) string { return edits[random.IntN(len(edits))] })
				fixture.Load(t, b, conf)
				if got := state(); got != want {
					t.Fatalf("got %s\nwant %s\nafter a reload with\n%s", got, want, conf)
				}
			}
		})
	}
}
