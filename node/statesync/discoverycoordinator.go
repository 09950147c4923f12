package statesync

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
)

// lookupRole is what a node must do for one DNS name or service of an upstream: resolve it, propose the result to Raft,
// or confirm it.
type lookupRole uint8

// Roles are bit flags.
const (
	rolePerformLookup  lookupRole = 1 << iota // query DNS or the discovery provider
	roleUseLocalResult                        // use this node's lookup result, not the one in the Raft state
	roleProposeResult                         // propose the result to Raft
	roleConfirmResult                         // confirm the primary resolver node's DNS answer, and take over if that node's lookups fail
	roleNone           lookupRole = 0
)

// Timing of the shared DNS and service lookups.
const (
	// leaderlessTimeout is how long the cluster may have no leader before each node resolves names by itself.
	leaderlessTimeout = 10 * time.Second
	// handoverTimeout is how long a node that has used its own lookup result waits for Raft to commit the same one. It
	// covers a failed proposal and its retry.
	handoverTimeout = proposeRetryInterval + 2*time.Second
	// primaryResolverCheckInterval is how often a name's secondary resolver node checks whether its primary resolver node
	// is failing.
	primaryResolverCheckInterval = 10 * time.Second
	// proposeTimeout bounds one proposal. proposeRetryInterval is the delay after a failed one.
	proposeTimeout       = 10 * time.Second
	proposeRetryInterval = 3 * time.Second
	// pausePerQuery, times the number of names and services, is the pause after a pass over all of them. It bounds the CPU time
	// that frequent changes take, and lets them share a Raft command.
	pausePerQuery = 100 * time.Microsecond
)

// discoveryCoordinator shares the lookups of DNS names, and of Consul and Kubernetes services (see endpoints.go), among the
// nodes. A primary resolver, chosen by rendezvous hashing of the name, queries the provider and proposes the answer. A
// secondary also queries, to confirm answers that remove many servers. All nodes apply the committed answer. Impaired nodes and
// nodes whose lookups fail are chosen last; see discoveryfailure.go. A nil discoveryCoordinator means a standalone node.
type discoveryCoordinator struct {
	selfID              string
	aliveNodeIDs        func() []string // includes this node
	currentNodeIDs      func() []string // the nodes that may act for the cluster (capability.Current)
	committedState      func() *state.State
	endpoints           *endpointStore
	hasLeader           func() bool
	propose             func(ctx context.Context, c state.Command) (state.Result, error)
	requestLookupResult func(ctx context.Context, node string, body []byte) ([]byte, error) // sends rpcLookupResult to a node
	log                 *errorlog.Logger
	gossipRecords       gossipRecords // if nil, lookup failures are not shared with other nodes
	handoverTimeout     time.Duration // a field so that tests can shorten it

	wakeup chan struct{} // signals that there may be an answer to propose

	mu                 sync.Mutex
	leaderlessTimeout  time.Duration // a field so that tests can shorten it
	lastLeaderSeen     time.Time
	unconfirmedQueries map[state.DNSQuery]bool // names whose answer has been logged as awaiting a second node's confirmation

	lastFailoverCheck       time.Time                    // used only by runDiscoveryCoordinator
	retryAt                 map[state.DNSQuery]time.Time // earliest retry of each failed proposal; used only by runDiscoveryCoordinator
	publishedLookupFailures map[uint64]bool              // query hashes for which this node has published a failure; guarded by Syncer.watchMu
}

func (c *discoveryCoordinator) wake() {
	if c != nil {
		notify(c.wakeup)
	}
}

// committedRecords returns the DNS or service discovery records for q that are committed to Raft.
func (c *discoveryCoordinator) committedRecords(q state.DNSQuery) ([]config.Record, bool) {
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
	leaderless      bool
}

func (c *discoveryCoordinator) view() clusterView {
	if c == nil {
		return clusterView{}
	}
	view := c.nodesView()
	view.leaderless = c.isLeaderless()
	return view
}

// nodesView returns the part of the view that determines the resolver nodes.
func (c *discoveryCoordinator) nodesView() clusterView {
	current := c.currentNodeIDs()
	impaired := slices.DeleteFunc(c.aliveNodeIDs(), func(id string) bool { return slices.Contains(current, id) })
	return clusterView{currentNodeIDs: current, impairedNodeIDs: impaired}
}

// role returns this node's role in resolving a DNS name or service. hash is queryHash(q).
func (c *discoveryCoordinator) role(view clusterView, q state.DNSQuery, hash uint64) lookupRole {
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
	return hashStrings(string(q.Upstream), q.Host, q.Service+q.Discovery.String())
}

// isLeaderless reports whether there has been no leader for leaderlessTimeout.
func (c *discoveryCoordinator) isLeaderless() bool {
	c.mu.Lock()
	defer c.mu.Unlock()
	now := time.Now()
	if c.hasLeader() || c.lastLeaderSeen.IsZero() {
		c.lastLeaderSeen = now
	}
	return now.Sub(c.lastLeaderSeen) >= c.leaderlessTimeout
}

// runDiscoveryCoordinator keeps this node's lookup roles up to date and proposes its DNS and service discovery answers
// to Raft, until ctx is done.
func (f *Syncer) runDiscoveryCoordinator(ctx context.Context) {
	c := f.discoveryCoordinator
	hadWatches := false
	for {
		select {
		case <-ctx.Done():
			return
		case <-c.wakeup:
		case <-tick.Next(time.Second):
		}
		if f.numWatches() == 0 && !hadWatches {
			c.isLeaderless() // only to note when a leader was last seen
			continue
		}
		hadWatches = f.numWatches() > 0 // one more round withdraws what the last ones have published
		f.reassignLookupRoles()
		f.proposeAnswers(ctx)
		tick.Sleep(ctx, time.Duration(f.numWatches())*pausePerQuery)
	}
}

func (f *Syncer) numWatches() int {
	f.mu.Lock()
	defer f.mu.Unlock()
	return len(f.discoveryWatches)
}

// reassignLookupRoles recomputes which names this node resolves, and applies the answers committed to Raft.
func (f *Syncer) reassignLookupRoles() {
	f.watchMu.Lock()
	defer f.watchMu.Unlock()
	f.publishLookupFailures()
	f.applyLookupRoles()
}

// proposeAnswers proposes to Raft the DNS and service discovery answers that this node is responsible for. After a
// failed proposal, only that name's retry is delayed.
func (f *Syncer) proposeAnswers(ctx context.Context) {
	c := f.discoveryCoordinator
	if !slices.Contains(c.currentNodeIDs(), c.selfID) {
		return // this node may have an outdated configuration, or compare with outdated answers
	}
	checkPrimary := time.Since(c.lastFailoverCheck) >= primaryResolverCheckInterval
	if checkPrimary {
		c.lastFailoverCheck = time.Now()
	}
	retryAt := map[state.DNSQuery]time.Time{}
	var updates []endpointsUpdate
	dnsAnswers := map[state.DNSQuery]discovery.WatchUpdate{}
	for q, watch := range f.uncommittedAnswers() {
		if time.Now().Before(c.retryAt[q]) {
			retryAt[q] = c.retryAt[q]
			continue
		}
		isResponsible := watch.role&roleProposeResult != 0 || (checkPrimary && c.isPrimaryResolverFailing(ctx, q, watch.localResult.Records))
		switch {
		case !isResponsible:
		case q.Discovery.IsZero():
			dnsAnswers[q] = watch.localResult
		default:
			updates = append(updates, c.endpoints.newUpdate(q, watch.localResult.Records))
		}
	}
	for q, answer := range dnsAnswers {
		if !c.proposeAnswer(ctx, q, answer) {
			retryAt[q] = time.Now().Add(proposeRetryInterval)
		}
	}
	for _, q := range c.proposeEndpoints(ctx, updates) {
		retryAt[q] = time.Now().Add(proposeRetryInterval)
	}
	c.retryAt = retryAt
}

// uncommittedAnswers returns the DNS queries whose result on this node differs from the one committed to Raft.
func (f *Syncer) uncommittedAnswers() map[state.DNSQuery]discoveryWatch {
	f.mu.Lock()
	defer f.mu.Unlock()
	list := map[state.DNSQuery]discoveryWatch{} // copies of the watches, with only role and localResult set
	for q, watch := range f.discoveryWatches {
		if watch.role&(roleProposeResult|roleConfirmResult) == 0 || !watch.localResult.IsResolved() || watch.localResult.Failure == discovery.TotalFailure {
			continue
		}
		if committed, ok := f.discoveryCoordinator.committedRecords(q); !ok || !sameRecords(committed, watch.localResult.Records) {
			list[q] = discoveryWatch{role: watch.role, localResult: watch.localResult}
		}
	}
	return list
}

// proposeAnswer proposes a DNS answer to Raft and reports whether it was accepted.
func (c *discoveryCoordinator) proposeAnswer(ctx context.Context, q state.DNSQuery, update discovery.WatchUpdate) bool {
	ctx, cancel := context.WithTimeout(ctx, proposeTimeout)
	defer cancel()
	accepted := c.proposeDNSRecords(ctx, q, update.Records)
	if accepted {
		c.markAnswerConfirmed(q)
	}
	return accepted
}

// proposeDNSRecords proposes DNS records to Raft and reports whether they were accepted. If the change needs a second
// node's confirmation, it gets that first, because even a rejected proposal adds a Raft log entry.
func (c *discoveryCoordinator) proposeDNSRecords(ctx context.Context, q state.DNSQuery, records []config.Record) bool {
	change := &state.PutDNSAnswer{DNSQuery: q, Resolver: state.NodeID(c.selfID), Records: records}
	if c.committedState().NeedsSecondNodeAnswer(change) {
		confirms := func(remote []config.Record) bool { return sameRecords(remote, records) }
		change.ConfirmedBy = state.NodeID(c.findConfirmingNode(ctx, q, confirms))
		if change.ConfirmedBy == "" {
			c.markAnswerUnconfirmed(q)
			return false
		}
	}
	result, err := c.propose(ctx, state.Command{Actor: "resolver " + c.selfID, Change: change})
	return err == nil && result.Code == state.Accepted
}

// providerName returns the name of a query's discovery provider, for messages.
func providerName(q state.DNSQuery) string {
	if q.Discovery.IsZero() {
		return "DNS"
	}
	return "discovery"
}

// markAnswerConfirmed records and logs that the answer for q no longer awaits a second node's confirmation.
func (c *discoveryCoordinator) markAnswerConfirmed(q state.DNSQuery) {
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.unconfirmedQueries[q] {
		delete(c.unconfirmedQueries, q)
		c.log.Logf(errorlog.Notice, 0, "upstream %q: resumed updating the server list from %s lookups of %s", q.Upstream, providerName(q), q.Question)
	}
}

// markAnswerUnconfirmed logs, once, that the answer for q awaits a second node's confirmation.
func (c *discoveryCoordinator) markAnswerUnconfirmed(q state.DNSQuery) {
	c.mu.Lock()
	defer c.mu.Unlock()
	if !c.unconfirmedQueries[q] {
		c.unconfirmedQueries[q] = true
		c.log.Logf(errorlog.Error, 0,
			"upstream %q: the %s answer for %q removes more than half of the servers; keeping them until a second node confirms the answer",
			q.Upstream, providerName(q), q.Question)
	}
}

// rpcLookupResult is the RPC method that returns a node's own lookup result for a name.
const rpcLookupResult = "name"

// lookupRequest is the request of rpcLookupResult.
type lookupRequest struct {
	state.DNSQuery
	Selector config.ServiceSelector `json:"discovery,omitzero"` // sent separately, because the JSON form of DNSQuery omits its Discovery field
}

// lookupResult is the response to rpcLookupResult.
type lookupResult struct {
	Known   bool            `json:"known"`
	Failing bool            `json:"failing"`
	Records []config.Record `json:"records"`
	// Endpoints replaces Records for Consul and Kubernetes. It is compressed, because their lists may otherwise exceed
	// the RPC size limit.
	Endpoints []byte `json:"endpoints,omitempty"`
}

// findConfirmingNode asks the other nodes that resolve q for their DNS records. It returns the ID of a node for whose
// records confirms returns true, or "".
func (c *discoveryCoordinator) findConfirmingNode(ctx context.Context, q state.DNSQuery, confirms func([]config.Record) bool) string {
	first, second := c.resolverNodes(queryHash(q), c.nodesView())
	for _, other := range []string{first, second} {
		if other == c.selfID || other == "" {
			continue
		}
		if remote, err := c.fetchResult(ctx, other, q); err == nil && remote.Known && !remote.Failing && confirms(remote.Records) {
			return other
		}
	}
	return ""
}

// isPrimaryResolverFailing reports whether the node that normally resolves q for the cluster is unreachable, has no usable
// result, or has not committed an answer that this node has too. The last covers impairments that it does not report.
func (c *discoveryCoordinator) isPrimaryResolverFailing(ctx context.Context, q state.DNSQuery, uncommitted []config.Record) bool {
	first, _ := c.resolverNodes(queryHash(q), c.nodesView())
	remote, err := c.fetchResult(ctx, first, q)
	hasResult := err == nil && remote.Known && !remote.Failing
	return !hasResult || sameRecords(remote.Records, uncommitted)
}

func (c *discoveryCoordinator) fetchResult(ctx context.Context, node string, q state.DNSQuery) (remote lookupResult, err error) {
	ctx, cancel := context.WithTimeout(ctx, 2*time.Second)
	defer cancel()
	body, err := json.Marshal(lookupRequest{q, q.Discovery})
	if err != nil {
		return remote, err
	}
	answer, err := c.requestLookupResult(ctx, node, body)
	if err != nil {
		return remote, err
	}
	err = json.Unmarshal(answer, &remote)
	if err == nil && remote.Known && !q.Discovery.IsZero() {
		remote.Records, err = decodeEndpoints(remote.Endpoints)
	}
	return remote, err
}

// handleLookupResult serves rpcLookupResult.
func (f *Syncer) handleLookupResult(_ context.Context, body []byte) ([]byte, error) {
	var request lookupRequest
	if err := json.Unmarshal(body, &request); err != nil {
		return nil, fmt.Errorf("decode lookup result request: %w", err)
	}
	q := request.DNSQuery
	q.Discovery = request.Selector
	result := f.localLookupResult(q)
	remote := lookupResult{Known: result.IsResolved(), Failing: result.Failure == discovery.TotalFailure, Records: result.Records}
	if !q.Discovery.IsZero() {
		remote.Endpoints = encodeEndpoints(remote.Records)
		remote.Records = nil
	}
	return json.Marshal(remote)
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
		lines = append(lines, fmt.Sprint(r.Target, r.Port, r.Priority, r.Weight, slices.Compact(addrs), r.Locality, r.Terminating))
	}
	slices.Sort(lines)
	return slices.Compact(lines)
}
