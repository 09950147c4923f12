package api

import (
	"strings"
	"testing"

	"github.com/prometheus/client_golang/prometheus"
	"github.com/prometheus/common/expfmt"

	"github.com/weir-lb/weir/lb/upstream"
	"github.com/weir-lb/weir/node/admin"
	"github.com/weir-lb/weir/node/monitor"
)

func TestDeprecatedMetricsEqualTheirReplacements(t *testing.T) {
	t.Parallel()
	var status monitor.ClusterStatus
	status.OutOfSync = make([]string, 1)
	status.ConfigDiffs = make([]string, 2)
	status.Outdated = make([]admin.NodeName, 3)
	registry := prometheus.NewRegistry()
	registry.MustRegister(prometheus.CollectorFunc(func(out chan<- prometheus.Metric) {
		scrape := &metricsScrape{out: out}
		scrape.collectDegradedNodes(&status, len(status.OutOfSync))
	}))
	families, err := registry.Gather()
	if err != nil {
		t.Fatal(err)
	}
	var text strings.Builder
	for _, f := range families {
		if _, err := expfmt.MetricFamilyToText(&text, f); err != nil {
			t.Fatal(err)
		}
	}
	servers := serverSamples("app", []upstream.PeerStatus{{Addr: "10.0.0.1:80", ActiveRequests: 4}})
	text.WriteString(metricsText(func(w *metricsWriter) { writeServerTraffic(w, servers) }))
	for _, want := range []string{
		`# HELP weir_upstream_server_requests_in_work Deprecated: use weir_upstream_server_requests_in_flight.`,
		`weir_upstream_server_requests_in_flight{server="10.0.0.1:80",upstream="app"} 4`,
		`weir_upstream_server_requests_in_work{server="10.0.0.1:80",upstream="app"} 4`,
		`# HELP weir_cluster_nodes_ailing Deprecated: use weir_cluster_nodes_degraded.`,
		`weir_cluster_nodes_degraded{problem="` + monitor.KindNodeOutOfSync + `"} 1`,
		`weir_cluster_nodes_ailing{trouble="out_of_step"} 1`,
		`weir_cluster_nodes_degraded{problem="` + monitor.KindConfigDrift + `"} 2`,
		`weir_cluster_nodes_ailing{trouble="another_configuration"} 2`,
		`weir_cluster_nodes_degraded{problem="` + monitor.KindNodeOutdated + `"} 3`,
		`weir_cluster_nodes_ailing{trouble="older_version"} 3`,
	} {
		if !strings.Contains(text.String(), want) {
			t.Errorf("%s is not in\n%s", want, text.String())
		}
	}
}
