package node

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"maps"
	"path/filepath"
	"slices"
	"time"

	"github.com/weir-lb/weir/config"
	"github.com/weir-lb/weir/consensus"
	"github.com/weir-lb/weir/internal/durable"
	"github.com/weir-lb/weir/lb/errorlog"
	"github.com/weir-lb/weir/lb/keyval"
	"github.com/weir-lb/weir/node/backup"
	"github.com/weir-lb/weir/node/control"
)

// previousStateFile, in the data directory, is a backup of the state that the last restore replaced.
const previousStateFile = "before-restore.backup"

// Backup implements control.Admin.
func (o *adminService) Backup(ctx context.Context, allowStale bool) ([]byte, error) {
	err := o.catchUp(ctx, quorumTimeout)
	if err != nil && !allowStale {
		return nil, o.toFailure(ctx, err, "a backup could lack acknowledged changes (--force takes it anyway)")
	}
	b := o.capture()
	b.Stale = err != nil
	return b.Encode()
}

// capture returns the runtime state of this node. Everything that is replicated is from one index of the log.
func (o *adminService) capture() *backup.Backup {
	o.cluster.fetchHistory()
	s := o.cluster.state()
	b := &backup.Backup{
		Created: time.Now().UTC().Truncate(time.Millisecond), Version: o.version,
		Upstreams: withStateFiles(s, o.balancer.UpstreamConfigs()).SaveUpstreams(), Zones: map[string]map[string]consensus.KeyvalEntry{},
		StickyKeys: s.Ring(consensus.StickyRing), TicketKeys: s.Ring(consensus.TicketRing),
		History: slices.DeleteFunc(o.raft().History(), func(p consensus.HistoryEntry) bool { return p.Index > s.Index() }),
	}
	if conf := o.cluster.resources.conf; conf != nil {
		b.Cluster, b.Node = conf.Name, conf.Node
	}
	zones := o.balancer.Keyvals()
	for name, z := range zones {
		b.Zones[name] = map[string]consensus.KeyvalEntry{}
		if !z.Shared {
			for _, p := range z.All() {
				b.Zones[name][p.Key] = *replicatedEntry(&p)
			}
		}
	}
	s.KeyvalChanges(&consensus.State{}, func(zone, key string, p *consensus.KeyvalEntry) {
		if z := zones[zone]; z != nil && z.Shared && !expired(p, b.Created) {
			b.Zones[zone][key] = *p
		}
	})
	return b
}

func expired(p *consensus.KeyvalEntry, now time.Time) bool {
	return p.Until != 0 && p.Until <= now.UnixMilli()
}

// withStateFiles returns a private copy of s that also has the servers of state files that are not replicated yet.
func withStateFiles(s *consensus.State, upstreams []*config.Upstream) *consensus.State {
	for _, u := range upstreams {
		if e, _ := s.Upstream(u.Key()); u.State != "" && !e.Seeded {
			for _, batch := range seedUpstream(u, &e) {
				s, _ = s.Apply(consensus.Command{Change: batch}, s.Index()+1, s.Now())
			}
		}
	}
	return s
}

// Restore implements control.Admin. Everything that can be checked is checked before the first change.
func (o *adminService) Restore(ctx context.Context, w control.WriteOptions, file []byte, force bool) (done control.RestoreOutcome, err error) {
	b, err := backup.Decode(file)
	if err != nil {
		return done, &control.Failure{Code: control.BadRequest, Text: err.Error()}
	}
	if conf := o.cluster.resources.conf; conf != nil && b.Cluster != "" && b.Cluster != conf.Name && !force {
		return done, &control.Failure{Code: control.Conflict, Text: fmt.Sprintf("the backup is from cluster %q, this is cluster %q; --force restores it anyway", b.Cluster, conf.Name)}
	}
	r, err := o.planRestore(b)
	if err != nil {
		return done, err
	}
	if !o.restoring.TryLock() {
		return done, &control.Failure{Code: control.Conflict, Text: "another restore is in progress on this node"}
	}
	defer o.restoring.Unlock()
	if err := o.awaitLeader(ctx, w.LeaderTimeout); err != nil {
		return done, o.toFailure(ctx, err, "nothing was restored")
	}
	r.write, r.commands = w, o.cluster.state().PlanImport(&r.saved)
	if err := r.savePrevious(); err != nil {
		return done, fmt.Errorf("nothing was restored: saving the current state: %w", err)
	}
	if err := r.run(context.WithoutCancel(ctx)); err != nil { // a client that leaves must not stop it halfway
		return done, r.failure(err)
	}
	o.cluster.log.Logf(errorlog.Notice, 0, "user %q restored the backup of %s", w.Actor, b.Created.Format(time.RFC3339))
	return r.outcome, nil
}

// awaitLeader retries catching up with the leader for as long as the user wants to wait: a new cluster may still be
// forming.
func (o *adminService) awaitLeader(ctx context.Context, wait time.Duration) error {
	for deadline := time.Now().Add(wait); ; {
		err := o.catchUp(ctx, quorumTimeout)
		if !errors.As(err, new(*consensus.NoQuorumError)) || ctx.Err() != nil || time.Now().After(deadline) {
			return err
		}
	}
}

// restoreJob is a restore in progress.
type restoreJob struct {
	*adminService
	write    control.WriteOptions
	history  []consensus.HistoryEntry
	saved    consensus.SavedState
	commands []*consensus.Import
	local    map[*keyval.Zone][]keyval.Pair // zones without sync that differ from the backup
	changed  bool                           // a step has taken effect
	outcome  control.RestoreOutcome
}

// planRestore checks a backup against the active configuration, which decides whether a zone is replicated.
func (o *adminService) planRestore(b *backup.Backup) (*restoreJob, error) {
	r := &restoreJob{adminService: o, history: b.History, local: map[*keyval.Zone][]keyval.Pair{}, saved: consensus.SavedState{
		Upstreams: b.Upstreams, Zones: map[string]map[string]consensus.KeyvalEntry{},
		Rings: map[consensus.RingKind]consensus.Ring{consensus.StickyRing: b.StickyKeys, consensus.TicketRing: b.TicketKeys},
	}}
	for _, name := range slices.Sorted(maps.Keys(b.Zones)) {
		if err := r.planZone(name, b.Zones[name]); err != nil {
			return nil, &control.Failure{Code: control.Conflict, Text: fmt.Sprintf("keyval zone %q cannot take the entries of the backup: %v; check its size and type; nothing was restored", name, err)}
		}
	}
	for _, u := range b.Upstreams {
		if conf, _ := o.findUpstream(string(u.Name)); conf == nil || conf.Zone == "" {
			r.warn("upstream %q is not configured with a zone: its runtime changes are inactive until it is", u.Name)
		}
	}
	if o.cluster.resources.dir == "" {
		r.warn(`the configuration has no "data" directory: what is not in a state file is lost when weir stops`)
	}
	return r, nil
}

func (r *restoreJob) warn(format string, args ...any) {
	r.outcome.Warnings = append(r.outcome.Warnings, fmt.Sprintf(format, args...))
}

func (r *restoreJob) planZone(name string, entries map[string]consensus.KeyvalEntry) error {
	z := r.balancer.Keyvals()[name]
	if z == nil {
		r.warn("keyval zone %q is not configured: its %d entries were not restored", name, len(entries))
		return nil
	}
	var list []keyval.Pair
	now := time.Now()
	for _, key := range slices.Sorted(maps.Keys(entries)) {
		if p := entries[key]; !expired(&p, now) {
			list = append(list, keyval.Pair{Key: key, Value: p.Value, Until: p.Until})
		}
	}
	if err := z.Fits(list); err != nil {
		return err
	}
	if z.Shared {
		r.saved.Zones[name] = make(map[string]consensus.KeyvalEntry, len(list))
		for i := range list {
			r.saved.Zones[name][list[i].Key] = *replicatedEntry(&list[i])
		}
	} else if !slices.Equal(list, z.All()) {
		r.local[z] = list
	}
	return nil
}

// savePrevious writes a backup of the state that is about to be replaced.
func (r *restoreJob) savePrevious() error {
	dir := r.cluster.resources.dir
	if dir == "" || len(r.commands)+len(r.local) == 0 { // restoring twice keeps the file of the first time
		return nil
	}
	file, err := r.capture().Encode()
	if err != nil {
		return err
	}
	r.outcome.Previous = filepath.Join(dir, previousStateFile)
	return durable.WriteFile(r.outcome.Previous, file, 0o600)
}

func (r *restoreJob) run(ctx context.Context) error {
	if err := r.importHistory(ctx); err != nil {
		return err
	}
	for _, c := range r.commands {
		if err := r.commit(ctx, consensus.Command{Change: c, Note: consensus.Note{Why: r.write.Reason, Action: "restore"}}); err != nil {
			return err
		}
	}
	for z, entries := range r.local {
		if err := z.Replace(entries); err != nil {
			return fmt.Errorf("keyval zone %q: %w", z.Conf.Name, err)
		}
		r.changed = true
	}
	return nil
}

// importHistory adds the changes that the history lacks. A change is numbered by its log index, so each takes a command and
// gets a new number.
func (r *restoreJob) importHistory(ctx context.Context) error {
	type identity struct {
		at     int64
		actor  string
		server consensus.ServerID
	}
	identify := func(p *consensus.HistoryEntry) identity { return identity{p.At, p.Actor, p.Servers[0].ID} }
	current, known, renumbered := r.raft().History(), map[identity]uint64{}, map[uint64]uint64{}
	for i := range current {
		known[identify(&current[i])] = current[i].Index
	}
	for _, p := range r.history {
		index, ok := known[identify(&p)]
		if !ok && (len(current) < consensus.MaxHistory || p.At > current[0].At) { // else it has been dropped for its age
			p.Undoes = cmp.Or(renumbered[p.Undoes], p.Undoes)
			command := consensus.Command{Change: &consensus.ImportHistory{Past: p}}
			if _, err := command.Encode(); err != nil {
				r.warn("change %d is missing from the history: %v", p.Index, err)
				continue
			}
			if err := r.commit(ctx, command); err != nil {
				return err
			}
			index = r.outcome.Index
		}
		renumbered[p.Index] = index
	}
	return nil
}

func (r *restoreJob) commit(ctx context.Context, c consensus.Command) error {
	w := r.write
	w.RequestID = control.NewRequestID() // repeating a restore is safe without request IDs
	outcome, err := r.propose(ctx, w, c)
	if err == nil {
		r.changed, r.outcome.Outcome = true, outcome
	}
	return err
}

// failure returns err, with the advice to repeat the restore if part of it has taken effect.
func (r *restoreJob) failure(err error) error {
	if !r.changed {
		return err
	}
	code := control.CommandFailed
	if f, ok := errors.AsType[*control.Failure](err); ok {
		code = f.Code
	}
	return &control.Failure{Code: code, Request: r.write.RequestID, Text: fmt.Sprintf("the restore is incomplete, run it again: %v", err)}
}
