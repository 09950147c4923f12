package acme

import (
	"strings"

	"github.com/weir-lb/weir/node/feature/certs"
	"github.com/weir-lb/weir/node/store"
)

// AdjustRestore implements admin.RestoreAdjuster. A certificate that package certs has kept also keeps its renewal schedule.
func (m *Manager) AdjustRestore(plan *store.Import) (warnings []string, err error) {
	for _, entry := range m.opts.Store.List(scheduleKeyPrefix) {
		if !certs.IsRestored(plan, strings.TrimPrefix(entry.Key, scheduleKeyPrefix)) {
			plan.Skip(entry.Key)
		}
	}
	return nil, nil
}
