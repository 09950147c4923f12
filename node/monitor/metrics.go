package monitor

import (
	"context"
	"slices"
	"strings"
	"sync"

	"github.com/weir-lb/weir/node/admin"
	"github.com/weir-lb/weir/node/capability"
)

// Metrics implements admin.MetricSource.
func (svc *Service) Metrics() []admin.Metric {
	overview := func() Overview { return svc.Overview(context.Background()) }
	return svc.metricsOf(sync.OnceValue(svc.LocalStatus), sync.OnceValue(overview))
}

func (svc *Service) metricsOf(status func() Status, overview func() Overview) []admin.Metric {
	ifClustered := func(add func(admin.Samples, *ClusterStatus)) func(admin.Samples) {
		return func(out admin.Samples) {
			if c := status().Cluster; c != nil {
				add(out, c)
			}
		}
	}
	return []admin.Metric{
		{
			Name:    "weir_health_problems",
			Help:    "Problems in the cluster's health summary, as in weir status, by severity: critical, warning or notice.",
			Type:    admin.Gauge,
			Labels:  []string{"severity"},
			Collect: func(out admin.Samples) { addProblemCounts(out, overview().Problems) },
		},
		{
			Name:    "weir_health_problem_info",
			Help:    "Always 1; the labels describe a problem or notice of the cluster's health summary.",
			Type:    admin.Gauge,
			Labels:  []string{"kind", "object", "severity"},
			Collect: func(out admin.Samples) { addProblemInfo(out, overview().Problems) },
		},
		{
			Name:    "weir_cluster_applied_index",
			Help:    "Raft log index of the last change applied on this node.",
			Type:    admin.Gauge,
			Collect: func(out admin.Samples) { out.AddFloat(float64(status().Applied)) },
		},
		{
			Name:    "weir_cluster_quorum",
			Help:    "1 if the cluster has a quorum and can commit changes, else 0.",
			Type:    admin.Gauge,
			Collect: ifClustered(func(out admin.Samples, c *ClusterStatus) { out.AddBool(c.Quorum) }),
		},
		{
			Name:    "weir_cluster_failure_tolerance",
			Help:    "Number of further voters that can fail without the loss of the quorum.",
			Type:    admin.Gauge,
			Collect: ifClustered(addFailureTolerance),
		},
		{
			Name:    "weir_cluster_leader",
			Help:    "1 if this node is the Raft leader, else 0.",
			Type:    admin.Gauge,
			Collect: ifClustered(func(out admin.Samples, c *ClusterStatus) { out.AddBool(c.Role == admin.RoleLeader) }),
		},
		{
			Name:    "weir_cluster_capability",
			Help:    "1 if this node has a capability, else 0.",
			Type:    admin.Gauge,
			Labels:  []string{"capability"},
			Collect: ifClustered(svc.addCapabilities),
		},
		{
			Name:    "weir_cluster_node_alive",
			Help:    "1 if a node is reachable from this node, else 0.",
			Type:    admin.Gauge,
			Labels:  []string{"node"},
			Collect: ifClustered(svc.addNodeLiveness),
		},
		{
			Name:   "weir_cluster_nodes_degraded",
			Help:   "Degraded nodes, by the kind of problem.",
			Type:   admin.Gauge,
			Labels: []string{"problem"},
			Collect: ifClustered(func(out admin.Samples, c *ClusterStatus) {
				out.Add(uint64(len(c.ConfigDiffs)), "configuration_drift")
				out.Add(uint64(len(c.Outdated)), "older_version")
				out.Add(uint64(overview().OutOfSync), "out_of_sync")
			}),
		},
	}
}

func addFailureTolerance(out admin.Samples, c *ClusterStatus) {
	if c.FailureTolerance != nil {
		out.Add(uint64(*c.FailureTolerance))
	}
}

func addProblemCounts(out admin.Samples, problems []admin.Problem) {
	counts := map[admin.Severity]uint64{}
	for _, p := range problems {
		counts[p.Severity]++
	}
	for _, severity := range admin.Severities() {
		out.Add(counts[severity], string(severity))
	}
}

func addProblemInfo(out admin.Samples, problems []admin.Problem) {
	seen := map[[3]string]bool{} // the failing servers of an upstream share a series
	for _, p := range problems {
		// The reports of other nodes have passed through JSON, which replaces invalid UTF-8.
		labels := [3]string{p.Kind, strings.ToValidUTF8(p.Object, "\uFFFD"), string(p.Severity)}
		if !seen[labels] {
			seen[labels] = true
			out.Add(1, labels[:]...)
		}
	}
}

func (svc *Service) addCapabilities(out admin.Samples, _ *ClusterStatus) {
	has := svc.cluster.SelfCapabilities().Names()
	for _, name := range capability.All.Names() {
		out.AddBool(slices.Contains(has, name), name)
	}
}

func (svc *Service) addNodeLiveness(out admin.Samples, _ *ClusterStatus) {
	seen := map[string]bool{} // a node may have the name of one that it replaces
	for _, n := range svc.env.Nodes() {
		if name := n.String(); !seen[name] {
			seen[name] = true
			out.AddBool(n.Alive, name)
		}
	}
}
