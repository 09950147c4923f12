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

// dnsRole is what a node has to do for a name that an upstream follows.
type dnsRole uint8

// Roles, which may come together.
const (
	roleAsk     dnsRole = 1 << iota // ask name servers
	roleApply                       // pass on to the balancer what they say, instead of what was agreed on
	rolePropose                     // have it agreed on
	roleConfirm                     // confirm what the one who proposes says, and take over from it
	roleNone    dnsRole = 0
)

// Times of following names together.
const (
	// leaderless is how long there may be no leader before each node follows
	// names for itself.
	leaderless = 10 * time.Second
	// takeOver is how often the second looks whether the first still does its part.
	takeOver = 10 * time.Second
	// proposeTime bounds one proposal, and proposeAgain is the pause after one
	// that came to nothing.
	proposeTime  = 10 * time.Second
	proposeAgain = 3 * time.Second
)

// dnsCoordinator is what following names takes of the other nodes. One of them, chosen
// by rendezvous hashing of the name, asks name servers and has the answer agreed
// on; a second one asks, too, to confirm what would take away much. All apply
// what was agreed on. Nodes whose look-ups fail are chosen last; see dnsfailure.go. A nil one is that of a node that decides alone.
type dnsCoordinator struct {
	self    string
	alive   func() []string // ids of nodes, this one among them
	state   func() *consensus.State
	led     func() bool // whether there is a leader
	propose func(ctx context.Context, c consensus.Command) (consensus.Result, error)
	ask     func(ctx context.Context, node string, body []byte) ([]byte, error) // has it called witnessed
	log     *errorlog.Logger
	records gossipRecords // nil: failures are not shared

	wakeup chan struct{} // there may be something to propose

	mu     sync.Mutex
	alone  time.Duration               // see leaderless; of tests another
	last   time.Time                   // when there was a leader
	told   map[consensus.Question]bool // of whom it was told that nobody confirms
	looked time.Time                   // when the second looked last

	published map[consensus.Question]bool // names with a failure record of this node; guarded by feed.changing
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

// agreed gives what has been agreed on about a name.
func (c *dnsCoordinator) agreed(s consensus.Question) ([]config.Record, bool) {
	if c == nil {
		return nil, false
	}
	a, ok := c.state().Answer(s)
	return a.Records, ok
}

// role tells what this node has to do for a name now.
func (c *dnsCoordinator) role(s consensus.Question) dnsRole {
	if c == nil {
		return roleAsk | roleApply
	}
	_, known := c.state().Answer(s)
	first, second := c.resolvers(s)
	role := dnsRoleOf(c.self, first, second, known, c.forsaken())
	if failure, _ := c.failure(c.self, s); failure != discovery.NoFailure {
		role |= roleAsk // or it would never learn that DNS works again
	}
	return role
}

// dnsRoleOf is the rule. It has no side effects.
func dnsRoleOf(self, first, second string, agreed, forsaken bool) dnsRole {
	if forsaken {
		return roleAsk | roleApply
	}
	d := roleNone
	if !agreed { // better something by itself than no servers
		d = roleAsk | roleApply
	}
	switch self {
	case first:
		d |= roleAsk | rolePropose
	case second:
		d |= roleAsk | roleConfirm
	}
	return d
}

// resolvers chooses who asks about a name and who confirms, from groups of nodes in order of preference; "" for nobody.
func resolvers(s consensus.Question, groups ...[]string) (first, second string) {
	var list []string
	for _, nodes := range groups {
		list = append(list, health.Probers(questionKey(s), nodes)...)
	}
	list = append(list, "", "")
	return list[0], list[1]
}

// questionKey identifies a name on all nodes.
func questionKey(s consensus.Question) uint64 {
	return hashOf([]string{string(s.Upstream), s.Host, s.Service})
}

// forsaken reports whether there has been no leader for long.
func (c *dnsCoordinator) forsaken() bool {
	c.mu.Lock()
	defer c.mu.Unlock()
	now := time.Now()
	if c.led() || c.last.IsZero() {
		c.last = now
	}
	return now.Sub(c.last) >= c.alone
}

// decide does the part of this node until ctx ends.
func (f *feed) decide(ctx context.Context) {
	c := f.dns
	tick := time.NewTicker(time.Second)
	defer tick.Stop()
	var again time.Time // when to try what came to nothing
	for {
		select {
		case <-ctx.Done():
			return
		case <-c.wakeup:
		case <-tick.C:
		}
		f.reassign()
		if time.Now().Before(again) {
			continue
		}
		if !f.proposeAll(ctx) {
			again = time.Now().Add(proposeAgain)
		}
	}
}

// reassign gives roles anew, and applies what has been agreed on.
func (f *feed) reassign() {
	f.changing.Lock()
	defer f.changing.Unlock()
	f.publishFailures()
	f.share()
}

// proposeAll has everything agreed on that this node has to, and reports whether
// nothing is left to be tried again.
func (f *feed) proposeAll(ctx context.Context) bool {
	c := f.dns
	c.mu.Lock()
	look := time.Since(c.looked) >= takeOver
	if look {
		c.looked = time.Now()
	}
	c.mu.Unlock()
	done := true
	for s, known := range f.differing() {
		switch {
		case known.role&rolePropose != 0:
			done = c.put(ctx, s, known.news) && done
		case known.role&roleConfirm != 0 && look && c.failing(ctx, s):
			done = c.put(ctx, s, known.news) && done
		}
	}
	return done
}

// differing gives the names of which this node has heard something else than
// what has been agreed on.
func (f *feed) differing() map[consensus.Question]followed {
	f.mu.Lock()
	defer f.mu.Unlock()
	list := map[consensus.Question]followed{} // without stop
	for s, known := range f.subjects {
		if known.role&(rolePropose|roleConfirm) == 0 || !known.news.Known() || known.news.Failure == discovery.TotalFailure {
			continue
		}
		if agreed, ok := f.dns.agreed(s); !ok || !sameRecords(agreed, known.news.Records) {
			list[s] = followed{role: known.role, news: known.news}
		}
	}
	return list
}

// put proposes an answer, and has it confirmed before if need be: what is refused
// stands in the log, too. It reports whether the matter is settled.
func (c *dnsCoordinator) put(ctx context.Context, s consensus.Question, n discovery.News) bool {
	ctx, cancel := context.WithTimeout(ctx, proposeTime)
	defer cancel()
	change := &consensus.PutAnswer{Question: s, Resolver: consensus.NodeID(c.self), Records: n.Records}
	if c.state().Doubtful(change) {
		if change.Confirmed = consensus.NodeID(c.witness(ctx, s, n)); change.Confirmed == "" {
			c.doubt(s)
			return false
		}
	}
	result, err := c.propose(ctx, consensus.Command{Actor: "resolver " + c.self, Change: change})
	settled := err == nil && result.Code == consensus.Accepted
	if settled {
		c.trust(s)
	}
	return settled
}

// trust logs, if it was told that an answer waits for somebody to confirm it, that
// it waits no more.
func (c *dnsCoordinator) trust(s consensus.Question) {
	c.mu.Lock()
	told := c.told[s]
	delete(c.told, s)
	c.mu.Unlock()
	if told {
		c.log.Logf(errorlog.Notice, 0, "upstream %q: DNS answers for %s are followed again", s.Upstream, s.Host)
	}
}

// doubt logs once that an answer waits for somebody to confirm it.
func (c *dnsCoordinator) doubt(s consensus.Question) {
	c.mu.Lock()
	told := c.told[s]
	c.told[s] = true
	c.mu.Unlock()
	if !told {
		c.log.Logf(errorlog.Error, 0, "upstream %q: the DNS answer for %q removes more than half of the servers, and no other node has got the same: the servers stay", s.Upstream, s.Host)
	}
}

// heard is what a node says of a name when another asks.
type heard struct {
	Known   bool            `json:"known"`
	Failing bool            `json:"failing"`
	Records []config.Record `json:"records"`
}

// witness finds another node that was told the same of a name; "" for none.
func (c *dnsCoordinator) witness(ctx context.Context, s consensus.Question, n discovery.News) string {
	for _, other := range c.others(s) {
		if h, err := c.inquire(ctx, other, s); err == nil && h.Known && !h.Failing && sameRecords(h.Records, n.Records) {
			return other
		}
	}
	return ""
}

// failing reports whether the first resolver of a name does not do its part.
func (c *dnsCoordinator) failing(ctx context.Context, s consensus.Question) bool {
	first, _ := c.resolvers(s)
	h, err := c.inquire(ctx, first, s)
	return err != nil || !h.Known || h.Failing
}

// others are the resolvers of a name but this node.
func (c *dnsCoordinator) others(s consensus.Question) []string {
	first, second := c.resolvers(s)
	return slices.DeleteFunc([]string{first, second}, func(id string) bool { return id == c.self || id == "" })
}

func (c *dnsCoordinator) inquire(ctx context.Context, node string, s consensus.Question) (h heard, err error) {
	ctx, cancel := context.WithTimeout(ctx, 2*time.Second)
	defer cancel()
	body, err := json.Marshal(s)
	if err != nil {
		return h, err
	}
	answer, err := c.ask(ctx, node, body)
	if err != nil {
		return h, err
	}
	return h, json.Unmarshal(answer, &h)
}

// witnessed answers another node that asks what this one has heard of a name.
func (f *feed) witnessed(body []byte) ([]byte, error) {
	var q consensus.Question
	if err := json.Unmarshal(body, &q); err != nil {
		return nil, fmt.Errorf("a question about a name: %w", err)
	}
	var h heard
	f.mu.Lock()
	for s, known := range f.subjects {
		if s == q {
			h = heard{Known: known.news.Known(), Failing: known.news.Failure == discovery.TotalFailure, Records: known.news.Records}
		}
	}
	f.mu.Unlock()
	return json.Marshal(h)
}

// sameRecords tells whether two answers are the same, in whatever order.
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
