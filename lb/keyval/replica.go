package keyval

// Cursor marks how much of a zone a replica has received. The zero value means nothing yet.
type Cursor struct {
	store   *store
	version uint64
}

// Delta holds the changes to a zone that a replica lacks. The field names are part of the replication format
// (docs/formats.md).
type Delta struct {
	Reset   bool // remove all entries first
	Set     []Pair
	Removed []string
}

// changeLog remembers which keys changed last, so that a replica need not receive the whole zone for each change.
type changeLog struct {
	version uint64
	keys    [256]string // a ring; the change from version v is at v modulo its length
}

func (l *changeLog) record(key string) {
	l.keys[l.version%uint64(len(l.keys))] = key
	l.version++
}

// invalidate records that any key may have changed.
func (l *changeLog) invalidate() { l.version += uint64(len(l.keys)) + 1 }

// Changes returns the changes after c, nil if there are none, and advances c.
func (z *Zone) Changes(c *Cursor) *Delta {
	s := z.store
	if d, ok := s.recentChanges(c); ok {
		return d
	}
	s.writeMu.Lock()
	defer s.writeMu.Unlock()
	*c = Cursor{s, s.log.version}
	return &Delta{Reset: true, Set: s.list()}
}

// recentChanges is Changes from the change log. It reports false if that does not reach back to c.
func (s *store) recentChanges(c *Cursor) (d *Delta, ok bool) {
	s.mu.RLock()
	defer s.mu.RUnlock()
	size := uint64(len(s.log.keys))
	if c.store != s || s.log.version-c.version > size {
		return nil, false
	}
	if c.version == s.log.version {
		return nil, true
	}
	for d = (&Delta{}); c.version < s.log.version; c.version++ {
		key := s.log.keys[c.version%size]
		if p := s.byKey[key]; p != nil {
			d.Set = append(d.Set, p.Pair)
		} else {
			d.Removed = append(d.Removed, key)
		}
	}
	return d, true
}

// Patch applies the result of Changes in another process. It does not write the state file.
func (z *Zone) Patch(d *Delta) {
	s := z.store
	if d.Reset {
		s.set(d.Set)
		return
	}
	s.writeMu.Lock()
	defer s.writeMu.Unlock()
	s.file = stateFile{}
	s.mu.Lock()
	defer s.mu.Unlock()
	for _, key := range d.Removed {
		if key, err := s.canonical(key); err == nil { // the zone may have a different type in the other process
			s.drop(key)
		}
	}
	for _, p := range d.Set {
		if key, err := s.canonical(p.Key); err == nil {
			s.put(Pair{key, p.Value, p.Until})
		}
	}
}
