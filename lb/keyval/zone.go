package keyval

import (
	"errors"
	"fmt"
	"io/fs"
	"os"
	"slices"
	"time"

	"github.com/weir-lb/weir/config"
	"github.com/weir-lb/weir/config/errno"
)

// Zone is a keyval_zone of a configuration.
type Zone struct {
	Conf   *config.KeyvalZone
	Shared bool // all nodes have the same pairs: a change is to be agreed on, and comes by Set.Adopt
	store  *store
}

// Change is one of the pairs of a zone.
type Change struct {
	Op    Op
	Pairs []Pair // of Clear: none; of Edit, Touch and Drop: one
	// IfMatch makes an Edit, Touch or Drop conditional: the entry's ETag must be one of these.
	IfMatch []string
}

// Op is what a change does.
type Op uint8

// The changes that there are.
const (
	Add   Op = iota // new pairs; several only to an empty zone
	Edit            // another value for a key that is there
	Drop            // removes a pair that is there
	Clear           // removes all
	Touch           // sets the expiry time of an existing entry and keeps its value
)

// Refusal says why a change is not made.
type Refusal uint8

// The reasons.
const (
	Exists Refusal = iota
	Missing
	Several
	Full
	BadKey
	Outdated
	Suspended
)

// Error tells the reason in the words of the API.
func (r Refusal) Error() string {
	return [...]string{
		"key already exists", "key not found", "only one key can be added", "the zone is full", "invalid key",
		"the entry does not match If-Match", "an upgrade is in progress; retry the request",
	}[r]
}

// All returns the pairs, sorted by key.
func (z *Zone) All() []Pair { return z.store.all() }

// Usage returns the number of entries and the bytes of the zone that they occupy.
func (z *Zone) Usage() (entries int, bytes int64) {
	z.store.mu.RLock()
	defer z.store.mu.RUnlock()
	return len(z.store.pairs), z.store.size
}

// Load puts pairs, those of the process before this one, in the place of all that there are. What nodes share is left alone.
func (z *Zone) Load(pairs []Pair) {
	if !z.Shared {
		z.store.set(pairs)
	}
}

// Get returns the pair of a key, which must be written as in the zone but for networks.
func (z *Zone) Get(key string) (Pair, bool) {
	key, err := z.store.canonical(key)
	if err != nil {
		return Pair{}, false
	}
	return z.store.get(key)
}

// Lasting returns until when a pair stays that is set now, for a time or, if that is 0, for that of the zone.
func (z *Zone) Lasting(life time.Duration) int64 {
	if life == 0 {
		life = z.Conf.Timeout
	}
	if life == 0 {
		return 0
	}
	return time.Now().Add(life).UnixMilli()
}

// Check canonicalizes the keys of a change, and returns a Refusal if the local entries do not allow it.
func (z *Zone) Check(c *Change) error {
	z.store.writeMu.Lock()
	defer z.store.writeMu.Unlock()
	return z.store.check(c, z.Conf.Size)
}

// Apply changes a zone that is not shared. The change is written to the state file first; on an error it has no effect.
func (z *Zone) Apply(c Change) error {
	s := z.store
	s.writeMu.Lock()
	defer s.writeMu.Unlock()
	if s.suspended {
		return Suspended
	}
	if err := s.check(&c, z.Conf.Size); err != nil {
		return err
	}
	if z.Conf.State != "" {
		if err := s.persist(z.Conf.State, &c); err != nil {
			return z.writeError(err)
		}
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	s.change(&c)
	return nil
}

func (z *Zone) writeError(err error) error {
	return fmt.Errorf("cannot write state file %q (%s); the change was not applied", z.Conf.State, errno.Text(err))
}

// Fits canonicalizes the keys of pairs in place, and returns BadKey or Full if the zone could not hold them.
func (z *Zone) Fits(pairs []Pair) error {
	size, err := z.store.canonicalize(pairs)
	if err == nil && size > z.Conf.Size {
		return Full
	}
	return err
}

// Replace atomically replaces all entries of a zone that is not shared. Like Apply, it writes the state file first.
func (z *Zone) Replace(pairs []Pair) error {
	pairs = slices.Clone(pairs)
	if err := z.Fits(pairs); err != nil {
		return err
	}
	s := z.store
	s.writeMu.Lock()
	defer s.writeMu.Unlock()
	if s.suspended {
		return Suspended
	}
	if z.Conf.State != "" {
		if err := s.file.rewrite(z.Conf.State, pairs); err != nil {
			return z.writeError(err)
		}
	}
	s.swap(pairs)
	return nil
}

// Suspend waits for a change in progress, and refuses further ones until Resume. Another process may then write the
// state file.
func (z *Zone) Suspend() {
	z.store.writeMu.Lock()
	defer z.store.writeMu.Unlock()
	z.store.suspended = true
}

// Resume accepts changes again. The entries are replaced by those of the state file, if there is one.
func (z *Zone) Resume() error {
	s := z.store
	s.writeMu.Lock()
	defer s.writeMu.Unlock()
	s.suspended, s.file = false, stateFile{}
	if z.Shared || z.Conf.State == "" {
		return nil
	}
	if _, err := os.Stat(z.Conf.State); errors.Is(err, fs.ErrNotExist) {
		return nil // no process has written it yet
	}
	return s.load(z.Conf.State)
}

// expireBatch is how many expired entries a change removes if it does not need their space.
const expireBatch = 16

// canonicalize rewrites the keys of pairs and returns their size. Invalid and duplicate keys are refused.
func (s *store) canonicalize(pairs []Pair) (size int64, err error) {
	seen := map[string]bool{}
	for i := range pairs {
		p := &pairs[i]
		key, err := s.canonical(p.Key)
		if err != nil || seen[key] {
			return 0, BadKey
		}
		p.Key, seen[key] = key, true
		size += p.size()
	}
	return size, nil
}

// check completes a change, and returns why it cannot be made. The caller holds writeMu.
func (s *store) check(c *Change, capacity int64) error {
	added, err := s.canonicalize(c.Pairs)
	if err != nil {
		return err
	}
	for n := 0; n < expireBatch || len(c.Pairs) > 1 || s.size+added > capacity; n++ {
		if !s.expireOldest() {
			break
		}
	}
	need := s.size
	for i := range c.Pairs {
		p := &c.Pairs[i]
		switch old := living(s.pairs[p.Key]); {
		case c.Op == Add && old != nil:
			return Exists
		case c.Op == Add:
		case old == nil:
			return Missing
		case len(c.IfMatch) > 0 && !slices.Contains(c.IfMatch, old.ETag()):
			return Outdated
		case c.Op == Touch:
			p.Value = old.Value
		default:
			need -= old.size()
		}
		need += p.size()
	}
	switch {
	case c.Op == Add && len(c.Pairs) > 1 && len(s.pairs) > 0:
		return Several
	case (c.Op == Add || c.Op == Edit) && need > capacity:
		return Full
	}
	return nil
}

// change applies a checked change in memory. The caller holds both locks.
func (s *store) change(c *Change) {
	if c.Op == Clear {
		s.clear()
	}
	for _, p := range c.Pairs {
		if c.Op == Drop {
			s.drop(p.Key)
		} else {
			s.put(p)
		}
	}
}
