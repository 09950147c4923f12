package poolsync

import (
	"context"
	"fmt"
	"maps"
	"slices"
	"sync"
	"time"

	"github.com/weir-lb/weir/config"
	"github.com/weir-lb/weir/consensus/state"
	"github.com/weir-lb/weir/discovery"
	"github.com/weir-lb/weir/internal/errorlog"
	"github.com/weir-lb/weir/internal/task"
)

const (
	// secondaryDelay is how long the secondary resolver leaves a change to the primary one.
	secondaryDelay = 2 * time.Second
	// thirdVoterDelay is how long two nodes may differ before a third is asked, which has to start a lookup. Usually one of the two
	// is only a moment behind.
	thirdVoterDelay = 250 * time.Millisecond
	// The pause between two rounds of a poll is half its age, within these bounds.
	minPollInterval = 25 * time.Millisecond
	maxPollInterval = 5 * time.Second
	// heldPollInterval is the longest pause while changes wait for the confirmation of a removal.
	heldPollInterval = 100 * time.Millisecond
	// maxConcurrentPolls limits the queries for which other nodes are asked at the same time.
	maxConcurrentPolls = 16
)

// uncommittedAnswer is a lookup result of this node that differs from the committed answer.
type uncommittedAnswer struct {
	query      state.DNSQuery
	records    []config.Record
	unanswered []discovery.AddressQuery
	queriedAt  time.Time // see discovery.Freshness
	isPending  bool      // see lookupResult.Pending
	isPrimary  bool
	isFlapping bool
	isPartial  bool   // see partialanswers.go
	refresh    func() // repeats the lookup, whose cached result may be the outdated one
}

// removalDelay returns how long a server must be outvoted.
func (a *uncommittedAnswer) removalDelay() time.Duration {
	switch {
	case a.isFlapping && a.query.Discovery.IsZero():
		return flappingRemovalDelay
	case a.isPartial:
		return partialRemovalDelay
	}
	return 0
}

// proposal is the outcome of a vote that changes the committed answer.
type proposal struct {
	endpointsUpdate        // old is nil for DNS
	confirmedBy     string // another node that has voted, if any
}

// uncommittedAnswers returns the results that this node, as primary or secondary resolver, has to put to the vote.
func (s *Service) uncommittedAnswers() (list []uncommittedAnswer) {
	s.mu.Lock()
	defer s.mu.Unlock()
	for q, watch := range s.watches {
		if watch.role&(roleProposeResult|roleConfirmResult) == 0 {
			continue
		}
		result, queriedAt := s.votingResultOf(watch)
		if !result.IsResolved() || result.Failure == discovery.TotalFailure {
			continue
		}
		if committed, ok := s.coordinator.committedRecords(q); !ok || !sameRecords(committed, result.Records) {
			list = append(list, uncommittedAnswer{
				query:      q,
				records:    result.Records,
				unanswered: result.Unanswered,
				queriedAt:  queriedAt,
				isPending:  result.AwaitsAnswers(),
				isPrimary:  watch.role&roleProposeResult != 0,
				isFlapping: watch.flaps.isFlapping(),
				isPartial:  s.partialAnswers.keepTime(q) > 0,
				refresh:    func() { s.refreshLookup(watch) },
			})
		}
	}
	return list
}

// votingResultOf is like resultOf, but a stalled lookup counts as failed: its outdated result would otherwise vote until resolver_timeout.
// s.mu must be held.
func (s *Service) votingResultOf(watch *queryWatch) (result discovery.WatchUpdate, queriedAt time.Time) {
	result = s.resultOf(watch)
	if s.coordinator == nil || !watch.query.Discovery.IsZero() || watch.query.Resolver == nil {
		return result, queriedAt
	}
	freshness := s.resolver.Freshness(watch.query.Query)
	if freshness.IsStalled {
		result.Failure = discovery.TotalFailure
		result.Err = &discovery.Error{Code: discovery.TimedOut}
	}
	return result, freshness.QueriedAt
}

// proposeAnswers runs a round of each poll that is due, and commits the changes.
func (c *coordinator) proposeAnswers(ctx context.Context, answers []uncommittedAnswer) {
	round := &votingRound{coordinator: c, nodes: c.nodesView()}
	if !slices.Contains(round.nodes.currentNodeIDs, c.selfID) {
		answers = nil // this node may have an outdated configuration, or compare with outdated answers
	}
	due := c.updatePolls(answers)
	proposals := make([]*proposal, len(due))
	slots := make(chan struct{}, maxConcurrentPolls)
	var group task.Group
	for i, answer := range due {
		slots <- struct{}{}
		group.Go(func() {
			defer func() { <-slots }()
			proposals[i] = round.run(ctx, answer, c.polls[answer.query])
		})
	}
	group.Wait()
	for _, q := range c.commit(ctx, proposals) {
		c.polls[q].notBefore = time.Now().Add(proposeRetryInterval)
	}
}

// updatePolls keeps a poll for each of the answers, and returns the answers whose next round is due.
func (c *coordinator) updatePolls(answers []uncommittedAnswer) (due []uncommittedAnswer) {
	now := time.Now()
	polls := make(map[state.DNSQuery]*poll, len(answers))
	for _, answer := range answers {
		p := c.polls[answer.query]
		if p == nil {
			p = &poll{startedAt: now}
			if !answer.isPrimary {
				p.startedAt = now.Add(secondaryDelay)
			}
			p.notBefore = p.startedAt
		}
		polls[answer.query] = p
		hasChanged := !slices.EqualFunc(p.records, answer.records, config.Record.Equal)
		if !now.Before(p.notBefore) && (hasChanged || !now.Before(p.nextRoundAt)) {
			due = append(due, answer)
		}
	}
	for q := range c.polls {
		if polls[q] == nil {
			c.setDisagreement(q, "")
		}
	}
	c.polls = polls
	return due
}

// nextRound returns a channel that receives when a poll is due, or nil if there is no poll.
func (c *coordinator) nextRound() <-chan time.Time {
	if len(c.polls) == 0 {
		return nil
	}
	now := time.Now()
	wait := maxPollInterval
	for _, p := range c.polls {
		wait = min(wait, max(p.nextRoundAt.Sub(now), p.notBefore.Sub(now)))
	}
	return time.After(wait)
}

// votingRound is what the polls of one call of proposeAnswers share.
type votingRound struct {
	*coordinator
	nodes       clusterView
	unreachable sync.Map // IDs of nodes that are not asked again, so that their timeouts do not add up
}

// run collects and counts the votes on one query. It returns nil if the committed answer stays.
func (r *votingRound) run(ctx context.Context, answer uncommittedAnswer, p *poll) *proposal {
	q := answer.query
	isScheduled := !time.Now().Before(p.nextRoundAt)
	// A refresh after every changed result would make nodes with random answers trigger each other's lookups without a pause.
	request := lookupRequest{DNSQuery: q, Selector: q.Discovery, Refresh: isScheduled && !p.nextRoundAt.IsZero()}
	if request.Refresh {
		answer.refresh()
	}
	change := &proposal{endpointsUpdate: endpointsUpdate{query: q}}
	if !q.Discovery.IsZero() {
		change.endpointsUpdate = r.endpoints.newUpdate(q, nil)
	}
	before, isCommitted := r.committedRecords(q)
	own := vote{node: r.selfID, servers: newServerSet(answer.records), unanswered: answer.unanswered}
	own.queriedAt = answer.queriedAt.Add(-time.Nanosecond) // a lookup at the very end of a round may have preceded it
	b := r.collectVotes(ctx, request, own, time.Since(p.startedAt) >= thirdVoterDelay)
	b.hasPending = b.hasPending || answer.isPending
	if !q.Discovery.IsZero() {
		b.dateRegistryVotes(sharesServer(before, answer.records))
	}
	p.records = answer.records
	if isScheduled {
		p.nextRoundAt = time.Now().Add(min(max(time.Since(p.startedAt)/2, minPollInterval), maxPollInterval))
	}
	if len(b.votes) == 0 { // the roles have just changed
		return nil
	}

	committed := newServerSet(before)
	result := p.decide(b, committed, answer.removalDelay())
	if p.isHeld() {
		if soon := time.Now().Add(heldPollInterval); soon.Before(p.nextRoundAt) {
			p.nextRoundAt = soon
		}
		return nil
	}
	if i := slices.IndexFunc(b.votes, func(v vote) bool { return v.node != r.selfID }); i >= 0 {
		change.confirmedBy = b.votes[i].node
	}
	if r.committedState().IsMassServerRemoval(before, result.records(q.Question)) {
		b.keepUnconfirmed(result, committed)
	}
	disputes := p.updateDisputes(b, result)
	if answer.isFlapping || answer.isPartial { // that explains the differences
		disputes = nil
	}
	r.setDisagreement(q, b.describeDisputes(disputes, r.nodeName))

	// Until the first answer is committed, each node uses its own, which is better than an incomplete one.
	isIncomplete := b.hasPending && (len(b.votes) == 1 || len(p.disputedSince) > 0)
	mayWait := len(result) == 0 || time.Since(p.startedAt) < pendingVoteTimeout
	if !isCommitted && isIncomplete && mayWait {
		return nil
	}
	if isCommitted && maps.Equal(result, committed) {
		return nil
	}
	change.records = result.records(q.Question)
	return change
}

// collectVotes asks the voters for their results. Once two have voted, it asks the third only if they differ and breakTie is set.
func (r *votingRound) collectVotes(ctx context.Context, request lookupRequest, own vote, breakTie bool) *ballot {
	voters := r.voters(queryHash(request.DNSQuery), r.nodes)
	b := &ballot{hasPending: len(voters) == 1 && r.nodes.lacksLeader} // a starting node has not met the others yet
	for _, node := range voters {
		if node == r.selfID {
			b.votes = append(b.votes, own)
			continue
		}
		_, isUnreachable := r.unreachable.Load(node)
		isUnneeded := len(b.votes) == 2 && (!breakTie || b.hasTwoEqualVotes())
		if isUnreachable || isUnneeded {
			b.hasPending = true
			continue
		}
		askedAt := time.Now()
		switch remote, err := r.fetchResult(ctx, node, request); {
		case err != nil:
			r.unreachable.Store(node, true)
			b.hasPending = true
		case remote.Failing, remote.Unconfigured:
		case remote.Known:
			b.votes = append(b.votes, remote.vote(node, askedAt))
			b.hasPending = b.hasPending || remote.Pending
		default:
			b.hasPending = true
		}
	}
	b.closedAt = time.Now()
	return b
}

// dateRegistryVotes sets the times of results from Consul or Kubernetes, which report their changes without being asked.
func (b *ballot) dateRegistryVotes(keepsServer bool) {
	queriedAt := b.closedAt
	if !keepsServer {
		queriedAt = queriedAt.Add(-registryResultAge)
	}
	for i := range b.votes {
		b.votes[i].queriedAt = queriedAt
	}
}

// voters returns the primary and the secondary resolver of a query, and the other node whose lookups fail least, if they exist.
func (c *coordinator) voters(hash uint64, view clusterView) []string {
	first, second := c.resolverNodes(hash, view)
	others := slices.Concat(view.currentNodeIDs, view.impairedNodeIDs)
	others = slices.DeleteFunc(others, func(id string) bool { return id == first || id == second })
	groups := c.groupByLookupFailure(hash, others)
	third, _ := chooseResolverNodes(hash, groups[:]...)
	return slices.DeleteFunc([]string{first, second, third}, func(id string) bool { return id == "" })
}

// commit proposes the changes that are not nil to Raft, and returns the queries of those that were not accepted.
func (c *coordinator) commit(ctx context.Context, proposals []*proposal) (failed []state.DNSQuery) {
	var updates []endpointsUpdate
	for _, p := range proposals {
		switch {
		case p == nil:
		case !p.query.Discovery.IsZero():
			updates = append(updates, p.endpointsUpdate)
		case !c.commitDNSAnswer(ctx, p):
			failed = append(failed, p.query)
		}
	}
	ctx, cancel := context.WithTimeout(ctx, proposeTimeout)
	defer cancel()
	return append(failed, c.endpoints.put(ctx, updates)...)
}

func (c *coordinator) commitDNSAnswer(ctx context.Context, p *proposal) (accepted bool) {
	ctx, cancel := context.WithTimeout(ctx, proposeTimeout)
	defer cancel()
	change := &state.PutDNSAnswer{
		DNSQuery:    p.query,
		Resolver:    state.NodeID(c.selfID),
		ConfirmedBy: state.NodeID(p.confirmedBy),
		Records:     p.records,
	}
	result, err := c.propose(ctx, state.Command{Actor: "resolver " + c.selfID, Change: change})
	return err == nil && result.Code == state.Accepted
}

// setDisagreement records how the nodes disagree about q, or "" if they do not. It logs when that begins and ends.
func (c *coordinator) setDisagreement(q state.DNSQuery, text string) {
	c.mu.Lock()
	defer c.mu.Unlock()
	before := c.disagreements[q]
	switch {
	case text != "":
		c.disagreements[q] = fmt.Sprintf("%s answers for %s differ between nodes: %s", providerName(q), q.Question, text)
		if before == "" {
			c.log.Logf(errorlog.Error, 0, "upstream %q: %s", q.Upstream, c.disagreements[q])
		}
	case before != "":
		delete(c.disagreements, q)
		c.log.Logf(errorlog.Notice, 0, "upstream %q: the disagreement about %s has ended", q.Upstream, q.Question)
	}
}

// disagreement returns the message about a lasting disagreement on q, or "".
func (c *coordinator) disagreement(q state.DNSQuery) string {
	c.mu.Lock()
	defer c.mu.Unlock()
	return c.disagreements[q]
}
