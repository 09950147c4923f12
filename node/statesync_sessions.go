package node

import (
	"context"
	"encoding/binary"
	"encoding/json"
	"fmt"
	"slices"
	"time"

	"github.com/weir-lb/weir/consensus"
	"github.com/weir-lb/weir/gossip"
	"github.com/weir-lb/weir/lb/cert"
	"github.com/weir-lb/weir/lb/health"
	"github.com/weir-lb/weir/lb/limit/zone"
	"github.com/weir-lb/weir/lb/upstream"
	"github.com/weir-lb/weir/node/link"
)

// maxFullReplicationNodes is the largest cluster in which every node gets every learned session. In larger ones each
// session has three owners.
const maxFullReplicationNodes = 5

// keyQueryFanout is how many nodes are queried for a missing sticky key.
const keyQueryFanout = 5

// stickyTables is the part of the balancer that sessionSync uses.
type stickyTables interface {
	SetStickyKeys(*upstream.KeyRing)
	MergeSessions(zone string, list []upstream.LearnedSession)
	FindSession(zone string, key upstream.SessionKey) (upstream.LearnedSession, bool)
	AddCounts(name string, list []zone.Count, delay time.Duration)
	SharedSessions(f func(zone string, list []upstream.LearnedSession) bool)
}

// sessionSync sends learned sessions and rate limit counts to other nodes, and queries them for missing sessions,
// sticky keys and OCSP responses. It is safe for concurrent use.
type sessionSync struct {
	self         string
	others       func() []string // IDs of the other live nodes
	tables       stickyTables
	staple       func(cert.StapleID) ([]byte, error) // returns the local OCSP response
	state        func() *consensus.State
	bootstrapKey func(*consensus.State) []byte // see stickyKeys
	sendSessions func(to []string, zone string, list []gossip.Session) error
	sendCounts   func(to []string, zone string, list []gossip.Count)
	call         func(ctx context.Context, node, method string, body []byte) ([]byte, error)

	live *liveNodes // for runRebalancer
}

// RPC methods of sessionSync.
const (
	rpcFindSession = "find-session"
	rpcFindKey     = "find-key"
	rpcStaple      = "staple"
)

// sessionQuery requests a session by its key.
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

// keyQuery requests the ring that contains a sticky key.
type keyQuery struct {
	ID uint16 `json:"id"`
}

// keyResponse is the response to a keyQuery. Ring is empty if the key is unknown.
type keyResponse struct {
	Index uint64         `json:"index"` // log index of the responder's state
	Ring  consensus.Ring `json:"ring,omitempty"`
}

// sessionOwners returns the nodes that store a session.
func sessionOwners(key upstream.SessionKey, nodes []string) []string {
	if len(nodes) <= maxFullReplicationNodes {
		return nodes
	}
	return health.Probers(binary.BigEndian.Uint64(key[:]), nodes)
}

// PublishSessions sends newly learned sessions to their owners. Gossip counts sessions that overflow its queue, and a node that
// misses one queries for it.
func (s *sessionSync) PublishSessions(zone string, list []upstream.LearnedSession) {
	others := s.others()
	if len(others) < maxFullReplicationNodes {
		_ = s.sendSessions(others, zone, toGossipSessions(list)) // gossip counts drops
		return
	}
	all := append(others, s.self)
	shares := map[string][]upstream.LearnedSession{}
	for _, l := range list {
		for _, to := range sessionOwners(l.Key, all) {
			shares[to] = append(shares[to], l)
		}
	}
	delete(shares, s.self)
	for to, share := range shares {
		_ = s.sendSessions([]string{to}, zone, toGossipSessions(share)) // gossip counts drops
	}
}

func toGossipSessions(list []upstream.LearnedSession) []gossip.Session {
	out := make([]gossip.Session, len(list))
	for i, l := range list {
		out[i] = gossip.Session{Key: l.Key, Server: uint64(l.Server), Seen: l.Seen}
	}
	return out
}

// onSessions stores sessions received from another node.
func (s *sessionSync) onSessions(zone string, list []gossip.Session) {
	received := make([]upstream.LearnedSession, len(list))
	for i, l := range list {
		received[i] = upstream.LearnedSession{Key: l.Key, Server: upstream.ServerID(l.Server), Seen: l.Seen}
	}
	s.tables.MergeSessions(zone, received)
}

// countBatchDelay is the batching delay per receiving node, so that a node's cost does not grow with the cluster.
const countBatchDelay = 20 * time.Millisecond

// PublishCounts sends this node's counts for a cluster-wide limit to all other nodes. It returns how long to batch the next
// counts.
func (s *sessionSync) PublishCounts(name string, list []zone.Count) (delay time.Duration) {
	out := make([]gossip.Count, len(list))
	for i, c := range list {
		out[i] = gossip.Count(c)
	}
	others := s.others()
	s.sendCounts(others, name, out)
	return time.Duration(max(len(others), 2)) * countBatchDelay
}

// onCounts adds limit counts received from another node.
func (s *sessionSync) onCounts(name string, list []gossip.Count, delay time.Duration) {
	received := make([]zone.Count, len(list))
	for i, c := range list {
		received[i] = zone.Count(c)
	}
	s.tables.AddCounts(name, received, delay)
}

// QuerySession queries the owners of a session that this node does not have.
func (s *sessionSync) QuerySession(ctx context.Context, zone string, key upstream.SessionKey) (found upstream.LearnedSession, ok bool) {
	targets := sessionOwners(key, append(s.others(), s.self))
	body, err := json.Marshal(sessionQuery{zone, key[:]})
	if err != nil {
		return found, false
	}
	s.callAll(ctx, targets, rpcFindSession, body, func(answer []byte) (done bool) {
		var a sessionResponse
		if json.Unmarshal(answer, &a) == nil && a.Known {
			found, ok = upstream.LearnedSession{Key: key, Server: upstream.ServerID(a.Server), Seen: a.Seen}, true
		}
		return ok
	})
	if !ok { // a node that was leaving may have sent it instead of responding
		return s.tables.FindSession(zone, key)
	}
	return found, true
}

// QueryKey queries other nodes for a sticky key, and reports whether all of them lack it. A node that is not ahead of
// this one counts as lacking it, since its key may have been revoked.
func (s *sessionSync) QueryKey(ctx context.Context, id uint16) (none bool) {
	targets := s.others()
	targets = targets[:min(len(targets), keyQueryFanout)]
	body, err := json.Marshal(keyQuery{id})
	if err != nil || len(targets) == 0 {
		return false
	}
	misses, found, localIndex := 0, false, s.state().Index()
	s.callAll(ctx, targets, rpcFindKey, body, func(answer []byte) (done bool) {
		var a keyResponse
		if json.Unmarshal(answer, &a) != nil {
			return false
		}
		if a.Index <= localIndex || !hasKey(a.Ring, id) {
			misses++
			return false
		}
		found = s.applyNewerRing(&a)
		return found
	})
	return !found && misses == len(targets)
}

// stapleTimeout bounds the wait for another node to query an OCSP responder.
const stapleTimeout = 15 * time.Second

// ShareStaple is a cert.ShareFunc. Up to three nodes are assigned to query a certificate's OCSP responder, in order of
// preference. Other nodes, and older versions, query it themselves if those fail.
func (s *sessionSync) ShareStaple(ctx context.Context, id cert.StapleID, fetch func() error, accept func(response []byte) error) error {
	from := health.Probers(binary.BigEndian.Uint64(id[:]), append(s.others(), s.self))
	if !slices.Contains(from, s.self) {
		from = append(from, s.self)
	}
	var localErr error // more informative than a remote error
	for _, node := range from {
		if node != s.self {
			if s.fetchStapleFrom(ctx, node, id, accept) == nil {
				return nil
			}
		} else if localErr = fetch(); localErr == nil {
			return nil
		}
	}
	return localErr
}

func (s *sessionSync) fetchStapleFrom(ctx context.Context, node string, id cert.StapleID, accept func(response []byte) error) error {
	ctx, cancel := context.WithTimeout(ctx, stapleTimeout)
	defer cancel()
	response, err := s.call(ctx, node, rpcStaple, id[:])
	if err != nil {
		return err
	}
	return accept(response)
}

// handleStaple serves rpcStaple. OCSP responses are public, so it also serves nodes that have not joined yet.
func (s *sessionSync) handleStaple(_ context.Context, _ link.Node, body []byte) ([]byte, error) {
	if len(body) != len(cert.StapleID{}) {
		return nil, fmt.Errorf("an OCSP response is asked for by %d bytes, not %d", len(body), len(cert.StapleID{}))
	}
	return s.staple(cert.StapleID(body))
}

// applyNewerRing applies another node's sticky keys if its state is newer, and reports whether it did.
func (s *sessionSync) applyNewerRing(a *keyResponse) bool {
	if a.Index <= s.state().Index() || len(a.Ring) == 0 {
		return false
	}
	keys, err := stickyKeys(a.Ring, s.bootstrapKey(s.state()))
	if err != nil {
		return false
	}
	s.tables.SetStickyKeys(keys)
	return true
}

// pushAllSessions sends a starting node all sessions that it owns.
func (s *sessionSync) pushAllSessions(ctx context.Context, to string) (err error) {
	nodes := append(s.others(), s.self)
	if !slices.Contains(nodes, to) { // it was just declared dead
		nodes = append(nodes, to)
	}
	s.tables.SharedSessions(func(zone string, list []upstream.LearnedSession) (more bool) {
		list = slices.DeleteFunc(list, func(l upstream.LearnedSession) bool { return !slices.Contains(sessionOwners(l.Key, nodes), to) })
		if len(list) > 0 {
			_, err = s.call(ctx, to, rpcPushSessions, gossip.EncodeSessions(zone, toGossipSessions(list)))
		}
		return err == nil
	})
	return err
}

func hasKey(r consensus.Ring, id uint16) bool {
	return slices.ContainsFunc(r, func(k consensus.Key) bool { return k.ID == id })
}

// callAll calls the targets concurrently, except this node, and passes the responses to f one at a time. It returns
// when f returns true, all have responded, or ctx is done.
func (s *sessionSync) callAll(ctx context.Context, targets []string, method string, body []byte, f func(answer []byte) (done bool)) {
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	answers := make(chan []byte, len(targets))
	pending := 0
	for _, node := range targets {
		if node == s.self {
			continue
		}
		pending++
		go func() {
			answer, err := s.call(ctx, node, method, body)
			if err != nil {
				answer = nil // treat a failure as not found
			}
			answers <- answer
		}()
	}
	for range pending {
		select {
		case answer := <-answers:
			if answer != nil && f(answer) {
				return
			}
		case <-ctx.Done():
			return
		}
	}
}

// handleFindSession serves rpcFindSession.
func (s *sessionSync) handleFindSession(body []byte) ([]byte, error) {
	var q sessionQuery
	if err := json.Unmarshal(body, &q); err != nil {
		return nil, fmt.Errorf("no question about a session: %w", err)
	}
	if len(q.Key) != len(upstream.SessionKey{}) {
		return nil, fmt.Errorf("a session is asked for by %d bytes, not %d", len(q.Key), len(upstream.SessionKey{}))
	}
	l, ok := s.tables.FindSession(q.Zone, upstream.SessionKey(q.Key))
	return json.Marshal(sessionResponse{Known: ok, Server: uint64(l.Server), Seen: l.Seen})
}

// handleFindKey serves rpcFindKey. The response is secret, so it must be wrapped in membersOnly.
func (s *sessionSync) handleFindKey(body []byte) ([]byte, error) {
	var q keyQuery
	if err := json.Unmarshal(body, &q); err != nil {
		return nil, fmt.Errorf("no question about a key: %w", err)
	}
	state := s.state()
	a := keyResponse{Index: state.Index()}
	if ring := state.Ring(consensus.StickyRing); hasKey(ring, q.ID) {
		a.Ring = ring
	}
	return json.Marshal(a)
}
