package management

import (
	"errors"
	"fmt"
	"io"
	"net"
	"net/http"
	"net/http/httptest"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	plus "github.com/nginxinc/nginx-plus-go-client/v2/client"
	"github.com/prometheus/client_golang/prometheus/testutil/promlint"

	"github.com/weir-lb/weir/cluster-test/harness"
)

// TestAPIClient reads and changes weir with the NGINX Plus Go client, using the example in docs/reference/api.md. The client
// rejects unknown values and incomplete objects.
func TestAPIClient(t *testing.T) {
	t.Parallel()
	var servers []string
	for _, status := range []int{200, 404} {
		s := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) { w.WriteHeader(status) }))
		t.Cleanup(s.Close)
		servers = append(servers, s.Listener.Addr().String())
	}
	page, err := os.ReadFile(filepath.Join(harness.RepoRoot, "docs", "reference", "api.md"))
	if err != nil {
		t.Fatal(err)
	}
	_, conf, _ := strings.Cut(string(page), "http {\n")
	conf, _, _ = strings.Cut(conf, "}\n```")
	api := harness.FreeAddress(t)
	w := harness.StartWeir(t, strings.NewReplacer("10.0.0.1:8080", servers[0]+" weight=2", "listen 80", "listen LISTEN", "listen 127.0.0.1:8080", "listen "+api,
		"allow 127.0.0.1;", "allow 127.0.0.0/8;", "location /api {", "location /watch { api; } location /api {").Replace(conf))
	ctx := t.Context()
	for range 3 {
		w.Get("/")
	}
	client, err := plus.NewNginxClient("http://" + api + "/api")
	if err != nil {
		t.Fatal(err)
	}
	w.Await(func() error { // a request is counted just after its response
		zones, err := client.GetServerZones(ctx)
		if err == nil && (*zones)["shop"].Processing != 0 {
			err = errors.New("a request is still being processed")
		}
		return err
	})
	stats, err := client.GetStats(ctx)
	if err != nil {
		t.Fatal(err)
	}
	if _, err := client.GetNginxLicense(ctx); err != nil {
		t.Error(err)
	}
	peer := stats.Upstreams["app"].Peers[0]
	if peer.Server != servers[0] || peer.State != "up" || peer.Requests != 3 || peer.Responses.Codes.HTTPOk != 3 || peer.Weight != 2 {
		t.Errorf("peer %+v", peer)
	}
	if z := stats.LocationZones["pages"]; z.Requests != 3 || z.Responses.Responses2xx != 3 || z.Sent == 0 || z.Received == 0 {
		t.Errorf("location zone %+v", z)
	}
	if z := stats.ServerZones["shop"]; z.Responses.Responses2xx != 3 || z.Processing != 0 {
		t.Errorf("server zone %+v", z)
	}
	if stats.HTTPRequests.Total < 4 || stats.Connections.Active < 1 || stats.NginxInfo.Address != strings.Split(api, ":")[0] {
		t.Errorf("requests %+v, connections %+v, %+v", stats.HTTPRequests, stats.Connections, stats.NginxInfo)
	}

	five := 5
	backup := true
	added, deleted, updated, err := client.UpdateHTTPServers(ctx, "app", []plus.UpstreamServer{
		{Server: servers[0], Weight: &five},
		{Server: servers[1], Backup: &backup, FailTimeout: "3s"},
	})
	if err != nil || len(added) != 1 || len(deleted) != 0 || len(updated) != 1 {
		t.Fatalf("added %v, deleted %v, updated %v: %v", added, deleted, updated, err)
	}
	list, err := client.GetHTTPServers(ctx, "app")
	if err != nil || len(list) != 2 || *list[0].Weight != 5 || !*list[1].Backup || list[1].FailTimeout != "3s" {
		t.Errorf("servers %+v: %v", list, err)
	}
	if err := client.DeleteHTTPServer(ctx, "app", servers[0]); err != nil {
		t.Error(err)
	}
	if got := w.Get("/"); got != "404" {
		t.Errorf("the remaining server: got %q, want 404", got)
	}
	if err := client.AddHTTPServer(ctx, "app", plus.UpstreamServer{Server: servers[1]}); err == nil {
		t.Error("adding a duplicate server succeeded")
	}
	reader, err := plus.NewNginxClient("http://" + api + "/watch")
	if err != nil {
		t.Fatal(err)
	}
	if err := reader.AddHTTPServer(ctx, "app", plus.UpstreamServer{Server: servers[0]}); err == nil || !strings.Contains(err.Error(), "MethodDisabled") {
		t.Errorf("adding a server through a read-only API: got %v, want MethodDisabled", err)
	}
}

// TestAPIStream checks that stream upstreams have the same endpoints and are separate from http upstreams of the same
// name.
func TestAPIStream(t *testing.T) {
	t.Parallel()
	db := harness.FreeAddress(t)
	late := harness.FreeAddress(t)
	server, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	defer server.Close()
	const after = 30 * time.Millisecond // a lower bound for the reported times, which a busy machine cannot break
	go func() {
		if c, err := server.Accept(); err == nil {
			time.AfterFunc(after, func() { _, _ = io.WriteString(c, "x"); _ = c.Close() })
		}
	}()
	w := harness.StartWeir(t, `upstream app { zone app 64k; server 127.0.0.1:9; } server { listen LISTEN; location /api/ { api write=on; } } }
		stream { upstream late { zone late 64k; least_time connect; server `+server.Addr().String()+`; } server { listen `+late+`; proxy_pass late; } upstream app { zone db 64k; server 127.0.0.1:10; } limit_conn_zone $remote_addr zone=many:32k; server { listen `+db+`; status_zone db; limit_conn many 5; proxy_pass app; }`)
	if c, err := net.Dial("tcp", db); err != nil {
		t.Error(err)
	} else if _, err := c.Read(make([]byte, 1)); err == nil { // there is no backend
		t.Error("read succeeded on a session without a backend")
	}
	if c, err := net.Dial("tcp", late); err != nil {
		t.Error(err)
	} else if received, err := io.ReadAll(c); err != nil || string(received) != "x" {
		t.Errorf("%q %v", received, err)
	}
	client, err := plus.NewNginxClient("http://" + w.Addr + "/api")
	if err != nil {
		t.Fatal(err)
	}
	ctx := t.Context()
	two := 2
	if err := client.AddStreamServer(ctx, "app", plus.StreamUpstreamServer{Server: "127.0.0.1:11", Weight: &two}); err != nil {
		t.Error(err)
	}
	w.Await(func() error { // a session is counted after its connections have closed
		stats, err := client.GetStats(ctx)
		if err == nil && (stats.StreamServerZones["db"].Sessions.Sessions5xx == 0 || stats.StreamUpstreams["late"].Peers[0].ResponseTime == 0) {
			err = fmt.Errorf("a session is not counted yet: %+v, %+v", stats.StreamServerZones, stats.StreamUpstreams)
		}
		return err
	})
	stats, err := client.GetStats(ctx)
	if err != nil {
		t.Fatal(err)
	}
	p := stats.StreamUpstreams["app"].Peers
	if len(p) != 2 || p[0].Server != "127.0.0.1:10" || p[1].Weight != 2 || len(stats.Upstreams) != 1 || len(stats.Upstreams["app"].Peers) != 1 {
		t.Errorf("%+v, %+v", stats.StreamUpstreams, stats.Upstreams)
	}
	if p := stats.StreamUpstreams["late"].Peers[0]; p.FirstByteTime < int(after.Milliseconds()) ||
		int(p.ResponseTime) < p.FirstByteTime || p.ConnectTime > p.FirstByteTime {
		t.Errorf("%+v", p)
	}
	if got := w.Get("/api/9/stream/zone_sync"); got != "404" || stats.StreamZoneSync != nil {
		t.Errorf("zone_sync is not configured: %s, %+v", got, stats.StreamZoneSync)
	}
	if z := stats.StreamServerZones["db"]; z.Connections != 1 || z.Sessions.Sessions5xx != 1 || stats.StreamLimitConnections["many"].Passed != 1 {
		t.Errorf("%+v, %+v", z, stats.StreamLimitConnections)
	}
	added, deleted, updated, err := client.UpdateStreamServers(ctx, "app", []plus.StreamUpstreamServer{{Server: "127.0.0.1:11"}, {Server: "127.0.0.1:12"}})
	if err != nil || len(added) != 1 || len(deleted) != 1 || len(updated) != 1 {
		t.Errorf("added %v, deleted %v, updated %v: %v", added, deleted, updated, err)
	}
}

// TestAPIErrors checks the error objects of the API contract.
func TestAPIErrors(t *testing.T) {
	t.Parallel()
	w := harness.StartWeir(t, `upstream app { zone app 64k; server 127.0.0.1:9; } upstream fixed { server 127.0.0.1:9; }
		server { listen LISTEN; location /api/ { api write=on; } }`)
	tests := []struct {
		method, path, body string
		status             int
		code               string
	}{
		{"GET", "/api/3/nginx", "", 404, "UnknownVersion"},
		{"GET", "/api/9/nothing", "", 404, "PathNotFound"},
		{"GET", "/api/9/stream/", "", 404, "PathNotFound"},
		{"POST", "/api/9/nginx", "", 405, "MethodNotSupported"},
		{"GET", "/api/9/http/upstreams/none/", "", 404, "UpstreamNotFound"},
		{"GET", "/api/9/http/upstreams/fixed/servers", "", 400, "UpstreamStatic"},
		{"GET", "/api/9/http/upstreams/app/servers/x", "", 400, "UpstreamBadServerId"},
		{"GET", "/api/9/http/upstreams/app/servers/1", "", 404, "UpstreamServerNotFound"},
		{"GET", "/api/9/http/server_zones/none", "", 404, "ServerZoneNotFound"},
		{"POST", "/api/9/http/upstreams/app/servers", "server=127.0.0.1:8", 415, "JsonError"},
		{"POST", "/api/9/http/upstreams/app/servers", `{"weight":1}`, 400, "UpstreamConfFormatError"},
		{"POST", "/api/9/http/upstreams/app/servers", `{"server":"127.0.0.1:8","id":1}`, 400, "UpstreamConfFormatError"},
		{"POST", "/api/9/http/upstreams/app/servers", `{"server":"127.0.0.1:8","weight":{}}`, 400, "UpstreamConfFormatError"},
		{"POST", "/api/9/http/upstreams/app/servers", `{"server":"127.0.0.1:8","weight":0}`, 400, "UpstreamBadWeight"},
		{"POST", "/api/9/http/upstreams/app/servers", `{"server":"127.0.0.1:8","fail_timeout":"soon"}`, 400, "UpstreamBadFailTimeout"},
		{"POST", "/api/9/http/upstreams/app/servers", `{"server":"127.0.0.1:99999"}`, 400, "UpstreamBadAddress"},
		{"POST", "/api/9/http/upstreams/app/servers", `{"server":"app.example:80"}`, 400, "UpstreamConfNoResolver"},
		{"POST", "/api/9/http/upstreams/app/servers", `{"server":"127.0.0.1:9"}`, 409, "EntryExists"},
		{"POST", "/api/9/http/upstreams/app/servers", `{"server":"` + strings.Repeat("a", 1<<17) + `"}`, 413, "BodyTooLarge"},
	}
	for _, tt := range tests {
		req, err := http.NewRequestWithContext(t.Context(), tt.method, "http://"+w.Addr+tt.path, strings.NewReader(tt.body))
		if err != nil {
			t.Fatal(err)
		}
		resp, err := w.HTTP.Do(req)
		if err != nil {
			t.Fatal(err)
		}
		text := make([]byte, 1024)
		n, _ := resp.Body.Read(text)
		_ = resp.Body.Close()
		if got := string(text[:n]); resp.StatusCode != tt.status || !strings.Contains(got, `"code":"`+tt.code+`"`) {
			t.Errorf("%s %s %.60s: %d %s", tt.method, tt.path, tt.body, resp.StatusCode, got)
		}
	}
	if got := w.Get("/api/9/http/upstreams?fields="); got != `["app"]` {
		t.Errorf("names of upstreams: %s", got)
	}
	if got := w.Get("/api/9/http/upstreams/app?fields=zone,nothing"); got != `{"zone":"app"}` {
		t.Errorf("one member: %s", got)
	}
	if got := w.Get("/api/"); !slices.Contains(strings.Split(strings.Trim(got, "[]"), ","), "9") {
		t.Errorf("versions: %s", got)
	}
}

// TestAPILimits checks that limit zones count request outcomes until they are reset.
func TestAPILimits(t *testing.T) {
	t.Parallel()
	w := harness.StartWeir(t, `limit_req_zone $http_host zone=often:32k rate=1r/m; limit_conn_zone $http_host zone=many:32k;
		server { listen LISTEN; location / { limit_req zone=often burst=1 nodelay; limit_conn many 5; stub_status; } location /api/ { api write=on; } }`)
	for range 3 {
		w.Get("/")
	}
	client, err := plus.NewNginxClient("http://" + w.Addr + "/api")
	if err != nil {
		t.Fatal(err)
	}
	stats, err := client.GetStats(t.Context())
	if err != nil {
		t.Fatal(err)
	}
	if often, many := stats.HTTPLimitRequests["often"], stats.HTTPLimitConnections["many"]; often.Passed != 2 || often.Rejected != 1 || many.Passed != 2 {
		t.Errorf("%+v, %+v", often, many)
	}
	req, err := http.NewRequestWithContext(t.Context(), http.MethodDelete, "http://"+w.Addr+"/api/9/http/limit_reqs/often", nil)
	if err != nil {
		t.Fatal(err)
	}
	r, err := w.HTTP.Do(req)
	if err != nil {
		t.Fatal(err)
	}
	r.Body.Close()
	got := w.Get("/api/9/http/limit_reqs/often")
	if r.StatusCode != http.StatusNoContent || got != `{"passed":0,"delayed":0,"rejected":0,"delayed_dry_run":0,"rejected_dry_run":0}` {
		t.Errorf("%s, then %s", r.Status, got)
	}
}

// TestMetrics checks that the metrics output passes the Prometheus linter.
func TestMetrics(t *testing.T) {
	t.Parallel()
	dir := t.TempDir()
	if err := harness.NewKeyPair(t).Write(dir, "shop"); err != nil {
		t.Fatal(err)
	}
	w := harness.StartWeir(t, `upstream app { zone app 64k; server 127.0.0.1:9; } limit_req_zone $http_host zone=often:32k rate=1r/m;
		server { listen LISTEN; status_zone front; location / { limit_req zone=often; root /; try_files /none =204; }
		location /fails { proxy_pass http://app; } location /metrics { metrics; } }
		server { listen `+harness.FreeAddress(t)+` ssl; ssl_certificate `+dir+`/shop.crt; ssl_certificate_key `+dir+`/shop.key; }`)
	w.Get("/")
	if got := w.Get("/fails"); got != "502" {
		t.Errorf("/fails: %s", got)
	}
	text := w.Get("/metrics")
	problems, err := promlint.New(strings.NewReader(text + "\n")).Lint()
	if err != nil || len(problems) > 0 {
		t.Errorf("%v %v", problems, err)
	}
	for _, want := range []string{
		`weir_zone_responses_total{code="204",kind="server",zone="front"} 1`,
		`weir_zone_responses_total{code="502",kind="server",zone="front"} 1`,
		`weir_upstream_server_fails_total{server="127.0.0.1:9",upstream="app"} 1`,
		`weir_upstream_server_state{server="127.0.0.1:9",state="up",upstream="app"} 1`,
		`weir_limit_outcomes_total{outcome="passed",zone="often"} 1`,
		`weir_upstream_server_response_seconds_count{server="127.0.0.1:9",upstream="app"} 0`,
		`weir_requests_in_flight 1`,
	} {
		if !strings.Contains(text, want+"\n") {
			t.Errorf("%s is not in\n%s", want, text)
		}
	}
	if want := `weir_tls_certificate_expiry_timestamp_seconds{file="` + dir + `/shop.crt",name="localhost"} 1.`; !strings.Contains(text, want) {
		t.Errorf("%s is not in\n%s", want, text)
	}
}
