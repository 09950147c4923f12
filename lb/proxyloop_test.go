package lb_test

import (
	"path/filepath"
	"strings"
	"testing"

	"github.com/weir-lb/weir/lb/lbtest"
)

// The listeners have a connection limit, so that the test ends even if loops are not detected.
func TestProxyLoopEnds(t *testing.T) {
	t.Parallel()
	for name, pass := range map[string]string{
		"same port":       `proxy_pass http://127.0.0.1:$server_port;`,
		"unix socket":     `proxy_pass http://unix:SOCKET;`,
		"without headers": `proxy_pass http://unix:SOCKET; proxy_pass_request_headers off;`,
		"gRPC":            `grpc_pass unix:SOCKET;`,
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			b := lbtest.New(t)
			conf := evalSite(`limit_conn_zone all zone=z:64k; limit_conn z 50; http2 on;`, `listen unix:SOCKET; location / { `+pass+` }`)
			reload(t, b, strings.ReplaceAll(conf, "SOCKET", filepath.Join(b.Dir, "s")))
			if r := b.Get(frontAddr, "/"); r.Status != 500 {
				t.Fatalf("got %d, want 500", r.Status)
			}
			b.Errors.Await(t, "proxy loop")
		})
	}
}

func TestProxyingToOwnPortIsInvisible(t *testing.T) {
	t.Parallel()
	be := lbtest.StartBackend(t, lbtest.EchoRequest)
	b := lbtest.Start(t, site(`location ~ ^/again(.*) { proxy_pass http://127.0.0.1:$server_port$1; } location / { proxy_pass http://`+be.Addr()+`; }`))
	if r := b.Get(frontAddr, strings.Repeat("/again", 10)+"/"); r.Status != 200 || strings.Contains(r.Body, "Hops") {
		t.Errorf("got %d %q", r.Status, r.Body)
	}
}
