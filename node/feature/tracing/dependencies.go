package tracing

import (
	"context"

	"github.com/weir-lb/weir/config"
	"github.com/weir-lb/weir/lb"
	"github.com/weir-lb/weir/node/admin"
)

// balancerAPI is the part of lb.Balancer that the feature uses.
type balancerAPI interface {
	Config() *config.Config
	SetTraceRule(rule *lb.TraceRule)
	UpstreamConfigs() []*config.Upstream
}

// writerAPI is the part of raftwriter.Writer that the feature uses.
type writerAPI interface {
	AwaitApplied(ctx context.Context, index uint64) error
	CatchUpForWrite(ctx context.Context) error
	WriteError(ctx context.Context, err error) error
	WriteResult(requestID string) (admin.Result, bool)
}
