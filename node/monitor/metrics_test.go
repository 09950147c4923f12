package monitor

import (
	"fmt"
	"slices"
	"testing"

	"github.com/weir-lb/weir/node/admin"
)

// recordedSamples implements admin.Samples for integers.
type recordedSamples struct {
	admin.Samples
	text string
}

func (s *recordedSamples) Add(value uint64, labels ...string) {
	s.text += fmt.Sprintf("%v=%d", labels, value)
}

func TestHealthMetrics(t *testing.T) {
	t.Parallel()
	status := Status{Cluster: &ClusterStatus{ConfigDiffs: make([]string, 2), Outdated: make([]admin.NodeName, 3)}}
	failing := admin.Problem{Kind: "failing", Object: "app", Severity: admin.Warning}
	overview := Overview{OutOfSync: 1, Problems: []admin.Problem{failing, failing}}
	list := new(Service).metricsOf(func() Status { return status }, func() Overview { return overview })
	for name, want := range map[string]string{
		"weir_cluster_nodes_degraded": fmt.Sprintf("[problem] [%s]=2[%s]=3[%s]=1", KindConfigDrift, KindNodeOutdated, KindNodeOutOfSync),
		"weir_health_problems":        "[severity] [critical]=0[warning]=2[notice]=0",
		"weir_health_problem_info":    "[kind object severity] [failing app warning]=1",
	} {
		m := list[slices.IndexFunc(list, func(m admin.Metric) bool { return m.Name == name })]
		var samples recordedSamples
		m.Collect(&samples)
		if got := fmt.Sprintf("%v %s", m.Labels, samples.text); got != want {
			t.Errorf("%s: got %s, want %s", name, got, want)
		}
	}
}
