package rollout

import (
	"strconv"

	"github.com/weir-lb/weir/node/admin"
)

// Metrics implements admin.MetricSource.
func (s *Service) Metrics() []admin.Metric {
	return []admin.Metric{
		{
			Name: "weir_configuration_version",
			Help: "Version of the shared configuration that this node runs; 0 if it has none yet.",
			Type: admin.Gauge,
			Collect: func(out admin.Samples) {
				if version, shared := s.ActiveVersion(); shared {
					out.Add(uint64(version))
				}
			},
		},
		{
			Name:   "weir_configuration_rollout_info",
			Help:   "Always 1; the labels describe the latest rollout of the shared configuration.",
			Type:   admin.Gauge,
			Labels: []string{"phase", "version"},
			Collect: func(out admin.Samples) {
				if r := s.LatestRollout(); r != nil {
					out.Add(1, string(r.Phase), strconv.Itoa(r.Version))
				}
			},
		},
	}
}
