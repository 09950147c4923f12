package rollout

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"

	"github.com/weir-lb/weir/config"
	"github.com/weir-lb/weir/node/store"
)

// restoredCatalog returns the catalog that a restore writes, or nil if the backup has none.
func restoredCatalog(plan *store.Import) (*versionCatalog, error) {
	data, revision, _ := plan.Get(catalogKey)
	if revision == 0 {
		return nil, nil
	}
	c, err := catalogDocument.Decode(data)
	return &c, err
}

// AdjustRestore implements store.RestoreAdjuster.
func (s *Service) AdjustRestore(plan *store.Import) (warnings []string, err error) {
	warnings, err = s.adjustRestoredCatalog(plan)
	if err != nil {
		return nil, err
	}
	more, err := s.adjustRestoredSecrets(plan)
	return append(warnings, more...), err
}

// adjustRestoredSecrets makes the secrets of a backup take effect together with its version. If the current version stays, so do
// its secrets.
func (s *Service) adjustRestoredSecrets(plan *store.Import) (warnings []string, err error) {
	c, err := restoredCatalog(plan)
	if err != nil {
		return nil, err
	}
	live, err := readCatalog(s.Store)
	if err != nil { // the restore may repair it
		live = &versionCatalog{}
	}
	var kept []string
	if c == nil {
		c = &versionCatalog{}
		kept, _ = s.secretsInUse(live) // no node can load an unreadable version
	}
	for _, key := range plan.Keys(secretKeyPrefix) {
		name := secretNameOf(key)
		secret, _, err := c.readSecret(plan, name)
		if err != nil {
			return nil, err
		}
		present, _, _ := live.readSecret(s.Store, name) // the restore may repair it
		differs := present.Current.exists() && present.Current.Value != secret.Current.Value
		switch {
		case slices.Contains(kept, name) || !secret.Current.exists():
			plan.Skip(key)
			if differs && secret.Current.exists() {
				warnings = append(warnings, fmt.Sprintf("secret %q was kept, because the current version uses it", name))
			}
			continue
		case differs:
			warnings = append(warnings, fmt.Sprintf(`secret %q has the backup's value again; if that was revoked, run "weir secret set %s"`, name, name))
		}
		plan.Put(secret.write(name))
		plan.WriteLast(key)
	}
	return warnings, nil
}

// adjustRestoredCatalog ends a rollout that was in progress at the backup: its version was not the current one then, and may have
// failed since.
func (s *Service) adjustRestoredCatalog(plan *store.Import) (warnings []string, err error) {
	c, err := restoredCatalog(plan)
	if err != nil {
		return nil, err
	}
	if c == nil || c.Current == 0 { // a node's own file may have no servers to return to
		plan.Skip(catalogKey)
		if live, err := readCatalog(s.Store); err == nil && live.Current != 0 {
			warnings = append(warnings, fmt.Sprintf("the backup has no current shared configuration, so version %d stays current", live.Current))
		}
		return warnings, nil
	}
	plan.WriteLast(catalogKey)
	r := c.runningRollout()
	if r == nil {
		return nil, nil
	}
	if !r.DryRun {
		warnings = append(warnings, fmt.Sprintf("the rollout by %s that was in progress at the backup was not resumed", r.Actor))
	}
	if r.Phase == RollingBack {
		r.Phase = RolledBack
	} else {
		r.Phase = FailedBeforeActivation
		r.Failure = "a backup from during its rollout was restored"
	}
	if v := c.version(r.Version); v != nil && v.State == VersionRollingOut {
		r.Phase = RolledBack
		v.State = VersionRolledBack
		v.Failure = r.Failure
	}
	plan.Put(catalogDocument.Put(c))
	return warnings, nil
}

// LoadRestoredVersion validates and returns the configuration that a restore makes this node activate, given its local one. It returns
// nil if the restore assigns no other version to this node.
func (s *Service) LoadRestoredVersion(ctx context.Context, plan *store.Import, local *config.Config) (*config.Config, error) {
	c, err := restoredCatalog(plan)
	if c == nil || err != nil || local.Shared == nil {
		return nil, err
	}
	v := c.version(c.Current)
	b, err := c.readLoadableBundle(plan, v)
	restored := TargetVersion{Bundle: b, id: v.id()}
	var isActive bool
	s.localState.withLock(func() {
		isActive = s.localState.activeVersion == restored.id && maps.Equal(s.localState.activeSecrets, restored.secrets())
	})
	if isActive {
		return nil, nil
	}
	if v == nil {
		return nil, fmt.Errorf("the backup lacks version %d of the shared configuration", c.Current)
	}
	if err == nil {
		_, err = s.Host.Validate(ctx, b, ValidateOptions{})
	}
	// The outage checks know neither the backup's certificates and releases, nor that a restore is meant to remove later servers.
	_, loads := errors.AsType[OutageError](err)
	var cfg *config.Config
	if err == nil || loads {
		cfg, err = config.LoadSharedConfig(local, b)
	}
	if err != nil {
		return nil, fmt.Errorf("version %d of the backup's shared configuration does not load: %w", v.Number, err)
	}
	return cfg, nil
}
