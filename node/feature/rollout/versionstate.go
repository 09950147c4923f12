package rollout

import (
	"time"

	"github.com/weir-lb/weir/node/capability"
)

// maxActivationDelay is how long a node may take to activate the version that is assigned to it before it counts as impaired.
const maxActivationDelay = 30 * time.Second

// versionState returns how this node's configuration relates to the shared configuration.
func (s *Service) versionState() capability.VersionState {
	c, err := s.sharedCatalog()
	local := &s.localState
	local.mu.Lock()
	defer local.mu.Unlock()
	switch {
	case !local.hasLoadedConfig:
		return capability.VersionChanging
	case local.localSharedConfigBlock == nil:
		return capability.VersionCommitted
	case err != nil:
		return capability.VersionMissing
	}
	v := s.targetVersionLocked(c)
	target := v.id()
	current := c.version(c.Current).id()
	if s.runsLocked(c, v) {
		local.behindSince = time.Time{}
		if target == current {
			return capability.VersionCommitted
		}
		return capability.VersionChanging
	}
	if local.behindSince.IsZero() {
		local.behindSince = time.Now()
	}
	failed := local.activationErr != nil && local.failedVersion == target
	runsFallback := local.activeVersion == versionID{} && current != versionID{}
	if failed || runsFallback || time.Since(local.behindSince) > maxActivationDelay {
		return capability.VersionMissing
	}
	return capability.VersionChanging
}
