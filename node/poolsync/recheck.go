package poolsync

import (
	"context"
	"encoding/json"
	"fmt"
	"maps"
	"net/netip"
	"slices"
	"sync"
	"time"

	"github.com/weir-lb/weir/config"
	"github.com/weir-lb/weir/consensus/state"
	"github.com/weir-lb/weir/internal/tick"
	"github.com/weir-lb/weir/node/transport"
)

// When a node cannot reach a discovered server, or has reloaded, the nodes that look the name up do so again. That changes no server
// by itself, so a node with a broken network causes only queries, whose rate package discovery limits.

const (
	// rpcRecheck is the RPC method that asks a node to recheck names.
	rpcRecheck = "recheck-names"
	// recheckBatchPause is the minimum time between two batches of reports.
	recheckBatchPause = 50 * time.Millisecond
	recheckTimeout    = time.Second
	// maxUnreachableAddrs limits the addresses of one batch. Those that are dropped are reported again when they fail again.
	maxUnreachableAddrs = 1000
)

// recheckRequest is the request of rpcRecheck.
type recheckRequest struct {
	Names []nameRecheck `json:"names,omitempty"`
	All   bool          `json:"all,omitempty"` // the sender has reloaded
}

type nameRecheck struct {
	state.DNSQuery
	Addrs []netip.Addr `json:"addrs"` // see discovery.Resolver.Recheck
}

// recheckInbox collects the reports that runRechecks has yet to handle.
type recheckInbox struct {
	wakeup chan struct{}

	mu    sync.Mutex
	batch recheckBatch
}

type recheckBatch struct {
	unreachable map[config.UpstreamKey]map[netip.Addr]bool
	numAddrs    int
	hasReloaded bool
}

func (in *recheckInbox) change(f func(*recheckBatch)) {
	in.mu.Lock()
	defer in.mu.Unlock()
	f(&in.batch)
	notify(in.wakeup)
}

func (in *recheckInbox) take() recheckBatch {
	in.mu.Lock()
	defer in.mu.Unlock()
	batch := in.batch
	in.batch = recheckBatch{}
	return batch
}

// reportUnreachable implements the function of lb.Balancer.OnUnreachable.
func (s *Service) reportUnreachable(key config.UpstreamKey, addr netip.Addr) {
	s.rechecks.change(func(b *recheckBatch) {
		if b.numAddrs == maxUnreachableAddrs {
			return
		}
		if b.unreachable == nil {
			b.unreachable = map[config.UpstreamKey]map[netip.Addr]bool{}
		}
		if b.unreachable[key] == nil {
			b.unreachable[key] = map[netip.Addr]bool{}
		}
		b.unreachable[key][addr] = true
		b.numAddrs++
	})
}

// RecheckNames has all names looked up again, whatever their TTLs. It follows a reload, and does not block.
func (s *Service) RecheckNames() {
	s.rechecks.change(func(b *recheckBatch) { b.hasReloaded = true })
}

// runRechecks passes the reports to the nodes that look up the names, until ctx is done.
func (s *Service) runRechecks(ctx context.Context) {
	for {
		select {
		case <-ctx.Done():
			return
		case <-s.rechecks.wakeup:
		}
		batch := s.rechecks.take()
		own := recheckRequest{Names: s.namesToRecheck(batch.unreachable), All: batch.hasReloaded}
		s.recheck(own)
		if s.isClustered() {
			s.forwardRechecks(ctx, own)
		}
		tick.Sleep(ctx, recheckBatchPause)
	}
}

// namesToRecheck returns the DNS names that have given the upstreams their unreachable addresses.
func (s *Service) namesToRecheck(unreachable map[config.UpstreamKey]map[netip.Addr]bool) (names []nameRecheck) {
	s.mu.Lock()
	defer s.mu.Unlock()
	for q, watch := range s.watches {
		reported := unreachable[q.Upstream]
		if reported == nil || !q.Discovery.IsZero() {
			continue
		}
		found := map[netip.Addr]bool{}
		if reported[netip.Addr{}] {
			found[netip.Addr{}] = true
		}
		for _, r := range s.recordsInUse(watch) {
			for _, addr := range r.Addrs {
				if reported[addr] {
					found[addr] = true
				}
			}
		}
		if len(found) > 0 {
			names = append(names, nameRecheck{DNSQuery: q, Addrs: slices.Collect(maps.Keys(found))})
		}
	}
	return names
}

// recheck applies a request to the names that this node looks up.
func (s *Service) recheck(request recheckRequest) {
	if request.All {
		s.resolver.RecheckAll()
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	for _, name := range request.Names {
		if watch := s.watches[name.DNSQuery]; watch != nil {
			s.resolver.Recheck(watch.query.Query, name.Addrs)
		}
	}
}

// forwardRechecks sends the primary and the secondary resolver of each name their part of a request. Their vote involves a third node.
func (s *Service) forwardRechecks(ctx context.Context, own recheckRequest) {
	c := s.coordinator
	view := c.nodesView()
	requests := map[string]recheckRequest{}
	for _, name := range own.Names {
		first, second := c.resolverNodes(queryHash(name.DNSQuery), view)
		for _, id := range []string{first, second} {
			requests[id] = recheckRequest{Names: append(requests[id].Names, name)}
		}
	}
	if own.All && s.numWatches() > 0 {
		for _, id := range c.aliveNodeIDs() {
			requests[id] = recheckRequest{Names: requests[id].Names, All: true}
		}
	}
	delete(requests, "")
	delete(requests, c.selfID)
	transport.QueryAllWithin(ctx, recheckTimeout, slices.Collect(maps.Keys(requests)), func(ctx context.Context, id string) ([]byte, error) {
		body, _ := json.Marshal(requests[id]) // it has only strings and addresses
		return s.cluster.Call(ctx, id, rpcRecheck, body)
	})
}

// handleRecheck serves rpcRecheck.
func (s *Service) handleRecheck(_ context.Context, body []byte) ([]byte, error) {
	var request recheckRequest
	if err := json.Unmarshal(body, &request); err != nil {
		return nil, fmt.Errorf("decode recheck request: %w", err)
	}
	s.recheck(request)
	return nil, nil
}
