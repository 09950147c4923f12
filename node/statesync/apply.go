package statesync

import (
	"bytes"
	"context"
	"slices"
	"strings"
	"time"

	"github.com/weir-lb/weir/config"
	"github.com/weir-lb/weir/consensus/state"
	"github.com/weir-lb/weir/internal/errorlog"
	"github.com/weir-lb/weir/lb/keyval"
	"github.com/weir-lb/weir/node/statesync/overlay"
)

// OnState implements cluster.Observer. It passes a committed state to the balancer.
func (f *Syncer) OnState(s *state.State) {
	if f.applyingState { // the previous call panicked, so the balancer may lack what the builder has cached
		f.overlayBuilder.Invalidate()
	}
	f.applyingState = true
	f.applyState(s)
	f.applyingState = false
}

func (f *Syncer) applyState(s *state.State) {
	f.Pools.LoadDocuments()
	next, changed, err := f.overlayBuilder.Build(s)
	if changed {
		f.updateOverlay(func(w *overlayWriter) { w.committed = next })
	}
	if err != nil {
		f.log.Logf(errorlog.Alert, 0, "cluster: cannot apply runtime upstream changes: %v", err)
	}
	f.applyStickyKeys(s)
	f.applyTicketKeys(s)
	documentsChanged := !s.DocumentsUnchangedSince(f.lastAppliedKeyvalState)
	f.applyKeyvals(s)
	if f.isClustered() && f.Balancer.PauseDefaultSync(f.cluster.HasLastReleaseMember()) {
		f.liveNodes.resendSessions()
	}
	if f.overlayBuilder.DNSAnswersChanged(s) || documentsChanged {
		f.Pools.ReassignLookupRoles()
	}
}

// applyTicketKeys passes the committed TLS ticket keys to the balancer, which uses its own until the ring has any.
func (f *Syncer) applyTicketKeys(s *state.State) {
	tickets := s.KeyRing(state.TLSTicketKeyRing)
	if !sameKeyRing(tickets, f.ticketRing) {
		f.Balancer.SetTicketKeys(ticketKeys(tickets))
	}
	f.ticketRing = tickets
}

// applyStickyKeys passes the committed sticky keys to the balancer. A standalone node without stored keys keeps those that the
// balancer generated.
func (f *Syncer) applyStickyKeys(s *state.State) {
	sticky := s.KeyRing(state.StickyKeyRing)
	if !f.isClustered() && len(sticky) == 0 {
		return
	}
	var bootstrapKey []byte
	if f.isClustered() {
		bootstrapKey = f.sessionSync.deriveBootstrapStickyKey(s)
	}
	if !sameKeyRing(sticky, f.stickyRing) || !bytes.Equal(bootstrapKey, f.bootstrapStickyKey) {
		keys, err := stickyKeys(sticky, bootstrapKey)
		if err != nil {
			f.log.Logf(errorlog.Alert, 0, "cluster: cannot apply the sticky cookie keys: %v", err)
		} else {
			f.Balancer.SetStickyKeys(keys)
		}
	}
	f.stickyRing = sticky
	f.bootstrapStickyKey = bootstrapKey
}

// sameKeyRing reports whether two rings have the same keys in the same states.
func sameKeyRing(a, b state.KeyRing) bool {
	return slices.EqualFunc(a, b, func(x, y state.Key) bool {
		return x.ID == y.ID && x.State == y.State && bytes.Equal(x.Secret, y.Secret)
	})
}

// applyKeyvals passes the keyval entries that changed since the previous state to the balancer.
func (f *Syncer) applyKeyvals(s *state.State) {
	s.DiffKeyvals(f.lastAppliedKeyvalState, func(zone, key string, p *state.KeyvalEntry) {
		if p == nil {
			f.Balancer.SetKeyvalEntry(zone, key, nil)
			return
		}
		f.Balancer.SetKeyvalEntry(zone, key, &keyval.Entry{Key: key, Value: p.Value, Until: p.Until})
	})
	f.lastAppliedKeyvalState = s
}

// Timing of the import of upstream state files into Raft.
const (
	importRetryInterval       = time.Second
	followerImportDelayRounds = 5 // retry rounds that a follower waits for the leader to import the state files
)

// importStateFiles commits the servers listed in the upstreams' state files to Raft, once. The leader does so first; a
// follower imports files that the leader lacks. It returns when nothing is left to import.
func (f *Syncer) importStateFiles(ctx context.Context, cfg *config.Config) {
	f.logIgnoredStateLines(ctx, cfg)
	for round := 0; ; {
		state := f.cluster.State()
		if overlay.AllStateFilesImported(cfg, state) {
			return
		}
		if leader, _ := f.cluster.Raft().Leader(); state.Cluster().ID != "" && leader != "" && f.cluster.RunsCommittedConfig() {
			round++
			if leader == f.cluster.SelfID() || round > followerImportDelayRounds {
				f.proposeStateFileServers(ctx, cfg)
			}
		}
		select {
		case <-ctx.Done():
			return
		case <-time.After(importRetryInterval):
		}
	}
}

// logIgnoredStateLines waits to catch up with Raft, then logs the servers in upstream state files that differ from the
// replicated state, which takes precedence.
func (f *Syncer) logIgnoredStateLines(ctx context.Context, cfg *config.Config) {
	if !slices.ContainsFunc(cfg.Upstreams(), func(u *config.Upstream) bool { return u.State != "" && len(u.Servers) > 0 }) {
		return
	}
	if _, err := f.cluster.Raft().Read(ctx); err != nil {
		return
	}
	for _, u := range cfg.Upstreams() {
		if list := overlay.IgnoredStateFileLines(u, f.cluster.State()); len(list) > 0 {
			f.log.Logf(errorlog.Notice, 0,
				`state file %q was rewritten because its entries for %s differed from the replicated state; `+
					`use "weir upstream" to change servers instead of editing the file`, u.State, strings.Join(list[:min(len(list), 5)], ", "))
		}
	}
}

func (f *Syncer) proposeStateFileServers(ctx context.Context, cfg *config.Config) {
	for _, batch := range overlay.StateFileImportBatches(cfg, f.cluster.State()) {
		result, err := f.cluster.Raft().Propose(ctx, state.Command{Actor: state.StateFileActor, Change: batch})
		switch {
		case err != nil:
			return
		case result.Code == state.AlreadyExists, result.Code == state.Conflict:
			return // a concurrent change by another node or an operator won; the next retry imports the remaining servers
		case result.Code != state.Accepted:
			f.log.Logf(errorlog.Error, 0, "cluster: cannot import servers from an upstream state file: %s", result.Reason)
			return
		}
	}
}
