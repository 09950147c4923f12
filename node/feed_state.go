package node

import (
	"bytes"
	"context"
	"slices"
	"strings"
	"time"

	"github.com/weir-lb/weir/config"
	"github.com/weir-lb/weir/consensus"
	"github.com/weir-lb/weir/lb/errorlog"
)

// adopt puts a newly agreed state in force on this node. Consensus calls it with
// one state after the other.
func (c *cluster) adopt(s *consensus.State) {
	if c.feed != nil {
		c.feed.adopt(s)
	}
	if c.syncReplicas != nil {
		c.syncReplicas()
	}
	if c.link.Load() == nil {
		return
	}
	c.adoptSecrets(s)
	if g := c.gossip.Load(); g != nil {
		g.SetApplied(s.Index())
	}
	c.recheckSoon()
}

// farewell is how long the connections of a node that was removed live on: by
// them it hears of it.
const farewell = time.Second

// recheckSoon has the link close the connections of nodes that are admitted no
// longer.
func (c *cluster) recheckSoon() {
	if c.rechecking.CompareAndSwap(false, true) {
		time.AfterFunc(farewell, func() {
			c.rechecking.Store(false)
			c.link.Load().Recheck()
		})
	}
}

// adopt tells the balancer what has been agreed on.
func (f *feed) adopt(s *consensus.State) {
	overlay, changed, err := f.overlays.overlay(s)
	if changed {
		if failed := f.balancer.SetOverlay(overlay); failed != nil {
			f.log.Logf(errorlog.Alert, 0, "cluster: changes of upstreams cannot be applied: %v", failed)
		}
		f.follow(f.balancer.Queries())
	}
	if err != nil {
		f.log.Logf(errorlog.Alert, 0, "cluster: changes of upstreams cannot be applied: %v", err)
	}
	f.adoptKeys(s)
	f.adoptPairs(s)
	if f.overlays.news(s) {
		f.reassign()
	}
}

// adoptKeys gives the balancer the agreed keys. A node that is alone and keeps
// nothing goes on with those it makes itself.
func (f *feed) adoptKeys(s *consensus.State) {
	sticky, tickets := s.Ring(consensus.StickyRing), s.Ring(consensus.TicketRing)
	if f.cluster == nil && len(sticky) == 0 {
		return
	}
	var first []byte
	if f.cluster != nil {
		first = f.sharing.first(s)
	}
	if !sameRing(sticky, f.sticky) || !bytes.Equal(first, f.first) {
		keys, err := stickyKeys(sticky, first)
		if err != nil {
			f.log.Logf(errorlog.Alert, 0, "cluster: keys cannot be applied: %v", err)
		} else {
			f.balancer.SetKeys(keys)
		}
	}
	if !sameRing(tickets, f.tickets) {
		f.balancer.SetTickets(ticketKeys(tickets))
	}
	f.sticky, f.tickets, f.first = sticky, tickets, first
}

// sameRing tells whether two rings have the same keys in the same states.
func sameRing(a, b consensus.Ring) bool {
	return slices.EqualFunc(a, b, func(x, y consensus.Key) bool {
		return x.ID == y.ID && x.State == y.State && bytes.Equal(x.Secret, y.Secret)
	})
}

// Times of taking over state files.
const (
	seedPause = time.Second
	seedTurns = 5 // of looking, that a node lets the leader go first
)

// seed has the servers of state files agreed on, once: by the leader, or by
// another node whose file the leader does not have. It ends when there is
// nothing to be taken over.
func (c *cluster) seed(ctx context.Context, cfg *config.Config) {
	c.tellDisregarded(ctx, cfg)
	for turn := 0; ; {
		state := c.state()
		if seeded(cfg, state) {
			return
		}
		if leader, _ := c.consensus.Load().Leader(); state.Cluster().ID != "" && leader != "" {
			if turn++; leader == c.self() || turn > seedTurns {
				c.proposeSeeds(ctx, cfg)
			}
		}
		select {
		case <-ctx.Done():
			return
		case <-time.After(seedPause):
		}
	}
}

// tellDisregarded says which lines of state files count no more, as soon as the node
// knows what does.
func (c *cluster) tellDisregarded(ctx context.Context, cfg *config.Config) {
	if !slices.ContainsFunc(cfg.Upstreams(), func(u *config.Upstream) bool { return u.State != "" && len(u.Servers) > 0 }) {
		return
	}
	if _, err := c.consensus.Load().Read(ctx); err != nil {
		return
	}
	for _, u := range cfg.Upstreams() {
		if list := disregarded(u, c.state()); len(list) > 0 {
			c.log.Logf(errorlog.Notice, 0, `the state file %q had other lines for %s than what was agreed on, which counts, and was written anew; to change servers use "weir upstream"`, u.State, strings.Join(list[:min(len(list), 5)], ", "))
		}
	}
}

func (c *cluster) proposeSeeds(ctx context.Context, cfg *config.Config) {
	for _, batch := range seeds(cfg, c.state()) {
		result, err := c.consensus.Load().Propose(ctx, consensus.Command{Actor: "state file", Change: batch})
		switch {
		case err != nil:
			return
		case result.Code == consensus.Exists, result.Code == consensus.Conflict:
			return // another node or an operator was faster: what is left is taken over in the next turn
		case result.Code != consensus.Accepted:
			c.log.Logf(errorlog.Error, 0, "cluster: the servers of a state file cannot be taken over: %s", result.Reason)
			return
		}
	}
}
