package poolsync

import (
	"context"
	"errors"
	"maps"
	"slices"
	"time"

	"github.com/weir-lb/weir/config"
	"github.com/weir-lb/weir/consensus/state"
	"github.com/weir-lb/weir/internal/tick"
	"github.com/weir-lb/weir/lb"
	"github.com/weir-lb/weir/lb/upstream"
	"github.com/weir-lb/weir/node/store"
)

// With drain_removed or a partial answer, the balancer notes by itself when an answer drops a server. A node that was not running
// then would miss the server or begin its period late, so the primary resolver stores its list, and the other nodes adopt it.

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

// removalState relates the balancer's removed servers of one query to the stored ones. Service.applyMu guards it.
type removalState struct {
	stored         removedServersDocument
	storedRevision uint64
	isAdopted      bool // stored has replaced the balancer's list

	answerRevision   uint64 // the revision of the balancer's answer, or 0 if that is not the committed one
	hasCurrentAnswer bool   // the balancer has had an answer that does not date from before a restart; always true in a cluster
	knowsCommitted   bool   // the balancer has had an answer of the cluster
	keepsOmitted     bool   // see applyPartialAnswer
}

// committedAnswer returns the cluster's answer to q and its revision, which is 0 if there is none.
func (c *coordinator) committedAnswer(q state.DNSQuery) (records []config.Record, revision uint64) {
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

// applyPartialAnswer tells the balancer whether to keep the servers that the answers to q omit, and reports that. s.applyMu must be held.
func (s *Service) applyPartialAnswer(q *lb.DNSQuery) (keepsOmitted bool, err error) {
	key := dnsQueryOf(*q)
	var keepTime time.Duration
	if q.IsSticky && !q.DrainsRemoved {
		keepTime = s.partialAnswers.keepTime(key)
	}
	r := s.removalStates[key]
	switch {
	case keepTime > 0 && r == nil:
		s.removalStates[key] = &removalState{hasCurrentAnswer: true, keepsOmitted: true}
	case keepTime > 0:
		r.keepsOmitted = true
	case r != nil && r.keepsOmitted:
		r.keepsOmitted = false
		if !q.DrainsRemoved {
			delete(s.removalStates, key)
		}
	default:
		return false, nil
	}
	return keepTime > 0, s.balancer.KeepOmittedServers(q.Upstream, q.Question, keepTime)
}

// applyWithRemovedServers implements applyRecords for an upstream that keeps removed servers. s.applyMu must be held.
func (s *Service) applyWithRemovedServers(watch *queryWatch) (err error) {
	q := dnsQueryOf(watch.query)
	inherited, isUpgrade := s.inheritedRemovedServers[q]
	delete(s.inheritedRemovedServers, q)
	r := s.removalStates[q]
	if r == nil {
		r = &removalState{hasCurrentAnswer: isUpgrade || s.coordinator != nil}
		s.removalStates[q] = r
	}
	list := s.balancer.RemovedServers(q.Upstream, q.Question)
	_, _, isOwnResult := s.checkLocalResult(watch)
	if committed, revision := s.coordinator.committedAnswer(q); revision != 0 && !r.knowsCommitted {
		r.knowsCommitted = true
		if isOwnResult && !isUpgrade { // a new node may look the name up before the others, whose clients still use the former servers
			err = s.setAnswer(watch, committed)
		}
	}
	records, ok := s.activeRecords(watch)
	if ok {
		err = errors.Join(err, s.setAnswer(watch, records))
	}
	active := s.balancer.RemovedServers(q.Upstream, q.Question)
	hasChanged := !slices.Equal(list, active)
	if r.hasCurrentAnswer { // otherwise the servers that this answer has dropped may have been gone for weeks
		list = active
	}
	r.hasCurrentAnswer = r.hasCurrentAnswer || isOwnResult
	formerRevision := r.answerRevision
	r.answerRevision = 0
	if committed, revision := s.coordinator.committedAnswer(q); revision != 0 && sameRecords(committed, records) {
		r.answerRevision = revision
	}
	if hasChanged || r.answerRevision != formerRevision {
		notify(s.removedServersChanged)
	}
	list = r.mergeStored(s.endpoints.documents, q, slices.Concat(inherited, list))
	if slices.Equal(list, active) {
		return err
	}
	return errors.Join(err, s.balancer.SetRemovedServers(q.Upstream, q.Question, list))
}

// mergeStored applies each revision of the stored list to this node's list. The stored list replaces it if both belong to the same
// answer, and otherwise only adds to it.
func (r *removalState) mergeStored(documents *store.Store, q state.DNSQuery, list []upstream.RemovedServer) []upstream.RemovedServer {
	if doc := removedServersDocumentOf(q); documents.Revision(doc.Key) != r.storedRevision {
		r.stored, r.storedRevision, _ = doc.Read(documents) // without a readable document, the node relies on its own list
		r.isAdopted = false
		list = slices.Concat(list, r.stored.Servers)
	}
	if r.isAdopted || r.answerRevision == 0 || r.answerRevision != r.stored.AnswerRevision {
		return list
	}
	r.isAdopted = true
	return r.stored.Servers
}

// pruneRemovalStates forgets the queries whose removed servers are no longer kept. s.watchMu must be held.
func (s *Service) pruneRemovalStates() {
	s.applyMu.Lock()
	defer s.applyMu.Unlock()
	maps.DeleteFunc(s.removalStates, func(q state.DNSQuery, r *removalState) bool {
		watch := s.watches[q]
		return watch == nil || !(watch.query.DrainsRemoved || r.keepsOmitted)
	})
}

// saveRemovedServers stores the lists that this node is responsible for whenever they change, until ctx is done. It stores
// a removal immediately, because a node that starts afterwards may become the primary resolver, and would store a wrong list.
func (s *Service) saveRemovedServers(ctx context.Context) {
	for {
		select {
		case <-s.removedServersChanged:
		case <-tick.Next(time.Second): // for expired servers and changed roles
		case <-ctx.Done():
			return
		}
		if s.isClustered() {
			s.partialAnswers.save(ctx, s.endpoints.documents)
		}
		writes := s.removedServerWrites()
		if len(writes) == 0 || s.endpoints.documents.CheckNodeVersions() != nil {
			continue
		}
		writeCtx, cancel := context.WithTimeout(ctx, proposeTimeout)
		s.endpoints.writeAll(writeCtx, writes) // the next round repeats those that fail
		cancel()
	}
}

func (s *Service) removedServerWrites() (writes []store.Write) {
	s.applyMu.Lock()
	defer s.applyMu.Unlock()
	for q, r := range s.removalStates {
		isResponsible := s.coordinator == nil || (r.answerRevision != 0 && s.isPrimaryResolver(q))
		if !isResponsible {
			continue
		}
		doc := removedServersDocument{AnswerRevision: r.answerRevision, Servers: s.balancer.RemovedServers(q.Upstream, q.Question)}
		if doc.AnswerRevision != r.stored.AnswerRevision || !slices.Equal(doc.Servers, r.stored.Servers) {
			writes = append(writes, removedServersDocumentOf(q).Put(&doc).If(r.storedRevision))
		}
	}
	return writes
}

func (s *Service) isPrimaryResolver(q state.DNSQuery) bool {
	s.mu.Lock()
	defer s.mu.Unlock()
	watch := s.watches[q]
	return watch != nil && watch.role&roleProposeResult != 0
}
