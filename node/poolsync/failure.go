package poolsync

import (
	"cmp"
	"fmt"
	"slices"
	"strings"

	"github.com/weir-lb/weir/consensus/state"
	"github.com/weir-lb/weir/discovery"
	"github.com/weir-lb/weir/gossip"
)

// recordKindLookupFailure is the gossip record in which a node publishes that its lookups of a name fail, so that other nodes
// take over. The key is queryHash; the value is a discovery.FailureExtent and the error text.
const recordKindLookupFailure = gossip.MinCustomRecordKind + 1

// gossipRecords publishes records of this node, and returns those of all nodes.
type gossipRecords interface {
	putGossipRecord(kind uint8, key uint64, value []byte)
	getGossipRecord(node string, kind uint8, key uint64) []byte
}

// lookupFailure returns the extent and error text of the lookup failure that a node has published for a query hash.
func (c *coordinator) lookupFailure(node string, hash uint64) (discovery.FailureExtent, string) {
	if c.gossipRecords != nil {
		if value := c.gossipRecords.getGossipRecord(node, recordKindLookupFailure, hash); len(value) > 0 {
			return min(discovery.FailureExtent(value[0]), discovery.TotalFailure), strings.ToValidUTF8(string(value[1:]), "")
		}
	}
	return discovery.NoFailure, ""
}

// resolverNodes returns the primary and the secondary node that resolve the query with the given hash, preferring nodes that
// are not impaired, and among them those whose lookups of it fail least.
func (c *coordinator) resolverNodes(hash uint64, view clusterView) (first, second string) {
	current := c.groupByLookupFailure(hash, view.currentNodeIDs)
	impaired := c.groupByLookupFailure(hash, view.impairedNodeIDs)
	first, second = chooseResolverNodes(hash, slices.Concat(current[:], impaired[:])...)
	if failure, _ := c.lookupFailure(second, hash); failure == discovery.TotalFailure && len(impaired[discovery.NoFailure]) > 0 {
		second, _ = chooseResolverNodes(hash, impaired[discovery.NoFailure]) // confirming needs only a working lookup
	}
	return first, second
}

func (c *coordinator) groupByLookupFailure(hash uint64, nodes []string) (groups [discovery.TotalFailure + 1][]string) {
	for _, node := range nodes {
		failure, _ := c.lookupFailure(node, hash)
		groups[failure] = append(groups[failure], node)
	}
	return groups
}

// watchedQuery is a DNS name or service with the outcome of this node's last lookup.
type watchedQuery struct {
	state.DNSQuery
	hash    uint64
	failure discovery.FailureExtent
	err     error
	// losesClients means that the answer is flapping, and that the upstream does not keep the removed servers.
	losesClients bool
}

func (s *Service) watchedQueries() []watchedQuery {
	s.mu.Lock()
	defer s.mu.Unlock()
	list := make([]watchedQuery, 0, len(s.watches))
	for q, watch := range s.watches {
		result, _ := s.votingResultOf(watch)
		list = append(list, watchedQuery{
			DNSQuery:     q,
			hash:         watch.hash,
			failure:      result.Failure,
			err:          result.Err,
			losesClients: !watch.query.DrainsRemoved && watch.flaps.isFlapping() && s.partialAnswers.keepTime(q) == 0,
		})
	}
	return list
}

// publishLookupFailures publishes in gossip which DNS and service lookups fail on this node. s.watchMu must be held.
func (s *Service) publishLookupFailures() {
	c := s.coordinator
	if c == nil || c.gossipRecords == nil {
		return
	}
	failing := map[uint64]bool{}
	for _, q := range s.watchedQueries() {
		if q.failure != discovery.NoFailure {
			c.gossipRecords.putGossipRecord(recordKindLookupFailure, q.hash, append([]byte{byte(q.failure)}, lookupErrorText(q.err)...))
			failing[q.hash] = true
		}
	}
	for hash := range c.publishedLookupFailures {
		if !failing[hash] {
			c.gossipRecords.putGossipRecord(recordKindLookupFailure, hash, nil)
		}
	}
	c.publishedLookupFailures = failing
}

// DNSProblems returns status messages for the lookups that fail on any node, and for answers of this node that keep changing or
// differ from those of other nodes.
func (s *Service) DNSProblems() (list []string) {
	add := func(q state.DNSQuery, format string, args ...any) {
		list = append(list, fmt.Sprintf("%s: ", q.Upstream)+fmt.Sprintf(format, args...))
	}
	queries := s.watchedQueries()
	for _, q := range queries {
		if q.losesClients {
			add(q.DNSQuery, `%s answer for %s keeps changing: servers leave and return; "sticky" with "drain_removed" would keep their clients`,
				providerName(q.DNSQuery), q.Question)
		}
		if q.Discovery.IsZero() {
			continue
		}
		if problem := s.endpoints.problem(q.DNSQuery); problem != "" {
			add(q.DNSQuery, "%s", problem)
		}
	}
	if s.coordinator == nil {
		for _, q := range queries {
			if q.failure != discovery.NoFailure {
				add(q.DNSQuery, "%s lookup of %s fails: %s", providerName(q.DNSQuery), q.Question, lookupErrorText(q.err))
			}
		}
		slices.Sort(list)
		return list
	}
	alive := s.coordinator.aliveNodeIDs()
	for _, q := range queries {
		if text := s.coordinator.disagreement(q.DNSQuery); text != "" {
			add(q.DNSQuery, "%s", text)
		}
		var nodes []string
		var cause string
		for _, node := range alive {
			if failure, text := s.coordinator.lookupFailure(node, q.hash); failure != discovery.NoFailure {
				nodes = append(nodes, s.cluster.NodeName(node))
				cause = text
			}
		}
		if q.failure != discovery.NoFailure {
			cause = cmp.Or(lookupErrorText(q.err), cause) // prefer the local error text, because gossip truncates it
		}
		slices.Sort(nodes)
		if len(nodes) > 0 {
			add(q.DNSQuery, "%s lookup of %s fails on %s: %s", providerName(q.DNSQuery), q.Question, strings.Join(nodes, ", "), cause)
		}
	}
	slices.Sort(list)
	return list
}
