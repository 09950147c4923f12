package node

import (
	"fmt"
	"slices"
	"strings"

	"github.com/weir-lb/weir/consensus"
	"github.com/weir-lb/weir/discovery"
	"github.com/weir-lb/weir/gossip"
)

// kindDNSFailure is the gossip record in which a node publishes that its lookups of a name fail, so that other nodes
// take over. The key is queryKey; the value is a discovery.Failure and the error text.
const kindDNSFailure = gossip.KindCustom + 1

// gossipRecords publishes records of this node, and returns those of all nodes.
type gossipRecords interface {
	putRecord(kind uint8, key uint64, value []byte)
	record(node string, kind uint8, key uint64) []byte
}

// putRecord publishes a record, truncated to gossip's value limit.
func (c *cluster) putRecord(kind uint8, key uint64, value []byte) {
	if g := c.gossip.Load(); g != nil {
		_ = g.Put(kind, key, value[:min(len(value), gossip.MaxValueSize)]) // it only refuses longer values
	}
}

func (c *cluster) record(node string, kind uint8, key uint64) []byte {
	if g := c.gossip.Load(); g != nil {
		return g.Get(node, kind, key)
	}
	return nil
}

// failure returns what a node has published about its look-ups of a name.
func (c *dnsCoordinator) failure(node string, s consensus.Question) (discovery.Failure, string) {
	if c.records != nil {
		if value := c.records.record(node, kindDNSFailure, queryKey(s)); len(value) > 0 {
			return min(discovery.Failure(value[0]), discovery.TotalFailure), strings.ToValidUTF8(string(value[1:]), "")
		}
	}
	return discovery.NoFailure, ""
}

// resolvers returns the two nodes that resolve a name, preferring those whose look-ups fail least.
func (c *dnsCoordinator) resolvers(s consensus.Question) (first, second string) {
	var groups [discovery.TotalFailure + 1][]string
	for _, node := range c.alive() {
		failure, _ := c.failure(node, s)
		groups[failure] = append(groups[failure], node)
	}
	return chooseResolvers(s, groups[:]...)
}

// failedLookups returns the last results of the look-ups that have failed on this node.
func (f *clusterSync) failedLookups() map[consensus.Question]discovery.Update {
	f.mu.Lock()
	defer f.mu.Unlock()
	failed := map[consensus.Question]discovery.Update{}
	for s, known := range f.watches {
		if known.result.Failure != discovery.NoFailure {
			failed[s] = known.result
		}
	}
	return failed
}

// publishFailures updates this node's failure records. f.watchMu must be held.
func (f *clusterSync) publishFailures() {
	c := f.dns
	if c == nil || c.records == nil {
		return
	}
	before := c.published
	c.published = map[consensus.Question]bool{}
	for s, result := range f.failedLookups() {
		c.records.putRecord(kindDNSFailure, queryKey(s), append([]byte{byte(result.Failure)}, dnsErrorText(result.Err)...))
		c.published[s] = true
	}
	for s := range before {
		if !c.published[s] {
			c.records.putRecord(kindDNSFailure, queryKey(s), nil)
		}
	}
}

// dnsProblems describes, for the status, the look-ups that fail on any node, and answers that wait for a confirmation.
func (f *clusterSync) dnsProblems() (list []string) {
	add := func(s consensus.Question, format string, args ...any) {
		list = append(list, fmt.Sprintf("%s: ", s.Upstream)+fmt.Sprintf(format, args...))
	}
	if f.dns == nil {
		for s, result := range f.failedLookups() {
			add(s, "DNS lookup of %s fails: %s", s.Host, dnsErrorText(result.Err))
		}
		slices.Sort(list)
		return list
	}
	alive := f.dns.alive()
	for _, q := range f.balancer.Queries() {
		s := consensus.Question{Upstream: q.Upstream, Question: q.Question}
		var nodes []string
		var cause string
		for _, node := range alive {
			if failure, text := f.dns.failure(node, s); failure != discovery.NoFailure {
				nodes, cause = append(nodes, f.cluster.nodeName(node)), text
			}
		}
		if slices.Sort(nodes); len(nodes) > 0 {
			add(s, "DNS lookup of %s fails on %s: %s", s.Host, strings.Join(nodes, ", "), cause)
		}
	}
	for s := range f.uncommittedAnswers() {
		if f.dns.unconfirmed(s) {
			add(s, "the DNS answer for %s removes more than half of the servers; it is ignored until a second node confirms it", s.Host)
		}
	}
	slices.Sort(list)
	return list
}

// unconfirmed reports whether this node's last answer for a name found no second node to confirm it.
func (c *dnsCoordinator) unconfirmed(s consensus.Question) bool {
	c.mu.Lock()
	defer c.mu.Unlock()
	return c.loggedUnconfirmed[s]
}
