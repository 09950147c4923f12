package cli

import (
	"bufio"
	"strings"
	"testing"
	"time"

	"github.com/weir-lb/weir/internal/testing/golden"
	"github.com/weir-lb/weir/lb/stats"
	"github.com/weir-lb/weir/node/admin"
	"github.com/weir-lb/weir/node/feature/servers"
	"github.com/weir-lb/weir/node/monitor"
)

// twoSamples returns samples one second apart, of two nodes with equal traffic and an upstream with 30 servers.
func twoSamples() (before, now monitor.Snapshot) {
	at := time.Date(2026, 12, 18, 14, 3, 7, 0, time.Local)
	make := func(n uint64) monitor.Snapshot {
		list := []servers.Server{{ID: "1", Peers: []servers.Peer{
			{Addr: "10.0.1.1:80", State: "up", Requests: 1000 * n, Responses: 1000 * n, ResponseMS: int64(12500 * n), Active: 2},
			{Addr: "10.0.1.2:80", State: "unhealthy", Reason: "status 503", Requests: 5, Errors: 3 * n, Since: at},
		}}}
		for range 28 {
			list = append(list, servers.Server{ID: "2", Peers: []servers.Peer{{Addr: "a-server-with-quite-a-long-name.example.com:8080", State: "up"}}})
		}
		takenAt := at.Add(time.Duration(n) * time.Second)
		m := statusReport{upstreams: []servers.Upstream{{Name: "app", Queued: 4, Servers: list}}}
		m.Version = "0.1"
		m.Traffic = monitor.TrafficStatus{Accepted: int64(7 * n), Active: 40, Idle: 30, Requests: int64(123456 * n), InFlight: 10}
		m.Problems = []admin.Problem{{Severity: admin.Warning, Text: "app: 10.0.1.2:80 is unhealthy", Cause: "status 503", Since: at}}
		node := monitor.NewNodeActivity(m.Traffic, m.upstreams)
		counts := stats.Counts{Classes: [6]uint64{2: 990 * n, 5: 10 * n}, FailedAttempts: 3 * n}
		counts.Latency.Record(400*time.Microsecond, 900*n)
		counts.Latency.Record(20*time.Millisecond, 100*n)
		for _, key := range []stats.Key{
			{Kind: stats.Total, Protocol: "http"}, {Kind: stats.Upstream, Protocol: "http", Name: "app"},
			{Kind: stats.Location, Protocol: "http", Name: "example.com:443", Location: "/api/"}, {Kind: stats.Server, Protocol: "stream", Name: "*:5432"},
		} {
			node.Series = append(node.Series, stats.Sample{Key: key, Counts: counts.Compact()})
		}
		node.Top = []stats.TopRow{
			{TopKey: stats.TopKey{Client: "203.0.113.7"}, Requests: 900}, {TopKey: stats.TopKey{Client: "203.0.113.8"}, Requests: 9, Errors: 9},
			{TopKey: stats.TopKey{Server: "example.com:443", Path: "/api/\x1b[2J"}, Requests: 70, Errors: 1},
			{TopKey: stats.TopKey{Server: "example.com:443", Path: "/report"}, Requests: 3, Latency: stats.TopLatency{Samples: 3, MeanMS: 1002, MaxMS: 3001}},
		}
		s := m.snapshot(takenAt)
		s.Activity.Nodes = []string{"lb1", "lb2"}
		s.Activity.ByNode = []monitor.NodeActivity{node, node}
		s.Activity.Missing = []admin.MissingNode{{Node: "lb3", Reason: admin.ReasonUnreachable}}
		return s
	}
	return make(1), make(2)
}

// TestTop checks the output on an 80-column terminal.
func TestTop(t *testing.T) {
	t.Parallel()
	before, now := twoSamples()
	v := topView{stats: ratesBetweenSamples(&before, &now)}
	var screen strings.Builder
	draw := func(keys ...string) string {
		for _, key := range keys {
			if !v.handleKey(key) {
				t.Errorf("%q ends it", key)
			}
		}
		screen.Reset()
		if err := v.draw(bufio.NewWriter(&screen), 80, 18); err != nil {
			t.Fatal(err)
		}
		plain := strings.NewReplacer("\x1b[H", "", "\x1b[K", "", "\x1b[7m", "", "\x1b[0m", "", "\r", "").Replace(screen.String())
		for line := range strings.Lines(plain) {
			if n := len([]rune(strings.TrimSuffix(line, "\n"))); n > 80 {
				t.Errorf("%d columns: %s", n, line)
			}
		}
		if n := strings.Count(plain, "\n"); n != 17 {
			t.Errorf("%d lines", n+1)
		}
		return plain + "\n"
	}
	out := draw() + "\n" + draw("2") + "\n" + draw("4") + "\n" + draw("5") + "\n" +
		draw("3", "\x1b[B", "j", "\x1b[A") + "\n" + draw(" ", " ", " ", " ", " ", " ", " ")
	golden.Compare(t, "testdata/top.txt", out)
	if v.handleKey("q") {
		t.Error("q does not quit")
	}
}

// TestCounterReset checks that no rate is negative after weir restarts.
func TestCounterReset(t *testing.T) {
	t.Parallel()
	before, now := twoSamples()
	f := ratesBetweenSamples(&now, &before)
	if f.Requests != 2*123456/0.001 || f.Upstreams[0].Servers[0].Requests < 0 {
		t.Errorf("%+v", f)
	}
}

func TestTopIgnoresCountersOfJoiningNode(t *testing.T) {
	t.Parallel()
	before, now := twoSamples()
	before.Activity.Nodes = before.Activity.Nodes[:1]
	if f := ratesBetweenSamples(&before, &now); f.Requests != 123456 || f.Routes[0].Requests != 1000 || f.Upstreams[0].Servers[0].Requests != 1000 {
		t.Errorf("got %+v, want the rates of one node", f)
	}
	f := ratesBetweenSamples(&before, &now)
	if header := strings.Join(f.headerLines(), "\n"); !strings.Contains(header, "lb2 not included") || strings.Contains(header, "lb2 0/s") {
		t.Errorf("the unknown rate of lb2 is shown as:\n%s", header)
	}
}
