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
	// IsYoung means that an earlier process of the node may have used more within unusedAnswerTTL.
	IsYoung bool `json:"young,omitempty"`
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
	if q.DrainsRemoved || s.partialAnswers.keepTime(key) > 0 {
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
	isYoung, _ := s.keyUseFlags()
	isStarting := !s.syncer.ClientPortsOpen() // it may not have all of its configuration yet
	used := s.usedKeys()
	return json.Marshal(useResponse{
		Used:         slices.DeleteFunc(request.Keys, func(key string) bool { return !used[key] }),
		IsIncomplete: s.cluster.LacksCurrentVersion() || (isYoung && isStarting),
		IsYoung:      isYoung,
	})
}

// askOthers sends rpcDiscoveryUse to the other live nodes.
func (s *Service) askOthers(ctx context.Context, keys []string) []transport.Response[useResponse] {
	if len(keys) == 0 || !s.isClustered() {
		return nil
	}
	ids := slices.DeleteFunc(s.aliveNodeIDs(), func(id string) bool { return id == s.coordinator.selfID })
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
	// unusedSince holds when a survey first found that no node uses a key. That covers the earlier process of a young node.
	unusedSince map[string]time.Time
}

// forgetUsed drops the keys that are gone, or that this node uses.
func (u *useSurvey) forgetUsed(stored, used map[string]bool) {
	maps.DeleteFunc(u.unusedSince, func(key string, _ time.Time) bool { return !stored[key] || used[key] })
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

// unusedByAll returns those of cleanupCandidates that no node has used within unusedAnswerTTL.
func (u *useSurvey) unusedByAll(ctx context.Context, candidates map[string]bool) (unused []string) {
	hasYoungNode, followsSharedConfig := u.keyUseFlags()
	isIncomplete := false
	for id, since := range u.absentSince {
		isIncomplete = isIncomplete || (time.Since(since) < maxAbsence && !u.syncer.HasSameConfig(id))
	}
	isUsed := map[string]bool{}
	for _, response := range u.askOthers(ctx, slices.Collect(maps.Keys(candidates))) {
		if response.Err != nil {
			return nil
		}
		isIncomplete = isIncomplete || response.Value.IsIncomplete
		hasYoungNode = hasYoungNode || response.Value.IsYoung
		for _, key := range response.Value.Used {
			isUsed[key] = true
			delete(u.unusedSince, key)
		}
	}
	for key, wasUsed := range candidates {
		hasLeftSharedConfig := wasUsed && followsSharedConfig
		if isUsed[key] || (isIncomplete && !hasLeftSharedConfig) { // such a node may use anything else
			continue
		}
		u.unusedSince[key] = timeOrNow(u.unusedSince, key)
		if !hasYoungNode || time.Since(u.unusedSince[key]) >= unusedAnswerTTL {
			unused = append(unused, key)
		}
	}
	return unused
}
