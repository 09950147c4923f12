package poolsync

import (
	"context"
	"encoding/json"
	"fmt"
	"net/netip"
	"slices"
	"sync"
	"time"

	"github.com/weir-lb/weir/config"
	"github.com/weir-lb/weir/consensus/state"
	"github.com/weir-lb/weir/discovery"
	"github.com/weir-lb/weir/internal/errorlog"
	"github.com/weir-lb/weir/internal/tick"
	"github.com/weir-lb/weir/lb/health"
	"github.com/weir-lb/weir/node/internal/stablehash"
)

// lookupRole is what a node must do for one DNS name or service of an upstream: resolve it, propose the result to Raft,
// or confirm it.
type lookupRole uint8

// Roles are bit flags.
const (
	rolePerformLookup  lookupRole = 1 << iota // query DNS or the discovery provider
	roleUseLocalResult                        // use this node's lookup result, not the one in the Raft state
	roleProposeResult                         // propose the result to Raft
	roleConfirmResult                         // confirm the primary resolver's answer, and propose the changes that it misses
	roleNone           lookupRole = 0
)

// Timing of the shared DNS and service lookups.
const (
	// leaderlessTimeout is how long the cluster may have no leader before each node resolves names by itself.
	leaderlessTimeout = 10 * time.Second
	// handoverTimeout is how long a node that has used its own lookup result waits for Raft to commit the same one. It
	// covers a failed proposal and its retry.
	handoverTimeout = proposeRetryInterval + 2*time.Second
	// requestedLookupDuration is how long a node keeps resolving a name after another node has asked for its result.
	requestedLookupDuration = 3 * maxPollInterval
	// proposeTimeout bounds one proposal. proposeRetryInterval is the delay after a failed one.
	proposeTimeout       = 10 * time.Second
	proposeRetryInterval = 3 * time.Second
	// pausePerQuery, times the number of names and services, is the pause after a pass over all of them. It bounds the CPU time
	// that frequent changes take, and lets them share a Raft command.
	pausePerQuery = 100 * time.Microsecond
)

// coordinator shares the lookups of DNS names, and of Consul and Kubernetes services (see endpoints.go), among the
// nodes. A primary resolver, chosen by rendezvous hashing of the name, queries the provider and proposes the answer. A
// secondary also queries, to confirm each change (vote.go). All nodes apply the committed answer. Impaired nodes and
// nodes whose lookups fail are chosen last; see failure.go. A nil coordinator means a standalone node.
type coordinator struct {
	selfID              string
	aliveNodeIDs        func() []string // includes this node
	currentNodeIDs      func() []string // the nodes that may act for the cluster (capability.Current)
	nodeName            func(id string) string
	committedState      func() *state.State
	endpoints           *endpointStore
	hasLeader           func() bool
	propose             func(ctx context.Context, c state.Command) (state.Result, error)
	requestLookupResult func(ctx context.Context, node string, body []byte) ([]byte, error) // sends rpcLookupResult to a node
	log                 *errorlog.Logger
	gossipRecords       gossipRecords // if nil, lookup failures are not shared with other nodes
	handoverTimeout     time.Duration // a field so that tests can shorten it

	wakeup chan struct{} // signals that there may be an answer to propose

	mu                sync.Mutex
	leaderlessTimeout time.Duration // a field so that tests can shorten it
	lastLeaderSeen    time.Time
	disagreements     map[state.DNSQuery]string // see setDisagreement

	polls                   map[state.DNSQuery]*poll // used only by RunCoordinator
	publishedLookupFailures map[uint64]bool          // query hashes for which this node has published a failure; guarded by Service.watchMu
}

func (c *coordinator) wake() {
	if c != nil {
		notify(c.wakeup)
	}
}

// committedRecords returns the DNS or service discovery records for q that are committed to Raft.
func (c *coordinator) committedRecords(q state.DNSQuery) ([]config.Record, bool) {
	if c == nil {
		return nil, false
	}
	if !q.Discovery.IsZero() {
		return c.endpoints.get(q)
	}
	a, ok := c.committedState().DNSAnswer(q)
	return a.Records, ok
}

// clusterView holds what the roles of all queries depend on.
type clusterView struct {
	currentNodeIDs  []string
	impairedNodeIDs []string // the other live nodes; they can only confirm an answer
	lacksLeader     bool     // at this moment
	leaderless      bool     // for leaderlessTimeout
}

func (c *coordinator) view() clusterView {
	if c == nil {
		return clusterView{}
	}
	view := c.nodesView()
	view.leaderless = c.isLeaderless()
	return view
}

// nodesView returns the part of the view that determines the resolver nodes.
func (c *coordinator) nodesView() clusterView {
	lacksLeader := !c.hasLeader()
	current := c.currentNodeIDs()
	impaired := slices.DeleteFunc(c.aliveNodeIDs(), func(id string) bool { return slices.Contains(current, id) })
	return clusterView{currentNodeIDs: current, impairedNodeIDs: impaired, lacksLeader: lacksLeader}
}

// role returns this node's role in resolving a DNS name or service. hash is queryHash(q).
func (c *coordinator) role(view clusterView, q state.DNSQuery, hash uint64) lookupRole {
	if c == nil {
		return rolePerformLookup | roleUseLocalResult
	}
	_, known := c.committedRecords(q)
	first, second := c.resolverNodes(hash, view)
	role := lookupRoleOf(c.selfID, first, second, known, view.leaderless)
	if failure, _ := c.lookupFailure(c.selfID, hash); failure != discovery.NoFailure {
		role |= rolePerformLookup // after a failure, keep resolving, or this node would never learn that its lookups work again
	}
	return role
}

// lookupRoleOf returns node self's role in resolving a DNS name, given the name's primary (first) and secondary
// resolver nodes. committed means that Raft already has an answer for the name.
func lookupRoleOf(self, first, second string, committed, noLeader bool) lookupRole {
	if noLeader {
		return rolePerformLookup | roleUseLocalResult
	}
	role := roleNone
	if !committed { // until Raft has committed an answer, use this node's own lookup result rather than no servers
		role = rolePerformLookup | roleUseLocalResult
	}
	switch self {
	case first:
		role |= rolePerformLookup | roleProposeResult
	case second:
		role |= rolePerformLookup | roleConfirmResult
	}
	return role
}

// chooseResolverNodes picks the primary and the secondary node that resolve the query with the given hash, preferring
// nodes from earlier groups. A result is "" if there are too few nodes.
func chooseResolverNodes(hash uint64, groups ...[]string) (first, second string) {
	var list []string
	for _, nodes := range groups {
		list = append(list, health.ProberNodesForPeer(hash, nodes)...)
	}
	list = append(list, "", "")
	return list[0], list[1]
}

// queryHash returns a hash of a DNS query that is the same on all nodes.
func queryHash(q state.DNSQuery) uint64 {
	return stablehash.Strings(string(q.Upstream), q.Host, q.Service+q.Discovery.String())
}

// isLeaderless reports whether there has been no leader for leaderlessTimeout.
func (c *coordinator) isLeaderless() bool {
	c.mu.Lock()
	defer c.mu.Unlock()
	now := time.Now()
	if c.hasLeader() || c.lastLeaderSeen.IsZero() {
		c.lastLeaderSeen = now
	}
	return now.Sub(c.lastLeaderSeen) >= c.leaderlessTimeout
}

// RunCoordinator keeps this node's lookup roles up to date and proposes its DNS and service discovery answers
// to Raft, until ctx is done. It runs only on a clustered node.
func (s *Service) RunCoordinator(ctx context.Context) {
	c := s.coordinator
	hadWatches := false
	for {
		select {
		case <-ctx.Done():
			return
		case <-c.wakeup:
		case <-c.nextRound():
		case <-tick.Next(time.Second):
		}
		if s.numWatches() == 0 && !hadWatches && len(c.polls) == 0 {
			c.isLeaderless() // only to note when a leader was last seen
			continue
		}
		hadWatches = s.numWatches() > 0 // one more round withdraws what the last ones have published
		s.ReassignLookupRoles()
		c.proposeAnswers(ctx, s.uncommittedAnswers())
		tick.Sleep(ctx, time.Duration(s.numWatches())*pausePerQuery)
	}
}

func (s *Service) numWatches() int {
	s.mu.Lock()
	defer s.mu.Unlock()
	return len(s.watches)
}

// OnMembersChanged has the lookup roles reassigned soon. It does not block.
func (s *Service) OnMembersChanged() { s.coordinator.wake() }

// ReassignLookupRoles recomputes which names this node resolves, and applies the answers committed to Raft. It must be called after
// each committed state in which answers or documents have changed.
func (s *Service) ReassignLookupRoles() {
	s.watchMu.Lock()
	defer s.watchMu.Unlock()
	s.publishLookupFailures()
	s.applyLookupRoles()
}

// providerName returns the name of a query's discovery provider, for messages.
func providerName(q state.DNSQuery) string {
	if q.Discovery.IsZero() {
		return "DNS"
	}
	return "discovery"
}

// rpcLookupResult is the RPC method that returns a node's own lookup result for a name.
const rpcLookupResult = "name"

// lookupRequest is the request of rpcLookupResult.
type lookupRequest struct {
	state.DNSQuery
	Selector config.ServiceSelector `json:"discovery,omitzero"` // sent separately, because the JSON form of DNSQuery omits its Discovery field
	Refresh  bool                   `json:"refresh,omitempty"`  // query DNS again, for a later request
}

// lookupResult is the response to rpcLookupResult.
type lookupResult struct {
	Known   bool            `json:"known"`
	Failing bool            `json:"failing"`
	Records []config.Record `json:"records"`
	// Unconfigured means that the node's configuration lacks the name, so that no result will follow.
	Unconfigured bool `json:"unconfigured,omitempty"`
	// Endpoints replaces Records for Consul and Kubernetes. It is compressed, because their lists may otherwise exceed
	// the RPC size limit.
	Endpoints []byte `json:"endpoints,omitempty"`
	// AgeMS is the age of a DNS result in milliseconds, rounded up.
	//
	// COMPAT(0.3.0): it is at least 1, because 0.3.0 takes 0 for an unknown age.
	AgeMS      int64                    `json:"age_ms,omitempty"`
	Unanswered []discovery.AddressQuery `json:"unanswered,omitempty"`
	// Pending means that the node still expects those answers.
	Pending bool `json:"pending,omitempty"`
}

// vote returns the vote of a node that was asked for its result at the given time.
func (r *lookupResult) vote(node string, askedAt time.Time) vote {
	age := time.Duration(r.AgeMS) * time.Millisecond
	return vote{node: node, servers: newServerSet(r.Records), unanswered: r.Unanswered, queriedAt: askedAt.Add(-age)}
}

func (c *coordinator) fetchResult(ctx context.Context, node string, request lookupRequest) (remote lookupResult, err error) {
	ctx, cancel := context.WithTimeout(ctx, 2*time.Second)
	defer cancel()
	body, err := json.Marshal(request)
	if err != nil {
		return remote, err
	}
	answer, err := c.requestLookupResult(ctx, node, body)
	if err != nil {
		return remote, err
	}
	err = json.Unmarshal(answer, &remote)
	if err == nil && remote.Known && !request.Selector.IsZero() {
		remote.Records, err = decodeEndpoints(remote.Endpoints)
	}
	return remote, err
}

// handleLookupResult serves rpcLookupResult.
func (s *Service) handleLookupResult(_ context.Context, body []byte) ([]byte, error) {
	var request lookupRequest
	if err := json.Unmarshal(body, &request); err != nil {
		return nil, fmt.Errorf("decode lookup result request: %w", err)
	}
	q := request.DNSQuery
	q.Discovery = request.Selector
	result, queriedAt, isWatched := s.requestLookup(q, request.Refresh)
	if !isWatched {
		return json.Marshal(lookupResult{Unconfigured: s.syncer.ClientPortsOpen()}) // a node that is starting may get the name yet
	}
	remote := lookupResult{
		Known:      result.IsResolved(),
		Failing:    result.Failure == discovery.TotalFailure,
		Records:    result.Records,
		Unanswered: result.Unanswered,
		Pending:    result.AwaitsAnswers(),
	}
	if q.Discovery.IsZero() {
		remote.AgeMS = min(time.Since(queriedAt), time.Hour).Milliseconds() + 1
	} else {
		remote.Endpoints = encodeEndpoints(remote.Records)
		remote.Records = nil
	}
	return json.Marshal(remote)
}

// requestLookup returns this node's last result for q, and has the node resolve q for a while if it does not already.
func (s *Service) requestLookup(q state.DNSQuery, refresh bool) (result discovery.WatchUpdate, queriedAt time.Time, isWatched bool) {
	s.mu.Lock()
	defer s.mu.Unlock()
	watch := s.watches[q]
	if watch == nil {
		return result, queriedAt, false
	}
	if watch.role&(roleProposeResult|roleConfirmResult) == 0 {
		watch.lookupRequestedUntil = time.Now().Add(requestedLookupDuration)
	}
	if watch.role&rolePerformLookup == 0 {
		s.coordinator.wake()
	} else if refresh {
		s.refreshLookup(watch)
	}
	result, queriedAt = s.votingResultOf(watch)
	return result, queriedAt, true
}

// refreshLookup has a DNS name resolved again before its TTL expires. Registries report their changes by themselves.
func (s *Service) refreshLookup(watch *queryWatch) {
	if watch.query.Discovery.IsZero() {
		s.resolver.Refresh(watch.query.Query)
	}
}

// sameRecords reports whether two answers are equal, ignoring order.
func sameRecords(a, b []config.Record) bool {
	return slices.EqualFunc(a, b, config.Record.Equal) || slices.Equal(sortedRecords(a), sortedRecords(b))
}

func sortedRecords(list []config.Record) []string {
	var lines []string
	for _, r := range list {
		addrs := slices.Clone(r.Addrs)
		slices.SortFunc(addrs, netip.Addr.Compare)
		lines = append(lines, fmt.Sprint(r.Target, r.Port, r.Priority, r.Weight, slices.Compact(addrs), r.Locality, r.Terminating, r.OtherAddr))
	}
	slices.Sort(lines)
	return slices.Compact(lines)
}
