package node

import (
	"github.com/weir-lb/weir/node/admin"
	"github.com/weir-lb/weir/node/statesync"
)

const hashOriginHandoverKind = 1092

// hashDefaultFeature passes the default mapping of consistent hashes through an upgrade.
//
// COMPAT(0.3.0): its default can differ; see statesync/hashdefault.go.
type hashDefaultFeature struct {
	admin.BaseFeature
	syncer *statesync.Syncer
}

// Handover implements admin.HandoverSource.
func (f *hashDefaultFeature) Handover() admin.Handover {
	return admin.Handover{Kind: hashOriginHandoverKind, Save: f.syncer.SaveHashOrigin, Load: f.syncer.LoadHashOrigin}
}
