package node

import (
	"context"
	"errors"
	"slices"

	"github.com/weir-lb/weir/consensus"
	"github.com/weir-lb/weir/lb/keyval"
	"github.com/weir-lb/weir/node/control"
)

// adoptPairs gives the balancer the pairs of keyval that are others than in the state before.
func (f *feed) adoptPairs(s *consensus.State) {
	before := f.pairsOf
	if before == nil {
		before = &consensus.State{}
	}
	s.PairChanges(before, func(zone, key string, p *consensus.Pair) {
		if p == nil {
			f.balancer.SetPair(zone, key, nil)
			return
		}
		f.balancer.SetPair(zone, key, &keyval.Pair{Key: key, Value: p.Value, Until: p.Until})
	})
	f.pairsOf = s
}

// ChangePairs implements api.Sharer. It commits a change of a zone with sync.
func (o *operator) ChangePairs(ctx context.Context, w control.Write, zone string, c keyval.Change) (control.Outcome, error) {
	outcome, err := o.proposePairs(ctx, w, zone, &c)
	if f, ok := errors.AsType[*control.Failure](err); ok {
		switch {
		case f.Code == control.ServerNotFound:
			return outcome, keyval.Missing
		case f.Code == control.Conflict && len(c.Pairs) > 1:
			return outcome, keyval.Several
		case f.Code == control.Conflict:
			return outcome, keyval.Exists
		}
	}
	return outcome, err
}

func (o *operator) proposePairs(ctx context.Context, w control.Write, zone string, c *keyval.Change) (control.Outcome, error) {
	command := consensus.Command{Note: consensus.Note{Why: w.Why}}
	if c.Op != keyval.Touch && len(c.IfMatch) == 0 {
		command.Change = pairsChange(zone, c)
		return o.propose(ctx, w, command)
	}
	// The change depends on the current entry. The leader refuses it if the entry has changed since it was read here.
	return retryOutdated(ctx, func() (control.Outcome, error) {
		if err := o.catchUp(ctx, answerTime); err != nil {
			return control.Outcome{}, o.failure(ctx, err, unchanged)
		}
		p := &c.Pairs[0]
		old, found := o.cluster.state().Pair(zone, p.Key)
		switch current := (keyval.Pair{Value: old.Value, Until: old.Until}); {
		case !found:
			return control.Outcome{}, keyval.Missing
		case len(c.IfMatch) > 0 && !slices.Contains(c.IfMatch, current.ETag()):
			return control.Outcome{}, keyval.Outdated
		case c.Op == keyval.Touch:
			p.Value = old.Value
		}
		command.Change = pairsChange(zone, c)
		command.IfPair = &consensus.PairCondition{Zone: zone, Key: p.Key, Pair: old}
		return o.propose(ctx, w, command)
	})
}

func pairsChange(zone string, c *keyval.Change) consensus.Change {
	switch c.Op {
	case keyval.Clear:
		return &consensus.ClearPairs{Zone: zone}
	case keyval.Drop:
		return &consensus.EditPair{Zone: zone, Key: c.Pairs[0].Key}
	case keyval.Edit, keyval.Touch:
		return &consensus.EditPair{Zone: zone, Key: c.Pairs[0].Key, Pair: agreedPair(&c.Pairs[0])}
	}
	add := &consensus.AddPairs{Zone: zone, Pairs: map[string]consensus.Pair{}}
	for i := range c.Pairs {
		add.Pairs[c.Pairs[i].Key] = *agreedPair(&c.Pairs[i])
	}
	return add
}

func agreedPair(p *keyval.Pair) *consensus.Pair {
	return &consensus.Pair{Value: p.Value, Until: p.Until}
}
