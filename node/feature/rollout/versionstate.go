package rollout

import (
	"time"

	"github.com/weir-lb/weir/node/cluster"
)

// maxActivationDelay is how long a node may take to activate the version that is assigned to it before it counts as impaired.
const maxActivationDelay = 30 * time.Second

// versionState returns how this node's configuration relates to the shared configuration.
func (s *Service) versionState() cluster.VersionState {
	c, err := s.sharedCatalog()
	local := &s.localState
	local.mu.Lock()
	defer local.mu.Unlock()
	switch {
	case !local.hasLoadedConfig:
		return cluster.VersionChanging
	case local.localSharedConfigBlock == nil:
		return cluster.VersionCommitted
	case err != nil:
		return cluster.VersionMissing
	}
	v := s.targetVersionLocked(c)
	target := v.id()
	current := c.version(c.Current).id()
	if s.runsLocked(c, v) {
		local.behindSince = time.Time{}
		if target == current {
			return cluster.VersionCommitted
		}
		return cluster.VersionChanging
	}
	if local.behindSince.IsZero() {
		local.behindSince = time.Now()
	}
	failed := local.activationErr != nil && local.failedVersion == target
	runsFallback := local.activeVersion == versionID{} && current != versionID{}
	if failed || runsFallback || time.Since(local.behindSince) > maxActivationDelay {
		return cluster.VersionMissing
	}
	return cluster.VersionChanging
}
