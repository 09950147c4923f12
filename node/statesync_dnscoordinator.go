package node

import (
	"context"
	"encoding/json"
	"fmt"
	"net/netip"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/weir-lb/weir/config"
	"github.com/weir-lb/weir/consensus"
	"github.com/weir-lb/weir/discovery"
	"github.com/weir-lb/weir/lb/errorlog"
	"github.com/weir-lb/weir/lb/health"
)

// dnsRole is a node's responsibility for one DNS name of an upstream.
type dnsRole uint8

// Roles are bit flags.
const (
	roleResolve dnsRole = 1 << iota // query the name servers
	roleApply                       // apply the local result instead of the committed one
	rolePropose                     // propose the result to Raft
	roleConfirm                     // confirm the proposer's result; take over if it fails
	roleNone    dnsRole = 0
)

// Timing of DNS coordination.
const (
	// leaderlessTimeout is how long the cluster may have no leader before each node resolves names by itself.
	leaderlessTimeout = 10 * time.Second
	// dnsFailoverInterval is how often the secondary resolver checks the primary.
	dnsFailoverInterval = 10 * time.Second
	// proposeTimeout bounds one proposal. proposeRetryInterval is the delay after a failed one.
	proposeTimeout       = 10 * time.Second
	proposeRetryInterval = 3 * time.Second
)

// dnsCoordinator shares DNS resolution among the nodes. A primary resolver, chosen by rendezvous hashing of the name,
// queries DNS and proposes the answer. A secondary also queries, to confirm answers that remove many servers. All nodes
// apply the committed answer. Nodes whose lookups fail are chosen last; see statesync_dnsfailure.go. A nil dnsCoordinator means a
// standalone node.
type dnsCoordinator struct {
	self      string
	alive     func() []string // node IDs, including this node's
	state     func() *consensus.State
	hasLeader func() bool
	propose   func(ctx context.Context, c consensus.Command) (consensus.Result, error)
	call      func(ctx context.Context, node string, body []byte) ([]byte, error) // calls rpcDNSResult
	log       *errorlog.Logger
	records   gossipRecords // if nil, failures are not shared

	wakeup chan struct{} // there may be something to propose

	mu                sync.Mutex
	maxLeaderless     time.Duration // leaderlessTimeout, except in tests
	leaderSeen        time.Time
	loggedUnconfirmed map[consensus.Question]bool // names logged as awaiting confirmation
	lastFailoverCheck time.Time

	published map[consensus.Question]bool // names with a failure record of this node; guarded by clusterSync.watchMu
}

func (c *dnsCoordinator) wake() {
	if c == nil {
		return
	}
	select {
	case c.wakeup <- struct{}{}:
	default:
	}
}

// committed returns the committed records of a name.
func (c *dnsCoordinator) committed(s consensus.Question) ([]config.Record, bool) {
	if c == nil {
		return nil, false
	}
	a, ok := c.state().Answer(s)
	return a.Records, ok
}

// role returns this node's current role for a name.
func (c *dnsCoordinator) role(s consensus.Question) dnsRole {
	if c == nil {
		return roleResolve | roleApply
	}
	_, known := c.state().Answer(s)
	first, second := c.resolvers(s)
	role := dnsRoleOf(c.self, first, second, known, c.isLeaderless())
	if failure, _ := c.failure(c.self, s); failure != discovery.NoFailure {
		role |= roleResolve // or it would never learn that DNS works again
	}
	return role
}

// dnsRoleOf computes a node's role. It has no side effects.
func dnsRoleOf(self, first, second string, committed, noLeader bool) dnsRole {
	if noLeader {
		return roleResolve | roleApply
	}
	d := roleNone
	if !committed { // a local result is better than no servers
		d = roleResolve | roleApply
	}
	switch self {
	case first:
		d |= roleResolve | rolePropose
	case second:
		d |= roleResolve | roleConfirm
	}
	return d
}

// chooseResolvers picks the primary and secondary resolver of a name from groups of nodes in order of preference. A
// missing one is "".
func chooseResolvers(s consensus.Question, groups ...[]string) (first, second string) {
	var list []string
	for _, nodes := range groups {
		list = append(list, health.Probers(queryKey(s), nodes)...)
	}
	list = append(list, "", "")
	return list[0], list[1]
}

// queryKey returns a cluster-wide key for a DNS query.
func queryKey(s consensus.Question) uint64 {
	return hashOf([]string{string(s.Upstream), s.Host, s.Service})
}

// isLeaderless reports whether there has been no leader for maxLeaderless.
func (c *dnsCoordinator) isLeaderless() bool {
	c.mu.Lock()
	defer c.mu.Unlock()
	now := time.Now()
	if c.hasLeader() || c.leaderSeen.IsZero() {
		c.leaderSeen = now
	}
	return now.Sub(c.leaderSeen) >= c.maxLeaderless
}

// runDNSCoordinator updates this node's roles and proposes DNS answers until ctx is done.
func (f *clusterSync) runDNSCoordinator(ctx context.Context) {
	c := f.dns
	tick := time.NewTicker(time.Second)
	defer tick.Stop()
	var retryAt time.Time // earliest retry of a failed proposal
	for {
		select {
		case <-ctx.Done():
			return
		case <-c.wakeup:
		case <-tick.C:
		}
		f.reassignDNSRoles()
		if time.Now().Before(retryAt) {
			continue
		}
		if !f.proposeAll(ctx) {
			retryAt = time.Now().Add(proposeRetryInterval)
		}
	}
}

// reassignDNSRoles recomputes the roles and applies the committed answers.
func (f *clusterSync) reassignDNSRoles() {
	f.watchMu.Lock()
	defer f.watchMu.Unlock()
	f.publishFailures()
	f.applyDNSRoles()
}

// proposeAll proposes the answers that this node is responsible for. It reports whether none needs a retry.
func (f *clusterSync) proposeAll(ctx context.Context) bool {
	c := f.dns
	c.mu.Lock()
	checkPrimary := time.Since(c.lastFailoverCheck) >= dnsFailoverInterval
	if checkPrimary {
		c.lastFailoverCheck = time.Now()
	}
	c.mu.Unlock()
	done := true
	for s, known := range f.uncommittedAnswers() {
		switch {
		case known.role&rolePropose != 0:
			done = c.proposeAnswer(ctx, s, known.result) && done
		case known.role&roleConfirm != 0 && checkPrimary && c.primaryFailing(ctx, s):
			done = c.proposeAnswer(ctx, s, known.result) && done
		}
	}
	return done
}

// uncommittedAnswers returns the names whose local result differs from the committed one.
func (f *clusterSync) uncommittedAnswers() map[consensus.Question]dnsWatch {
	f.mu.Lock()
	defer f.mu.Unlock()
	list := map[consensus.Question]dnsWatch{} // copies without the stop function
	for s, known := range f.watches {
		if known.role&(rolePropose|roleConfirm) == 0 || !known.result.IsResolved() || known.result.Failure == discovery.TotalFailure {
			continue
		}
		if committed, ok := f.dns.committed(s); !ok || !sameRecords(committed, known.result.Records) {
			list[s] = dnsWatch{role: known.role, result: known.result}
		}
	}
	return list
}

// proposeAnswer proposes an answer and reports whether it was accepted. It gets any required confirmation first,
// because rejected commands also take up a log entry.
func (c *dnsCoordinator) proposeAnswer(ctx context.Context, s consensus.Question, n discovery.Update) bool {
	ctx, cancel := context.WithTimeout(ctx, proposeTimeout)
	defer cancel()
	change := &consensus.PutAnswer{Question: s, Resolver: consensus.NodeID(c.self), Records: n.Records}
	if c.state().NeedsConfirmation(change) {
		if change.Confirmed = consensus.NodeID(c.findConfirmingNode(ctx, s, n)); change.Confirmed == "" {
			c.markUnconfirmed(s)
			return false
		}
	}
	result, err := c.propose(ctx, consensus.Command{Actor: "resolver " + c.self, Change: change})
	settled := err == nil && result.Code == consensus.Accepted
	if settled {
		c.clearUnconfirmed(s)
	}
	return settled
}

// clearUnconfirmed undoes markUnconfirmed and logs the recovery.
func (c *dnsCoordinator) clearUnconfirmed(s consensus.Question) {
	c.mu.Lock()
	logged := c.loggedUnconfirmed[s]
	delete(c.loggedUnconfirmed, s)
	c.mu.Unlock()
	if logged {
		c.log.Logf(errorlog.Notice, 0, "upstream %q: DNS answers for %s are followed again", s.Upstream, s.Host)
	}
}

// markUnconfirmed logs, once, that an answer awaits confirmation.
func (c *dnsCoordinator) markUnconfirmed(s consensus.Question) {
	c.mu.Lock()
	logged := c.loggedUnconfirmed[s]
	c.loggedUnconfirmed[s] = true
	c.mu.Unlock()
	if !logged {
		c.log.Logf(errorlog.Error, 0, "upstream %q: the DNS answer for %q removes more than half of the servers, and no other node has got the same: the servers stay", s.Upstream, s.Host)
	}
}

// dnsResult is the response to rpcDNSResult.
type dnsResult struct {
	Known   bool            `json:"known"`
	Failing bool            `json:"failing"`
	Records []config.Record `json:"records"`
}

// findConfirmingNode returns another resolver that got the same answer, or "".
func (c *dnsCoordinator) findConfirmingNode(ctx context.Context, s consensus.Question, n discovery.Update) string {
	for _, other := range c.otherResolvers(s) {
		if h, err := c.fetchResult(ctx, other, s); err == nil && h.Known && !h.Failing && sameRecords(h.Records, n.Records) {
			return other
		}
	}
	return ""
}

// primaryFailing reports whether a name's primary resolver is unreachable or has no usable result.
func (c *dnsCoordinator) primaryFailing(ctx context.Context, s consensus.Question) bool {
	first, _ := c.resolvers(s)
	h, err := c.fetchResult(ctx, first, s)
	return err != nil || !h.Known || h.Failing
}

// otherResolvers returns the resolvers of a name, excluding this node.
func (c *dnsCoordinator) otherResolvers(s consensus.Question) []string {
	first, second := c.resolvers(s)
	return slices.DeleteFunc([]string{first, second}, func(id string) bool { return id == c.self || id == "" })
}

func (c *dnsCoordinator) fetchResult(ctx context.Context, node string, s consensus.Question) (h dnsResult, err error) {
	ctx, cancel := context.WithTimeout(ctx, 2*time.Second)
	defer cancel()
	body, err := json.Marshal(s)
	if err != nil {
		return h, err
	}
	answer, err := c.call(ctx, node, body)
	if err != nil {
		return h, err
	}
	return h, json.Unmarshal(answer, &h)
}

// handleDNSResult serves rpcDNSResult.
func (f *clusterSync) handleDNSResult(body []byte) ([]byte, error) {
	var q consensus.Question
	if err := json.Unmarshal(body, &q); err != nil {
		return nil, fmt.Errorf("a question about a name: %w", err)
	}
	var h dnsResult
	f.mu.Lock()
	for s, known := range f.watches {
		if s == q {
			h = dnsResult{Known: known.result.IsResolved(), Failing: known.result.Failure == discovery.TotalFailure, Records: known.result.Records}
		}
	}
	f.mu.Unlock()
	return json.Marshal(h)
}

// sameRecords reports whether two answers are equal, ignoring order.
func sameRecords(a, b []config.Record) bool {
	return slices.Equal(sortedRecords(a), sortedRecords(b))
}

func sortedRecords(list []config.Record) []string {
	var lines []string
	for _, r := range list {
		addrs := slices.Clone(r.Addrs)
		slices.SortFunc(addrs, netip.Addr.Compare)
		lines = append(lines, fmt.Sprint(r.Target, r.Port, r.Priority, r.Weight, slices.Compact(addrs)))
	}
	slices.SortFunc(lines, strings.Compare)
	return slices.Compact(lines)
}
