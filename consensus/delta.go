package consensus

import "bytes"

// Delta is the difference between two states. Only the keyval entries are incremental, since only they can number in
// the millions. Request results are omitted. The field names are part of the replication format (docs/formats.md).
type Delta struct {
	Snapshot []byte // of everything else
	Pairs    []KeyvalDelta
}

// KeyvalDelta is a keyval entry that was set or removed.
type KeyvalDelta struct {
	Zone, Key string
	Pair      KeyvalEntry
	Removed   bool
}

// Delta returns the difference that turns base into s.
func (s *State) Delta(base *State) (*Delta, error) {
	rest := *s
	rest.keyvals, rest.results = nil, resultCache{}
	var snapshot bytes.Buffer
	if err := rest.WriteSnapshot(&snapshot); err != nil {
		return nil, err
	}
	d := &Delta{Snapshot: snapshot.Bytes()}
	s.KeyvalChanges(base, func(zone, key string, p *KeyvalEntry) {
		change := KeyvalDelta{Zone: zone, Key: key, Removed: p == nil}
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
	next.keyvals = s.keyvals
	if len(s.keyvals) == 0 { // the first delta has all entries: one copy for each would be quadratic
		var all []tableEntry[string, KeyvalEntry]
		for i := range d.Pairs {
			all = append(all, tableEntry[string, KeyvalEntry]{keyvalKey(d.Pairs[i].Zone, d.Pairs[i].Key), &d.Pairs[i].Pair})
		}
		if validEntries(all) {
			next.keyvals = tableOf(all)
			return next, nil
		}
	}
	for _, change := range d.Pairs {
		if at := keyvalKey(change.Zone, change.Key); change.Removed {
			next.keyvals = next.keyvals.without(at)
		} else {
			next.keyvals = next.keyvals.with(at, change.Pair)
		}
	}
	return next, nil
}
