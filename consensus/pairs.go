package consensus

import "strings"

// Pair is the value of a key in a zone of keyval.
type Pair struct {
	Value string `json:"value"`
	Until int64  `json:"until,omitempty"` // Unix milliseconds; 0: it stays
}

// pairKey is where a pair stands among those of all zones.
func pairKey(zone, key string) string { return zone + "\x00" + key }

// PairChanges calls f with each pair that is not as in a state before this one; nil: it is there no more.
func (s *State) PairChanges(before *State, f func(zone, key string, p *Pair)) {
	s.pairs.Changes(before.pairs, func(at string, old, now *Pair) {
		if old != nil && now != nil && *old == *now {
			return
		}
		zone, key, _ := strings.Cut(at, "\x00")
		f(zone, key, now)
	})
}

// living returns whether there is a pair that has not expired.
func (d *draft) living(zone, key string) bool {
	p, ok := d.pairs.Get(pairKey(zone, key))
	return ok && (p.Until == 0 || d.now < p.Until)
}

// Pair returns the entry of a key, which may have expired.
func (s *State) Pair(zone, key string) (Pair, bool) { return s.pairs.Get(pairKey(zone, key)) }

// PairCondition requires that an entry is still as it was read. The leader evaluates it; it is not part of the log.
type PairCondition struct {
	Zone string `json:"zone"`
	Key  string `json:"key"`
	Pair Pair   `json:"pair"`
}

func (c *PairCondition) holds(s *State) bool {
	p, ok := s.Pair(c.Zone, c.Key)
	return ok && p == c.Pair
}

// pairsSwept is how often pairs are looked through for those that have expired: each write pays a small part.
const pairsSwept = 256

// AddPairs adds pairs to a zone: one that is not there, or several to an empty zone.
type AddPairs struct {
	Zone  string          `json:"zone"`
	Pairs map[string]Pair `json:"pairs"`
}

func (a *AddPairs) apply(d *draft) *refusal {
	if a.Zone == "" || strings.Contains(a.Zone, "\x00") || len(a.Pairs) == 0 {
		return refuse(Invalid, "pairs belong to a zone")
	}
	if len(a.Pairs) > 1 || d.index%pairsSwept == 0 {
		d.pairs = d.pairs.withoutFunc(func(p pair[string, Pair]) bool { return p.Value.Until != 0 && d.now >= p.Value.Until })
	}
	if len(a.Pairs) > 1 && !d.without(a.Zone) {
		return refuse(Conflict, "only one key can be added")
	}
	for key, p := range a.Pairs {
		if d.living(a.Zone, key) {
			return refuse(Exists, "key %q already exists", key)
		}
		d.pairs = d.pairs.with(pairKey(a.Zone, key), p)
	}
	return nil
}

// without tells whether a zone has no pairs.
func (d *draft) without(zone string) bool {
	piece, at, _ := d.pairs.find(pairKey(zone, ""))
	for ; piece < len(d.pairs); piece, at = piece+1, 0 {
		if at < len(d.pairs[piece]) {
			return !strings.HasPrefix(d.pairs[piece][at].Key, pairKey(zone, ""))
		}
	}
	return true
}

// EditPair gives a key that is there another value, or removes it.
type EditPair struct {
	Zone string `json:"zone"`
	Key  string `json:"key"`
	Pair *Pair  `json:"pair,omitempty"` // nil: it is removed
}

func (e *EditPair) apply(d *draft) *refusal {
	switch {
	case !d.living(e.Zone, e.Key):
		return refuse(Missing, "key %q not found", e.Key)
	case e.Pair == nil:
		d.pairs = d.pairs.without(pairKey(e.Zone, e.Key))
	default:
		d.pairs = d.pairs.with(pairKey(e.Zone, e.Key), *e.Pair)
	}
	return nil
}

// ClearPairs removes all pairs of a zone.
type ClearPairs struct {
	Zone string `json:"zone"`
}

func (c *ClearPairs) apply(d *draft) *refusal {
	prefix := pairKey(c.Zone, "")
	d.pairs = d.pairs.withoutFunc(func(p pair[string, Pair]) bool { return strings.HasPrefix(p.Key, prefix) })
	return nil
}
