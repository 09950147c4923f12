package statesync

import (
	"slices"

	"github.com/weir-lb/weir/consensus/state"
	"github.com/weir-lb/weir/discovery"
	"github.com/weir-lb/weir/internal/errorlog"
	"github.com/weir-lb/weir/lb"
)

// isLocal reports whether f.LocalProvider answers a query.
func (f *Syncer) isLocal(q *lb.DNSQuery) bool {
	return f.LocalProvider != nil && q.Provider != nil && q.Provider.Name == f.LocalProviderName
}

// setLocalWatches keeps a watch for each of the queries that f.LocalProvider answers, and returns the others. f.watchMu must be held.
func (f *Syncer) setLocalWatches(queries []lb.DNSQuery) (others []lb.DNSQuery) {
	before := f.localWatches
	f.localWatches = make(map[state.DNSQuery]func(), len(before))
	others = slices.DeleteFunc(slices.Clone(queries), func(q lb.DNSQuery) bool {
		if !f.isLocal(&q) {
			return false
		}
		key := dnsQueryOf(q)
		switch {
		case f.localWatches[key] != nil:
		case before[key] != nil:
			f.localWatches[key] = before[key]
			delete(before, key)
		default:
			f.localWatches[key] = f.LocalProvider.Watch(q.Query, func(update discovery.WatchUpdate) { f.applyLocalUpdate(key, update) })
		}
		return true
	})
	for _, stop := range before {
		stop()
	}
	return others
}

func (f *Syncer) applyLocalUpdate(q state.DNSQuery, update discovery.WatchUpdate) {
	if update.Err != nil {
		f.log.Logf(errorlog.Error, 0, "%v in upstream %q", update.Err, q.Upstream)
	}
	if err := f.Balancer.SetDNSAnswer(q.Upstream, q.Question, update.Records); err != nil {
		f.log.Logf(errorlog.Alert, 0, "cannot update upstream servers from the lookup result for %s: %v", q.Question, err)
	}
}
