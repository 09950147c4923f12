package statesync

import (
	"fmt"
	"maps"
	"slices"
	"strings"
	"time"

	"github.com/weir-lb/weir/config"
)

// Up to three nodes vote on each server of an answer with their own lookup results. Two that lack a server remove it, and two that
// find it add it. With one against one and no third vote, it is used. The outcome does not depend on which node counts the votes,
// so the primary and the secondary resolver do not undo each other's proposals.

const (
	// pendingVoteTimeout is how long an addition waits for a node that has no result yet. A removal waits indefinitely.
	pendingVoteTimeout = 3 * time.Second
	// flappingRemovalDelay is how long a server must be missing from a flapping DNS answer. Such answers are often random subsets,
	// two of which lack the same server by chance.
	flappingRemovalDelay = 15 * time.Second
	// disagreementDelay is how long the nodes may disagree about a server before that is reported.
	disagreementDelay = 10 * time.Second
)

// vote is one node's lookup result.
type vote struct {
	node    string
	servers serverSet
}

// ballot holds the votes on one query. Nodes whose lookups fail abstain.
type ballot struct {
	votes      []vote // in the order of discoveryCoordinator.voters
	hasPending bool   // a node has not been asked, has not responded, or has no result yet
}

// split returns the nodes that find a server and those that do not.
func (b *ballot) split(k serverKey) (finding, lacking []string) {
	for _, v := range b.votes {
		if v.servers.has(k) {
			finding = append(finding, v.node)
		} else {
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

	outvotedSince map[serverKey]time.Time // servers that two nodes lack
	disputedSince map[serverKey]time.Time // servers on which the votes differ from each other or from the outcome
}

// decide returns the servers that the cluster should use. A committed server stays until it has been outvoted for removalDelay.
func (p *poll) decide(b *ballot, committed serverSet, removalDelay time.Duration) serverSet {
	outvoted := map[serverKey]time.Time{}
	result := serverSet{}
	for k := range b.candidates(committed) {
		finding, lacking := b.split(k)
		_, wasOutvoted := p.outvotedSince[k]
		var isUsed bool
		switch {
		case len(finding) >= 2:
			isUsed = true
		case len(lacking) >= 2, len(finding) == 0 && !b.hasPending:
			outvoted[k] = timeOrNow(p.outvotedSince, k)
			isUsed = committed.has(k) && time.Since(outvoted[k]) < removalDelay
		case committed.has(k):
			isUsed = true
		case wasOutvoted: // a stale resolver must not restore the server while another node restarts
			outvoted[k] = p.outvotedSince[k]
		default:
			isUsed = !b.hasPending || time.Since(timeOrNow(p.disputedSince, k)) >= pendingVoteTimeout
		}
		if isUsed {
			result[k] = b.attributes(k, committed)
		}
	}
	p.outvotedSince = outvoted
	return result
}

// candidates returns the servers that are in a vote or in others.
func (b *ballot) candidates(others serverSet) serverSet {
	all := maps.Clone(others)
	for _, v := range b.votes {
		maps.Copy(all, v.servers)
	}
	return all
}

func timeOrNow(times map[serverKey]time.Time, k serverKey) time.Time {
	if t, ok := times[k]; ok {
		return t
	}
	return time.Now()
}

// updateDisputes records the servers on which a vote differs from result, and returns those for which that has lasted.
func (p *poll) updateDisputes(b *ballot, result serverSet) (lasting []serverKey) {
	disputed := map[serverKey]time.Time{}
	for k := range b.candidates(result) {
		if !slices.ContainsFunc(b.votes, func(v vote) bool { return v.servers.has(k) != result.has(k) }) {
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
