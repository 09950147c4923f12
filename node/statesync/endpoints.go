package statesync

import (
	"bytes"
	"compress/gzip"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"net/netip"
	"slices"
	"sync"
	"time"

	"github.com/weir-lb/weir/config"
	"github.com/weir-lb/weir/consensus"
	"github.com/weir-lb/weir/consensus/state"
	"github.com/weir-lb/weir/discovery"
	"github.com/weir-lb/weir/lb/errorlog"
	"github.com/weir-lb/weir/node/store"
)

// The endpoints from Consul and Kubernetes are coordinated like DNS answers, but stored as replicated documents: a
// PutDNSAnswer command has no place for localities, and is too small for thousands of endpoints.

const (
	endpointsKeyPrefix = "discovery/"
	endpointsVersion   = 1
	// maxEndpointsSize limits a service's stored endpoint list after decompression, in bytes.
	maxEndpointsSize = 8 << 20
	// unusedEndpointsTTL is how long the endpoints of a removed server line are kept, in case the change is reverted.
	unusedEndpointsTTL = 10 * time.Minute
	// Before it stores a removal of endpoints, a node polls a second node up to maxRemovalConfirmPolls times,
	// removalConfirmPollInterval apart, to confirm the removal.
	maxRemovalConfirmPolls     = 30
	removalConfirmPollInterval = 25 * time.Millisecond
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
	Locality    string `json:"locality,omitempty"`
	Terminating bool   `json:"terminating,omitempty"`
}

func encodeEndpoints(records []config.Record) []byte {
	doc := endpointsDocument{Version: endpointsVersion}
	for _, r := range records {
		doc.Records = append(doc.Records, endpoint{r, r.Locality, r.Terminating})
	}
	var b bytes.Buffer
	z, _ := gzip.NewWriterLevel(&b, gzip.BestSpeed+1) // ignore the errors: the gzip level is valid, and writing to a bytes.Buffer cannot fail
	_ = json.NewEncoder(z).Encode(doc)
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
		e.Record.Locality, e.Record.Terminating = e.Locality, e.Terminating
		records = append(records, e.Record)
	}
	return records, nil
}

func endpointsKey(q state.DNSQuery) string {
	return endpointsKeyPrefix + string(q.Upstream) + " " + q.Host + " " + q.Discovery.String()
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

func (s *endpointStore) lockAndLoad(q state.DNSQuery) *storedEndpoints {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.load(q)
}

// put stores records as the endpoints of service q if approve, called with the currently stored ones, returns true. It
// reports whether they were stored.
func (s *endpointStore) put(ctx context.Context, q state.DNSQuery, records []config.Record, approve func(old []config.Record) bool) bool {
	e := s.lockAndLoad(q)
	err := e.decodeErr // never overwrite a document that this weir version cannot decode
	if err == nil {
		if !approve(e.records) {
			return false
		}
		_, err = s.documents.Write(ctx, store.Write{Key: endpointsKey(q), Data: encodeEndpoints(records), IfRevision: &e.revision})
	}
	if _, noQuorum := errors.AsType[*consensus.NoQuorumError](err); err == nil || noQuorum || ctx.Err() != nil || errors.Is(err, store.ErrConflict) {
		return err == nil // do not report a write conflict, a cancellation or a lost quorum, which the status already shows
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	if problem := fmt.Sprintf("cannot store the endpoints of %s: %v", q.Question, err); problem != e.lastWriteError {
		e.lastWriteError = problem
		s.log.Logf(errorlog.Error, 0, "upstream %q: %s", q.Upstream, problem)
	}
	return false
}

// problem returns why the endpoints of a query could not be stored, or "".
func (s *endpointStore) problem(q state.DNSQuery) string {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.load(q).lastWriteError
}

// proposeEndpoints stores a Consul or Kubernetes endpoint list for all nodes and reports whether it was accepted.
func (c *discoveryCoordinator) proposeEndpoints(ctx context.Context, q state.DNSQuery, records []config.Record) bool {
	return c.endpoints.put(ctx, q, records, func(old []config.Record) bool {
		if !c.committedState().IsMassServerRemoval(old, records) {
			return true
		}
		// The two nodes' endpoint lists need not be equal, since a busy service changes between their reads. The
		// confirming node must only agree that the removed endpoints are gone.
		remaining := addressesOf(records)
		confirms := func(remote []config.Record) bool {
			remoteHas := addressesOf(remote)
			return !slices.ContainsFunc(old, func(r config.Record) bool { return !remaining[addressOf(r)] && remoteHas[addressOf(r)] })
		}
		for poll := 1; c.findConfirmingNode(ctx, q, confirms) == ""; poll++ {
			if poll == maxRemovalConfirmPolls || c.isAnswerUnconfirmed(q) || !sleepCtx(ctx, removalConfirmPollInterval) {
				c.markAnswerUnconfirmed(q)
				return false
			}
		}
		return true
	})
}

// addressOf returns the address of a record from Consul or Kubernetes, which has exactly one.
func addressOf(r config.Record) (a netip.AddrPort) {
	if len(r.Addrs) > 0 {
		a = netip.AddrPortFrom(r.Addrs[0], r.Port)
	}
	return a
}

func addressesOf(records []config.Record) map[netip.AddrPort]bool {
	set := make(map[netip.AddrPort]bool, len(records))
	for _, r := range records {
		set[addressOf(r)] = true
	}
	return set
}

// saveEndpoints stores a standalone node's endpoints whenever they change, so that they survive a restart.
func (f *Syncer) saveEndpoints(ctx context.Context) {
	for {
		var retry <-chan time.Time
		for q, result := range f.localLookupResults() {
			if q.Discovery.IsZero() || !result.IsResolved() || result.Failure == discovery.TotalFailure {
				continue
			}
			if stored, ok := f.endpoints.get(q); ok && sameRecords(stored, result.Records) {
				continue
			}
			if !f.endpoints.put(ctx, q, result.Records, func([]config.Record) bool { return true }) {
				retry = time.After(time.Second)
			}
		}
		select {
		case <-ctx.Done():
			return
		case <-f.endpoints.wakeup:
		case <-retry:
		}
	}
}

// pruneEndpoints deletes the stored endpoints that cfg does not use, once all nodes have the same configuration.
func (f *Syncer) pruneEndpoints(ctx context.Context, cfg *config.Config, delay time.Duration) {
	used := map[string]bool{}
	for _, u := range cfg.Upstreams() {
		for i := range u.Servers {
			if s := &u.Servers[i]; !s.Discovery.IsZero() {
				used[endpointsKey(state.DNSQuery{Upstream: u.Key(), Question: s.Question()})] = true
			}
		}
	}
	s := f.endpoints
	unused := slices.DeleteFunc(s.documents.List(endpointsKeyPrefix), func(e store.Entry) bool { return used[e.Key] })
	for len(unused) > 0 && sleepCtx(ctx, delay) {
		unused = slices.DeleteFunc(unused, func(e store.Entry) bool {
			if len(f.ConfigDiffs()) > 0 {
				return false
			}
			s.mu.Lock()
			delete(s.byKey, e.Key)
			s.mu.Unlock()
			_, revision, _ := s.documents.Get(e.Key) // only the revision is needed, and Get returns it even on error
			if revision == 0 {
				return true
			}
			_, err := s.documents.Write(ctx, store.Write{Key: e.Key, Delete: true, IfRevision: &revision})
			return err == nil
		})
	}
}
