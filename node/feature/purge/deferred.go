package purge

import (
	"bytes"
	"errors"
	"slices"
	"time"
)

// A purge that this node cannot apply, because it has not loaded the zone or the cache's disk fails, is deferred: the node keeps
// it in its state file and repeats it until it succeeds. The zone's files may outlast both the fault and the process.

// deferredRetryInterval is the delay between attempts to apply the deferred purges.
const deferredRetryInterval = 5 * time.Second

// applyPurges applies purges on this node, and defers those that fail. It returns the first error.
func (s *Service) applyPurges(list []Purge) (first error) {
	for _, p := range list {
		if err := s.opts.PurgeLocalCache(p); err != nil {
			s.deferPurge(p)
			if first == nil {
				first = err
			}
		}
	}
	return first
}

// deferPurge adds p to the deferred purges. It does not wait for the disk.
func (s *Service) deferPurge(p Purge) {
	s.changeState(func(saved *savedState) {
		if !slices.ContainsFunc(saved.Deferred, p.equal) {
			saved.Deferred = append(saved.Deferred, p)
		}
		if totalSize([]batch{{Purges: saved.Deferred}}) > maxBatchBytes {
			saved.Deferred = wholeZonePurges(saved.Deferred)
		}
	})
	notify(s.wakeCommitter)
}

func (p Purge) equal(other Purge) bool { return p.Zone == other.Zone && bytes.Equal(p.Key, other.Key) }

// Deferred returns the purges that this node has not been able to apply.
func (s *Service) Deferred() []Purge {
	s.mu.Lock()
	defer s.mu.Unlock()
	return slices.Clone(s.persistentState.Deferred)
}

// RetryDeferred repeats the deferred purges, and forgets those that succeed.
func (s *Service) RetryDeferred() {
	var first error
	for _, p := range s.Deferred() {
		err := s.opts.PurgeLocalCache(p)
		if err == nil {
			s.changeState(func(saved *savedState) { saved.Deferred = slices.DeleteFunc(saved.Deferred, p.equal) })
			notify(s.wakeCommitter)
		} else if first == nil && !errors.Is(err, errZoneNotLoaded) {
			first = err
		}
	}
	s.warnOnce(warnPurgeFailed, "cannot remove purged files, retrying", first)
}

// errZoneNotLoaded means that this node's active configuration lacks the zone of a purge.
var errZoneNotLoaded = errors.New("the cache zone is not loaded")
