package backup

import (
	"cmp"
	"context"
	"fmt"
	"maps"
	"path/filepath"
	"slices"
	"time"

	"github.com/weir-lb/weir/config"
	"github.com/weir-lb/weir/consensus"
	"github.com/weir-lb/weir/consensus/state"
	"github.com/weir-lb/weir/internal/durable"
	"github.com/weir-lb/weir/internal/errorlog"
	"github.com/weir-lb/weir/lb/keyval"
	"github.com/weir-lb/weir/node/admin"
	"github.com/weir-lb/weir/node/feature/keyvals"
	"github.com/weir-lb/weir/node/store"
)

// preRestoreBackupFile, in the data directory, is a backup of the state that the last restore replaced.
const preRestoreBackupFile = "before-restore.backup"

// restore replaces the runtime state with a backup file. A backup from a cluster with another name requires force.
// Everything that can be checked is checked before the first change.
func (svc *Service) restore(ctx context.Context, w admin.WriteOptions, file []byte, force bool) (result RestoreResult, err error) {
	b, err := Decode(file)
	if err != nil {
		return result, admin.Errorf(admin.BadRequest, "%v", err)
	}
	if conf := svc.env.Cluster.Config(); conf != nil && b.Cluster != "" && b.Cluster != conf.Name && !force {
		return result, admin.Errorf(admin.Conflict,
			"the backup is from cluster %q, but this is cluster %q; use --force to restore it anyway", b.Cluster, conf.Name)
	}
	r, err := svc.planRestore(b)
	if err != nil {
		return result, err
	}
	if !svc.restoreMu.TryLock() {
		return result, admin.Errorf(admin.Conflict, "another restore is in progress on this node")
	}
	defer svc.restoreMu.Unlock()
	if err := svc.env.AwaitLeader(ctx, w.LeaderWaitTimeout); err != nil {
		return result, svc.env.RaftError(ctx, err, "nothing was restored")
	}
	r.writeOpts = w
	r.importCommands = svc.env.Cluster.State().PlanImport(&r.stateToImport)
	r.documentWrites, err = svc.env.Cluster.Store().PlanImport(b.Documents)
	if err != nil {
		if !force {
			return result, admin.Errorf(admin.Conflict, "nothing was restored: %v; use --force to restore everything else", err)
		}
		r.warn("certificates and other documents were not restored: %v", err)
	}
	if err := r.backUpCurrentState(); err != nil {
		return result, fmt.Errorf("nothing was restored: cannot back up the current state first: %w", err)
	}
	if err := r.run(context.WithoutCancel(ctx)); err != nil { // a client disconnect must not interrupt the restore
		return result, r.wrapPartialFailure(err)
	}
	svc.env.Log.Logf(errorlog.Notice, 0, "user %q restored the runtime state from a backup created at %s", w.Actor, b.Created.Format(time.RFC3339))
	return r.result, nil
}

// restoreJob is a restore in progress.
type restoreJob struct {
	*Service
	writeOpts        admin.WriteOptions
	backupHistory    []state.HistoryEntry
	stateToImport    state.SavedState
	importCommands   []*state.ImportBackup
	documentWrites   [][]store.Write
	localZoneEntries map[*keyval.Zone][]keyval.Entry // entries to restore in unreplicated keyval zones that differ from the backup
	anyStepApplied   bool
	result           RestoreResult
}

// planRestore checks a backup against the active configuration, which decides whether a zone is replicated.
func (svc *Service) planRestore(b *Backup) (*restoreJob, error) {
	r := &restoreJob{Service: svc, backupHistory: b.History, localZoneEntries: map[*keyval.Zone][]keyval.Entry{}, stateToImport: state.SavedState{
		Upstreams: b.Upstreams, KeyvalZones: map[string]map[string]state.KeyvalEntry{},
		KeyRings: map[state.KeyRingKind]state.KeyRing{state.StickyKeyRing: b.StickyKeys, state.TLSTicketKeyRing: b.TicketKeys},
	}}
	for _, name := range slices.Sorted(maps.Keys(b.Zones)) {
		if err := r.planKeyvalZone(name, b.Zones[name]); err != nil {
			return nil, admin.Errorf(admin.Conflict,
				"cannot restore the backup's entries into keyval zone %q: %v; check its size and type; nothing was restored", name, err)
		}
	}
	for _, u := range b.Upstreams {
		hasZone := func(conf *config.Upstream) bool { return conf.Key() == u.Name && conf.Zone != "" }
		if !slices.ContainsFunc(svc.env.Balancer.UpstreamConfigs(), hasZone) {
			r.warn(`upstream %q is missing from the configuration or has no "zone": its restored runtime changes are inactive until it has one`, u.Name)
		}
	}
	if svc.env.Cluster.DataDir() == "" {
		r.warn(`the configuration has no "data" directory: restored state that is not in a state file is lost when weir stops`)
	}
	return r, nil
}

func (r *restoreJob) warn(format string, args ...any) {
	r.result.Warnings = append(r.result.Warnings, fmt.Sprintf(format, args...))
}

func (r *restoreJob) planKeyvalZone(name string, entries map[string]state.KeyvalEntry) error {
	z := r.env.Balancer.Keyvals()[name]
	if z == nil {
		r.warn("keyval zone %q is not configured: its %d entries were not restored; "+
			"run the restore again once the active configuration has the zone", name, len(entries))
		return nil
	}
	var list []keyval.Entry
	now := time.Now()
	for _, key := range slices.Sorted(maps.Keys(entries)) {
		if p := entries[key]; !entryExpired(&p, now) {
			list = append(list, keyval.Entry{Key: key, Value: p.Value, Until: p.Until})
		}
	}
	if err := z.CheckEntriesFit(list); err != nil {
		return err
	}
	if z.Shared {
		r.stateToImport.KeyvalZones[name] = make(map[string]state.KeyvalEntry, len(list))
		for i := range list {
			r.stateToImport.KeyvalZones[name][list[i].Key] = *keyvals.ReplicatedEntry(&list[i])
		}
	} else if !slices.Equal(list, z.SortedEntries()) {
		r.localZoneEntries[z] = list
	}
	return nil
}

// backUpCurrentState writes a backup of the state that is about to be replaced.
func (r *restoreJob) backUpCurrentState() error {
	dir := r.env.Cluster.DataDir()
	// Skip if there is no data directory or the restore changes nothing, so that a repeated restore keeps the first one's backup.
	if dir == "" || len(r.importCommands)+len(r.documentWrites)+len(r.localZoneEntries) == 0 {
		return nil
	}
	file, err := r.encodeBackup(false)
	if err != nil {
		return err
	}
	r.result.Previous = filepath.Join(dir, preRestoreBackupFile)
	return durable.WriteFile(r.result.Previous, file, 0o600)
}

func (r *restoreJob) run(ctx context.Context) error {
	if err := r.importHistory(ctx); err != nil {
		return err
	}
	for _, c := range r.importCommands {
		if err := r.commit(ctx, state.Command{Change: c, Note: state.Note{Reason: r.writeOpts.Reason, Action: "restore"}}); err != nil {
			return err
		}
	}
	for _, writes := range r.documentWrites {
		if _, err := r.env.Cluster.Store().Write(ctx, writes...); err != nil {
			return r.env.RaftError(ctx, err, "certificates and other documents were not restored")
		}
		r.anyStepApplied = true
	}
	for z, entries := range r.localZoneEntries {
		if err := z.Replace(entries); err != nil {
			return fmt.Errorf("keyval zone %q: %w", z.Conf.Name, err)
		}
		r.anyStepApplied = true
	}
	return nil
}

// importHistory adds the backup's change history entries that the cluster lacks. Entries are numbered by Raft log
// index, so each is committed as its own command and gets a new number.
func (r *restoreJob) importHistory(ctx context.Context) error {
	type identity struct {
		at     int64
		actor  string
		server state.ServerID
	}
	identify := func(p *state.HistoryEntry) identity { return identity{p.At, p.Actor, p.Servers[0].ID} }
	current := r.env.Raft().History()
	known := map[identity]uint64{}
	renumbered := map[uint64]uint64{}
	for i := range current {
		known[identify(&current[i])] = current[i].Index
	}
	for _, p := range r.backupHistory {
		index, ok := known[identify(&p)]
		// Skip an entry that the history already has, or that is too old to fit in it.
		if !ok && (len(current) < consensus.MaxHistoryEntries || p.At > current[0].At) {
			p.Undoes = cmp.Or(renumbered[p.Undoes], p.Undoes)
			p.Configured = nil // older versions reject a command with an unknown field
			command := state.Command{Change: &state.ImportHistory{Entry: p}}
			if _, err := command.Encode(); err != nil {
				r.warn("change %d of the backup was not added to the change history: %v", p.Index, err)
				continue
			}
			if err := r.commit(ctx, command); err != nil {
				return err
			}
			index = r.result.Index
		}
		renumbered[p.Index] = index
	}
	return nil
}

func (r *restoreJob) commit(ctx context.Context, c state.Command) error {
	w := r.writeOpts
	w.RequestID = admin.NewRequestID() // a new ID for each command; repeating a restore is safe without deduplication by ID
	result, err := r.env.Propose(ctx, w, c)
	if err == nil {
		r.anyStepApplied = true
		r.result.Result = result
	}
	return err
}

// wrapPartialFailure returns err, with the advice to repeat the restore if part of it has taken effect.
func (r *restoreJob) wrapPartialFailure(err error) error {
	if !r.anyStepApplied {
		return err
	}
	return &admin.Error{
		Code:      cmp.Or(admin.CodeOf(err), admin.CommandFailed),
		RequestID: r.writeOpts.RequestID,
		Text:      fmt.Sprintf("the backup was only partly restored; run the restore again: %v", err),
	}
}
