package gossip

import (
	"bytes"
	"encoding/binary"
	"maps"
	"slices"
	"strings"
	"sync"
	"time"
)

// NodeMeta is the metadata that a node advertises to all members. It changes rarely.
type NodeMeta struct {
	Name string // node name, from `node` in the cluster block
	Link string // address of the node-to-node TCP port, for streams and RPCs
	Boot uint64 // the node's start count; increases with each restart
	// Level is the highest feature level that the node's binary supports, which determines the Raft commands that it
	// can apply.
	Level      uint16
	Ready      bool // the node accepts client connections
	Draining   bool // the node is draining: it is finishing its active requests
	Restarting bool // the node is stopping and will be back immediately
	Refused    bool // the node is excluded from Raft until an operator intervenes
	// Impairments holds four bits for the capabilities that the node lacks; see package node/capability.
	Impairments uint8
	// Addresses is the node's virtual IP status, encoded by package node/failover/vip in at most 255 bytes.
	Addresses string
	// HasBGPSession means that the node has a session with a router, so that it attracts clients whenever it is ready.
	HasBGPSession bool
	// KeepsServing means that a node that is Restarting has clients although it leaves, as during an upgrade.
	KeepsServing bool
	// Faults holds what keeps the node from serving clients; see package node/capability.
	Faults uint8
	// SharesLoadSince is when the node's process began to share its load, in Unix milliseconds, or 0.
	SharesLoadSince uint64
	// Witness means that the node only votes.
	Witness bool
}

const (
	metaVersion      = 1
	maxMetaSize      = 512                    // memberlist's limit on encoded node metadata, in bytes
	maxMetaStringLen = (maxMetaSize-12)/2 - 1 // maximum length of Name and of Link, in bytes
)

// The bits of the optional flag byte that follows Addresses.
const (
	metaFlagBGPSession = 1 << iota
	metaFlagKeepsServing
	metaFlagWitness
)

// encode returns at most maxMetaSize bytes, truncating strings if necessary.
func (m NodeMeta) encode() []byte {
	b := append(make([]byte, 0, 64), metaVersion)
	b = binary.BigEndian.AppendUint64(b, m.Boot)
	b = binary.BigEndian.AppendUint16(b, m.Level)
	flags := m.Impairments << 4
	for i, on := range []bool{m.Ready, m.Draining, m.Restarting, m.Refused} {
		if on {
			flags |= 1 << i
		}
	}
	b = append(b, flags)
	b = appendShortString(b, m.Name[:min(len(m.Name), maxMetaStringLen)])
	b = appendShortString(b, m.Link[:min(len(m.Link), maxMetaStringLen)])
	var moreFlags byte
	if m.HasBGPSession {
		moreFlags |= metaFlagBGPSession
	}
	if m.KeepsServing {
		moreFlags |= metaFlagKeepsServing
	}
	if m.Witness {
		moreFlags |= metaFlagWitness
	}
	optional := bytes.TrimRight(binary.AppendUvarint([]byte{moreFlags, m.Faults}, m.SharesLoadSince), "\x00")
	if (m.Addresses == "" && len(optional) == 0) || len(b) == maxMetaSize {
		return b
	}
	b = appendShortString(b, m.Addresses[:min(len(m.Addresses), maxMetaSize-len(b)-1)])
	if len(optional) > maxMetaSize-len(b) { // a number cannot be truncated
		optional = optional[:min(len(optional), 2)]
	}
	return append(b, optional[:min(len(optional), maxMetaSize-len(b))]...)
}

// decodeMeta parses the output of encode. It ignores trailing fields added by newer versions.
func decodeMeta(b []byte) (NodeMeta, error) {
	if len(b) > maxMetaSize {
		return NodeMeta{}, errMalformed
	}
	r := wireReader{unread: b}
	if r.byte() < metaVersion {
		r.failed = true
	}
	m := NodeMeta{Boot: r.uint64()}
	if part := r.nextBytes(2); part != nil {
		m.Level = binary.BigEndian.Uint16(part)
	}
	flags := r.byte()
	m.Ready = flags&1 != 0
	m.Draining = flags&2 != 0
	m.Restarting = flags&4 != 0
	m.Refused = flags&8 != 0
	m.Impairments = flags >> 4
	m.Name = r.shortString()
	m.Link = r.shortString()
	if r.hasMore() {
		m.Addresses = r.shortString()
	}
	if r.hasMore() {
		moreFlags := r.byte()
		m.HasBGPSession = moreFlags&metaFlagBGPSession != 0
		m.KeepsServing = moreFlags&metaFlagKeepsServing != 0
		m.Witness = moreFlags&metaFlagWitness != 0
	}
	if r.hasMore() {
		m.Faults = r.byte()
	}
	if r.hasMore() {
		m.SharesLoadSince = r.uvarint()
	}
	if r.failed || max(len(m.Name), len(m.Link)) > maxMetaStringLen {
		return NodeMeta{}, errMalformed
	}
	return m, nil
}

// Member is this node's view of a cluster member.
type Member struct {
	NodeMeta
	ID             string    // 32 hexadecimal digits
	Addr           string    // the member's gossip address
	Alive          bool      // the failure detector considers the member alive
	AliveChangedAt time.Time // when Alive last changed, as seen by this node
	AppliedIndex   uint64    // the last applied Raft index that the member reported
	ClientConns    uint16    // the member's number of client connections, as of the last ping
	AckedAt        time.Time // when it last answered a ping directly, rather than through another member
}

// memberList holds the live members and, for a while, the dead ones.
type memberList struct {
	mu      sync.Mutex
	self    nodeID
	members map[nodeID]*Member
	sorted  []*Member // the values of members, by ID

	numOtherAlive int
}

// maxMembersBeforePruning is the member count above which dead members are dropped.
const maxMembersBeforePruning = 256

// markAlive records a live member and its metadata. If the member has restarted, it returns its previous start count
// (NodeMeta.Boot).
func (r *memberList) markAlive(id nodeID, addr string, m NodeMeta) (prevBoot uint64) {
	r.mu.Lock()
	defer r.mu.Unlock()
	known := r.members[id]
	if known == nil {
		known = &Member{ID: id.String()}
		r.members[id] = known
		at, _ := slices.BinarySearchFunc(r.sorted, known.ID, func(m *Member, id string) int { return strings.Compare(m.ID, id) })
		r.sorted = slices.Insert(r.sorted, at, known)
	}
	if known.Boot != m.Boot {
		prevBoot = known.Boot
		known.AppliedIndex = 0
		known.ClientConns = 0
	}
	if !known.Alive {
		known.Alive = true
		if id != r.self {
			r.numOtherAlive++
		}
		known.AliveChangedAt = time.Now()
	}
	known.Addr = addr
	known.NodeMeta = m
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
	m.Alive = false
	if id != r.self {
		r.numOtherAlive--
	}
	m.AliveChangedAt = time.Now()
	if len(r.members) > maxMembersBeforePruning {
		r.drop(func(m *Member) bool { return !m.Alive })
	}
}

// drop removes the members that match. r.mu must be held.
func (r *memberList) drop(match func(*Member) bool) {
	maps.DeleteFunc(r.members, func(_ nodeID, m *Member) bool { return match(m) })
	r.sorted = slices.DeleteFunc(r.sorted, match)
}

// dropIfDead removes a member unless it is alive.
func (r *memberList) dropIfDead(id string) {
	r.mu.Lock()
	defer r.mu.Unlock()
	r.drop(func(m *Member) bool { return m.ID == id && !m.Alive })
}

// deadBefore returns a copy of the members that have been dead since before t.
func (r *memberList) deadBefore(t time.Time) (list []Member) {
	r.mu.Lock()
	defer r.mu.Unlock()
	for _, m := range r.sorted {
		if !m.Alive && m.AliveChangedAt.Before(t) {
			list = append(list, *m)
		}
	}
	return list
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
	return id == r.self || (m != nil && m.Alive)
}

// aliveBootCounts returns the start count (NodeMeta.Boot) of each live member, including this node.
func (r *memberList) aliveBootCounts() map[nodeID]uint64 {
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

// size returns the number of live members, including this node.
func (r *memberList) size() int {
	r.mu.Lock()
	defer r.mu.Unlock()
	return 1 + r.numOtherAlive
}

// otherAliveIDs returns the live members except this node, in no particular order.
func (r *memberList) otherAliveIDs() (list []nodeID) {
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
	list := make([]Member, len(r.sorted))
	for i, m := range r.sorted {
		list[i] = *m
	}
	return list
}
