package purge

import (
	"bytes"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/weir-lb/weir/internal/durable"
	"github.com/weir-lb/weir/internal/errorlog"
	cachestore "github.com/weir-lb/weir/lb/cache/store"
	"github.com/weir-lb/weir/node/transport"
)

// PurgeRPC is the method that delivers a batch to HandleRPC.
const PurgeRPC = "cache-purge"

const (
	// sendTimeout is how long a node may take to confirm a batch of cache purges.
	sendTimeout = 3 * time.Second
	// minSendInterval is the minimum time between sends of cache purges while a node is down. Batching them limits the
	// rate of Raft writes.
	minSendInterval = 200 * time.Millisecond
)

// Enqueue queues a purge, already applied on this node, to be sent to the other nodes. It does not block. It does
// nothing while the Service is stopped: the old process of an upgrade forwards its purges to the new one instead.
func (s *Service) Enqueue(p Purge) {
	if len(p.Key) > cachestore.MaxKeyLen+len("*") { // too long to be a cache key on any node
		return
	}
	s.queueMu.Lock()
	defer s.queueMu.Unlock()
	if !s.running {
		return
	}
	q := &s.unsentPurges
	q.Purges = append(q.Purges, Purge{p.Zone, bytes.Clone(p.Key)})
	q.size = q.size + p.size()
	if q.size > maxPendingPurgeBytes {
		s.opts.Log.Logf(errorlog.Warn, 0, "cache purge: purges arrive faster than they can be sent; the other nodes will purge the whole zone instead")
		*q = batch{Purges: wholeZonePurges(q.Purges)}
	}
	notify(s.wakeSender)
}

// runSender sends the queued purges to the other nodes. When ctx ends, it moves the remaining ones to the outbox, which
// is saved on disk.
func (s *Service) runSender(ctx context.Context) {
	for running := true; running; {
		select {
		case <-s.wakeSender:
		case <-ctx.Done():
		}
		running = ctx.Err() == nil
		s.queueMu.Lock()
		list := s.unsentPurges.Purges
		s.unsentPurges = batch{}
		s.running = running
		s.queueMu.Unlock()
		if failed := s.send(ctx, list, nil); len(failed) > 0 || s.hasUnlistedNodes() {
			select {
			case <-time.After(minSendInterval):
			case <-ctx.Done():
			}
		}
	}
}

// send delivers purges to all other nodes. It returns an error, by node ID, for each node that did not confirm every
// purge, and saves the missed purges to be committed to the purge log. localErr is set if this node has missed them.
func (s *Service) send(ctx context.Context, list []Purge, localErr error) map[string]error {
	failed := map[string]error{}
	confirmed := []string{s.opts.SelfID}
	if localErr != nil {
		failed[s.opts.SelfID] = localErr
		confirmed = nil
	}
	hasUnlistedNodes := s.hasUnlistedNodes() // first, because the list may be completed at any moment
	peers := s.opts.OtherNodeIDs()
	var unconfirmed []batch
	for _, b := range splitIntoBatches(list, confirmed) {
		body, _ := json.Marshal(b) // cannot fail: a batch has only strings and bytes
		responses := transport.QueryAll(peers, func(id string) (struct{}, error) {
			if failed[id] != nil { // skip a node that failed on an earlier batch, so that a hung node costs only one timeout
				return struct{}{}, failed[id]
			}
			return struct{}{}, s.callNode(ctx, id, body)
		})
		for i, id := range peers {
			if err := responses[i].Err; err != nil {
				failed[id] = err
			} else {
				b.Confirmed = append(b.Confirmed, id)
			}
		}
		if len(failed) > 0 || hasUnlistedNodes {
			unconfirmed = append(unconfirmed, b)
		}
	}
	s.addToOutbox(unconfirmed)
	return failed
}

// hasUnlistedNodes reports whether purges must go to the purge log for nodes that nothing waits for.
func (s *Service) hasUnlistedNodes() bool {
	return s.opts.HasUnlistedNodes != nil && s.opts.HasUnlistedNodes()
}

func (s *Service) callNode(ctx context.Context, id string, body []byte) error {
	ctx, cancel := context.WithTimeout(ctx, sendTimeout)
	defer cancel()
	return s.opts.CallNode(ctx, id, body)
}

// resendOutbox resends the cache purges that are not yet committed to the purge log to the nodes that missed them. A
// briefly unreachable node thus gets them even if the commit must wait for a quorum or for another node's upgrade.
func (s *Service) resendOutbox(ctx context.Context) {
	s.mu.Lock()
	pending := slices.Clone(s.persistentState.Outbox)
	s.mu.Unlock()
	transport.QueryAll(s.opts.OtherNodeIDs(), func(id string) (struct{}, error) {
		s.resendTo(ctx, id, pending)
		return struct{}{}, nil
	})
}

// resendTo sends a node the batches that it has not confirmed, until it does not respond, and records its confirmations.
func (s *Service) resendTo(ctx context.Context, id string, pending []batch) {
	sent := map[string]bool{}
	for _, b := range pending {
		if slices.Contains(b.Confirmed, id) {
			continue
		}
		body, _ := json.Marshal(b) // cannot fail: a batch has only strings and bytes
		err := s.callNode(ctx, id, body)
		if err == nil {
			sent[b.ID] = true
		} else if !wasDeferred(err) {
			break
		}
	}
	if len(sent) == 0 {
		return
	}
	s.updateStateFile(func(saved *savedState) {
		for i, b := range saved.Outbox {
			if sent[b.ID] {
				saved.Outbox[i].Confirmed = slices.Concat(b.Confirmed, []string{id})
			}
		}
	})
}

// wasDeferred reports whether the error of a call means that the node has received the purges but could not apply them.
func wasDeferred(err error) bool {
	callErr, _ := errors.AsType[*transport.CallError](err)
	_, responded := errors.AsType[*transport.HandlerError](err)
	return responded && (callErr == nil || !callErr.HandlerNotRun)
}

// Broadcast sends purges to the other nodes, and waits for them. localErr is the result of applying them on this node. failed
// holds an error, by node ID, for each node that did not confirm them. Those nodes apply them later from the replicated purge log;
// commitErr is set if they could not be committed there yet.
func (s *Service) Broadcast(ctx context.Context, localErr error, list ...Purge) (failed map[string]error, commitErr error) {
	if localErr != nil {
		for _, p := range list {
			s.deferPurge(p)
		}
	}
	failed = s.send(ctx, list, localErr)
	if len(failed) > 0 {
		commitErr = s.flushOutbox(ctx)
	}
	return failed, commitErr
}

// HandleRPC applies a batch of purges from another node. A nil error confirms the batch to the sender.
func (s *Service) HandleRPC(_ context.Context, body []byte) ([]byte, error) {
	var b batch
	if err := durable.DecodeVersionedJSON(body, formatVersion, &b); err != nil {
		return nil, fmt.Errorf("decode cache purges: %w", err)
	}
	return nil, s.applyPurges(b.Purges)
}
