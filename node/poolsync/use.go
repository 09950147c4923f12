package poolsync

import (
	"context"
	"encoding/json"
	"fmt"
	"maps"
	"slices"
	"time"

	"github.com/weir-lb/weir/consensus/state"
	"github.com/weir-lb/weir/discovery"
	"github.com/weir-lb/weir/lb"
	"github.com/weir-lb/weir/node/transport"
)

const (
	// rpcDiscoveryUse is the RPC method that asks a node which of some stored items it uses; see cleanup.go.
	rpcDiscoveryUse = "discovery-use"
	// maxAbsence is how long items are kept for a node that cannot tell whether it uses them.
	maxAbsence = 24 * time.Hour
)

// useRequest is the request of rpcDiscoveryUse.
type useRequest struct {
	Keys []string `json:"keys"`
}

// useResponse is the response to rpcDiscoveryUse.
type useResponse struct {
	Used []string `json:"used,omitempty"`
	// IsIncomplete means that the node cannot load the configuration that it should run, which may use more.
	IsIncomplete bool `json:"incomplete,omitempty"`
}

// keyUse records when this process last used the stored items. Service.mu guards it.
type keyUse struct {
	done                <-chan struct{} // ends the running runCleanup
	trackedSince        time.Time       // zero until there is a configuration
	releasedAt          map[string]time.Time
	followsSharedConfig bool
}

// isTooYoung reports whether an earlier process may have used any item within unusedAnswerTTL.
func (u *keyUse) isTooYoung() bool {
	return u.trackedSince.IsZero() || time.Since(u.trackedSince) < unusedAnswerTTL
}

// keysOf returns the keys of the items that may be stored for a query.
func (s *Service) keysOf(q *lb.DNSQuery) (keys []string) {
	key := dnsQueryOf(*q)
	if s.storesEndpoints(q) {
		keys = append(keys, endpointsKey(key))
	} else if s.coordinator != nil {
		keys = append(keys, answerKey(key))
	}
	if q.DrainsRemoved {
		keys = append(keys, removedServersDocumentOf(key).Key)
	}
	if k, ok := discovery.SearchKeyOf(q.Query); ok {
		keys = append(keys, foundNameKey(k))
	}
	return keys
}

// noteReleasedKeys records that a watch ends. next is its replacement, or nil. s.mu must be held.
func (s *Service) noteReleasedKeys(old, next *queryWatch) {
	if next != nil && next.query.Resolver == old.query.Resolver && next.query.DrainsRemoved == old.query.DrainsRemoved {
		return
	}
	for _, key := range s.keysOf(&old.query) {
		s.keyUse.releasedAt[key] = time.Now()
	}
}

// usedKeys returns the keys that this process has used within unusedAnswerTTL.
func (s *Service) usedKeys() map[string]bool {
	used := map[string]bool{}
	for _, k := range s.resolver.FoundNames.LookedUp() {
		used[foundNameKey(k)] = true
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	for _, watch := range s.watches {
		for _, key := range s.keysOf(&watch.query) {
			used[key] = true
		}
	}
	for key, at := range s.keyUse.releasedAt {
		if time.Since(at) < unusedAnswerTTL {
			used[key] = true
		}
	}
	return used
}

func (s *Service) keyUseFlags() (isTooYoung, followsSharedConfig bool) {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.keyUse.isTooYoung(), s.keyUse.followsSharedConfig
}

// handleDiscoveryUse serves rpcDiscoveryUse.
func (s *Service) handleDiscoveryUse(_ context.Context, body []byte) ([]byte, error) {
	var request useRequest
	if err := json.Unmarshal(body, &request); err != nil {
		return nil, fmt.Errorf("decode discovery use request: %w", err)
	}
	response := useResponse{Used: request.Keys, IsIncomplete: s.cluster.LacksCurrentVersion()}
	if isTooYoung, _ := s.keyUseFlags(); !isTooYoung {
		used := s.usedKeys()
		response.Used = slices.DeleteFunc(request.Keys, func(key string) bool { return !used[key] })
	}
	return json.Marshal(response)
}

// askForUse sends rpcDiscoveryUse to nodes.
func (s *Service) askForUse(ctx context.Context, ids, keys []string) []transport.Response[useResponse] {
	body, _ := json.Marshal(useRequest{Keys: keys}) // strings can always be encoded
	return transport.QueryAllWithin(ctx, transport.RPCTimeout, ids, func(ctx context.Context, id string) (response useResponse, err error) {
		text, err := s.cluster.Call(ctx, id, rpcDiscoveryUse, body)
		if err == nil {
			err = json.Unmarshal(text, &response)
		}
		return response, err
	})
}

// useSurvey finds out which keys the other nodes use. Only runCleanup uses it.
type useSurvey struct {
	*Service
	absentSince map[string]time.Time // by the ID of each member that is not alive
}

func (u *useSurvey) noteAbsences() {
	if !u.isClustered() {
		return
	}
	alive := u.aliveNodeIDs()
	absentSince := map[string]time.Time{}
	u.cluster.State().EachNode(func(id state.NodeID, n state.Node) {
		if !n.Removed && !slices.Contains(alive, string(id)) && !u.cluster.IsWitnessNode(string(id)) {
			absentSince[string(id)] = timeOrNow(u.absentSince, string(id))
		}
	})
	u.absentSince = absentSince
}

// unusedByAll returns those of cleanupCandidates that no other node uses.
func (u *useSurvey) unusedByAll(ctx context.Context, candidates map[string]bool) []string {
	if len(candidates) == 0 || !u.isClustered() {
		return slices.Collect(maps.Keys(candidates))
	}
	isIncomplete := false
	for id, since := range u.absentSince {
		isIncomplete = isIncomplete || (time.Since(since) < maxAbsence && !u.syncer.HasSameConfig(id))
	}
	ids := slices.DeleteFunc(u.aliveNodeIDs(), func(id string) bool { return id == u.coordinator.selfID })
	for _, response := range u.askForUse(ctx, ids, slices.Collect(maps.Keys(candidates))) {
		if response.Err != nil {
			return nil
		}
		isIncomplete = isIncomplete || response.Value.IsIncomplete
		for _, key := range response.Value.Used {
			delete(candidates, key)
		}
	}
	if isIncomplete { // such a node may use anything, except what has left the shared configuration
		_, followsSharedConfig := u.keyUseFlags()
		maps.DeleteFunc(candidates, func(_ string, wasUsed bool) bool { return !wasUsed || !followsSharedConfig })
	}
	return slices.Collect(maps.Keys(candidates))
}
