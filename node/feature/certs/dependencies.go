package certs

import (
	"crypto/tls"

	"github.com/weir-lb/weir/config"
	"github.com/weir-lb/weir/lb"
	"github.com/weir-lb/weir/lb/tlsconfig"
	"github.com/weir-lb/weir/node/capability"
	"github.com/weir-lb/weir/node/store"
)

// clusterAPI is the part of cluster.Cluster that the feature uses.
type clusterAPI interface {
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
