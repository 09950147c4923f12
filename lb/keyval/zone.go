package keyval

import (
	"errors"
	"fmt"
	"io/fs"
	"os"
	"slices"
	"time"

	"github.com/weir-lb/weir/config"
	"github.com/weir-lb/weir/internal/errno"
)

// Zone is a keyval_zone of a configuration.
type Zone struct {
	Conf   *config.KeyvalZone
	Shared bool // replicated: changes are committed by the cluster and arrive through Set.ApplyCommitted
	store  *store
}

// Change is a modification of a zone's entries.
type Change struct {
	Op    Op
	Pairs []Pair // none for Clear; one for Edit, Touch and Drop
	// IfMatch makes an Edit, Touch or Drop conditional: the entry's ETag must be one of these.
	IfMatch []string
}

// Op is the operation of a Change.
type Op uint8

// The operations.
const (
	Add   Op = iota // adds entries; several only to an empty zone
	Edit            // sets the value of an existing key
	Drop            // removes an existing entry
	Clear           // removes all entries
	Touch           // sets the expiry time of an existing entry and keeps its value
)

// ChangeError is the reason why a change was rejected.
type ChangeError uint8

// The reasons for rejecting a change.
const (
	ErrExists ChangeError = iota
	ErrNotFound
	ErrMultipleKeys
	ErrFull
	ErrInvalidKey
	ErrETagMismatch
	ErrSuspended
)

// Error returns the message that the API reports.
func (r ChangeError) Error() string {
	return [...]string{
		"key already exists", "key not found", "only one key can be added", "the zone is full", "invalid key",
		"the entry does not match If-Match", "an upgrade is in progress; retry the request",
	}[r]
}

// All returns the entries, sorted by key.
func (z *Zone) All() []Pair { return z.store.all() }

// Usage returns the number of entries and the bytes of the zone that they occupy.
func (z *Zone) Usage() (entries int, bytes int64) {
	z.store.mu.RLock()
	defer z.store.mu.RUnlock()
	return len(z.store.byKey), z.store.size
}

// Load replaces all entries with those of the old process. It does nothing for a replicated zone.
func (z *Zone) Load(list []Pair) {
	if !z.Shared {
		z.store.set(list)
	}
}

// Get returns the entry with exactly this key. A network may be written in any form.
func (z *Zone) Get(key string) (Pair, bool) {
	key, err := z.store.canonical(key)
	if err != nil {
		return Pair{}, false
	}
	return z.store.get(key)
}

// ExpiryAfter returns Pair.Until for an entry set now. A ttl of 0 selects the zone's timeout.
func (z *Zone) ExpiryAfter(ttl time.Duration) int64 {
	if ttl == 0 {
		ttl = z.Conf.Timeout
	}
	if ttl == 0 {
		return 0
	}
	return time.Now().Add(ttl).UnixMilli()
}

// Check canonicalizes the keys of a change, and returns a ChangeError if the local entries do not allow it.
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
		return ErrSuspended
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
	s.apply(&c)
	return nil
}

func (z *Zone) writeError(err error) error {
	return fmt.Errorf("cannot write state file %q (%s); the change was not applied", z.Conf.State, errno.Text(err))
}

// Fits canonicalizes the keys of list in place, and returns ErrInvalidKey or ErrFull if the zone could not hold the
// entries.
func (z *Zone) Fits(list []Pair) error {
	size, err := z.store.canonicalize(list)
	if err == nil && size > z.Conf.Size {
		return ErrFull
	}
	return err
}

// Replace atomically replaces all entries of a zone that is not shared. Like Apply, it writes the state file first.
func (z *Zone) Replace(list []Pair) error {
	list = slices.Clone(list)
	if err := z.Fits(list); err != nil {
		return err
	}
	s := z.store
	s.writeMu.Lock()
	defer s.writeMu.Unlock()
	if s.suspended {
		return ErrSuspended
	}
	if z.Conf.State != "" {
		if err := s.file.rewrite(z.Conf.State, list); err != nil {
			return z.writeError(err)
		}
	}
	s.swap(list)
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

// canonicalize rewrites the keys of list and returns the entries' size. It rejects invalid and duplicate keys.
func (s *store) canonicalize(list []Pair) (size int64, err error) {
	seen := map[string]bool{}
	for i := range list {
		p := &list[i]
		key, err := s.canonical(p.Key)
		if err != nil || seen[key] {
			return 0, ErrInvalidKey
		}
		p.Key, seen[key] = key, true
		size += p.size()
	}
	return size, nil
}

// check normalizes and validates a change. The caller holds writeMu.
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
		switch old := unexpired(s.byKey[p.Key]); {
		case c.Op == Add && old != nil:
			return ErrExists
		case c.Op == Add:
		case old == nil:
			return ErrNotFound
		case len(c.IfMatch) > 0 && !slices.Contains(c.IfMatch, old.ETag()):
			return ErrETagMismatch
		case c.Op == Touch:
			p.Value = old.Value
		default:
			need -= old.size()
		}
		need += p.size()
	}
	switch {
	case c.Op == Add && len(c.Pairs) > 1 && len(s.byKey) > 0:
		return ErrMultipleKeys
	case (c.Op == Add || c.Op == Edit) && need > capacity:
		return ErrFull
	}
	return nil
}

// apply applies a checked change in memory. The caller holds both locks.
func (s *store) apply(c *Change) {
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
