package poolsync

import (
	"slices"

	"github.com/weir-lb/weir/consensus/state"
	"github.com/weir-lb/weir/discovery"
	"github.com/weir-lb/weir/internal/errorlog"
	"github.com/weir-lb/weir/lb"
)

// SetLocalProvider makes provider answer the queries for the discovery block with the given name. Each node uses its own answers, which
// are neither stored nor shared. It must be called before the cluster is opened.
func (s *Service) SetLocalProvider(name string, provider discovery.Provider) {
	s.localProviderName = name
	s.localProvider = provider
}

// isLocal reports whether s.localProvider answers a query.
func (s *Service) isLocal(q *lb.DNSQuery) bool {
	return s.localProvider != nil && q.Provider != nil && q.Provider.Name == s.localProviderName
}

// setLocalWatches keeps a watch for each of the queries that s.localProvider answers, and returns the others. s.watchMu must be held.
func (s *Service) setLocalWatches(queries []lb.DNSQuery) (others []lb.DNSQuery) {
	before := s.localWatches
	s.localWatches = make(map[state.DNSQuery]func(), len(before))
	others = slices.DeleteFunc(slices.Clone(queries), func(q lb.DNSQuery) bool {
		if !s.isLocal(&q) {
			return false
		}
		key := dnsQueryOf(q)
		switch {
		case s.localWatches[key] != nil:
		case before[key] != nil:
			s.localWatches[key] = before[key]
			delete(before, key)
		default:
			s.localWatches[key] = s.localProvider.Watch(q.Query, func(update discovery.WatchUpdate) { s.applyLocalUpdate(key, update) })
		}
		return true
	})
	for _, stop := range before {
		stop()
	}
	return others
}

func (s *Service) applyLocalUpdate(q state.DNSQuery, update discovery.WatchUpdate) {
	if update.Err != nil {
		s.log.Logf(errorlog.Error, 0, "%v in upstream %q", update.Err, q.Upstream)
	}
	if err := s.balancer.SetDNSAnswer(q.Upstream, q.Question, update.Records); err != nil {
		s.log.Logf(errorlog.Alert, 0, "cannot update upstream servers from the lookup result for %s: %v", q.Question, err)
	}
}
