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

// applyState applies a newly committed state on this node. Package consensus calls it sequentially.
func (c *cluster) applyState(s *consensus.State) {
	if c.syncer != nil {
		c.syncer.applyState(s)
	}
	if c.syncReplicas != nil {
		c.syncReplicas()
	}
	if c.link.Load() == nil {
		return
	}
	c.applySecrets(s)
	if g := c.gossip.Load(); g != nil {
		g.SetApplied(s.Index())
	}
	c.recheckSoon()
}

// removalGracePeriod is how long a removed node's connections stay open, so that it learns of its removal.
const removalGracePeriod = time.Second

// recheckSoon schedules closing the connections of nodes that are no longer admitted.
func (c *cluster) recheckSoon() {
	if c.recheckPending.CompareAndSwap(false, true) {
		time.AfterFunc(removalGracePeriod, func() {
			c.recheckPending.Store(false)
			c.link.Load().Recheck()
		})
	}
}

// applyState passes a committed state to the balancer.
func (f *clusterSync) applyState(s *consensus.State) {
	overlay, changed, err := f.overlays.build(s)
	if changed {
		if failed := f.balancer.SetOverlay(overlay); failed != nil {
			f.log.Logf(errorlog.Alert, 0, "cluster: changes of upstreams cannot be applied: %v", failed)
		}
		f.setWatches(f.balancer.Queries())
	}
	if err != nil {
		f.log.Logf(errorlog.Alert, 0, "cluster: changes of upstreams cannot be applied: %v", err)
	}
	f.applyKeys(s)
	f.applyKeyvals(s)
	if f.overlays.answersChanged(s) {
		f.reassignDNSRoles()
	}
}

// applyKeys passes the committed sticky and TLS ticket keys to the balancer. A standalone node without stored keys
// keeps those that the balancer generated.
func (f *clusterSync) applyKeys(s *consensus.State) {
	sticky, tickets := s.Ring(consensus.StickyRing), s.Ring(consensus.TicketRing)
	if f.cluster == nil && len(sticky) == 0 {
		return
	}
	var bootstrapKey []byte
	if f.cluster != nil {
		bootstrapKey = f.sessionSync.bootstrapKey(s)
	}
	if !sameRing(sticky, f.sticky) || !bytes.Equal(bootstrapKey, f.bootstrapKey) {
		keys, err := stickyKeys(sticky, bootstrapKey)
		if err != nil {
			f.log.Logf(errorlog.Alert, 0, "cluster: keys cannot be applied: %v", err)
		} else {
			f.balancer.SetStickyKeys(keys)
		}
	}
	if !sameRing(tickets, f.tickets) {
		f.balancer.SetTicketKeys(ticketKeys(tickets))
	}
	f.sticky, f.tickets, f.bootstrapKey = sticky, tickets, bootstrapKey
}

// sameRing reports whether two rings have the same keys in the same states.
func sameRing(a, b consensus.Ring) bool {
	return slices.EqualFunc(a, b, func(x, y consensus.Key) bool {
		return x.ID == y.ID && x.State == y.State && bytes.Equal(x.Secret, y.Secret)
	})
}

// Timing of the state file import.
const (
	seedRetryInterval = time.Second
	seedLeaderRounds  = 5 // rounds that a follower waits for the leader to import
)

// importStateFiles commits the servers of state files to Raft, once. The leader does so first; a follower imports files
// that the leader lacks. It returns when nothing is left to import.
func (c *cluster) importStateFiles(ctx context.Context, cfg *config.Config) {
	c.logIgnoredStateLines(ctx, cfg)
	for round := 0; ; {
		state := c.state()
		if allSeeded(cfg, state) {
			return
		}
		if leader, _ := c.consensus.Load().Leader(); state.Cluster().ID != "" && leader != "" {
			if round++; leader == c.selfID() || round > seedLeaderRounds {
				c.proposeSeeds(ctx, cfg)
			}
		}
		select {
		case <-ctx.Done():
			return
		case <-time.After(seedRetryInterval):
		}
	}
}

// logIgnoredStateLines waits for the committed state and logs the state file lines that it overrides.
func (c *cluster) logIgnoredStateLines(ctx context.Context, cfg *config.Config) {
	if !slices.ContainsFunc(cfg.Upstreams(), func(u *config.Upstream) bool { return u.State != "" && len(u.Servers) > 0 }) {
		return
	}
	if _, err := c.consensus.Load().Read(ctx); err != nil {
		return
	}
	for _, u := range cfg.Upstreams() {
		if list := ignoredStateLines(u, c.state()); len(list) > 0 {
			c.log.Logf(errorlog.Notice, 0, `the state file %q had other lines for %s than what was agreed on, which counts, and was written anew; to change servers use "weir upstream"`, u.State, strings.Join(list[:min(len(list), 5)], ", "))
		}
	}
}

func (c *cluster) proposeSeeds(ctx context.Context, cfg *config.Config) {
	for _, batch := range seedBatches(cfg, c.state()) {
		result, err := c.consensus.Load().Propose(ctx, consensus.Command{Actor: "state file", Change: batch})
		switch {
		case err != nil:
			return
		case result.Code == consensus.Exists, result.Code == consensus.Conflict:
			return // lost a race with another node or an operator; the next round imports the rest
		case result.Code != consensus.Accepted:
			c.log.Logf(errorlog.Error, 0, "cluster: the servers of a state file cannot be taken over: %s", result.Reason)
			return
		}
	}
}
