package observability

import (
	"fmt"
	"slices"
	"testing"
	"time"

	"github.com/weir-lb/weir/internal/testing/fixture"
	"github.com/weir-lb/weir/lb/lbtest"
	"github.com/weir-lb/weir/lb/outcome"
	"github.com/weir-lb/weir/lb/stats"
	"github.com/weir-lb/weir/node/history"
)

func TestLimitsAreErrorsForRolloutsButNotForHealth(t *testing.T) {
	t.Parallel()
	backend := lbtest.StartBackend(t, func(c *lbtest.Call) { c.Respond(500, "") })
	conf := fmt.Sprintf(`http { limit_req_zone $uri zone=rate:1m rate=1r/m; server { listen 127.0.0.1:8080; limit_req zone=rate;
			location /works { empty_gif; }
			location /status { limit_req_status 509; empty_gif; }
			location /fails { proxy_pass http://%s; }
			location /dry { limit_req_dry_run on; try_files /none =503; }
			location /page { error_page 503 = @page; empty_gif; }
			location @page { proxy_pass http://%[1]s; } } }
		stream { limit_conn_zone $server_port zone=conns:1m; server { listen 127.0.0.1:8081; limit_conn conns 1; proxy_pass %[1]s; } }`,
		backend.Addr())
	b := lbtest.Start(t, conf)
	for _, path := range slices.Repeat([]string{"/works", "/status", "/fails", "/dry", "/page"}, 3) {
		b.Get(fixture.Addr, path)
	}
	b.Dial("127.0.0.1:8081")
	lbtest.Await(t, func() bool { return b.InFlight(outcome.Sessions) == 1 }, func() string { return "no session" })
	b.Dial("127.0.0.1:8081").AwaitClose()
	awaitOutcomes(t, b, outcome.Requests, outcome.Sample{Served: 3, Errors: 12})
	awaitOutcomes(t, b, outcome.Sessions, outcome.Sample{Errors: 1})

	var h history.History
	now := time.Now()
	expect := func(want ...string) {
		t.Helper()
		var got []string
		for _, e := range h.RecentErrors(now, b) {
			if e.Key.Kind == stats.Server || e.Key.Kind == stats.Location {
				got = append(got, fmt.Sprintf("%s%s %d/%d", e.Key.Protocol, e.Key.Location, e.Errors, e.Requests))
			}
		}
		if !slices.Equal(got, want) {
			t.Errorf("got %q, want %q", got, want)
		}
	}
	h.Record(now, b)
	expect("http 6/9", "http/dry 3/3", "http/fails 1/1", "http/page 2/3")
	b.ImportStats(b.ExportStats(true), false) // as from an old process
	expect("http 12/18", "http/dry 6/6", "http/fails 2/2", "http/page 4/6")
}
