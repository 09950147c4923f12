package certs

import (
	"context"
	"crypto/tls"

	"github.com/weir-lb/weir/config"
	"github.com/weir-lb/weir/lb"
	"github.com/weir-lb/weir/lb/tlsconfig"
	"github.com/weir-lb/weir/node/admin"
	"github.com/weir-lb/weir/node/capability"
	"github.com/weir-lb/weir/node/store"
)

// clusterAPI is the part of cluster.Cluster that the feature uses.
type clusterAPI interface {
	AddBeforeServingHook(hook func())
	PairRecoveryAdvice() string
	RunsCommittedConfig() bool
	SelfCapabilities() capability.Set
	Store() *store.Store
}

// balancerAPI is the part of lb.Balancer that the feature uses.
type balancerAPI interface {
	Certificates() []lb.Certificate
	Config() *config.Config
	FileKeyPairs() []*tls.Certificate
	ManagedCertificates() *tlsconfig.ManagedStore
	ProcessStats() lb.ProcessStats
}

// writerAPI is the part of raftwriter.Writer that the feature uses.
type writerAPI interface {
	CatchUp(ctx context.Context) error
	UnconfirmedNodes(ctx context.Context, index uint64) []admin.MissingNode
	WriteError(ctx context.Context, err error) error
	WriteResult(requestID string) (admin.Result, bool)
}
