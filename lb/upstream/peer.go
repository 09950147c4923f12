package upstream

import (
	"crypto/md5"
	"encoding/hex"
	"math"
	"net/netip"
	"sync/atomic"
	"time"

	"github.com/weir-lb/weir/config"
	"github.com/weir-lb/weir/lb/outcome"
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
	ServerName string // the configured server name
	Addr       Addr
	AddrText   string // Addr as a string, for logs and $upstream_addr
	// OtherAddrText is the other address of a dual-stack backend, and "" if the backend has only this one.
	OtherAddrText string
	StickyID      string // sticky ID: the route, or the hex MD5 of AddrText
	ID            ServerID
	ServerLineID  ServerID // ID of its server line; see Server.LineID
	// AdminStateKey is the key under which an operator's override (AdminState) for this one peer is stored. It is
	// ServerLineID if the server line has one fixed address, and otherwise is derived from the peer's address. Unlike
	// Peer.ID it does not depend on SRV targets, on route=, or on how many addresses a name has.
	AdminStateKey       ServerID
	Locality            string
	Backup              bool
	hasSingleStaticAddr bool // the server has one fixed address, so the peer's IDs depend only on its name, address and route
	clientsFollowName   bool // see Server.clientsFollowName
	needsFailureRun     bool // see Pool.requireFailureRuns
	isDiscovered        bool // a DNS lookup at run time has found it
	isLastUsable        bool // no other peer of the pool takes new clients
	hashesByAddress     bool // with config.HashByAddress, its points on the ring derive from AddrText, not from ServerName

	pickState       *peerPickState
	record          *peerRecord
	poolState       *sharedPoolState
	upstream        config.UpstreamKey
	stateInputs     StateInputs // the inputs to the peer's State; Unavail is not set here, because the peerRecord tracks max_fails
	admissionPolicy admissionPolicy
	ejection        *Ejection // nil unless the peer is ejected
	maxConns        int32     // max_conns, or noLimit if unlimited

	weight         int32 // configured weight; peerPickState.weight is lower during slow start
	priority       int32 // order among the backup peers; see priority.go
	slowStartNanos int64 // slow_start duration in ns

	backendName   string   // see Server.backendName
	aliasID       ServerID // see Server.aliasID
	drainDeadline int64    // see Server.drainDeadline
}

// peerPickState holds what a balancing method reads about a peer, packed so that a scan of a thousand peers stays in
// the CPU cache. Slow start changes weight and a locality preference changes connLimit, both under the upstream's lock;
// the other fields are immutable.
type peerPickState struct {
	hotState           *peerHotState
	weight             int32
	connLimit          int32 // max_conns or noLimit; 0 if the peer accepts only sticky requests or none
	maxFails           int32 // max_fails or noLimit
	failTimeoutSeconds int32 // fail_timeout in seconds
}

// peerHotState is the part of a peer's record that picking reads and writes, kept small for CPU cache efficiency. It is
// guarded by the upstream's lock.
type peerHotState struct {
	failPeriodStart int64 // start of the current fail_timeout period, in seconds; nginx calls it "checked"
	activeConns     int32 // active requests
	foreignLoad     int32 // requests of other nodes, and those that wait for a slot; see sharedLoad
	fails           int32 // failures in the current period
	// roundedAvgLatencies holds peerRecord.avgLatenciesMillis rounded by roundLatencyToBucket.
	roundedAvgLatencies [2]int16
}

// requests returns the number of requests that the balancing methods compare.
func (h *peerHotState) requests() int64 { return int64(h.activeConns) + int64(h.foreignLoad) }

// timeUnset means "never" in failPeriodStart and lastFailureAtSeconds. nginx uses 0 with Unix time, but our clock may start at 0.
const timeUnset = math.MinInt64 / 4

// peerRecord is the peer state that survives reloads. All fields except the atomic ones are guarded by the
// upstream's lock.
type peerRecord struct {
	hotState             *peerHotState
	identity             peerIdentity
	idleConns            atomic.Value // the peer's idle keepalive connections; managed by package connpool
	retired              atomic.Bool
	getsNoTraffic        atomic.Bool // see Peer.WantsIdleConns
	lastFailureAtSeconds int64       // time of the last failure; nginx calls it "accessed"
	slowStartBeganAt     int64       // start of slow start in ns, or timeUnset
	minSlowStartNanos    int64       // minimum duration of the current slow start; set if it follows an outlier ejection
	failureReportedAt    int64       // when a failure was last reported to the health checker, in ns
	avgLatenciesMillis   [2]int64    // moving averages of response times, by timeMetricIndex; 0 until the first sample
	inflight             *inflightStats
	rrState              *rrState
	loadCache            *peerLoadCache // load cache of the active group that contains the peer
	shared               *sharedPeer    // nil without Config.SharesLoad
	indexInGroup         int32
	counters             *peerCounters // nil until a peer of its group is picked; they take far more memory than the other fields
	failures             *failureLog   // nil unless max_fails has counted a failure
	failure              *peerFailure  // nil unless the upstream is sticky and the peer fails
	sticky               *stickyRecord // nil until it is needed
}

// readCounters returns the peer's counters, which the caller must not modify.
func (r *peerRecord) readCounters() *peerCounters {
	if r.counters == nil {
		return new(peerCounters)
	}
	return r.counters
}

func (r *peerRecord) peerID(upstream config.UpstreamKey) PeerID {
	return PeerID{Upstream: upstream, Server: r.identity.serverLine, Addr: r.identity.addr}
}

// invalidateLoad marks the peer's cached load as stale.
func (r *peerRecord) invalidateLoad() { r.loadCache.invalidate(r.indexInGroup) }

// loadFollowsRequests reports whether the start or successful end of a request can change the peer's cached load.
func (r *peerRecord) loadFollowsRequests() bool {
	return r.loadCache.followsRequests || r.hotState.fails > 0
}

// peerIdentity matches the peers of a new Pool with those of the old one. duplicateIndex distinguishes identical lines,
// which are separate peers.
type peerIdentity struct {
	serverLine, addr, route string
	duplicateIndex          int
}

// peerCounters holds a peer's statistics. They are serialized for the new process during an upgrade (see SavedPeer), so a field
// whose meaning changes needs a new name.
type peerCounters struct {
	Requests  uint64
	Responses responseCounts
	Outcomes  outcome.Counts
	Connect   int64 // Connect and FirstByte are a stream peer's average connect and first-byte times (moving averages, in ms)
	FirstByte int64
	Sent      uint64
	Received  uint64
	Failures  uint64
	Unavail   uint64
	Downtime  int64 // total time disabled, in ns, excluding the current period
	Downstart int64 // when max_fails disabled the peer, in ns; valid while peerCounters.Out is true
	Out       bool  // currently disabled by max_fails
	Selected  int64 // when the peer was last picked, in ns
	Released  int64 // when its last attempt ended, in ns, or 0

	// COMPAT(0.3.0): a process of that release has the latencies of Outcomes here. They are set only in a SavedPeer.
	Latencies *outcome.Histogram
	Latency   time.Duration

	reportedOutcomes      outcome.Counts // at the last Table.TakeActivity; not serialized
	hasUnreportedOutcomes bool
	unreachable           unreachableHistory
}

// isEmpty reports whether nothing has been counted since the start or the last reset.
func (c *peerCounters) isEmpty() bool {
	hasAttempts := c.Requests > 0 || c.Responses.Few[0].N > 0 || c.Released != 0
	return !hasAttempts && !c.Out && c.Downtime == 0
}

// IdleConns returns the value stored by InitIdleConns, or nil. Package connpool keeps the peer's idle connections there, so they
// survive reloads.
func (p *Peer) IdleConns() any { return p.record.idleConns.Load() }

// InitIdleConns stores v as the peer's idle connection pool unless it already has one, and returns the stored value.
// All values must have the same type.
func (p *Peer) InitIdleConns(v any) any {
	if p.record.idleConns.CompareAndSwap(nil, v) {
		return v
	}
	return p.record.idleConns.Load()
}

// LineIsDownOrDraining reports whether the peer's server line has the down or drain parameter.
func (p *Peer) LineIsDownOrDraining() bool { return p.stateInputs.Down || p.stateInputs.Drain }

// IsTerminating reports whether the discovery provider has announced that the server is shutting down, or no longer lists it.
func (p *Peer) IsTerminating() bool { return p.stateInputs.Terminating }

// Same reports whether p and q are the same peer, possibly in different pools.
func (p *Peer) Same(q *Peer) bool { return p.record == q.record }

// Retired reports whether the peer was removed from its upstream. Active requests still finish normally.
func (p *Peer) Retired() bool { return p.record.retired.Load() }

// WantsIdleConns reports whether connections to the peer are worth keeping alive: it is not removed, down, unhealthy or ejected, nor
// draining without sticky sessions. An application that waits for its connections before it exits would be held up by them.
func (p *Peer) WantsIdleConns() bool { return !p.record.getsNoTraffic.Load() }

// isAvailable reports whether s can take a request at second now. It does not check whether the request has already
// tried s.
func (s *peerPickState) isAvailable(h *peerHotState, now int64) bool {
	return h.activeConns < s.connLimit && s.withinFailLimit(h, now)
}

// withinFailLimit reports whether s is not disabled by max_fails.
func (s *peerPickState) withinFailLimit(h *peerHotState, now int64) bool {
	return h.fails < s.maxFails || now-h.failPeriodStart > int64(s.failTimeoutSeconds)
}

// failTimeoutEnd returns the first time, in ms, at which more than failTimeoutSeconds has passed since failPeriodStart and
// failures no longer disable the peer.
func (s *peerPickState) failTimeoutEnd() int64 {
	return max(0, s.hotState.failPeriodStart+int64(s.failTimeoutSeconds)+1) * 1000
}

// zeroLoadIfAvailable returns a load of 0 if the peer can take requests at time at (ns) and unavailablePeerLoad otherwise. until
// is as for loadCalculator.load.
func (s *peerPickState) zeroLoadIfAvailable(at int64) (load, until int64) {
	h := s.hotState
	switch {
	case h.activeConns >= s.connLimit:
		return unavailablePeerLoad, timeNever
	case !s.withinFailLimit(h, at/int64(time.Second)):
		return unavailablePeerLoad, s.failTimeoutEnd()
	}
	return 0, timeNever
}

// plainStickyID returns a peer's sticky ID: its route if set, otherwise the lowercase hex MD5 of the address, which is the
// same on every node.
func plainStickyID(route, addr string) string {
	if route != "" {
		return route
	}
	sum := md5.Sum([]byte(addr))
	return hex.EncodeToString(sum[:])
}
