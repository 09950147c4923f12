package consensus

import "strings"

// KeyvalEntry is the value of a key in a keyval zone.
type KeyvalEntry struct {
	Value string `json:"value"`
	Until int64  `json:"until,omitempty"` // expiry in Unix milliseconds, or 0 for none
}

// keyvalKey returns the key of an entry in the table that all zones share.
func keyvalKey(zone, key string) string { return zone + "\x00" + key }

// KeyvalChanges calls f for each entry that differs from before. p is nil if the entry was removed.
func (s *State) KeyvalChanges(before *State, f func(zone, key string, p *KeyvalEntry)) {
	s.keyvals.Changes(before.keyvals, func(at string, old, now *KeyvalEntry) {
		if old != nil && now != nil && *old == *now {
			return
		}
		zone, key, _ := strings.Cut(at, "\x00")
		f(zone, key, now)
	})
}

// hasLiveKey reports whether the key exists and has not expired.
func (d *draft) hasLiveKey(zone, key string) bool {
	p, ok := d.keyvals.Get(keyvalKey(zone, key))
	return ok && (p.Until == 0 || d.now < p.Until)
}

// Keyval returns the entry of a key, which may have expired.
func (s *State) Keyval(zone, key string) (KeyvalEntry, bool) {
	return s.keyvals.Get(keyvalKey(zone, key))
}

// KeyvalCondition requires that an entry has not changed since it was read. The leader evaluates it; it is not part of
// the log.
type KeyvalCondition struct {
	Zone string      `json:"zone"`
	Key  string      `json:"key"`
	Pair KeyvalEntry `json:"pair"`
}

func (c *KeyvalCondition) holds(s *State) bool {
	p, ok := s.Keyval(c.Zone, c.Key)
	return ok && p == c.Pair
}

// keyvalSweepInterval is the number of log entries between sweeps for expired keys, which amortizes the cost over
// writes.
const keyvalSweepInterval = 256

// AddKeyvals adds one new key to a zone, or several keys to an empty zone.
type AddKeyvals struct {
	Zone  string                 `json:"zone"`
	Pairs map[string]KeyvalEntry `json:"pairs"`
}

func (a *AddKeyvals) apply(d *draft) *refusal {
	if a.Zone == "" || strings.Contains(a.Zone, "\x00") || len(a.Pairs) == 0 {
		return refuse(Invalid, "pairs belong to a zone")
	}
	if len(a.Pairs) > 1 || d.index%keyvalSweepInterval == 0 {
		d.keyvals = d.keyvals.withoutFunc(func(p tableEntry[string, KeyvalEntry]) bool { return p.Value.Until != 0 && d.now >= p.Value.Until })
	}
	if len(a.Pairs) > 1 && !d.isZoneEmpty(a.Zone) {
		return refuse(Conflict, "only one key can be added")
	}
	for key, p := range a.Pairs {
		if d.hasLiveKey(a.Zone, key) {
			return refuse(Exists, "key %q already exists", key)
		}
		d.keyvals = d.keyvals.with(keyvalKey(a.Zone, key), p)
	}
	return nil
}

// isZoneEmpty reports whether a zone has no entries.
func (d *draft) isZoneEmpty(zone string) bool {
	chunk, at, _ := d.keyvals.find(keyvalKey(zone, ""))
	for ; chunk < len(d.keyvals); chunk, at = chunk+1, 0 {
		if at < len(d.keyvals[chunk]) {
			return !strings.HasPrefix(d.keyvals[chunk][at].Key, keyvalKey(zone, ""))
		}
	}
	return true
}

// EditKeyval updates or removes an existing key.
type EditKeyval struct {
	Zone string       `json:"zone"`
	Key  string       `json:"key"`
	Pair *KeyvalEntry `json:"pair,omitempty"` // nil removes the key
}

func (e *EditKeyval) apply(d *draft) *refusal {
	switch {
	case !d.hasLiveKey(e.Zone, e.Key):
		return refuse(Missing, "key %q not found", e.Key)
	case e.Pair == nil:
		d.keyvals = d.keyvals.without(keyvalKey(e.Zone, e.Key))
	default:
		d.keyvals = d.keyvals.with(keyvalKey(e.Zone, e.Key), *e.Pair)
	}
	return nil
}

// ClearKeyvals removes all entries of a zone.
type ClearKeyvals struct {
	Zone string `json:"zone"`
}

func (c *ClearKeyvals) apply(d *draft) *refusal {
	prefix := keyvalKey(c.Zone, "")
	d.keyvals = d.keyvals.withoutFunc(func(p tableEntry[string, KeyvalEntry]) bool { return strings.HasPrefix(p.Key, prefix) })
	return nil
}
