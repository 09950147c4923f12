package consensus

import (
	"slices"
	"time"
)

// RingKind identifies a key ring.
type RingKind uint8

// The key rings.
const (
	StickyRing RingKind = iota // encrypts sticky cookies
	TicketRing                 // encrypts TLS session tickets
	GossipRing                 // encrypts gossip
	SecretRing                 // signs node certificates, replacing the configured secret
	ringCount
)

// KeyState is a key's stage in the rotation.
type KeyState string

// The key states, in order. After KeyRetiring a key is dropped from its ring.
const (
	KeyNext     KeyState = "next"     // decrypts only; not yet known to every node
	KeyActive   KeyState = "active"   // encrypts and decrypts
	KeyRetiring KeyState = "retiring" // decrypts only
)

// Secret is key material. It is redacted when printed.
type Secret []byte

// String hides the secret from logs.
func (Secret) String() string { return "(secret)" }

// Key is one key of a ring.
type Key struct {
	ID     uint16   `json:"id"`
	State  KeyState `json:"state"`
	Since  int64    `json:"since"` // log time of the last state change, in Unix milliseconds
	Index  uint64   `json:"index"` // log index of the last state change
	Secret Secret   `json:"secret"`
}

// Ring is a key ring, oldest key first. At most one key is next. One key is active, unless the ring is empty or is the
// secret ring with only its first key.
type Ring []Key

// Ring returns a key ring.
func (s *State) Ring(kind RingKind) Ring {
	if kind >= ringCount {
		return nil
	}
	return s.rings[kind]
}

// SecretGrace is how long an old cluster secret is still accepted after a new one becomes active.
const SecretGrace = 10 * time.Minute

// Rotation is the rotation schedule of a ring.
type Rotation struct {
	Every time.Duration // how long a key is active; 0 means manual rotation
	Keep  time.Duration // how long a retiring key is kept
}

// Rotation returns the ring's rotation schedule. A retiring sticky or ticket key outlives the longest-lived cookie or
// ticket. A gossip key is kept for one more period, for nodes that were offline. A cluster secret is kept until every
// node has switched.
func (k RingKind) Rotation() Rotation {
	const day = 24 * time.Hour
	switch k {
	case StickyRing:
		return Rotation{Every: day, Keep: 30*day + 10*time.Minute}
	case TicketRing:
		return Rotation{Every: 8 * time.Hour, Keep: 8*time.Hour + 10*time.Minute}
	case SecretRing:
		return Rotation{Keep: SecretGrace}
	default:
		return Rotation{Every: 7 * day, Keep: 7 * day}
	}
}

// NextChange returns the next rotation step for the leader to propose, or nil. newKey is used if a key must be created.
// applied is the lowest applied index among live nodes: a key is activated only when all of them can decrypt with it.
func (r Ring) NextChange(kind RingKind, now time.Time, applied uint64, newKey Key) Change {
	rot, ms := kind.Rotation(), now.UnixMilli()
	for _, k := range r {
		if k.State == KeyRetiring && ms-k.Since >= rot.Keep.Milliseconds() {
			return &DropKey{Ring: kind, ID: k.ID}
		}
	}
	if i := r.indexByState(KeyNext); i >= 0 {
		if r[i].Index <= applied {
			return &ActivateKey{Ring: kind, ID: r[i].ID}
		}
		return nil
	}
	if i := r.indexByState(KeyActive); rot.Every > 0 && (i < 0 || ms-r[i].Since >= rot.Every.Milliseconds()) {
		return &CreateKey{Ring: kind, ID: newKey.ID, Secret: newKey.Secret}
	}
	return nil
}

func (r Ring) indexByState(state KeyState) int {
	return slices.IndexFunc(r, func(k Key) bool { return k.State == state })
}

func (r Ring) indexByID(id uint16) int {
	return slices.IndexFunc(r, func(k Key) bool { return k.ID == id })
}

// CreateKey adds the next key to a ring. The first key of a ring is active immediately, except for cluster secrets,
// where all nodes already have the configured one.
type CreateKey struct {
	Ring   RingKind `json:"ring"`
	ID     uint16   `json:"id"`
	Secret Secret   `json:"secret"`
}

func (c *CreateKey) apply(d *draft) *refusal {
	switch {
	case c.Ring >= ringCount:
		return refuse(Invalid, "no key ring %d", c.Ring)
	case len(c.Secret) != 32:
		return refuse(Invalid, "a key has 32 bytes")
	}
	ring := d.rings[c.Ring]
	switch {
	case ring.indexByID(c.ID) >= 0:
		return refuse(Exists, "the ring has a key %d", c.ID)
	case ring.indexByState(KeyNext) >= 0:
		return refuse(Exists, "the ring has a next key already")
	}
	k := Key{ID: c.ID, State: KeyNext, Since: d.now, Index: d.index, Secret: slices.Clone(c.Secret)}
	if len(ring) == 0 && c.Ring != SecretRing {
		k.State = KeyActive
	}
	d.rings[c.Ring] = append(slices.Clone(ring), k)
	return nil
}

// ActivateKey makes a ring's next key active and retires the previous active key.
type ActivateKey struct {
	Ring RingKind `json:"ring"`
	ID   uint16   `json:"id"`
}

func (c *ActivateKey) apply(d *draft) *refusal {
	if c.Ring >= ringCount {
		return refuse(Invalid, "no key ring %d", c.Ring)
	}
	ring := slices.Clone(d.rings[c.Ring])
	i := ring.indexByID(c.ID)
	switch {
	case i < 0:
		return refuse(Missing, "the ring has no key %d", c.ID)
	case ring[i].State == KeyActive:
		return nil
	case ring[i].State != KeyNext:
		return refuse(Conflict, "key %d is %s", c.ID, ring[i].State)
	}
	if previous := ring.indexByState(KeyActive); previous >= 0 {
		ring.setState(previous, KeyRetiring, d)
	}
	ring.setState(i, KeyActive, d)
	d.rings[c.Ring] = ring
	return nil
}

func (r Ring) setState(i int, state KeyState, d *draft) {
	r[i].State, r[i].Since, r[i].Index = state, d.now, d.index
}

// DropKey removes a retiring key whose retention has expired. With Revoke it removes a retiring or next key
// immediately. The active key cannot be dropped; activate another one first.
type DropKey struct {
	Ring   RingKind `json:"ring"`
	ID     uint16   `json:"id"`
	Revoke bool     `json:"revoke,omitempty"`
}

func (c *DropKey) apply(d *draft) *refusal {
	if c.Ring >= ringCount {
		return refuse(Invalid, "no key ring %d", c.Ring)
	}
	ring := d.rings[c.Ring]
	i := ring.indexByID(c.ID)
	switch {
	case i < 0:
		return refuse(Missing, "the ring has no key %d", c.ID)
	case ring[i].State == KeyActive:
		return refuse(Conflict, "key %d is active", c.ID)
	case !c.Revoke && (ring[i].State != KeyRetiring || d.now-ring[i].Since < c.Ring.Rotation().Keep.Milliseconds()):
		return refuse(Conflict, "key %d is still of use", c.ID)
	}
	d.rings[c.Ring] = slices.Delete(slices.Clone(ring), i, i+1)
	return nil
}
