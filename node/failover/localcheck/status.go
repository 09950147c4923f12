package localcheck

import (
	"fmt"

	"github.com/weir-lb/weir/node/admin"
)

const kindFailing = "local_check_failing"

var problemKinds = admin.ProblemKinds{
	kindFailing: {
		Severity:  admin.Warning,
		Component: "node",
		Action:    `run the program of "local_check" on that node, and repair what it reports`,
	},
}

// snapshot returns copies of the checks.
func (svc *Service) snapshot() (list []check) {
	svc.mu.Lock()
	defer svc.mu.Unlock()
	for _, c := range svc.checks {
		list = append(list, *c)
	}
	return list
}

// Problems implements admin.Feature.
func (svc *Service) Problems() (list []admin.Problem) {
	for _, c := range svc.snapshot() {
		if !c.IsFailing {
			continue
		}
		node := svc.env.SelfName()
		text := c.String() + " fails"
		if svc.env.Cluster.Config() != nil {
			text = fmt.Sprintf("%s on node %s", text, node)
		}
		list = append(list, problemKinds.New(kindFailing, node, text, c.Cause, c.name))
	}
	return list
}

// Metrics implements admin.MetricSource.
func (svc *Service) Metrics() []admin.Metric {
	return []admin.Metric{
		{
			Name:    "weir_local_check_up",
			Help:    "1 if a local check passes on this node, else 0.",
			Type:    admin.Gauge,
			Labels:  []string{"check"},
			Collect: admin.CollectEach(svc.snapshot, func(out admin.Samples, c check) { out.AddBool(!c.IsFailing && !c.IsUntested, c.name) }),
		},
		{
			Name:    "weir_local_check_failures_total",
			Help:    "Total failed runs of a local check on this node.",
			Type:    admin.Counter,
			Labels:  []string{"check"},
			Collect: admin.CollectEach(svc.snapshot, func(out admin.Samples, c check) { out.Add(c.Failures, c.name) }),
		},
	}
}
