package poolsync

import (
	"context"
	"maps"
	"slices"
	"strings"
	"time"

	"github.com/weir-lb/weir/consensus/state"
	"github.com/weir-lb/weir/discovery"
	"github.com/weir-lb/weir/internal/tick"
	"github.com/weir-lb/weir/node/capability"
	"github.com/weir-lb/weir/node/store"
)

// What is stored for a name or service leaves once no node has used it for unusedAnswerTTL. Otherwise a line that returns would start
// with addresses that may belong to another service by then. Each item has a key: that of its document, or one of the prefixes below and
// a name. use.go finds out which keys the nodes use.

const (
	answerKeyPrefix    = "answer/"
	foundNameKeyPrefix = "found-name/"

	unusedAnswerTTL = 2 * time.Minute
	// cleanupInterval is how often the leader looks for unused items. The others do so every followerCleanupRounds intervals, because
	// the leader may know less about an absent node.
	cleanupInterval       = 10 * time.Second
	followerCleanupRounds = 6
	// maxCleanupKeys limits the keys of one round, and thereby the size of its RPCs and commands.
	maxCleanupKeys = 1000
)

func answerKey(q state.DNSQuery) string { return answerKeyPrefix + queryKey(q) }

func foundNameKey(k discovery.SearchKey) string { return foundNameKeyPrefix + string(k) }

// startTasks starts runCleanup and runRechecks once for each time that the cluster is opened, so that reloads do not interrupt them.
func (s *Service) startTasks(followsSharedConfig bool) {
	ctx := s.cluster.Context()
	s.mu.Lock()
	defer s.mu.Unlock()
	s.keyUse.followsSharedConfig = followsSharedConfig
	if s.keyUse.done != ctx.Done() {
		s.keyUse.done = ctx.Done()
		s.keyUse.trackedSince = time.Now()
		s.cluster.Go("discovery cleanup", func() { s.runCleanup(ctx) })
		s.cluster.Go("DNS recheck", func() { s.runRechecks(ctx) })
	}
}

func (s *Service) runCleanup(ctx context.Context) {
	var before map[string]bool
	survey := useSurvey{Service: s, unusedSince: map[string]time.Time{}}
	for round := 0; tick.Await(ctx, cleanupInterval); round++ {
		stored := s.storedKeys()
		used := s.usedKeys()
		s.forgetUnused(before, stored, used)
		before = stored
		survey.noteAbsences()
		survey.forgetUsed(stored, used)
		isDue := s.endpoints.documents.IsRaftLeader() || round%followerCleanupRounds == 0
		if isDue && len(stored) > 0 && s.cluster.SelfCapabilities().Has(capability.Current) {
			s.dropStored(ctx, survey.unusedByAll(ctx, s.cleanupCandidates(stored, used)))
		}
	}
}

// storedKeys returns the keys of all items in the replicated state.
func (s *Service) storedKeys() map[string]bool {
	keys := map[string]bool{}
	s.cluster.State().EachDNSAnswer(func(a state.DNSAnswer) { keys[answerKey(a.DNSQuery)] = true })
	for _, e := range s.endpoints.listDocuments() {
		keys[e.Key] = true
	}
	stored, _, _ := foundNamesDocument.Read(s.endpoints.documents) // the names in a newer format stay
	for k := range stored.Names {
		keys[foundNameKey(k)] = true
	}
	return keys
}

// cleanupCandidates returns some of the stored keys that this node does not use, each with whether this process has used it before.
func (s *Service) cleanupCandidates(stored, used map[string]bool) map[string]bool {
	s.mu.Lock()
	defer s.mu.Unlock()
	candidates := map[string]bool{}
	for key := range stored { // in random order, so that keys which other nodes use do not hide the rest
		_, wasUsed := s.keyUse.releasedAt[key]
		// Any other found name may be for a proxy_pass with variables, and the configuration does not tell whether that is still used.
		mayDrop := wasUsed || !strings.HasPrefix(key, foundNameKeyPrefix)
		if mayDrop && !used[key] && len(candidates) < maxCleanupKeys {
			candidates[key] = wasUsed
		}
	}
	return candidates
}

// dropStored deletes items from the replicated state. The next round repeats what fails.
func (s *Service) dropStored(ctx context.Context, keys []string) {
	if len(keys) == 0 {
		return
	}
	ctx, cancel := context.WithTimeout(ctx, proposeTimeout)
	defer cancel()
	unused := map[string]bool{}
	for _, key := range keys {
		unused[key] = true
	}
	var drops state.Batch
	s.cluster.State().EachDNSAnswer(func(a state.DNSAnswer) {
		if unused[answerKey(a.DNSQuery)] {
			drops = append(drops, &state.DropDNSAnswer{DNSQuery: a.DNSQuery})
		}
	})
	if len(drops) > 0 {
		_, _ = s.cluster.Raft().Propose(ctx, state.Command{Actor: "resolver " + string(s.cluster.SelfID()), Change: &drops})
	}
	s.endpoints.deleteDocuments(ctx, unused)
	if slices.ContainsFunc(keys, func(key string) bool { return strings.HasPrefix(key, foundNameKeyPrefix) }) {
		_, _ = foundNamesDocument.Update(ctx, s.endpoints.documents, func(stored *storedFoundNames) ([]store.Write, error) {
			maps.DeleteFunc(stored.Names, func(k discovery.SearchKey, _ string) bool { return unused[foundNameKey(k)] })
			return nil, nil
		})
	}
}

// forgetUnused drops what this process has in memory about unused items. before and stored are the stored keys of two rounds.
func (s *Service) forgetUnused(before, stored, used map[string]bool) {
	s.endpoints.retainDecoded(used)
	for key := range before {
		if k, ok := strings.CutPrefix(key, foundNameKeyPrefix); ok && !stored[key] && !used[key] {
			s.resolver.FoundNames.Forget(discovery.SearchKey(k))
		}
	}
	s.applyMu.Lock()
	defer s.applyMu.Unlock()
	s.mu.Lock()
	defer s.mu.Unlock()
	maps.DeleteFunc(s.keyUse.releasedAt, func(key string, at time.Time) bool { return !stored[key] && time.Since(at) >= unusedAnswerTTL })
	if s.keyUse.isTooYoung() {
		return
	}
	for _, q := range slices.Concat(slices.Collect(maps.Keys(s.inheritedRecords)), slices.Collect(maps.Keys(s.inheritedRemovedServers))) {
		if s.watches[q] == nil { // the configuration has changed with the upgrade
			delete(s.inheritedRecords, q)
			delete(s.inheritedRemovedServers, q)
		}
	}
}
