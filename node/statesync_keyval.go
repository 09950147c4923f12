package node

import (
	"context"
	"errors"
	"slices"

	"github.com/weir-lb/weir/consensus"
	"github.com/weir-lb/weir/lb/keyval"
	"github.com/weir-lb/weir/node/control"
)

// applyKeyvals passes the keyval entries that changed since the previous state to the balancer.
func (f *clusterSync) applyKeyvals(s *consensus.State) {
	before := f.keyvalState
	if before == nil {
		before = &consensus.State{}
	}
	s.KeyvalChanges(before, func(zone, key string, p *consensus.KeyvalEntry) {
		if p == nil {
			f.balancer.SetKeyvalEntry(zone, key, nil)
			return
		}
		f.balancer.SetKeyvalEntry(zone, key, &keyval.Pair{Key: key, Value: p.Value, Until: p.Until})
	})
	f.keyvalState = s
}

// ChangeKeyvals implements api.KeyvalReplicator. It commits a change of a zone with sync.
func (o *adminService) ChangeKeyvals(ctx context.Context, w control.WriteOptions, zone string, c keyval.Change) (control.Outcome, error) {
	outcome, err := o.proposeKeyvalChange(ctx, w, zone, &c)
	if f, ok := errors.AsType[*control.Failure](err); ok {
		switch {
		case f.Code == control.ServerNotFound:
			return outcome, keyval.ErrNotFound
		case f.Code == control.Conflict && len(c.Pairs) > 1:
			return outcome, keyval.ErrMultipleKeys
		case f.Code == control.Conflict:
			return outcome, keyval.ErrExists
		}
	}
	return outcome, err
}

func (o *adminService) proposeKeyvalChange(ctx context.Context, w control.WriteOptions, zone string, c *keyval.Change) (control.Outcome, error) {
	command := consensus.Command{Note: consensus.Note{Why: w.Reason}}
	if c.Op != keyval.Touch && len(c.IfMatch) == 0 {
		command.Change = keyvalChange(zone, c)
		return o.propose(ctx, w, command)
	}
	// The change depends on the current entry. The leader refuses it if the entry has changed since it was read here.
	return retryOutdated(ctx, func() (control.Outcome, error) {
		if err := o.catchUp(ctx, quorumTimeout); err != nil {
			return control.Outcome{}, o.toFailure(ctx, err, msgNotAccepted)
		}
		p := &c.Pairs[0]
		old, found := o.cluster.state().Keyval(zone, p.Key)
		switch current := (keyval.Pair{Value: old.Value, Until: old.Until}); {
		case !found:
			return control.Outcome{}, keyval.ErrNotFound
		case len(c.IfMatch) > 0 && !slices.Contains(c.IfMatch, current.ETag()):
			return control.Outcome{}, keyval.ErrETagMismatch
		case c.Op == keyval.Touch:
			p.Value = old.Value
		}
		command.Change = keyvalChange(zone, c)
		command.IfKeyval = &consensus.KeyvalCondition{Zone: zone, Key: p.Key, Pair: old}
		return o.propose(ctx, w, command)
	})
}

func keyvalChange(zone string, c *keyval.Change) consensus.Change {
	switch c.Op {
	case keyval.Clear:
		return &consensus.ClearKeyvals{Zone: zone}
	case keyval.Drop:
		return &consensus.EditKeyval{Zone: zone, Key: c.Pairs[0].Key}
	case keyval.Edit, keyval.Touch:
		return &consensus.EditKeyval{Zone: zone, Key: c.Pairs[0].Key, Pair: replicatedEntry(&c.Pairs[0])}
	}
	add := &consensus.AddKeyvals{Zone: zone, Pairs: map[string]consensus.KeyvalEntry{}}
	for i := range c.Pairs {
		add.Pairs[c.Pairs[i].Key] = *replicatedEntry(&c.Pairs[i])
	}
	return add
}

func replicatedEntry(p *keyval.Pair) *consensus.KeyvalEntry {
	return &consensus.KeyvalEntry{Value: p.Value, Until: p.Until}
}
