package acme

import (
	"strings"

	"github.com/weir-lb/weir/config"
	"github.com/weir-lb/weir/node/feature/certs"
	"github.com/weir-lb/weir/node/store"
)

// AdjustRestore implements store.RestoreAdjuster. A certificate that package certs has kept also keeps its renewal schedule. If it is
// from a local CA that the backup's replaces, it is issued again, so that clients keep the root that they have.
func (m *Manager) AdjustRestore(plan *store.Import) (warnings []string, err error) {
	st := m.opts.Store
	replacesCA := replacesLocalCA(st, plan)
	for _, entry := range st.List(scheduleKeyPrefix) {
		id := strings.TrimPrefix(entry.Key, scheduleKeyPrefix)
		if certs.IsRestored(plan, id) {
			continue
		}
		plan.Skip(entry.Key)
		if !replacesCA {
			continue
		}
		if schedule, _, _ := scheduleDocument(id).Read(st); schedule.IssuerURI == config.LocalCAURI { // its job reports an unreadable one
			plan.Put(certs.RequestRenewal(id))
		}
	}
	return nil, nil
}

func replacesLocalCA(st *store.Store, plan *store.Import) bool {
	saved, revision, _ := plan.Get(localCADocument.Key)
	current, _, _ := st.Get(localCADocument.Key) // the backup may repair an unreadable one
	return revision != 0 && string(saved) != string(current)
}
