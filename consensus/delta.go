package consensus

import "bytes"

// Delta is the difference between two states. Only the keyval entries are incremental, since only they can number millions.
// Results of requests are left out. The field names are part of the replication format (docs/formats.md).
type Delta struct {
	Snapshot []byte // of everything else
	Pairs    []PairDelta
}

// PairDelta is a keyval entry that was set or removed.
type PairDelta struct {
	Zone, Key string
	Pair      Pair
	Removed   bool
}

// Delta returns what turns base into s.
func (s *State) Delta(base *State) (*Delta, error) {
	rest := *s
	rest.pairs, rest.results = nil, results{}
	var snapshot bytes.Buffer
	if err := rest.WriteSnapshot(&snapshot); err != nil {
		return nil, err
	}
	d := &Delta{Snapshot: snapshot.Bytes()}
	s.PairChanges(base, func(zone, key string, p *Pair) {
		change := PairDelta{Zone: zone, Key: key, Removed: p == nil}
		if p != nil {
			change.Pair = *p
		}
		d.Pairs = append(d.Pairs, change)
	})
	return d, nil
}

// Patch returns the state that d was computed from, given the base s. Its errors are those of ReadSnapshot.
func (s *State) Patch(d *Delta) (*State, error) {
	next, err := ReadSnapshot(bytes.NewReader(d.Snapshot))
	if err != nil {
		return nil, err
	}
	next.pairs = s.pairs
	if len(s.pairs) == 0 { // the first delta has all entries: one copy for each would be quadratic
		var all []pair[string, Pair]
		for i := range d.Pairs {
			all = append(all, pair[string, Pair]{pairKey(d.Pairs[i].Zone, d.Pairs[i].Key), &d.Pairs[i].Pair})
		}
		if sortedPairs(all) {
			next.pairs = tableOf(all)
			return next, nil
		}
	}
	for _, change := range d.Pairs {
		if at := pairKey(change.Zone, change.Key); change.Removed {
			next.pairs = next.pairs.without(at)
		} else {
			next.pairs = next.pairs.with(at, change.Pair)
		}
	}
	return next, nil
}
