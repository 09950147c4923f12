package poolsync

import (
	"bytes"
	"compress/gzip"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"maps"
	"net/netip"
	"slices"
	"sync"
	"time"

	"github.com/weir-lb/weir/config"
	"github.com/weir-lb/weir/consensus"
	"github.com/weir-lb/weir/consensus/state"
	"github.com/weir-lb/weir/discovery"
	"github.com/weir-lb/weir/internal/errorlog"
	"github.com/weir-lb/weir/internal/tick"
	"github.com/weir-lb/weir/lb"
	"github.com/weir-lb/weir/node/store"
)

// The endpoints from Consul and Kubernetes are coordinated like DNS answers, but stored as replicated documents: a
// PutDNSAnswer command has no place for localities, and is too small for thousands of endpoints.

const (
	endpointsKeyPrefix = "discovery/"
	endpointsVersion   = 1
	// maxEndpointsSize limits a service's stored endpoint list after decompression, in bytes.
	maxEndpointsSize = 8 << 20
)

// endpointsDocument is the stored form of a service's endpoints, before compression.
type endpointsDocument struct {
	Version int        `json:"version"`
	Records []endpoint `json:"records"`
}

// endpoint is the stored form of a Consul or Kubernetes endpoint: a config.Record plus the fields that its JSON form
// omits.
type endpoint struct {
	config.Record
	Locality    string     `json:"locality,omitempty"`
	Terminating bool       `json:"terminating,omitempty"`
	OtherAddr   netip.Addr `json:"other_addr,omitzero"`
}

// gzipWriters holds compressors, each of which takes a megabyte to create.
var gzipWriters = sync.Pool{New: func() any {
	z, _ := gzip.NewWriterLevel(nil, gzip.BestSpeed+1) // the level is valid
	return z
}}

func encodeEndpoints(records []config.Record) []byte {
	doc := endpointsDocument{Version: endpointsVersion}
	for _, r := range records {
		doc.Records = append(doc.Records, endpoint{r, r.Locality, r.Terminating, r.OtherAddr})
	}
	var b bytes.Buffer
	z := gzipWriters.Get().(*gzip.Writer)
	defer gzipWriters.Put(z)
	z.Reset(&b)
	_ = json.NewEncoder(z).Encode(doc) // writing to a bytes.Buffer cannot fail
	_ = z.Close()
	return b.Bytes()
}

func decodeEndpoints(data []byte) ([]config.Record, error) {
	var doc endpointsDocument
	z, err := gzip.NewReader(bytes.NewReader(data))
	if err == nil {
		err = json.NewDecoder(io.LimitReader(z, maxEndpointsSize)).Decode(&doc)
	}
	switch {
	case doc.Version > endpointsVersion:
		return nil, fmt.Errorf("a newer version of weir stored the discovered endpoints in format %d; upgrade this node", doc.Version)
	case err != nil:
		return nil, fmt.Errorf("cannot decode the stored endpoints: %w", err)
	}
	var records []config.Record
	for _, e := range doc.Records {
		e.Record.Locality = e.Locality
		e.Record.Terminating = e.Terminating
		e.Record.OtherAddr = e.OtherAddr
		records = append(records, e.Record)
	}
	return records, nil
}

func endpointsKey(q state.DNSQuery) string { return endpointsKeyPrefix + queryKey(q) }

// queryKey returns the part of a document's key that identifies a query.
func queryKey(q state.DNSQuery) string {
	return string(q.Upstream) + " " + q.Host + " " + q.Service + q.Discovery.String()
}

// endpointStore reads and writes the last known good endpoints of Consul and Kubernetes services in the replicated
// store.
type endpointStore struct {
	documents *store.Store
	log       *errorlog.Logger
	wakeup    chan struct{} // signals that a standalone node has endpoints to save

	mu    sync.Mutex
	byKey map[string]*storedEndpoints
}

// storedEndpoints caches a service's endpoint list as decoded from the replicated store.
type storedEndpoints struct {
	data           []byte
	revision       uint64
	records        []config.Record
	decodeErr      error
	lastWriteError string // why the last write failed
}

// load returns the stored endpoints of a service, decoded. s.mu must be held.
func (s *endpointStore) load(q state.DNSQuery) *storedEndpoints {
	key := endpointsKey(q)
	data, revision, err := s.documents.Get(key)
	e := s.byKey[key]
	if e == nil || e.revision != revision || !bytes.Equal(e.data, data) { // compare the data too: revision numbers restart in a new cluster
		e = &storedEndpoints{data: data, revision: revision, decodeErr: err}
		if revision != 0 && err == nil {
			e.records, e.decodeErr = decodeEndpoints(data)
		}
		s.byKey[key] = e
	}
	return e
}

// get returns the stored endpoints of a query, if there are any. s may be nil.
func (s *endpointStore) get(q state.DNSQuery) ([]config.Record, bool) {
	if s == nil {
		return nil, false
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	e := s.load(q)
	return e.records, e.revision != 0 && e.decodeErr == nil
}

// endpointsUpdate replaces the stored endpoints of a service, unless they have changed in the meantime.
type endpointsUpdate struct {
	query   state.DNSQuery
	old     *storedEndpoints
	records []config.Record
}

func (s *endpointStore) newUpdate(q state.DNSQuery, records []config.Record) endpointsUpdate {
	s.mu.Lock()
	defer s.mu.Unlock()
	return endpointsUpdate{query: q, old: s.load(q), records: records}
}

// put stores updates with as few Raft commands as possible, and returns the queries of those that were not stored.
func (s *endpointStore) put(ctx context.Context, updates []endpointsUpdate) (failed []state.DNSQuery) {
	var writes []store.Write
	byKey := map[string]endpointsUpdate{}
	for _, u := range updates {
		if err := u.old.decodeErr; err != nil { // never overwrite a document that this weir version cannot decode
			s.reportWriteError(u, err)
			failed = append(failed, u.query)
			continue
		}
		key := endpointsKey(u.query)
		byKey[key] = u
		writes = append(writes, store.Write{Key: key, Data: encodeEndpoints(u.records), IfRevision: &u.old.revision})
	}
	for key, err := range s.writeAll(ctx, writes) {
		failed = append(failed, byKey[key].query)
		_, noQuorum := errors.AsType[*consensus.NoQuorumError](err) // the status already shows that
		if !noQuorum && ctx.Err() == nil && !errors.Is(err, store.ErrConflict) {
			s.reportWriteError(byKey[key], err)
		}
	}
	return failed
}

// writeAll commits independent conditional writes in batches. It returns the errors of those that failed, by key.
func (s *endpointStore) writeAll(ctx context.Context, writes []store.Write) map[string]error {
	errs := map[string]error{}
	for _, batch := range store.SplitWrites(writes) {
		for len(batch) > 0 {
			_, err := s.documents.Write(ctx, batch...)
			if err == nil {
				break
			}
			var retry []store.Write // one conflict rejects the whole batch
			for _, w := range batch {
				if errors.Is(err, store.ErrConflict) && s.revision(w.Key) == *w.IfRevision {
					retry = append(retry, w)
				}
				errs[w.Key] = err
			}
			if len(retry) == len(batch) { // this node has not applied the conflicting write yet
				break
			}
			for _, w := range retry {
				delete(errs, w.Key)
			}
			batch = retry
		}
	}
	return errs
}

func (s *endpointStore) revision(key string) uint64 {
	_, revision, _ := s.documents.Get(key) // Get returns the revision even on error
	return revision
}

// reportWriteError records why an update was not stored, and logs that once.
func (s *endpointStore) reportWriteError(u endpointsUpdate, err error) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if problem := fmt.Sprintf("cannot store the endpoints of %s: %v", u.query.Question, err); problem != u.old.lastWriteError {
		u.old.lastWriteError = problem
		s.log.Logf(errorlog.Error, 0, "upstream %q: %s", u.query.Upstream, problem)
	}
}

// retainDecoded drops the decoded copies of all documents but those with the given keys.
func (s *endpointStore) retainDecoded(keys map[string]bool) {
	s.mu.Lock()
	defer s.mu.Unlock()
	maps.DeleteFunc(s.byKey, func(key string, _ *storedEndpoints) bool { return !keys[key] })
}

// listDocuments returns the stored endpoints and removed servers.
func (s *endpointStore) listDocuments() []store.Entry {
	return slices.Concat(s.documents.List(endpointsKeyPrefix), s.documents.List(removedServersKeyPrefix))
}

// deleteDocuments deletes those of listDocuments that have one of the keys. It ignores failures.
func (s *endpointStore) deleteDocuments(ctx context.Context, keys map[string]bool) {
	var writes []store.Write
	for _, e := range s.listDocuments() {
		if keys[e.Key] {
			writes = append(writes, store.Write{Key: e.Key, Delete: true}.If(e.Revision))
		}
	}
	s.writeAll(ctx, writes)
}

// problem returns why the endpoints of a query could not be stored, or "".
func (s *endpointStore) problem(q state.DNSQuery) string {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.load(q).lastWriteError
}

// storesEndpoints reports whether the answers to q are stored as endpoints. A standalone node stores DNS answers only for
// nxdomain=keep, and for drain_removed, whose sessions must survive the time until its first lookup.
func (s *Service) storesEndpoints(q *lb.DNSQuery) bool {
	if !q.Discovery.IsZero() {
		return true
	}
	keepsNotFound := q.Resolver != nil && q.Resolver.KeepNotFound
	return s.coordinator == nil && (keepsNotFound || q.DrainsRemoved)
}

// resultsToStore returns this node's last results of the queries whose answers are stored as endpoints.
func (s *Service) resultsToStore() map[state.DNSQuery]discovery.WatchUpdate {
	s.mu.Lock()
	defer s.mu.Unlock()
	results := map[state.DNSQuery]discovery.WatchUpdate{}
	for q, watch := range s.watches {
		if s.storesEndpoints(&watch.query) {
			results[q] = s.resultOf(watch)
		}
	}
	return results
}

// saveEndpoints stores a standalone node's endpoints whenever they change, so that they survive a restart.
func (s *Service) saveEndpoints(ctx context.Context) {
	for {
		var updates []endpointsUpdate
		results := s.resultsToStore()
		for q, result := range results {
			if !result.IsResolved() || result.Failure == discovery.TotalFailure {
				continue
			}
			if stored, ok := s.endpoints.get(q); !ok || !sameRecords(stored, result.Records) {
				updates = append(updates, s.endpoints.newUpdate(q, result.Records))
			}
		}
		var retry <-chan time.Time
		if failed := s.endpoints.put(ctx, updates); len(failed) > 0 {
			retry = time.After(time.Second)
		}
		tick.Sleep(ctx, time.Duration(len(results))*pausePerQuery)
		select {
		case <-ctx.Done():
			return
		case <-s.endpoints.wakeup:
		case <-retry:
		}
	}
}
