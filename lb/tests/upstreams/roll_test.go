package upstreams

import (
	"fmt"
	"maps"
	"slices"
	"testing"

	"github.com/weir-lb/weir/lb/lbtest"
	"github.com/weir-lb/weir/lb/upstream"
)

func TestStreamsWithoutSessionReopenOnRestartedServer(t *testing.T) {
	t.Parallel()
	done, _ := startClosingBackend(t, "done")
	closing, _ := startClosingBackend(t, "closing")
	pending, _ := startClosingBackend(t, "pending")
	b := lbtest.Start(t, appConf(fmt.Sprintf("server %s; server %s down; server %s;", done, closing, pending), ""))
	expect := func(header string, want ...string) {
		t.Helper()
		reached := map[string]bool{}
		for range 6 {
			reached[b.Dial("127.0.0.1:80").Do("GET / HTTP/1.1\nHost: a\n"+header+"\n\n").Body] = true
		}
		if got := slices.Sorted(maps.Keys(reached)); !slices.Equal(got, want) {
			t.Errorf("requests with %q reach %v, want %v", header, got, want)
		}
	}
	const webSocket, eventStream = "Connection: upgrade\nUpgrade: websocket", "Accept: text/event-stream"
	b.Upstream("app").SetRoll(&upstream.Roll{Servers: []upstream.RollServer{
		{Addrs: []string{done}, Stage: upstream.RollDone},
		{Addrs: []string{closing}, Stage: upstream.RollInProgress},
		{Addrs: []string{pending}},
	}})
	expect(webSocket, "done", "pending")
	b.CloseServerStreams(t.Context(), []string{"app"}, []string{closing}, 0)
	expect(webSocket, "done")
	expect(eventStream, "done")
	expect("Accept: text/html", "done", "pending")
	b.Upstream("app").ExpectReconnects(closing, -1)
	expect(webSocket, "done", "pending")
}
