package api

import (
	"bufio"
	"fmt"
	"strings"
	"testing"

	"github.com/weir-lb/weir/lb/health"
	"github.com/weir-lb/weir/lb/lbtest"
	"github.com/weir-lb/weir/lb/upstream"
)

func metricsText(write func(*metricsWriter)) string {
	var text strings.Builder
	out := bufio.NewWriter(&text)
	write(&metricsWriter{out: out})
	_ = out.Flush() // a strings.Builder does not fail
	return text.String()
}

// siteMetrics returns the metrics of a configuration with n sites, of which only "used" has had a request.
func siteMetrics(t *testing.T, n int) string {
	conf := `http {
		upstream used { server unix:/nonexistent/a; }
		upstream idle { server unix:/nonexistent/a down; server unix:/nonexistent/a; }
		upstream down { server unix:/nonexistent/a down; }
		upstream empty { zone empty 64k; }`
	names := []string{"used", "idle", "down", "empty"}
	for len(names) < n {
		names = append(names, fmt.Sprint("other", len(names)))
		conf += "upstream " + names[len(names)-1] + " { server unix:/nonexistent/a; }"
	}
	for _, name := range names {
		conf += fmt.Sprintf("server { listen 127.0.0.1:80; server_name %s; status_zone %[1]s; location / { proxy_pass http://%[1]s; } }", name)
	}
	b := lbtest.Start(t, conf+"}")
	b.Get("127.0.0.1:80", "/")
	b.MustDrain()
	return metricsText((&Server{Balancer: b.Balancer}).writeSiteMetrics)
}

func TestLargeConfigurationHasCountersOnlyWithTraffic(t *testing.T) {
	t.Parallel()
	small := siteMetrics(t, maxListedWithoutTraffic)
	large := siteMetrics(t, maxListedWithoutTraffic+1)
	const server = `server="unix:/nonexistent/a"`
	for line, wantInLarge := range map[string]bool{
		`weir_virtual_server_requests_total{class="2xx",protocol="http",virtual_server="used:`:    true,
		`weir_virtual_server_requests_total{class="2xx",protocol="http",virtual_server="idle:`:    false,
		`weir_upstream_latency_seconds_count{upstream="used"} 1`:                                  true,
		`weir_upstream_latency_seconds_count{upstream="idle"} 0`:                                  false,
		`weir_zone_requests_total{kind="server",zone="used"} 1`:                                   true,
		`weir_zone_requests_total{kind="server",zone="idle"} 0`:                                   false,
		`weir_upstream_server_state{` + server + `,state="up",upstream="idle"} 1`:                 true,
		`weir_upstream_server_state{` + server + `,state="down",upstream="down"} 1`:               true,
		`weir_upstream_server_fails_total{` + server + `,upstream="used"} 1`:                      true,
		`weir_upstream_server_fails_total{` + server + `,upstream="idle"} 0`:                      false,
		`weir_upstream_server_response_seconds_bucket{` + server + `,upstream="used",le="2.5"} 0`: true,
		`weir_upstream_queued_requests{upstream="used"} 0`:                                        true,
		`weir_upstream_queued_requests{upstream="idle"} 0`:                                        false,
		`weir_upstream_queued_requests{upstream="down"} 0`:                                        true,
		`weir_upstream_queued_requests{upstream="empty"} 0`:                                       true,
	} {
		if n := strings.Count(small, line); n != 1 {
			t.Errorf("a small configuration has %d lines %s", n, line)
		}
		if got := strings.Contains(large, line); got != wantInLarge {
			t.Errorf("in a large configuration: got %t for %s", got, line)
		}
	}
	if strings.Contains(small, `state="down",upstream="idle"`) {
		t.Error("servers with the same address have two states")
	}
}

func TestFailedChecksAreExportedWithoutTraffic(t *testing.T) {
	t.Parallel()
	peer := func(addr string, fails uint64) health.PeerStatus {
		return health.PeerStatus{Peer: upstream.PeerID{Addr: addr}, Counts: health.CheckCounts{Checks: 3, Fails: fails}}
	}
	text := metricsText(func(w *metricsWriter) {
		w.beginFamily(serverHealthChecksTotal, counterType)
		u := upstreamSample{key: "a\"\\\n\xff"}
		u.writeChecks(w, []health.PeerStatus{peer("failed", 1), peer("passed", 0), peer("failed", 0)})
	})
	const labels = `server="failed",upstream="a\"\\\n` + "\uFFFD" + `"}`
	const want = "counter\n" + `weir_upstream_server_checks_total{outcome="failed",` + labels + " 1\n" +
		`weir_upstream_server_checks_total{outcome="passed",` + labels + " 5\n"
	if !strings.HasSuffix(text, want) {
		t.Errorf("got\n%swant at the end\n%s", text, want)
	}
}
