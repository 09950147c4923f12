package upstreams

import (
	"context"
	"fmt"
	"net/netip"
	"strconv"
	"strings"
	"testing"
	"time"

	"github.com/weir-lb/weir/config"
	"github.com/weir-lb/weir/internal/testing/fixture"
	"github.com/weir-lb/weir/lb"
	"github.com/weir-lb/weir/lb/health"
	"github.com/weir-lb/weir/lb/lbtest"
	"github.com/weir-lb/weir/lb/limit/zone"
	"github.com/weir-lb/weir/lb/sticky"
	"github.com/weir-lb/weir/lb/tlsconfig"
	"github.com/weir-lb/weir/lb/upstream"
)

// checkedSite returns a configuration with two servers and frequent health checks.
func checkedSite(a, b *fixture.CheckedBackend, more, check string) string {
	return `events {} http { access_log off; match good { status 200; header Content-Type ~ text/html; body ~ "^probe$"; } ` + more + `
		upstream app { zone app 64k; server ` + a.Addr() + `; server ` + b.Addr() + `; }
		server { listen 127.0.0.1:8080; location / { proxy_pass http://app; proxy_set_header X-Site shop; ` + check + ` } } }`
}

// TestHealthCheck checks that a server is removed when its check fails and restored when it passes. It gets no request
// after the failed probe.
func TestHealthCheck(t *testing.T) {
	t.Parallel()
	healthy := fixture.StartCheckedBackend(t)
	faulty := fixture.StartCheckedBackend(t)
	b := lbtest.Start(t, checkedSite(healthy, faulty, "", "health_check match=good interval=50ms uri=/healthz?deep=1;"))
	send := func(n int) {
		t.Helper()
		for range n {
			if r := b.Get(fixture.Addr, "/"); r.Status != 200 || r.Body != "app" {
				t.Fatal(r)
			}
		}
	}
	fixture.AwaitHealth(t, b, "app", map[*fixture.CheckedBackend]upstream.HealthStatus{healthy: upstream.HealthUsable, faulty: upstream.HealthUsable})
	send(10)
	if faulty.Others.Load() != 5 {
		t.Errorf("%d requests of 10", faulty.Others.Load())
	}
	for round := range int32(3) {
		faulty.Unhealthy.Store(true)
		b.Errors.AwaitLines(t, int(2*round+1))
		before := faulty.Others.Load()
		send(20)
		if n := faulty.Others.Load() - before; n != 0 {
			t.Errorf("%d requests after the probe that failed", n)
		}
		faulty.Unhealthy.Store(false)
		b.Errors.AwaitLines(t, int(2*round+2))
		send(20)
		if n := faulty.Others.Load() - before; n != 10 {
			t.Errorf("%d requests of 20 after recovery", n)
		}
	}
	faulty.Mu.Lock()
	want := "GET /healthz?deep=1 HTTP/1.1\nHost: app\nX-Site: shop\nUser-Agent: weir/1 (health check)\nConnection: close\n"
	if faulty.Probe != want {
		t.Errorf("probe %q, want %q", faulty.Probe, want)
	}
	faulty.Mu.Unlock()
	for i, line := range b.Errors.Lines() {
		want := []string{
			`[error] 1#1: peer is unhealthy (status: 500), health check "good" of peer ` + faulty.Addr() + ` in upstream "app"`,
			`[notice] 1#1: peer is healthy, health check "good" of peer ` + faulty.Addr() + ` in upstream "app"`,
		}[i%2]
		if !strings.Contains(line, want) {
			t.Errorf("line %q, want %q", line, want)
		}
	}
}

// TestHealthCheckReload checks that health survives a reload, that mandatory checks run before new servers are used,
// and that checking stops with the last health_check.
func TestHealthCheckReload(t *testing.T) {
	t.Parallel()
	healthy := fixture.StartCheckedBackend(t)
	faulty := fixture.StartCheckedBackend(t)
	faulty.Unhealthy.Store(true)
	site := func(check string) string {
		return checkedSite(healthy, faulty, "", "proxy_set_header X-Request-ID $request_id; "+check)
	}
	b := lbtest.Start(t, site("health_check interval=1h mandatory;"))
	fixture.AwaitHealth(t, b, "app", map[*fixture.CheckedBackend]upstream.HealthStatus{healthy: upstream.HealthUsable, faulty: upstream.HealthUnhealthy})
	probes := faulty.Probes.Load()
	fixture.Load(t, b, site("health_check interval=1h mandatory;"))
	fixture.AwaitHealth(t, b, "app", map[*fixture.CheckedBackend]upstream.HealthStatus{healthy: upstream.HealthUsable, faulty: upstream.HealthUnhealthy})
	if n := faulty.Probes.Load(); n != probes {
		t.Errorf("%d more probes for a reload without changes", n-probes)
	}
	for range 6 {
		if r := b.Get(fixture.Addr, "/"); r.Status != 200 {
			t.Fatal(r)
		}
	}
	if n := faulty.Others.Load(); n != 0 {
		t.Errorf("%d requests reached the unhealthy server", n)
	}
	fixture.Load(t, b, site(""))
	if list := b.HealthCheckStatus("app"); list != nil {
		t.Errorf("still checked: %v", list)
	}
	for range 4 {
		b.Get(fixture.Addr, "/")
	}
	if n := faulty.Others.Load(); n != 2 {
		t.Errorf("%d of 4 requests where nothing is checked", n)
	}
}

// TestHealthCheckReportsToCluster checks that each change is reported exactly once.
func TestHealthCheckReportsToCluster(t *testing.T) {
	t.Parallel()
	healthy := fixture.StartCheckedBackend(t)
	faulty := fixture.StartCheckedBackend(t)
	faulty.Unhealthy.Store(true)
	reports := make(reportRecorder, 100)
	b := lbtest.New(t, func(o *lb.Options) { o.ClusterSync = reports })
	fixture.Load(t, b, checkedSite(healthy, faulty, "", "health_check interval=20ms fails=2 mandatory;"))
	fixture.AwaitHealth(t, b, "app", map[*fixture.CheckedBackend]upstream.HealthStatus{healthy: upstream.HealthUsable, faulty: upstream.HealthUnhealthy})
	got := map[string]health.PeerReport{}
	for range 2 {
		r := <-reports
		got[r.Peer.Addr] = r
	}
	for p, status := range map[*fixture.CheckedBackend]health.CheckStatus{healthy: health.StatusUp, faulty: health.StatusDown} {
		if r := got[p.Addr()]; r.Status != status || r.Seq == 0 || r.Latency <= 0 || r.Since.IsZero() {
			t.Errorf("report %+v", r)
		}
	}
	if len(reports) != 0 {
		t.Errorf("got %d reports without a status change, want 0", len(reports))
	}
}

type reportRecorder chan health.PeerReport

// Report implements lb.ClusterSync.
func (o reportRecorder) Report(r health.PeerReport) { o <- r }

// PublishSessions implements lb.ClusterSync.
func (reportRecorder) PublishSessions(string, []sticky.Session) {}

// PublishCounts implements lb.ClusterSync.
func (reportRecorder) PublishCounts(string, []zone.KeyRequestCount) time.Duration { return 0 }

// QuerySession implements lb.ClusterSync.
func (reportRecorder) QuerySession(context.Context, string, sticky.SessionKey) (l sticky.Session, ok bool) {
	return l, false
}

// QueryKey implements lb.ClusterSync.
func (reportRecorder) QueryKey(context.Context, uint16) bool { return true }

// ShareStaple implements lb.ClusterSync.
func (reportRecorder) ShareStaple(_ context.Context, _ tlsconfig.StapleID, fetch func() error, _ func([]byte) error) error {
	return fetch()
}

// TestHealthCheckResolvedServers checks that servers discovered by DNS are probed.
func TestHealthCheckResolvedServers(t *testing.T) {
	t.Parallel()
	app := fixture.StartCheckedBackend(t)
	addr := netip.MustParseAddrPort(app.Addr())
	b := lbtest.Start(t, `events {} http { access_log off; resolver 127.0.0.1:1;
		upstream app { zone app 64k; server app.example:`+strconv.Itoa(int(addr.Port()))+` resolve; }
		server { listen 127.0.0.1:8080; location / { proxy_pass http://app; health_check interval=20ms mandatory; } } }`)
	if r := b.Get(fixture.Addr, "/"); r.Status != 502 {
		t.Error(r)
	}
	set := func(addrs ...netip.Addr) {
		q := config.Question{Host: "app.example"}
		if err := b.SetDNSAnswer("app", q, []config.Record{{Addrs: addrs}}); err != nil {
			t.Fatal(err)
		}
	}
	set(addr.Addr())
	fixture.AwaitHealth(t, b, "app", map[*fixture.CheckedBackend]upstream.HealthStatus{app: upstream.HealthUsable})
	if r := b.Get(fixture.Addr, "/"); r.Status != 200 {
		t.Error(r)
	}
	app.Unhealthy.Store(true)
	fixture.AwaitHealth(t, b, "app", map[*fixture.CheckedBackend]upstream.HealthStatus{app: upstream.HealthUnhealthy})
	if r := b.Get(fixture.Addr, "/"); r.Status != 502 {
		t.Error(r)
	}
	set()
	lbtest.Await(t, func() bool { return len(b.HealthCheckStatus("app")) == 0 }, func() string { return "a server that is gone is checked" })
}

// TestHealthCheckSettings checks that probes use all of a location's request settings, although there is no client.
func TestHealthCheckSettings(t *testing.T) {
	t.Parallel()
	app := fixture.StartCheckedBackend(t)
	other := fixture.StartCheckedBackend(t)
	b := lbtest.Start(t, checkedSite(app, other, "map $http_upgrade $connection_upgrade { default upgrade; '' close; }", `
		proxy_set_header Host www.example.com; proxy_set_header X-Forwarded-For $proxy_add_x_forwarded_for; proxy_set_header X-Real-IP $remote_addr;
		proxy_set_header Upgrade $http_upgrade; proxy_set_header Connection $connection_upgrade; proxy_set_header User-Agent "ours (health check)";
		proxy_set_header X-All "$arg_a$binary_remote_addr$body_bytes_sent$bytes_sent$connection$connection_requests$content_length$cookie_a$document_root$document_uri$host$hostname$is_args$limit_rate$pipe$proxy_protocol_addr$query_string$realpath_root$remote_user$request$request_body$request_filename$request_id$request_length$request_time$request_uri$scheme$server_addr$server_name$server_port$server_protocol$ssl_protocol$status$uri$upstream_addr$upstream_cache_status";
		health_check interval=1h keepalive_time=1m;`))
	fixture.AwaitHealth(t, b, "app", map[*fixture.CheckedBackend]upstream.HealthStatus{app: upstream.HealthUsable})
	lbtest.Await(t, func() bool { return app.Probes.Load() > 0 }, func() string { return "no probe" })
	app.Mu.Lock()
	defer app.Mu.Unlock()
	p := app.Probe
	if !strings.HasPrefix(p, "GET / HTTP/1.1\nX-Site: shop\nHost: www.example.com\nConnection: close\n"+
		"User-Agent: ours (health check)\nX-All: ") || strings.Contains(p, "Upgrade:") {
		t.Errorf("probe %q", p)
	}
}

// TestHealthCheckHost checks that every probe has a Host header, however the location derives it from the client's.
// Many servers return 400 without one.
func TestHealthCheckHost(t *testing.T) {
	t.Parallel()
	for _, c := range []struct{ names, set, want string }{
		{"www.example.com", "Host $host", "Host: www.example.com"},
		{"www.example.com", "Host $http_host", "Host: www.example.com"},
		{"www.example.com", "Host $server_addr:$server_port", "Host: 127.0.0.1:8080"},
		{"www.example.com", "host $http_x_forwarded_host", "Host: www.example.com"},
		{"www.example.com", "Host $cookie_site", "Host: www.example.com"},
		{"www.example.com", "Host $ssl_server_name", "Host: www.example.com"},
		{"www.example.com", `Host ""`, "Host: www.example.com"},
		{"www.example.com", "X-Forwarded-Host $http_host", "Host: app\nX-Forwarded-Host: www.example.com"},
		{"www.example.com", "User-Agent $http_user_agent", "Host: app\nUser-Agent: weir/1 (health check)"},
		{"_ *.example.com .example.org", "Host $host", "Host: example.org"},
		{"_", "Host $host", "Host: app"},
		{`""`, "Host $http_host", "Host: app"},
		{`~^(?<site>.+)\.example\.com$`, "Host $site", "Host: app"},
	} {
		t.Run(strings.ReplaceAll(c.names+" "+c.set, "$", ""), func(t *testing.T) {
			t.Parallel()
			app := fixture.StartCheckedBackend(t)
			app.Unhealthy.Store(true)
			b := lbtest.Start(t, `events {} http { access_log off; upstream app { zone app 64k; server `+app.Addr()+`; }
				server { listen 127.0.0.1:8080; server_name `+c.names+`; location / { location /in { proxy_pass http://app; proxy_set_header `+c.set+`; health_check uri=/a?b=c; } } } }`)
			fixture.AwaitHealth(t, b, "app", map[*fixture.CheckedBackend]upstream.HealthStatus{app: upstream.HealthUnhealthy})
			app.Mu.Lock()
			defer app.Mu.Unlock()
			want := strings.ReplaceAll(c.want, "127.0.0.1:8080", b.Addr(fixture.Addr))
			if !strings.HasPrefix(app.Probe, "GET /a?b=c HTTP/1.1\n"+want+"\n") {
				t.Errorf("probe %q, want %q", app.Probe, want)
			}
			_, host, _ := strings.Cut(strings.SplitN(want, "\n", 2)[0], " ")
			b.Errors.Await(t, `in upstream "app", request: "GET /a?b=… HTTP/1.1", host: "`+host+`"`)
		})
	}
}

// TestHealthCheckScheme checks that probes for a TLS site look like https requests, since an application may redirect
// others.
func TestHealthCheckScheme(t *testing.T) {
	t.Parallel()
	app := fixture.StartCheckedBackend(t)
	b := lbtest.New(t)
	fixture.WriteKeyPair(t, b, "a", fixture.ECKey(t))
	fixture.Load(t, b, `events {} http { access_log off; upstream app { zone app 64k; server `+app.Addr()+`; }
		server { listen 127.0.0.1:8080; listen 127.0.0.1:8443 ssl; ssl_certificate a.crt; ssl_certificate_key a.key;
			location / { proxy_pass http://app; proxy_set_header X-Forwarded-Proto $scheme; health_check; } } }`)
	lbtest.Await(t, func() bool { return app.Probes.Load() > 0 }, func() string { return "no probe" })
	app.Mu.Lock()
	defer app.Mu.Unlock()
	if !strings.Contains(app.Probe, "\nX-Forwarded-Proto: https\n") {
		t.Errorf("probe %q", app.Probe)
	}
}

func TestFailedCheckShowsNoQueryValue(t *testing.T) {
	t.Parallel()
	healthy := fixture.StartCheckedBackend(t)
	faulty := fixture.StartCheckedBackend(t)
	faulty.Unhealthy.Store(true)
	b := lbtest.Start(t, checkedSite(healthy, faulty, "", "health_check uri=/h?token=hunter2;"))
	fixture.AwaitHealth(t, b, "app", map[*fixture.CheckedBackend]upstream.HealthStatus{faulty: upstream.HealthUnhealthy})
	b.Errors.Await(t, "/h?token=")
	if shown := fmt.Sprintf("%+v %s", b.HealthCheckStatus("app"), b.Errors); strings.Contains(shown, "hunter2") {
		t.Error(shown)
	}
}
