package poolsync

import (
	"cmp"
	"fmt"
	"maps"
	"slices"
	"strings"
	"time"

	"github.com/weir-lb/weir/config"
	"github.com/weir-lb/weir/discovery"
)

// Up to three nodes vote on each server of an answer with their own lookup results. Two that lack a server remove it, and two that
// find it add it. With one against one and no third vote, it is used. The outcome does not depend on which node counts the votes,
// so the primary and the secondary resolver do not undo each other's proposals.
//
// Results are cached, so two that lack a server may come from resolvers that were never wrong at the same time. A removal therefore
// waits until each of two nodes has repeated its lookup after the other was seen to lack the server.

const (
	// pendingVoteTimeout is how long an addition waits for a node that has no result yet, or for the confirmation of a removal that goes
	// with it. A removal waits indefinitely.
	pendingVoteTimeout = 3 * time.Second
	// registryResultAge is how far a result from Consul or Kubernetes may lag behind. It is considered only if no server would remain.
	registryResultAge = 500 * time.Millisecond
	// flappingRemovalDelay is how long a server must be missing from a flapping DNS answer. Such answers are often random subsets,
	// two of which lack the same server by chance.
	flappingRemovalDelay = 15 * time.Second
	// disagreementDelay is how long the nodes may disagree about a server before that is reported.
	disagreementDelay = 10 * time.Second
)

// vote is one node's lookup result.
type vote struct {
	node       string
	servers    serverSet
	unanswered []discovery.AddressQuery // the node abstains on these servers
	queriedAt  time.Time                // the result is no older than this
}

func (v *vote) abstains(k serverKey) bool {
	return slices.Contains(v.unanswered, discovery.AddressQuery{Target: k.target, Port: k.addr.Port(), IPv6: k.addr.Addr().Is6()})
}

// ballot holds the votes on one query. Nodes whose lookups fail abstain.
type ballot struct {
	votes      []vote // in the order of coordinator.voters
	hasPending bool   // a node has not been asked, has not responded, or still awaits answers
	closedAt   time.Time
}

// hasTwoEqualVotes reports whether a third vote could not change the outcome.
func (b *ballot) hasTwoEqualVotes() bool {
	first := &b.votes[0]
	second := &b.votes[1]
	return len(first.unanswered)+len(second.unanswered) == 0 && maps.Equal(first.servers, second.servers)
}

// split returns the nodes that find a server and those that do not.
func (b *ballot) split(k serverKey) (finding, lacking []string) {
	for _, v := range b.votes {
		switch {
		case v.abstains(k):
		case v.servers.has(k):
			finding = append(finding, v.node)
		default:
			lacking = append(lacking, v.node)
		}
	}
	return finding, lacking
}

// attributes returns the attributes of a server that two nodes report. Failing that, it prefers the committed ones unless all that
// find the server contradict them, and then the first vote.
func (b *ballot) attributes(k serverKey, committed serverSet) serverAttributes {
	var seen []serverAttributes
	for _, v := range b.votes {
		a, ok := v.servers[k]
		if !ok {
			continue
		}
		if slices.Contains(seen, a) {
			return a
		}
		seen = append(seen, a)
	}
	if len(seen) == 0 || (committed.has(k) && slices.Contains(seen, committed[k])) {
		return committed[k]
	}
	return seen[0]
}

// poll is the state of the voting on one query. It lasts while this node's result differs from the committed answer.
type poll struct {
	startedAt   time.Time
	nextRoundAt time.Time       // when to vote again even if records is unchanged; zero before the first round
	notBefore   time.Time       // the earliest time of any round
	records     []config.Record // this node's result in the last round

	outvoted         map[serverKey]removal              // servers that two nodes lack
	lackingSince     map[serverKey]map[string]time.Time // by node, the end of the first round in which it lacked a server
	unconfirmedSince time.Time                          // since when a removal has been waiting for new lookups, or zero
	disputedSince    map[serverKey]time.Time            // servers on which the votes differ from each other or from the outcome
}

// removal is the state of a server that is outvoted.
type removal struct {
	since       time.Time
	isConfirmed bool
}

// decide returns the servers that the cluster should use. A committed server stays until it has been outvoted for removalDelay, and
// that is confirmed.
func (p *poll) decide(b *ballot, committed serverSet, removalDelay time.Duration) serverSet {
	candidates := b.candidates(committed)
	p.updateLacking(b, candidates)
	outvoted := map[serverKey]removal{}
	result := serverSet{}
	awaitsConfirmation := false
	for k := range candidates {
		finding, lacking := b.split(k)
		before := p.outvoted[k]
		isOnlyVote := len(lacking) == 1 && len(finding) == 0 && !b.hasPending
		var isUsed bool
		switch {
		case len(finding) >= 2:
			isUsed = true
		case len(lacking) >= 2, isOnlyVote:
			r := removal{since: cmp.Or(before.since, b.closedAt), isConfirmed: before.isConfirmed || isOnlyVote || p.isLackConfirmed(b, k)}
			outvoted[k] = r
			isDue := time.Since(r.since) >= removalDelay
			isUsed = committed.has(k) && !(isDue && r.isConfirmed)
			awaitsConfirmation = awaitsConfirmation || (isUsed && isDue)
		case committed.has(k):
			isUsed = true
		case len(finding) == 0: // only a failed lookup has it
		case before.isConfirmed && (len(lacking) > 0 || b.hasPending): // a stale resolver must not restore it while another node restarts
			outvoted[k] = before
		default:
			isUsed = !b.hasPending || time.Since(timeOrNow(p.disputedSince, k)) >= pendingVoteTimeout
		}
		if isUsed {
			result[k] = b.attributes(k, committed)
		}
	}
	p.outvoted = outvoted
	p.unconfirmedSince = cmp.Or(p.unconfirmedSince, b.closedAt)
	if !awaitsConfirmation {
		p.unconfirmedSince = time.Time{}
	}
	return result
}

// updateLacking records since when each node has lacked each of the candidates.
func (p *poll) updateLacking(b *ballot, candidates serverSet) {
	all := map[serverKey]map[string]time.Time{}
	for k := range candidates {
		finding, lacking := b.split(k)
		since := p.lackingSince[k]
		for _, node := range finding {
			delete(since, node)
		}
		for _, node := range lacking {
			if since == nil {
				since = map[string]time.Time{}
			}
			since[node] = cmp.Or(since[node], b.closedAt)
		}
		if len(since) > 0 {
			all[k] = since
		}
	}
	p.lackingSince = all
}

// isLackConfirmed reports whether two nodes have lacked a server at the same time.
func (p *poll) isLackConfirmed(b *ballot, k serverKey) bool {
	lacking := slices.DeleteFunc(slices.Clone(b.votes), func(v vote) bool { return v.abstains(k) || v.servers.has(k) })
	since := p.lackingSince[k]
	for i, first := range lacking {
		for _, second := range lacking[:i] {
			if !first.queriedAt.Before(since[second.node]) && !second.queriedAt.Before(since[first.node]) {
				return true
			}
		}
	}
	return false
}

// isHeld reports whether all changes wait for the confirmation of a removal. A replaced address then changes in one step.
func (p *poll) isHeld() bool {
	return !p.unconfirmedSince.IsZero() && time.Since(p.unconfirmedSince) < pendingVoteTimeout
}

// keepUnconfirmed restores the committed servers that fewer than two nodes lack.
func (b *ballot) keepUnconfirmed(result, committed serverSet) {
	for k, attributes := range committed {
		if _, lacking := b.split(k); !result.has(k) && len(lacking) < 2 {
			result[k] = attributes
		}
	}
}

// candidates returns the servers that are in a vote or in others.
func (b *ballot) candidates(others serverSet) serverSet {
	all := maps.Clone(others)
	for _, v := range b.votes {
		maps.Copy(all, v.servers)
	}
	return all
}

func timeOrNow[K comparable](times map[K]time.Time, k K) time.Time {
	if t, ok := times[k]; ok {
		return t
	}
	return time.Now()
}

// updateDisputes records the servers on which a vote differs from result, and returns those for which that has lasted.
func (p *poll) updateDisputes(b *ballot, result serverSet) (lasting []serverKey) {
	disputed := map[serverKey]time.Time{}
	for k := range b.candidates(result) {
		if !slices.ContainsFunc(b.votes, func(v vote) bool { return !v.abstains(k) && v.servers.has(k) != result.has(k) }) {
			continue
		}
		disputed[k] = timeOrNow(p.disputedSince, k)
		if time.Since(disputed[k]) >= disagreementDelay {
			lasting = append(lasting, k)
		}
	}
	p.disputedSince = disputed
	return lasting
}

// describeDisputes names the nodes that find the first of the servers and those that do not. It returns "" without servers.
func (b *ballot) describeDisputes(servers []serverKey, nodeName func(id string) string) string {
	if len(servers) == 0 {
		return ""
	}
	names := func(ids []string) string {
		for i, id := range ids {
			ids[i] = nodeName(id)
		}
		slices.Sort(ids)
		return strings.Join(ids, ", ")
	}
	k := slices.MinFunc(servers, serverKey.compare)
	var text string
	switch finding, lacking := b.split(k); {
	case len(finding) == 0:
		text = fmt.Sprintf("%s is not found by %s, and stays until a second node confirms that", k, names(lacking))
	case len(lacking) == 0:
		text = fmt.Sprintf("%s is found only by %s", k, names(finding))
	default:
		text = fmt.Sprintf("%s is found by %s but not by %s", k, names(finding), names(lacking))
	}
	if len(servers) > 1 {
		text += fmt.Sprintf(" (%d servers differ)", len(servers))
	}
	return text
}
