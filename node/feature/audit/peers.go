package audit

import (
	"context"
	"encoding/binary"
	"encoding/json"
	"errors"
	"maps"
	"math/rand/v2"
	"slices"
	"sync"
	"time"

	"github.com/weir-lb/weir/node/admin"
	"github.com/weir-lb/weir/node/capability"
)

// The RPC methods. They need only membership, so they work without a quorum and on a node whose Raft has stopped.
const (
	rpcPush    = "audit-push"    // takes a list of records, and returns whether they are on disk
	rpcDigests = "audit-digests" // returns recordSet.digests
	rpcFetch   = "audit-fetch"   // takes a fetchRequest, and returns a fetchResponse
)

const (
	// maxCopies is the most nodes that a caller waits for. With the handling node, they are a majority of five voters.
	maxCopies = 2
	// maxPageBytes keeps a list of records within the size of a message.
	maxPageBytes = 900 << 10

	rpcTimeout      = time.Second
	peerDiskTimeout = rpcTimeout / 2
	syncTimeout     = 5 * time.Second
)

// fetchRequest asks for the records of a group that the caller lacks.
type fetchRequest struct {
	Group string `json:"group"`
	Known []byte `json:"known"` // fingerprints of 8 bytes each
}

type fetchResponse struct {
	Records []*record `json:"records"` // newest first
	More    bool      `json:"more,omitempty"`
}

// pushItem is a record on its way to one node.
type pushItem struct {
	record *record
	saved  chan<- bool // receives whether the node has it on disk; buffered; may be nil
}

// peer is the state of the pushes to one node.
type peer struct {
	queue     []pushItem
	isSending bool
	isFailing bool // the last push has failed
}

// peers holds the nodes that are being pushed to or are failing, by ID.
type peers struct {
	mu   sync.Mutex
	byID map[string]*peer
}

// otherNodes returns the other members that are alive, and the size of the cluster.
func (s *Service) otherNodes() (reachable []admin.Node, total int) {
	all := s.opts.Cluster.Nodes()
	total = len(all)
	return slices.DeleteFunc(all, func(n admin.Node) bool { return n.Self || !isReachable(n) }), total
}

func isReachable(n admin.Node) bool { return n.Alive && n.Capabilities.Has(capability.Member) }

// replicate sends records to all other nodes, and waits until enough have saved them. If too few do, it waits for this node's journal.
func (s *Service) replicate(wait time.Duration, list ...*record) {
	nodes, total := s.otherNodes()
	s.forgetRemovedPeers()
	saved := make(chan bool, len(nodes))
	healthy := 0
	for _, n := range nodes {
		if s.enqueue(n, list, saved) {
			healthy++
		}
	}
	ctx, cancel := context.WithTimeout(context.Background(), wait)
	defer cancel()
	needed := min(total/2, maxCopies)
	if healthy < needed {
		wait = shortWait
	}
	if needed == 0 || !awaitCopies(saved, len(nodes), needed, wait) {
		s.awaitJournal(ctx)
	}
}

// forgetRemovedPeers drops the failing peers that are no longer in the cluster.
func (s *Service) forgetRemovedPeers() {
	all := s.opts.Cluster.Nodes()
	s.peers.mu.Lock()
	defer s.peers.mu.Unlock()
	maps.DeleteFunc(s.peers.byID, func(id string, p *peer) bool {
		return !p.isSending && !slices.ContainsFunc(all, func(n admin.Node) bool { return n.ID == id })
	})
}

// awaitCopies reports whether needed of the responses on saved are true within wait.
func awaitCopies(saved <-chan bool, responses, needed int, wait time.Duration) bool {
	timeout := time.After(wait)
	for ; needed > 0 && responses > 0; responses-- {
		select {
		case ok := <-saved:
			if ok {
				needed--
			}
		case <-timeout:
			return false
		}
	}
	return needed == 0
}

// enqueue queues records for a node, and reports whether its last push has succeeded. saved receives the result for the last record.
func (s *Service) enqueue(n admin.Node, list []*record, saved chan<- bool) (isHealthy bool) {
	s.peers.mu.Lock()
	defer s.peers.mu.Unlock()
	p := s.peers.byID[n.ID]
	if p == nil {
		p = &peer{}
		s.peers.byID[n.ID] = p
	}
	for _, r := range list {
		p.queue = append(p.queue, pushItem{record: r})
	}
	p.queue[len(p.queue)-1].saved = saved
	if !p.isSending {
		p.isSending = true
		go s.opts.Tasks.Loop(nil, controllerName, func() { s.send(n, p) })
	}
	return !p.isFailing
}

// send pushes a node's queue, so that concurrent records share a message. It does not retry: the node fetches what it has missed.
func (s *Service) send(n admin.Node, p *peer) {
	for items := s.dequeue(n, p); len(items) > 0; items = s.dequeue(n, p) {
		records := make([]*record, len(items))
		for i := range items {
			records[i] = items[i].record
		}
		var saved bool
		var err error
		for len(records) > 0 && err == nil {
			page := firstPage(records)
			records = records[len(page):]
			err = s.call(context.Background(), n, rpcPush, page, &saved)
		}
		s.peers.mu.Lock()
		p.isFailing = err != nil
		s.peers.mu.Unlock()
		for _, item := range items {
			if item.saved != nil {
				item.saved <- saved && err == nil
			}
		}
	}
}

// dequeue empties a node's queue. If there is nothing in it, the caller must stop sending.
func (s *Service) dequeue(n admin.Node, p *peer) []pushItem {
	s.peers.mu.Lock()
	defer s.peers.mu.Unlock()
	items := p.queue
	p.queue = nil
	p.isSending = len(items) > 0
	if !p.isSending && !p.isFailing {
		delete(s.peers.byID, n.ID)
	}
	return items
}

// firstPage returns the first records of a list that fit into one message.
func firstPage(list []*record) []*record {
	size := 0
	for i, r := range list {
		size += r.maxEncodedSize()
		if size > maxPageBytes {
			return list[:i]
		}
	}
	return list
}

func (s *Service) call(ctx context.Context, n admin.Node, method string, request, response any) error {
	ctx, cancel := context.WithTimeout(ctx, rpcTimeout)
	defer cancel()
	return s.opts.Cluster.CallNode(ctx, n, method, jsonLine(request), response)
}

// rpcHandlers returns the handlers of the RPC methods.
func (s *Service) rpcHandlers() map[string]func(ctx context.Context, body string) (any, error) {
	return map[string]func(context.Context, string) (any, error){rpcPush: s.handlePush, rpcDigests: s.handleDigests, rpcFetch: s.handleFetch}
}

func (s *Service) handlePush(ctx context.Context, body string) (any, error) {
	var list []*record
	if err := json.Unmarshal([]byte(body), &list); err != nil {
		return nil, err
	}
	s.mergeAll(list, fromCluster)
	ctx, cancel := context.WithTimeout(ctx, peerDiskTimeout)
	defer cancel()
	return s.awaitJournal(ctx), nil
}

func (s *Service) handleDigests(ctx context.Context, _ string) (any, error) {
	s.awaitLoaded(ctx, peerDiskTimeout)
	s.updateRefusals()
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.records.digests(), nil
}

func (s *Service) handleFetch(_ context.Context, body string) (any, error) {
	var request fetchRequest
	if err := json.Unmarshal([]byte(body), &request); err != nil {
		return nil, err
	}
	known := map[uint64]bool{}
	for rest := request.Known; len(rest) >= 8; rest = rest[8:] {
		known[binary.BigEndian.Uint64(rest)] = true
	}
	missing := slices.DeleteFunc(s.group(request.Group), func(r *record) bool { return known[r.fingerprint] })
	slices.Reverse(missing)
	page := firstPage(missing)
	return fetchResponse{Records: page, More: len(page) < len(missing)}, nil
}

// group returns a copy of the list of a group's records.
func (s *Service) group(name string) []*record {
	s.mu.Lock()
	defer s.mu.Unlock()
	return slices.Clone(s.records.groups[name])
}

// fetchFrom merges the records that a node has and this one lacks.
func (s *Service) fetchFrom(ctx context.Context, n admin.Node) error {
	var theirs map[string]uint64
	if err := s.call(ctx, n, rpcDigests, nil, &theirs); err != nil {
		return err
	}
	s.peers.mu.Lock()
	if p := s.peers.byID[n.ID]; p != nil {
		p.isFailing = false
	}
	s.peers.mu.Unlock()
	s.mu.Lock()
	own := s.records.digests()
	s.mu.Unlock()
	for name, digest := range theirs {
		for more := digest != own[name]; more; {
			request := fetchRequest{Group: name}
			for _, r := range s.group(name) {
				request.Known = binary.BigEndian.AppendUint64(request.Known, r.fingerprint)
			}
			var response fetchResponse
			if err := s.call(ctx, n, rpcFetch, request, &response); err != nil {
				return err
			}
			added := s.mergeAll(response.Records, fromCluster)
			more = response.More && (added > 0 || s.hasAny(response.Records))
		}
	}
	return nil
}

// hasAny reports whether the log has one of these revisions. If it has none after merging them, they are too old, and so are the rest.
func (s *Service) hasAny(list []*record) bool {
	s.mu.Lock()
	defer s.mu.Unlock()
	return slices.ContainsFunc(list, func(r *record) bool {
		return r != nil && s.records.byID[r.ID] != nil && s.records.byID[r.ID].fingerprint == r.fingerprint
	})
}

// fetchFromAny fetches from one random neighbor, so that the cost does not grow with the cluster.
func (s *Service) fetchFromAny(ctx context.Context) {
	nodes := slices.DeleteFunc(s.opts.Cluster.Neighbors(), func(n admin.Node) bool { return !isReachable(n) })
	if len(nodes) == 0 {
		return
	}
	ctx, cancel := context.WithTimeout(ctx, syncTimeout)
	defer cancel()
	_ = s.fetchFrom(ctx, nodes[rand.IntN(len(nodes))]) // the health summary already names unreachable nodes
}

// catchUp brings the log up to date with all nodes that respond.
func (s *Service) catchUp(ctx context.Context) admin.Coverage {
	s.awaitLoaded(ctx, longWait)
	s.updateRefusals()
	_, coverage := admin.Collect(ctx, s.opts.Cluster.Nodes(), syncTimeout, func(ctx context.Context, n admin.Node) (admin.None, error) {
		switch {
		case n.Self:
			return admin.None{}, nil
		case !isReachable(n):
			return admin.None{}, errors.New("the node is unreachable")
		}
		return admin.None{}, s.fetchFrom(ctx, n)
	})
	s.resolve()
	return coverage
}

// awaitLoaded waits until the journal has been read.
func (s *Service) awaitLoaded(ctx context.Context, limit time.Duration) {
	select {
	case <-s.journal.loaded:
	case <-ctx.Done():
	case <-time.After(limit):
	}
}
