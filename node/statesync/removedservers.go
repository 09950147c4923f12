package statesync

import (
	"context"
	"errors"
	"maps"
	"slices"
	"time"

	"github.com/weir-lb/weir/config"
	"github.com/weir-lb/weir/consensus/state"
	"github.com/weir-lb/weir/internal/tick"
	"github.com/weir-lb/weir/lb/upstream"
	"github.com/weir-lb/weir/node/store"
)

// With drain_removed, the balancer notes by itself when an answer drops a server. A node that was not running then would miss the
// server or begin its period late, so the primary resolver stores its list, and the other nodes adopt it.

const removedServersKeyPrefix = "removed-servers/"

// removedServersDocument is the stored list of one name or service. It stays when it is empty, to correct nodes with stale state.
type removedServersDocument struct {
	// AnswerRevision identifies the committed answer for which Servers is complete. It is 0 on a standalone node.
	AnswerRevision uint64                   `json:"answer_revision,omitempty"`
	Servers        []upstream.RemovedServer `json:"servers,omitempty"`
}

func removedServersDocumentOf(q state.DNSQuery) store.Document[removedServersDocument] {
	return store.Document[removedServersDocument]{Key: removedServersKeyPrefix + queryKey(q), Version: 1}
}

// removalState relates the balancer's removed servers of one query to the stored ones. Syncer.applyMu guards it.
type removalState struct {
	stored         removedServersDocument
	storedRevision uint64
	isAdopted      bool // stored has replaced the balancer's list

	answerRevision   uint64 // the revision of the balancer's answer, or 0 if that is not the committed one
	hasCurrentAnswer bool   // the balancer has had an answer that does not date from before a restart; always true in a cluster
}

// committedAnswer returns the cluster's answer to q and its revision, which is 0 if there is none.
func (c *discoveryCoordinator) committedAnswer(q state.DNSQuery) (records []config.Record, revision uint64) {
	if c == nil {
		return nil, 0
	}
	if !q.Discovery.IsZero() {
		stored := c.endpoints.newUpdate(q, nil).old
		return stored.records, stored.revision
	}
	answer, _ := c.committedState().DNSAnswer(q)
	return answer.Records, answer.Modified
}

// applyWithRemovedServers implements applyRecords for an upstream with drain_removed. f.applyMu must be held.
func (f *Syncer) applyWithRemovedServers(watch *discoveryWatch) (err error) {
	q := dnsQueryOf(watch.query)
	inherited, isUpgrade := f.inheritedRemovedServers[q]
	delete(f.inheritedRemovedServers, q)
	s := f.removalStates[q]
	if s == nil {
		s = &removalState{hasCurrentAnswer: isUpgrade || f.discoveryCoordinator != nil}
		f.removalStates[q] = s
	}
	list := f.Balancer.RemovedServers(q.Upstream, q.Question)
	_, _, isOwnResult := f.checkLocalResult(watch)
	records, ok := f.activeRecords(watch)
	if ok {
		err = f.setAnswer(watch, records)
	}
	active := f.Balancer.RemovedServers(q.Upstream, q.Question)
	hasChanged := !slices.Equal(list, active)
	if s.hasCurrentAnswer { // otherwise the servers that this answer has dropped may have been gone for weeks
		list = active
	}
	s.hasCurrentAnswer = s.hasCurrentAnswer || isOwnResult
	formerRevision := s.answerRevision
	s.answerRevision = 0
	if committed, revision := f.discoveryCoordinator.committedAnswer(q); revision != 0 && sameRecords(committed, records) {
		s.answerRevision = revision
	}
	if hasChanged || s.answerRevision != formerRevision {
		notify(f.removedServersChanged)
	}
	list = s.mergeStored(f.endpoints.documents, q, slices.Concat(inherited, list))
	if slices.Equal(list, active) {
		return err
	}
	return errors.Join(err, f.Balancer.SetRemovedServers(q.Upstream, q.Question, list))
}

// mergeStored applies each revision of the stored list to this node's list. The stored list replaces it if both belong to the same
// answer, and otherwise only adds to it.
func (s *removalState) mergeStored(documents *store.Store, q state.DNSQuery, list []upstream.RemovedServer) []upstream.RemovedServer {
	if doc := removedServersDocumentOf(q); documents.Revision(doc.Key) != s.storedRevision {
		s.stored, s.storedRevision, _ = doc.Read(documents) // without a readable document, the node relies on its own list
		s.isAdopted = false
		list = slices.Concat(list, s.stored.Servers)
	}
	if s.isAdopted || s.answerRevision == 0 || s.answerRevision != s.stored.AnswerRevision {
		return list
	}
	s.isAdopted = true
	return s.stored.Servers
}

// pruneRemovalStates forgets the queries that no longer have drain_removed. f.watchMu must be held.
func (f *Syncer) pruneRemovalStates() {
	f.applyMu.Lock()
	defer f.applyMu.Unlock()
	maps.DeleteFunc(f.removalStates, func(q state.DNSQuery, _ *removalState) bool {
		watch := f.discoveryWatches[q]
		return watch == nil || !watch.query.DrainsRemoved
	})
}

// saveRemovedServers stores the lists that this node is responsible for whenever they change, until ctx is done. It stores
// a removal immediately, because a node that starts afterwards may become the primary resolver, and would store a wrong list.
func (f *Syncer) saveRemovedServers(ctx context.Context) {
	for {
		select {
		case <-f.removedServersChanged:
		case <-tick.Next(time.Second): // for expired servers and changed roles
		case <-ctx.Done():
			return
		}
		writes := f.removedServerWrites()
		if len(writes) == 0 || f.endpoints.documents.CheckNodeVersions() != nil {
			continue
		}
		writeCtx, cancel := context.WithTimeout(ctx, proposeTimeout)
		f.endpoints.writeAll(writeCtx, writes) // the next round repeats those that fail
		cancel()
	}
}

func (f *Syncer) removedServerWrites() (writes []store.Write) {
	f.applyMu.Lock()
	defer f.applyMu.Unlock()
	for q, s := range f.removalStates {
		isResponsible := f.discoveryCoordinator == nil || (s.answerRevision != 0 && f.isPrimaryResolver(q))
		if !isResponsible {
			continue
		}
		doc := removedServersDocument{AnswerRevision: s.answerRevision, Servers: f.Balancer.RemovedServers(q.Upstream, q.Question)}
		if doc.AnswerRevision != s.stored.AnswerRevision || !slices.Equal(doc.Servers, s.stored.Servers) {
			writes = append(writes, removedServersDocumentOf(q).Put(&doc).If(s.storedRevision))
		}
	}
	return writes
}

func (f *Syncer) isPrimaryResolver(q state.DNSQuery) bool {
	f.mu.Lock()
	defer f.mu.Unlock()
	watch := f.discoveryWatches[q]
	return watch != nil && watch.role&roleProposeResult != 0
}
