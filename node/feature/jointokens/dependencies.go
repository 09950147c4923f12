package jointokens

import (
	"github.com/weir-lb/weir/config"
	"github.com/weir-lb/weir/consensus/state"
	"github.com/weir-lb/weir/node/store"
	"github.com/weir-lb/weir/node/transport"
)

// clusterAPI is the part of cluster.Cluster that the feature uses.
type clusterAPI interface {
	ActiveSecret() *transport.Secret
	Config() *config.Cluster
	MemberNames() []string
	SharedConfigBlock() [][]string
	State() *state.State
	Store() *store.Store
}
