package upstream

import (
	"crypto/md5"
	"encoding/hex"
	"math"
	"net/netip"
	"sync/atomic"
	"time"

	"github.com/weir-lb/weir/config"
)

// Addr is a peer's address: an IP address and port, or a Unix socket if Path is set.
type Addr struct {
	AddrPort netip.AddrPort
	Path     string
}

// String returns the address as nginx prints it: "10.0.0.1:80", "[::1]:80"
// or "unix:/run/app.sock".
func (a Addr) String() string {
	if a.Path != "" {
		return "unix:" + a.Path
	}
	return a.AddrPort.String()
}

// Peer is one address of an upstream server in one Pool. Its fields are immutable; runtime state lives in a record
// shared with the same peer in earlier and later Pools. A Peer is safe for concurrent use.
type Peer struct {
	Server string // the configured server name
	Addr   Addr
	Text   string // Addr as a string, for logs and $upstream_addr
	SID    string // sticky ID: the route, or the hex MD5 of Text
	ID     ServerID
	Line   ServerID // ID of its server line; see Server.LineID
	// AdminID is the key of the peer's own admin state: Line if the line has one fixed address, else the ID of the address.
	// Unlike ID it does not depend on SRV targets, on the route, or on how many addresses a name has.
	AdminID     ServerID
	Backup      bool
	hasSimpleID bool // see Server.hasSimpleID

	slot     *slot
	record   *peerRecord
	shared   *sharedState
	upstream config.UpstreamKey
	inputs   StateInputs // Unavail is not set here
	admit    admission
	maxConns int32 // noLimit if unlimited

	weight    int32 // configured weight; slot.weight is lower during slow start
	slowStart int64 // ns
}

// slot holds what a balancing method reads about a peer, packed so that a scan of a thousand peers stays in the CPU
// cache. It is immutable except for weight, which the upstream's lock guards during slow start.
type slot struct {
	hot         *hotState
	weight      int32
	capacity    int32 // max_conns or noLimit; 0 unless all requests are admitted
	failLimit   int32 // max_fails or noLimit
	failTimeout int32 // seconds
}

// hotState is the part of a peer's record that picking reads and writes, packed like slot. It is guarded by the
// upstream's lock.
type hotState struct {
	checked int64 // start of the current fail_timeout period, in seconds
	conns   int32 // active requests
	fails   int32 // failures in the current period
	// buckets holds peerRecord.times rounded by timeBucket.
	buckets [2]int16
}

// longAgo means "never" in checked and accessed. nginx uses 0 with Unix time, but our clock may start at 0.
const longAgo = math.MinInt64 / 4

// peerRecord is the peer state that survives reloads. All fields except conns and retired are guarded by the upstream's
// lock.
type peerRecord struct {
	hot         *hotState
	identity    peerIdentity
	conns       atomic.Value // idle connections, owned by package connect
	retired     atomic.Bool
	accessed    int64    // time of the last failure, in seconds
	slowStartAt int64    // start of slow start in ns, or longAgo
	suspectedAt int64    // when a failure was last reported to the health checker, in ns
	times       [2]int64 // moving averages in ms, by timeIndex; 0 until the first sample
	inflight    *inflightStats
	rr          *rrState
	loads       *loadCache // cache of the active group; index is the peer's position in it
	index       int32
	counters    counters
}

func (r *peerRecord) peerID(upstream config.UpstreamKey) PeerID {
	return PeerID{Upstream: upstream, Server: r.identity.line, Addr: r.identity.addr}
}

// invalidateLoad marks the peer's cached load as stale.
func (r *peerRecord) invalidateLoad() { r.loads.invalidate(r.index) }

// peerIdentity matches the peers of a new Pool with those of the old one. nth distinguishes identical lines, which are
// separate peers.
type peerIdentity struct {
	line, addr, route string
	nth               int
}

// counters holds a peer's statistics. They are serialized for the new process during an upgrade (see Saved), so a field
// whose meaning changes needs a new name.
type counters struct {
	Requests  uint64
	Responses responseCounts
	Latencies [len(latencyBounds) + 1]uint64
	Latency   time.Duration // sum of the times counted in Latencies
	Connect   int64         // Connect and FirstByte are moving averages for stream sessions, in ms
	FirstByte int64
	Sent      uint64
	Received  uint64
	Failures  uint64
	Unavail   uint64
	Downtime  int64 // ns, completed periods only
	Downstart int64 // ns; valid while Out
	Out       bool  // currently disabled by max_fails
	Selected  int64 // ns
}

// Conns returns the value stored by SetConns, or nil. Package connect keeps the peer's idle connections there, so they
// survive reloads.
func (p *Peer) Conns() any { return p.record.conns.Load() }

// SetConns stores v unless a value is already stored, and returns the stored value. All values must have the same type.
func (p *Peer) SetConns(v any) any {
	if p.record.conns.CompareAndSwap(nil, v) {
		return v
	}
	return p.record.conns.Load()
}

// LineIsDownOrDraining reports whether the peer's server line has the down or drain parameter.
func (p *Peer) LineIsDownOrDraining() bool { return p.inputs.Down || p.inputs.Drain }

// Same reports whether p and q are the same peer, possibly in different pools.
func (p *Peer) Same(q *Peer) bool { return p.record == q.record }

// Retired reports whether the peer was removed from its upstream, so that its connections need not be kept alive.
// Active requests still finish normally.
func (p *Peer) Retired() bool { return p.record.retired.Load() }

// isAvailable reports whether s can take a request at second now. It does not check whether the request has already
// tried s.
func (s *slot) isAvailable(h *hotState, now int64) bool {
	return h.conns < s.capacity && s.isLive(h, now)
}

// isLive reports whether s is not disabled by max_fails.
func (s *slot) isLive(h *hotState, now int64) bool {
	return h.fails < s.failLimit || now-h.checked > int64(s.failTimeout)
}

// failTimeoutEnd returns the first time, in ms, at which more than failTimeout has passed since checked and failures no
// longer disable the peer.
func (s *slot) failTimeoutEnd() int64 {
	return max(0, s.hot.checked+int64(s.failTimeout)+1) * 1000
}

// availability returns 0 if the peer can take requests at time at (ns) and unavailable otherwise, in the form of
// loader.load.
func (s *slot) availability(at int64) (load, until int64) {
	h := s.hot
	switch {
	case h.conns >= s.capacity:
		return unavailable, never
	case !s.isLive(h, at/int64(time.Second)):
		return unavailable, s.failTimeoutEnd()
	}
	return 0, never
}

// routeID returns a peer's sticky ID: its route if set, otherwise the lowercase hex MD5 of the address, which is the
// same on every node.
func routeID(route, addr string) string {
	if route != "" {
		return route
	}
	sum := md5.Sum([]byte(addr))
	return hex.EncodeToString(sum[:])
}
