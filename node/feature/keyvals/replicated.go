package keyvals

import (
	"context"
	"fmt"
	"slices"

	"github.com/weir-lb/weir/consensus/state"
	"github.com/weir-lb/weir/lb/keyval"
	"github.com/weir-lb/weir/node/admin"
	"github.com/weir-lb/weir/node/history"
)

// ChangeKeyvals commits a change to a keyval zone that is replicated (sync).
func (svc *Service) ChangeKeyvals(ctx context.Context, w admin.WriteOptions, zone string, c keyval.Change) (admin.Result, error) {
	result, err := svc.proposeKeyvalChange(ctx, w, zone, &c)
	switch code := admin.CodeOf(err); {
	case code == admin.ServerNotFound:
		err = keyval.ErrNotFound
	case code == admin.Conflict && len(c.Entries) > 1:
		err = keyval.ErrMultipleKeys
	case code == admin.Conflict:
		err = keyval.ErrExists
	}
	return result, err
}

func (svc *Service) proposeKeyvalChange(ctx context.Context, w admin.WriteOptions, zone string, c *keyval.Change) (admin.Result, error) {
	command := state.Command{Note: state.Note{Reason: w.Reason}}
	if c.Op != keyval.OpSetExpiry && len(c.IfMatch) == 0 {
		command.Change = toReplicatedKeyvalChange(zone, c)
		return svc.writer.Propose(ctx, w, command)
	}
	// The change depends on the current entry. The leader refuses it if the entry has changed since it was read here.
	return admin.RetryOnPreconditionFailure(ctx, func() (admin.Result, error) {
		if err := svc.writer.Sync(ctx); err != nil {
			return admin.Result{}, svc.writer.WriteError(ctx, err)
		}
		p := &c.Entries[0]
		old, found := svc.cluster.State().Keyval(zone, p.Key)
		switch current := (keyval.Entry{Value: old.Value, Until: old.Until}); {
		case !found:
			return admin.Result{}, keyval.ErrNotFound
		case len(c.IfMatch) > 0 && !slices.Contains(c.IfMatch, current.ETag()):
			return admin.Result{}, keyval.ErrETagMismatch
		case c.Op == keyval.OpSetExpiry:
			p.Value = old.Value
		}
		command.Change = toReplicatedKeyvalChange(zone, c)
		command.IfKeyval = &state.KeyvalCondition{Zone: zone, Key: p.Key, Entry: old}
		return svc.writer.Propose(ctx, w, command)
	})
}

// RecordKeyvalChange adds a write that this node has accepted to the history. Values are never recorded.
func (svc *Service) RecordKeyvalChange(zone string, c *keyval.Change) {
	what := map[keyval.Op]string{
		keyval.OpAdd:       "entry added",
		keyval.OpEdit:      "entry changed",
		keyval.OpDelete:    "entry deleted",
		keyval.OpClear:     "all entries deleted",
		keyval.OpSetExpiry: "expiry time changed",
	}[c.Op]
	e := history.Event{Kind: history.KeyvalEvent, Object: zone}
	if len(c.Entries) == 1 {
		e.Key = c.Entries[0].Key
	} else if len(c.Entries) > 1 {
		what = fmt.Sprint(len(c.Entries), " entries added")
	}
	e.Text = "keyval zone " + zone + ": " + what
	svc.recordEvent(e)
}

func toReplicatedKeyvalChange(zone string, c *keyval.Change) state.Change {
	switch c.Op {
	case keyval.OpClear:
		return &state.ClearKeyvals{Zone: zone}
	case keyval.OpDelete:
		return &state.EditKeyval{Zone: zone, Key: c.Entries[0].Key}
	case keyval.OpEdit, keyval.OpSetExpiry:
		return &state.EditKeyval{Zone: zone, Key: c.Entries[0].Key, Entry: ReplicatedEntry(&c.Entries[0])}
	}
	add := &state.AddKeyvals{Zone: zone, Entries: map[string]state.KeyvalEntry{}}
	for i := range c.Entries {
		add.Entries[c.Entries[i].Key] = *ReplicatedEntry(&c.Entries[i])
	}
	return add
}

// ReplicatedEntry converts an entry to its form in the replicated state.
func ReplicatedEntry(p *keyval.Entry) *state.KeyvalEntry {
	return &state.KeyvalEntry{Value: p.Value, Until: p.Until}
}
