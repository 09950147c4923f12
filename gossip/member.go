package gossip

import (
	"encoding/binary"
	"maps"
	"slices"
	"strings"
	"sync"
	"time"
)

// Meta is the metadata that a node advertises to all members. It changes rarely.
type Meta struct {
	Name string // node name, from `node` in the cluster block
	Link string // address of the port for streams and RPCs
	Boot uint64 // the node's start count, which identifies this run
	// Level is the highest feature level of Raft commands that the binary supports.
	Level      uint16
	Ready      bool // accepts clients
	Draining   bool // is finishing active requests
	Restarting bool // is stopping and will be back immediately
	Refused    bool // is excluded from Raft until an operator intervenes
	// Addresses is the node's virtual IP status, encoded by package address in at most 255 bytes. Older binaries leave
	// it empty.
	Addresses string
}

const (
	metaVersion   = 1
	maxMetaSize   = 512                    // memberlist's limit
	maxMetaString = (maxMetaSize-12)/2 - 1 // for each of Name and Link
)

// encode returns at most maxMetaSize bytes, truncating strings if necessary.
func (m Meta) encode() []byte {
	b := append(make([]byte, 0, 64), metaVersion)
	b = binary.BigEndian.AppendUint64(b, m.Boot)
	b = binary.BigEndian.AppendUint16(b, m.Level)
	var flags byte
	for i, on := range []bool{m.Ready, m.Draining, m.Restarting, m.Refused} {
		if on {
			flags |= 1 << i
		}
	}
	b = append(b, flags)
	b = appendText(b, m.Name[:min(len(m.Name), maxMetaString)])
	b = appendText(b, m.Link[:min(len(m.Link), maxMetaString)])
	if m.Addresses == "" || len(b) == maxMetaSize {
		return b
	}
	return appendText(b, m.Addresses[:min(len(m.Addresses), maxMetaSize-len(b)-1)])
}

// decodeMeta parses the output of encode. It ignores trailing fields added by newer versions.
func decodeMeta(b []byte) (Meta, error) {
	r := reader{rest: b}
	if r.byte() < metaVersion {
		r.failed = true
	}
	m := Meta{Boot: r.uint64()}
	if part := r.next(2); part != nil {
		m.Level = binary.BigEndian.Uint16(part)
	}
	flags := r.byte()
	m.Ready, m.Draining, m.Restarting, m.Refused = flags&1 != 0, flags&2 != 0, flags&4 != 0, flags&8 != 0
	m.Name, m.Link = r.text(), r.text()
	if r.more() {
		m.Addresses = r.text()
	}
	if r.failed || max(len(m.Name), len(m.Link)) > maxMetaString {
		return Meta{}, errMalformed
	}
	return m, nil
}

// Member is this node's view of a cluster member.
type Member struct {
	Meta
	ID      string    // 32 hexadecimal digits
	Addr    string    // its gossip address
	Alive   bool      // according to the failure detector
	Since   time.Time // when Alive last changed, as seen by this node
	Applied uint64    // its last reported applied Raft index
	Load    uint16    // its load as of the last ping
}

// memberList holds the live members and, for a while, the dead ones.
type memberList struct {
	mu      sync.Mutex
	self    nodeID
	members map[nodeID]*Member
}

// pruneDeadAbove is the member count above which dead members are dropped.
const pruneDeadAbove = 256

// markAlive records a live member and its metadata. If the member has restarted, it returns the previous boot number.
func (r *memberList) markAlive(id nodeID, addr string, m Meta) (prevBoot uint64) {
	r.mu.Lock()
	defer r.mu.Unlock()
	known := r.members[id]
	if known == nil {
		known = &Member{ID: id.String()}
		r.members[id] = known
	}
	if known.Boot != m.Boot {
		prevBoot = known.Boot
		known.Applied, known.Load = 0, 0
	}
	if !known.Alive {
		known.Alive, known.Since = true, time.Now()
	}
	known.Addr, known.Meta = addr, m
	return prevBoot
}

// markDead records that a member is no longer alive.
func (r *memberList) markDead(id nodeID) {
	r.mu.Lock()
	defer r.mu.Unlock()
	m := r.members[id]
	if m == nil || !m.Alive {
		return
	}
	m.Alive, m.Since = false, time.Now()
	if len(r.members) > pruneDeadAbove {
		maps.DeleteFunc(r.members, func(_ nodeID, m *Member) bool { return !m.Alive })
	}
}

// update calls f on a member under the lock, if the member is known.
func (r *memberList) update(id nodeID, f func(*Member)) {
	r.mu.Lock()
	defer r.mu.Unlock()
	if m := r.members[id]; m != nil {
		f(m)
	}
}

// find returns a copy of a member.
func (r *memberList) find(id nodeID) (Member, bool) {
	r.mu.Lock()
	defer r.mu.Unlock()
	if m := r.members[id]; m != nil {
		return *m, true
	}
	return Member{}, false
}

// isAlive reports whether a member is alive. This node always is.
func (r *memberList) isAlive(id nodeID) bool {
	r.mu.Lock()
	defer r.mu.Unlock()
	m := r.members[id]
	return id == r.self || m != nil && m.Alive
}

// aliveBoots returns the boot number of each live member, including this node.
func (r *memberList) aliveBoots() map[nodeID]uint64 {
	r.mu.Lock()
	defer r.mu.Unlock()
	boots := make(map[nodeID]uint64, len(r.members))
	for id, m := range r.members {
		if m.Alive {
			boots[id] = m.Boot
		}
	}
	return boots
}

// others returns the live members except this node, in no particular order.
func (r *memberList) others() (list []nodeID) {
	r.mu.Lock()
	defer r.mu.Unlock()
	for id, m := range r.members {
		if m.Alive && id != r.self {
			list = append(list, id)
		}
	}
	return list
}

// all returns a copy of all members, sorted by ID.
func (r *memberList) all() []Member {
	r.mu.Lock()
	defer r.mu.Unlock()
	list := make([]Member, 0, len(r.members))
	for _, m := range r.members {
		list = append(list, *m)
	}
	slices.SortFunc(list, func(a, b Member) int { return strings.Compare(a.ID, b.ID) })
	return list
}
