package outlier

import (
	"context"

	"github.com/weir-lb/weir/config"
	"github.com/weir-lb/weir/node/admin"
	"github.com/weir-lb/weir/node/capability"
)

// Feature is the admin.Feature of outlier detection. It has no routes: ejections appear as states of servers.
type Feature struct {
	admin.BaseFeature
	detector *Detector
}

// NewFeature returns the Feature of a node whose cluster is not open yet.
func NewFeature(env *admin.Env, cluster clusterAPI, balancer balancerAPI) *Feature {
	f := &Feature{}
	query := admin.NewQuery(env, "outliers", func(admin.None) Report { return f.detector.Report() })
	f.detector = NewDetector(Options{
		Store:    cluster.Store(),
		Balancer: balancer,
		Log:      env.Log,
		CollectReports: func(ctx context.Context) []Report {
			nodes, _ := env.NodesWith(capability.Current)
			reports, _ := query.All(ctx, nodes, admin.None{})
			return reports
		},
		RunsCommittedConfig: cluster.RunsCommittedConfig,
	})
	return f
}

// Controllers implements admin.Feature.
func (f *Feature) Controllers() []admin.Controller {
	return []admin.Controller{{Name: "outlier detection", Run: f.detector.Run}}
}

// ConfigChanged implements admin.ConfigListener.
func (f *Feature) ConfigChanged(*config.Config) { f.detector.ConfigChanged() }
