package management

import (
	"encoding/json"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"strings"
	"testing"

	"go.yaml.in/yaml/v2"

	"github.com/weir-lb/weir/cluster-test/harness"
	"github.com/weir-lb/weir/internal/testing/program"
	"github.com/weir-lb/weir/internal/testing/testtier"
)

// promSeries are the input of promtool, one sample a minute: a series, its values in a healthy cluster, and its
// values during an outage. "_" is no sample.
func promSeries() [][3]string {
	const server = `upstream="app",server="10.0.0.1:80"`
	return [][3]string{
		{`up{}`, "1x70", "0x70"},
		{`process_open_fds{}`, "10x70", "900x70"},
		{`process_max_fds{}`, "1000x70", "1000x70"},
		{`process_cpu_seconds_total{}`, "0+1x70", "0+1x70"},
		{`process_resident_memory_bytes{}`, "1x70", "1x70"},
		{`weir_configuration_load_timestamp_seconds{}`, "1x70", "1+1x70"},
		{`weir_build_info{version="1"}`, "1x70", "1x70"},
		{`weir_configuration_version{}`, "1x70", "1x70"},
		{`weir_configuration_rollout_info{version="2",phase="rolled_back"}`, "_", "1x70"},
		{`weir_release_info{upstream="app",canary="next",state="running"}`, "1x70", "1x70"},
		{`weir_release_canary_ratio{upstream="app",canary="next"}`, "1x70", "1x70"},
		{`weir_health_problem_info{severity="critical",kind="upstream_down",object="app"}`, "_", "1x70"},
		{`weir_virtual_server_requests_total{virtual_server="shop",class="2xx"}`, "0+60x70", "0+60x70"},
		{`weir_virtual_server_requests_total{virtual_server="shop",class="5xx"}`, "0+1x70", "0+30x70"},
		{`weir_location_requests_total{virtual_server="shop",location="/",class="5xx"}`, "0+1x70", "0+30x70"},
		{`weir_location_latency_seconds_bucket{virtual_server="shop",location="/",le="0.1"}`, "0+60x70", "0+60x70"},
		{`weir_location_latency_seconds_bucket{virtual_server="shop",location="/",le="+Inf"}`, "0+60x70", "0+60x70"},
		{`weir_upstream_requests_total{upstream="app",class="2xx"}`, "0+60x70", "0+60x70"},
		{`weir_upstream_requests_total{upstream="app",class="5xx"}`, "0+1x70", "0+30x70"},
		{`weir_requests_in_flight{}`, "1x70", "1x70"},
		{`weir_connections{state="idle"}`, "1x70", "1x70"},
		{`weir_connections_accepted_total{}`, "0+1x70", "0+1x70"},
		{`weir_tls_handshakes_total{outcome="failed"}`, "0x70", "0+1x70"},
		{`weir_tls_certificate_expiry_timestamp_seconds{file="a.pem",name="a"}`, "9000000x70", "90000x70"},
		{`weir_tls_certificate_expiry_timestamp_seconds{file="managed:six-days",name="b"}`, "300000x70", "50000x70"},
		{`weir_tls_certificate_start_timestamp_seconds{file="managed:six-days",name="b"}`, "-218400x70", "-468400x70"},
		{`weir_tls_certificate_renewal_failed{file="managed:six-days",name="b"}`, "0x70", "1x70"},
		{`weir_tls_certificate_pending{file="managed:new",name="c"}`, "0x70", "1x70"},
		{`weir_zone_responses_total{kind="server",zone="shop",code="200"}`, "0+60x70", "0+60x70"},
		{`weir_zone_responses_total{kind="server",zone="shop",code="502"}`, "_", "0+120x70"},
		{`weir_zone_responses_total{kind="location",zone="shop",code="200"}`, "0+60x70", "0+60x70"},
		{`weir_upstream_server_state{` + server + `,state="up"}`, "1x70", "_"},
		{`weir_upstream_server_state{` + server + `,state="unhealthy"}`, "_", "1x70"},
		{`weir_upstream_server_state{upstream="db",server="10.0.0.2:5432",state="unhealthy"}`, "1x70", "1x70"},
		{`weir_upstream_expected_healthy_servers{upstream="db"}`, "1x70", "1x70"},
		{`weir_upstream_server_requests_total{` + server + `}`, "0+60x70", "0+60x70"},
		{`weir_upstream_server_fails_total{` + server + `}`, "0x70", "0+1x70"},
		{`weir_upstream_server_responses_total{` + server + `,code="200"}`, "0+60x70", "0+60x70"},
		{`weir_upstream_server_responses_total{` + server + `,code="500"}`, "0+1x70", "0+30x70"},
		{`weir_upstream_latency_seconds_bucket{upstream="app",le="0.1"}`, "0+60x70", "0+60x70"},
		{`weir_upstream_latency_seconds_bucket{upstream="app",le="+Inf"}`, "0+60x70", "0+60x70"},
		{`weir_upstream_queued_requests{upstream="app"}`, "0x70", "3x70"},
		{`weir_upstream_queued_requests{upstream="empty"}`, "_", "0x70"},
		{`weir_cache_responses_total{cache="c",status="HIT"}`, "0+1x70", "0+1x70"},
		{`weir_cache_size_bytes{cache="c"}`, "1x70", "1x70"},
		{`weir_cache_max_size_bytes{cache="c"}`, "2x70", "2x70"},
		{`weir_limit_outcomes_total{zone="z",outcome="rejected"}`, "0x70", "0+1x70"},
		{`weir_health_problems{severity="critical"}`, "0x70", "1x70"},
		{`weir_health_problems{severity="warning"}`, "0x70", "2x70"},
		{`weir_health_problems{severity="notice"}`, "3x70", "3x70"},
		{`weir_cluster_quorum{}`, "1x70", "0x70"},
		{`weir_cluster_node_alive{node="lb3"}`, "1x70", "0x70"},
		{`weir_cluster_node_alive{node="lb3",instance="lb2"}`, "1x70", "0x70"},
		{`weir_cluster_node_alive{node="lb3",instance="lb3"}`, "1x70", "1x70"},
		{`weir_cluster_address_nodes{address="192.0.2.1"}`, "1x70", "0x70"},
		{`weir_bgp_session_up{neighbor="192.0.2.254"}`, "1x70", "0x70"},
		{`weir_cluster_nodes_degraded{problem="older_version"}`, "0x70", "1x70"},
	}
}

// promTest returns a test group of promtool over one column of promSeries. Each expression must have the given value.
func promTest(column int, want map[string]int) map[string]any {
	var series, queries []map[string]any
	for _, s := range promSeries() {
		labels := `{job="weir",`
		if !strings.Contains(s[0], "instance=") {
			labels += `instance="lb1",`
		}
		series = append(series, map[string]any{"series": strings.Replace(s[0], "{", labels, 1), "values": s[column]})
	}
	for expr, value := range want {
		queries = append(queries, map[string]any{"expr": expr, "eval_time": "65m", "exp_samples": []any{map[string]any{"labels": "{}", "value": value}}})
	}
	return map[string]any{"interval": "1m", "input_series": series, "promql_expr_test": queries}
}

// TestPromtool has Prometheus evaluate the example alert rules and the queries of the Grafana dashboard. No alert
// fires in a healthy cluster; during an outage every alert fires and every query has data.
func TestPromtool(t *testing.T) {
	testtier.Slow(t)
	testtier.NoRace(t)
	t.Parallel()
	promtool := program.Require(t, "promtool")
	dir := t.TempDir()
	read := func(name string) []byte {
		text, err := os.ReadFile(filepath.Join(harness.RepoRoot, "examples", "monitoring", name))
		if err != nil {
			t.Fatal(err)
		}
		return text
	}
	rules := read("alerts.yml")
	outage := map[string]int{`count(ALERTS{alertname="WeirUpstreamWithoutServers",upstream=~"app|empty",alertstate="firing"})`: 2,
		`count(ALERTS{alertname="WeirCertificateExpires",alertstate="firing"})`: 2}
	for _, m := range regexp.MustCompile(`alert: (\w+)`).FindAllSubmatch(rules, -1) {
		outage[`count(ALERTS{alertname="`+string(m[1])+`",alertstate="firing"}) > bool 0`] = 1
	}
	variables := strings.NewReplacer("$__rate_interval", "5m", "$instance", ".*", "$upstream", ".*", "$virtual_server", ".*")
	for _, m := range regexp.MustCompile(`"expr": (".*"),`).FindAllSubmatch(read("grafana.json"), -1) {
		var expr string
		if err := json.Unmarshal(m[1], &expr); err != nil {
			t.Fatal(err)
		}
		expr = variables.Replace(expr)
		outage["count("+expr+") > bool 0"] = 1
		if strings.Contains(expr, "weir_zone_responses_total") { // one series per status class and zone type
			outage["count("+expr+")"] = 3
		}
	}
	tests, err := yaml.Marshal(map[string]any{
		"rule_files": []string{"alerts.yml"},
		"tests":      []any{promTest(1, map[string]int{"count(ALERTS) or vector(0)": 0}), promTest(2, outage)},
	})
	if err != nil {
		t.Fatal(err)
	}
	for name, text := range map[string][]byte{"alerts.yml": rules, "tests.yml": tests} {
		if err := os.WriteFile(filepath.Join(dir, name), text, 0o600); err != nil {
			t.Fatal(err)
		}
	}
	for _, args := range [][]string{{"check", "rules", "alerts.yml"}, {"test", "rules", "tests.yml"}} {
		cmd := exec.CommandContext(t.Context(), promtool, args...)
		cmd.Dir = dir
		if out, err := cmd.CombinedOutput(); err != nil {
			t.Errorf("promtool %s: %v\n%s", args, err, out)
		}
	}
}

// TestMetricsShareSeries checks that nothing is dropped where several objects have the same labels, and that an
// upstream without servers has the series that its alert needs.
func TestMetricsShareSeries(t *testing.T) {
	t.Parallel()
	app := harness.StartNamedBackend(t, "app")
	w := harness.StartWeir(t, `upstream app { server `+app+` down; server `+app+`; server `+app+`; } upstream empty { zone empty 64k; }
		server { listen LISTEN; location / { proxy_pass http://app; } location /metrics { metrics; } }`)
	for range 4 {
		w.Get("/")
	}
	labels := `server="` + app + `",upstream="app"}`
	w.Await(func() error {
		return harness.ContainsAll(w.Get("/metrics"), `weir_upstream_server_requests_total{`+labels+" 4",
			`weir_upstream_server_responses_total{code="200",`+labels+" 4",
			`weir_upstream_server_response_seconds_count{`+labels+" 4", `state="up",upstream="app"} 1`, `weir_upstream_queued_requests{upstream="empty"} 0`)
	})
}
