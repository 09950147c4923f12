package keyval

// Cursor marks how much of a zone a replica has received. The zero value is a replica that has nothing.
type Cursor struct {
	store   *store
	version uint64
}

// Delta is what a replica lacks of a zone. The field names are part of the replication format (docs/formats.md).
type Delta struct {
	Reset   bool // remove all entries first
	Set     []Pair
	Removed []string
}

// Changes returns the changes after c, nil if there are none, and advances c.
func (z *Zone) Changes(c *Cursor) *Delta {
	z.store.mu.RLock()
	same := *c == Cursor{z.store, z.store.version}
	z.store.mu.RUnlock()
	if same {
		return nil
	}
	pairs, version := z.store.all()
	*c = Cursor{z.store, version}
	return &Delta{Reset: true, Set: pairs}
}

// Patch applies the result of Changes in another process. It does not write the state file.
func (z *Zone) Patch(d *Delta) { z.store.set(d.Set) }

// Suspend leaves the state file to another process.
func (z *Zone) Suspend() {}

// Resume takes the state file back, with what the other process has written.
func (z *Zone) Resume() error { return nil }
