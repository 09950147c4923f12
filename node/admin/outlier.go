package admin

import (
	"context"

	"github.com/weir-lb/weir/node/feature/outlier"
)

// rpcOutliers takes null and returns outlier.Report.
const rpcOutliers = "outliers"

func (svc *Service) setUpOutlierDetection() {
	svc.outlierDetector = outlier.NewDetector(outlier.Options{
		Store: svc.cluster.Store(), Balancer: svc.balancer, Log: svc.opts.Log,
		CollectReports: func(ctx context.Context) []outlier.Report {
			reports, _ := queryCluster(ctx, svc, rpcOutliers, nil, svc.outlierDetector.Report)
			return reports
		},
	})
	registerQueryHandler(svc, rpcOutliers, func(struct{}) outlier.Report { return svc.outlierDetector.Report() })
}

// OutlierDetector returns the upstream outlier detector. The caller runs it.
func (svc *Service) OutlierDetector() *outlier.Detector { return svc.outlierDetector }
