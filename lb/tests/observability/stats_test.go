package observability

import (
	"fmt"
	"slices"
	"strings"
	"testing"

	"github.com/weir-lb/weir/internal/testing/fixture"
	"github.com/weir-lb/weir/lb"
	"github.com/weir-lb/weir/lb/lbtest"
	"github.com/weir-lb/weir/lb/stats"
)

func TestStatsByRoute(t *testing.T) {
	app := lbtest.StartBackend(t, lbtest.EchoRequest)
	broken := lbtest.StartBackend(t, (*lbtest.Call).Reset)
	conf := `http {
		upstream retried { server ` + broken.Addr() + ` max_fails=0; server ` + app.Addr() + ` backup; }
		upstream dead { server ` + broken.Addr() + `; }
		upstream empty { server ` + app.Addr() + ` down; }
		server { listen 127.0.0.1:80; server_name example.com; log_subrequest on;
			location /retry { proxy_pass http://retried; }
			location /dead { proxy_pass http://dead; error_page 502 /sorry; }
			location /empty { proxy_pass http://empty; }
			location = /sorry { return 200; }
			location /a/ { location ~ \.php$ { if ($arg_x) { return 401; } } }
			location /try { try_files /none @app; }
			location @app { auth_request /sorry; proxy_pass http://` + app.Addr() + `; }
			%s
		}
	}
	stream { upstream db { server 127.0.0.1:1 down; } server { listen 127.0.0.1:81; proxy_pass db; } }`
	b := lbtest.Start(t, fmt.Sprintf(conf, "location /old { return 500; }"))
	for _, path := range []string{"/retry", "/dead?key=secret", "/empty", "/a/b.php?x=1", "/try", "/old", "/unknown"} {
		b.Get("127.0.0.1:80", path)
	}
	b.Dial("127.0.0.1:80").Do("BAD\n\n")
	b.Dial("127.0.0.1:81").AwaitClose()
	if _, err := b.Reload(fmt.Sprintf(conf, "")); err != nil {
		t.Fatal(err)
	}
	b.Get("127.0.0.1:80", "/retry")
	b.MustDrain()

	want := `total http 9 3 3
total stream 1 1 0
server http example.com 9 3 0
server stream 127.0.0.1 1 1 0
location http example.com (none) 2 0 0
location http example.com /a/ ~ \.php$ 1 0 0
location http example.com /dead 1 1 0
location http example.com /empty 1 1 0
location http example.com /retry 2 0 0
location http example.com @app 1 0 0
upstream http 127.0.0.1 1 0 0
upstream http dead 1 1 1
upstream http empty 1 1 0
upstream http retried 2 0 2
upstream stream db 1 1 0`
	if got := fixture.StatsText(b); got != want {
		t.Errorf("got\n%s\nwant\n%s", got, want)
	}
	var following []string
	after := stats.Key{Kind: stats.Upstream, Protocol: "http", Name: "empty"}
	for key := range b.Stats(lb.StatsFilter{After: &after}) {
		following = append(following, key.Name)
	}
	if got := strings.Join(following, " "); got != "retried db" {
		t.Errorf("got %q after %v", got, after)
	}
	var traces []string
	for _, o := range failedTraces(b) {
		traces = append(traces, fmt.Sprint(o.Status, " ", o.URI, " ", o.Location, " ", o.Client))
	}
	slices.Sort(traces)
	if got, want := strings.Join(traces, ", "), "200 /retry /retry 127.0.0.1, 200 /retry /retry 127.0.0.1, 500 /old /old 127.0.0.1, "+
		"502 /dead?key=… /dead 127.0.0.1, 502 /empty /empty 127.0.0.1"; got != want {
		t.Errorf("traces kept by default: got %s, want %s", got, want)
	}
}

func TestTraceRequestsOff(t *testing.T) {
	b := lbtest.Start(t, `http { trace_requests off; server { listen 127.0.0.1:80; return 500; } }`)
	b.Get("127.0.0.1:80", "/")
	b.MustDrain()
	if got := b.Traces(""); len(got) > 0 {
		t.Errorf("got %d traces, want none", len(got))
	}
}

func TestChangedStatsHasOnlyNewTraffic(t *testing.T) {
	conf := `http { server { listen 127.0.0.1:80; location /a { return 200; } location /b { return 200; } %s } }`
	b := lbtest.Start(t, fmt.Sprintf(conf, "location /old { return 200; }"))
	changed := func(reset bool) (locations string) {
		for key := range b.ChangedStats(reset) {
			locations += key.Location
		}
		return locations
	}
	b.Get("127.0.0.1:80", "/a")
	b.Get("127.0.0.1:80", "/old")
	retired, err := b.Reload(fmt.Sprintf(conf, ""))
	if err != nil {
		t.Fatal(err)
	}
	<-retired // the requests have been counted
	got := []string{changed(false), changed(true), changed(true)}
	b.Get("127.0.0.1:80", "/b")
	b.MustDrain()
	if got := strings.Join(append(got, changed(true)), ","); got != "/a,/a,,/b" {
		t.Errorf("got %q", got)
	}
}
