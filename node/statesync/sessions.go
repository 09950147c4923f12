package statesync

import (
	"context"
	"encoding/binary"
	"encoding/json"
	"fmt"
	"slices"
	"time"

	"github.com/weir-lb/weir/consensus/state"
	"github.com/weir-lb/weir/gossip"
	"github.com/weir-lb/weir/internal/task"
	"github.com/weir-lb/weir/lb/health"
	"github.com/weir-lb/weir/lb/limit/zone"
	"github.com/weir-lb/weir/lb/sticky"
	"github.com/weir-lb/weir/lb/tlsconfig"
	"github.com/weir-lb/weir/lb/upstream"
	"github.com/weir-lb/weir/node/transport"
)

// maxNodesForFullReplication is the largest cluster in which every node stores every learned sticky session. In larger
// ones each session is stored on three nodes, its owners.
const maxNodesForFullReplication = 5

// stickyKeyQueryFanout is how many nodes are queried for a sticky cookie encryption key that this node lacks.
const stickyKeyQueryFanout = 5

// balancerSharedState is the part of the balancer that sessionSync uses.
type balancerSharedState interface {
	SetStickyKeys(*sticky.KeyRing)
	MergeSessions(zone string, list []sticky.Session)
	FindSession(zone string, key sticky.SessionKey) (sticky.Session, bool)
	AddRateLimitCounts(name string, list []zone.KeyRequestCount, delay time.Duration)
	ScanSyncedSessions(f func(zone string, list []sticky.Session) bool)
}

// sessionSync sends learned sessions and rate limit counts to other nodes, and queries them for missing sessions,
// sticky keys and OCSP responses. It is safe for concurrent use.
type sessionSync struct {
	selfID                   string
	otherNodeIDs             func() []string          // lists the other live nodes
	nodeIDsNotInGossip       func() []string          // lists live nodes that gossip does not know yet
	localities               func() map[string]string // of the live nodes, by ID
	balancer                 balancerSharedState
	localOCSPResponse        func(tlsconfig.StapleID) ([]byte, error) // returns the local OCSP response
	committedState           func() *state.State
	deriveBootstrapStickyKey func(*state.State) []byte // returns the sticky key derived from the cluster secret
	sendSessions             func(to []string, zone string, list []gossip.StickySession) error
	sendRateLimitCounts      func(to []string, zone string, list []gossip.RateLimitCount)
	callNode                 func(ctx context.Context, node, method string, body []byte) ([]byte, error)
	callAddr                 func(ctx context.Context, addr, method string, body []byte) ([]byte, error)

	tasks       *task.Supervisor
	liveNodes   *liveNodes // watched by runSessionRebalancer
	newSessions newSessionQueue
}

// RPC methods of sessionSync.
const (
	rpcFindSession   = "find-session"
	rpcFindStickyKey = "find-key"
	rpcOCSPStaple    = "staple"
)

// sessionQuery asks another node for a learned sticky session, by its key.
type sessionQuery struct {
	Zone string `json:"zone"`
	Key  []byte `json:"key"`
}

// sessionResponse is the response to a sessionQuery. The other fields are zero unless Known is set.
type sessionResponse struct {
	Known  bool   `json:"known"`
	Server uint64 `json:"server,omitempty"`
	Seen   int64  `json:"seen,omitempty"`
}

// stickyKeyQuery asks another node for the key ring that contains a given sticky cookie encryption key.
type stickyKeyQuery struct {
	ID uint16 `json:"id"`
}

// stickyKeyResponse is the response to a stickyKeyQuery. Ring is empty if the key is unknown.
type stickyKeyResponse struct {
	Index uint64        `json:"index"` // Raft log index of the responding node's state
	Ring  state.KeyRing `json:"ring,omitempty"`
}

// sessionOwners returns those of nodes that must store the sticky session with the given key. If the three owners are in one locality, a
// fourth one is in another. It does not replace one of them, so nodes that know different localities still agree on three.
func sessionOwners(key sticky.SessionKey, nodes []string, localities map[string]string) []string {
	if len(nodes) <= maxNodesForFullReplication {
		return nodes
	}
	hash := binary.BigEndian.Uint64(key[:])
	owners := health.ProberNodesForPeer(hash, nodes)
	locality := localities[owners[0]]
	isElsewhere := func(id string) bool { return localities[id] != locality }
	if locality == "" || slices.ContainsFunc(owners, isElsewhere) {
		return owners
	}
	elsewhere := slices.DeleteFunc(slices.Clone(nodes), func(id string) bool { return !isElsewhere(id) })
	if len(elsewhere) == 0 {
		return owners
	}
	return append(owners, health.ProberNodesForPeer(hash, elsewhere)[0])
}

// PublishSessions sends newly learned sessions to the nodes that own them. Sessions that overflow gossip's queue are
// dropped and counted; a node that misses one queries for it.
func (s *sessionSync) PublishSessions(zone string, list []sticky.Session) {
	others := s.otherNodeIDs()
	if len(others) < maxNodesForFullReplication {
		_ = s.sendSessions(others, zone, toGossipSessions(list)) // ignore the error: gossip counts the sticky sessions that it drops
		return
	}
	for to, batch := range s.groupByOwner(list, others) {
		_ = s.sendSessions([]string{to}, zone, toGossipSessions(batch)) // ignore the error: gossip counts the sticky sessions that it drops
	}
}

// groupByOwner returns the sessions that each of the other nodes must store.
func (s *sessionSync) groupByOwner(list []sticky.Session, others []string) map[string][]sticky.Session {
	all := append(others, s.selfID)
	localities := s.localities()
	batches := map[string][]sticky.Session{}
	for _, l := range list {
		for _, to := range sessionOwners(l.Key, all, localities) {
			batches[to] = append(batches[to], l)
		}
	}
	delete(batches, s.selfID)
	return batches
}

func toGossipSessions(list []sticky.Session) []gossip.StickySession {
	out := make([]gossip.StickySession, len(list))
	for i, l := range list {
		out[i] = gossip.StickySession{Key: l.Key, Server: uint64(l.Server), Seen: l.Seen}
	}
	return out
}

// onSessions stores sessions received from another node.
func (s *sessionSync) onSessions(zone string, list []gossip.StickySession) {
	received := make([]sticky.Session, len(list))
	for i, l := range list {
		received[i] = sticky.Session{Key: l.Key, Server: upstream.ServerID(l.Server), Seen: l.Seen}
	}
	s.balancer.MergeSessions(zone, received)
}

// rateLimitBatchDelayPerNode is multiplied by the number of receiving nodes to give the delay between batches of rate limit
// counts, so that a node's send rate does not grow with the cluster.
const rateLimitBatchDelayPerNode = 20 * time.Millisecond

// PublishCounts sends this node's request counts for a cluster-wide rate limit to all other nodes. It returns how long
// to collect counts before the next call.
func (s *sessionSync) PublishCounts(name string, list []zone.KeyRequestCount) (delay time.Duration) {
	out := make([]gossip.RateLimitCount, len(list))
	for i, c := range list {
		out[i] = gossip.RateLimitCount(c)
	}
	others := s.otherNodeIDs()
	s.sendRateLimitCounts(others, name, out)
	return time.Duration(max(len(others), 2)) * rateLimitBatchDelayPerNode
}

// onRateLimitCounts adds limit counts received from another node.
func (s *sessionSync) onRateLimitCounts(name string, list []gossip.RateLimitCount, delay time.Duration) {
	received := make([]zone.KeyRequestCount, len(list))
	for i, c := range list {
		received[i] = zone.KeyRequestCount(c)
	}
	s.balancer.AddRateLimitCounts(name, received, delay)
}

// QuerySession looks up a sticky session that this node lacks on the nodes that should store it. It also queries nodes
// that gossip has not announced yet, because they cannot have sent their sessions to this one, and in a small cluster those that
// it may have declared dead by mistake.
func (s *sessionSync) QuerySession(ctx context.Context, zone string, key sticky.SessionKey) (found sticky.Session, ok bool) {
	targets := s.nodeIDsNotInGossip() // list the nodes not yet in gossip first, then gossip's members, so that a node joining in between is not missed
	others := s.otherNodeIDs()
	targets = append(targets, sessionOwners(key, append(others, s.selfID), s.localities())...)
	if len(others) < maxNodesForFullReplication {
		targets = append(targets, s.liveNodes.recentlyDead()...)
	}
	body, err := json.Marshal(sessionQuery{zone, key[:]})
	if err != nil {
		return found, false
	}
	ask := func(ctx context.Context, node string) ([]byte, error) {
		return s.callAboutSessions(ctx, node, rpcFindSession, body)
	}
	s.callAll(ctx, targets, ask, func(response []byte) (done bool) {
		var resp sessionResponse
		if json.Unmarshal(response, &resp) == nil && resp.Known {
			found = sticky.Session{Key: key, Server: upstream.ServerID(resp.Server), Seen: resp.Seen}
			ok = true
		}
		return ok
	})
	if !ok { // check the local table again: a node that is shutting down may have pushed the sticky session here instead of responding
		return s.balancer.FindSession(zone, key)
	}
	return found, true
}

// QueryKey queries other nodes for a sticky cookie key, and reports whether none of them has it. It accepts a key only
// from a node whose Raft index is ahead of this node's; otherwise the key may have been revoked since.
func (s *sessionSync) QueryKey(ctx context.Context, id uint16) (none bool) {
	targets := s.otherNodeIDs()
	targets = targets[:min(len(targets), stickyKeyQueryFanout)]
	body, err := json.Marshal(stickyKeyQuery{id})
	if err != nil || len(targets) == 0 {
		return false
	}
	misses := 0
	found := false
	localIndex := s.committedState().Index()
	ask := func(ctx context.Context, node string) ([]byte, error) {
		return s.callNode(ctx, node, rpcFindStickyKey, body)
	}
	s.callAll(ctx, targets, ask, func(response []byte) (done bool) {
		var resp stickyKeyResponse
		if json.Unmarshal(response, &resp) != nil {
			return false
		}
		if resp.Index <= localIndex || !hasKey(resp.Ring, id) {
			misses++
			return false
		}
		found = s.applyNewerStickyKeys(&resp)
		return found
	})
	return !found && misses == len(targets)
}

// remoteOCSPFetchTimeout bounds the wait for another node to query an OCSP responder.
const remoteOCSPFetchTimeout = 15 * time.Second

// ShareStaple gets a certificate's OCSP response from one of up to three nodes assigned to query the OCSP responder, in
// order of preference, and passes it to accept. If they fail, this node calls fetch to query the
// responder itself.
func (s *sessionSync) ShareStaple(ctx context.Context, id tlsconfig.StapleID, fetch func() error, accept func(response []byte) error) error {
	from := health.ProberNodesForPeer(binary.BigEndian.Uint64(id[:]), append(s.otherNodeIDs(), s.selfID))
	if !slices.Contains(from, s.selfID) {
		from = append(from, s.selfID)
	}
	var localErr error // return this node's own OCSP error, which says more than another node's
	for _, node := range from {
		if node != s.selfID {
			if s.fetchStapleFrom(ctx, node, id, accept) == nil {
				return nil
			}
		} else {
			localErr = fetch()
			if localErr == nil {
				return nil
			}
		}
	}
	return localErr
}

func (s *sessionSync) fetchStapleFrom(ctx context.Context, node string, id tlsconfig.StapleID, accept func(response []byte) error) error {
	ctx, cancel := context.WithTimeout(ctx, remoteOCSPFetchTimeout)
	defer cancel()
	response, err := s.callNode(ctx, node, rpcOCSPStaple, id[:])
	if err != nil {
		return err
	}
	return accept(response)
}

// handleStaple serves rpcOCSPStaple. OCSP responses are public, so it also serves nodes that have not joined yet.
func (s *sessionSync) handleStaple(_ context.Context, _ transport.RemoteNode, body []byte) ([]byte, error) {
	if len(body) != len(tlsconfig.StapleID{}) {
		return nil, fmt.Errorf("invalid OCSP staple request: ID has %d bytes, want %d", len(body), len(tlsconfig.StapleID{}))
	}
	return s.localOCSPResponse(tlsconfig.StapleID(body))
}

// applyNewerStickyKeys applies the sticky cookie keys in another node's response if that node's Raft state is newer,
// and reports whether it did.
func (s *sessionSync) applyNewerStickyKeys(resp *stickyKeyResponse) bool {
	if resp.Index <= s.committedState().Index() || len(resp.Ring) == 0 {
		return false
	}
	keys, err := stickyKeys(resp.Ring, s.deriveBootstrapStickyKey(s.committedState()))
	if err != nil {
		return false
	}
	s.balancer.SetStickyKeys(keys)
	return true
}

// pushAllSessions sends a starting node all sticky sessions that it must store.
func (s *sessionSync) pushAllSessions(ctx context.Context, to string) (err error) {
	nodes := append(s.otherNodeIDs(), s.selfID)
	if !slices.Contains(nodes, to) { // gossip may have just declared the recipient dead; include it anyway
		nodes = append(nodes, to)
	}
	localities := s.localities()
	s.balancer.ScanSyncedSessions(func(zone string, list []sticky.Session) (more bool) {
		list = slices.DeleteFunc(list, func(l sticky.Session) bool { return !slices.Contains(sessionOwners(l.Key, nodes, localities), to) })
		if len(list) > 0 {
			_, err = s.callNode(ctx, to, rpcPushSessions, gossip.EncodeSessions(zone, toGossipSessions(list)))
		}
		return err == nil
	})
	return err
}

func hasKey(r state.KeyRing, id uint16) bool {
	return slices.ContainsFunc(r, func(k state.Key) bool { return k.ID == id })
}

// nodeCall makes an RPC to a node and returns the response.
type nodeCall func(ctx context.Context, node string) ([]byte, error)

// callAll calls the targets concurrently, except this node, and passes the responses to f one at a time. It returns
// when f returns true, all have responded, or ctx is done.
func (s *sessionSync) callAll(ctx context.Context, targets []string, call nodeCall, f func(response []byte) (done bool)) {
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	responses := make(chan []byte, len(targets))
	pending := 0
	for _, node := range targets {
		if node == s.selfID {
			continue
		}
		pending++
		go func() {
			defer s.tasks.Recover("sticky session lookup")
			response, err := call(ctx, node)
			if err != nil {
				response = nil // treat a failed RPC as a "not found" response
			}
			responses <- response
		}()
	}
	for range pending {
		select {
		case response := <-responses:
			if response != nil && f(response) {
				return
			}
		case <-ctx.Done():
			return
		}
	}
}

// handleFindSession serves rpcFindSession.
func (s *sessionSync) handleFindSession(_ context.Context, body []byte) ([]byte, error) {
	var q sessionQuery
	if err := json.Unmarshal(body, &q); err != nil {
		return nil, fmt.Errorf("decode sticky session query: %w", err)
	}
	if len(q.Key) != len(sticky.SessionKey{}) {
		return nil, fmt.Errorf("invalid sticky session query: key has %d bytes, want %d", len(q.Key), len(sticky.SessionKey{}))
	}
	l, ok := s.balancer.FindSession(q.Zone, sticky.SessionKey(q.Key))
	return json.Marshal(sessionResponse{Known: ok, Server: uint64(l.Server), Seen: l.Seen})
}

// handleFindStickyKey serves rpcFindStickyKey. The response is secret, so it must be served to members only.
func (s *sessionSync) handleFindStickyKey(_ context.Context, body []byte) ([]byte, error) {
	var q stickyKeyQuery
	if err := json.Unmarshal(body, &q); err != nil {
		return nil, fmt.Errorf("decode sticky cookie key query: %w", err)
	}
	st := s.committedState()
	resp := stickyKeyResponse{Index: st.Index()}
	if ring := st.KeyRing(state.StickyKeyRing); hasKey(ring, q.ID) {
		resp.Ring = ring
	}
	return json.Marshal(resp)
}

const (
	// recentSessionWindow is the age up to which a learned session may still be waiting in gossip's send queue.
	recentSessionWindow = 2 * time.Second
	// sessionFlushTimeout allows for a TLS handshake between two nodes that are short of CPU.
	sessionFlushTimeout = 2 * time.Second
)

// flushRecentSessions sends recently learned sessions to the other nodes, before this one leaves and they cannot query it.
func (f *Syncer) flushRecentSessions() {
	if !f.Balancer.HasConfig() {
		return
	}
	ctx, cancel := context.WithTimeout(context.Background(), sessionFlushTimeout)
	defer cancel()
	zones := f.Balancer.SessionsUsedSince(time.Now().Add(-recentSessionWindow))
	var calls task.Group
	for zone, list := range zones {
		if _, shared := f.Balancer.FindSession(zone, list[0].Key); !shared {
			continue
		}
		for _, id := range f.otherNodeIDs() {
			calls.Go(func() {
				for batch := range slices.Chunk(list, sticky.UpdateBatchSize) {
					body := gossip.EncodeSessions(zone, toGossipSessions(batch))
					if _, err := f.callAboutSessions(ctx, id, rpcPushSessions, body); err != nil {
						return // give up on this node; gossip may still deliver the sessions
					}
				}
			})
		}
	}
	calls.Wait()
}
