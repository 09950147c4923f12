package upstream

import (
	"errors"
	"math/rand/v2"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/weir-lb/weir/config"
	"github.com/weir-lb/weir/lb/activity"
	"github.com/weir-lb/weir/lb/outcome"
	"github.com/weir-lb/weir/lb/sticky"
)

// ErrNoLiveUpstreams is returned by Pick when no peer can take the request. nginx logs this as "no live upstreams while
// connecting to upstream".
var ErrNoLiveUpstreams = errors.New("no live upstreams")

// Config describes one upstream for NewPool.
type Config struct {
	Key     config.UpstreamKey
	Method  config.BalancingMethod
	Servers []Server
	// Sticky configures session affinity.
	Sticky sticky.Config
	// HashesUsers means that the key of Method may identify a user; see Pool.BindsOnlyByHash.
	HashesUsers bool
	// AllowNoServers permits an upstream without primary servers, as needed when servers are resolved or edited at run
	// time.
	AllowNoServers bool
	// FromStateFile means that Servers was read from a state file.
	FromStateFile bool
	// InitialHealth applies to peers that have no health check result yet.
	InitialHealth HealthStatus
	// Queue configures waiting when no peer is available.
	Queue QueueConfig
	// Locality makes the pool prefer the servers near this node.
	Locality LocalityConfig
	// Ejection limits outlier ejection.
	Ejection EjectionConfig
	// DrainRemoved is how long a server that an answer no longer lists is kept for its sticky clients.
	DrainRemoved time.Duration
	// SharesLoad makes the requests of other nodes count; see Upstream.SharedLoad.
	SharesLoad bool
	// Rand is the source for the random methods, or nil for a randomly seeded one. It is used under the upstream's
	// lock.
	Rand rand.Source

	needsDNS bool // Servers is the result of lookups, at least in part
}

// buildsSamePool reports whether c and o are known to describe the same pool. It is false with sticky sessions, whose
// settings have functions that cannot be compared.
func (c *Config) buildsSamePool(o *Config) bool {
	if c.Sticky.Kind != sticky.None || o.Sticky.Kind != sticky.None || c.Rand != o.Rand {
		return false
	}
	if c.SharesLoad != o.SharesLoad || c.HashesUsers != o.HashesUsers {
		return false
	}
	withoutPositions := func(m config.BalancingMethod) config.BalancingMethod {
		m.Pos = config.Pos{}
		m.Key.Pos = config.Pos{}
		return m
	}
	return c.Key == o.Key && withoutPositions(c.Method) == withoutPositions(o.Method) &&
		c.AllowNoServers == o.AllowNoServers && c.FromStateFile == o.FromStateFile && c.InitialHealth == o.InitialHealth &&
		c.Queue == o.Queue && c.Locality == o.Locality && c.Ejection == o.Ejection && c.DrainRemoved == o.DrainRemoved &&
		slices.EqualFunc(c.Servers, o.Servers, func(a, b Server) bool { return a.equal(&b) })
}

// Pool is an immutable snapshot of an upstream's peers. It is safe for concurrent use.
type Pool struct {
	name         config.UpstreamKey
	methodConfig config.BalancingMethod
	method       balancingMethod // compiled from methodConfig
	primary      *peerGroup
	backup       *peerGroup // nil if there are no backup servers
	isSinglePeer bool       // one server and no backup: it is never disabled, and requests are not retried
	hasSlowStart bool       // a server has slow_start and the method supports it
	needsDNS     bool
	sharesLoad   bool
	hashesUsers  bool
	sticky       sticky.Policy
	defaultTries int
	queueConfig  QueueConfig
	ejection     EjectionConfig
	ejectedPeers []int // indexes of the ejected primary peers
	locality     LocalityConfig
	shared       *sharedPoolState
	serverLines  []Server // the servers that the pool was built from

	previousPool            *Pool         // the pool being replaced; cleared on activation
	addedPeerRecords        []*peerRecord // records that the previous pool does not have
	onlyAppendsPeers        bool          // this pool keeps all of the previous pool's peers unchanged and only adds new ones
	hasDuplicateServerLines bool          // two server lines are identical
}

// sharedPoolState is the state common to all Pools of an upstream.
type sharedPoolState struct {
	mu                   sync.Mutex   // the upstream's lock; guards all peer records
	unansweredSince      atomic.Int64 // when the first request since the last accepted attempt arrived, in ns, or 0
	newRequests          int          // since Table.TakeDemand
	wasReached           atomic.Bool  // see Upstream.WasReached
	numRemovedPeersInUse int          // peers removed from the upstream that still have active requests
	recoveredAt          int64        // the time of Upstream.ForgetFailures, in ns, or 0
	nextAllTrialsAt      int64        // see allTrialsInterval
	nextSlowStartStep    int64        // when slow-start weights are next updated, in ns, or timeNever
	queue                waitQueue
	load                 *sharedLoad // nil without Config.SharesLoad
	stickyCounts         stickyCounts
	stickyMisses         *stickyMisses // nil until it is needed; see misses
	owner                *Upstream     // nil for a pool that belongs to no Table; set before the first pool is activated
	wasUsed              bool          // a peer has been picked, perhaps by the old process of an upgrade

	rejection activity.Rejection // the first since Table.TakeActivity

	ejections   []Ejection // addresses excluded as outliers; guarded by Upstream.mu; replaced, never modified
	nextEjected uint16     // rotates the ejected peer that chooseEjected tries first

	unreachable    unreachableState
	failureReports chan<- PeerID // reports peers with failed requests to the health checker; may be nil

	outage      atomic.Pointer[outage] // nil unless all peers have failed, now or recently; written under the lock
	peerChecker PeerChecker

	roll       atomic.Pointer[rollState]  // nil unless a roll is running
	reconnects atomic.Pointer[reconnects] // nil unless that roll has closed streams

	// activeRecords holds the active pool's peer records by identity. It and hasDuplicateServerLines are used to build
	// the next pool. Only TakeOver changes them, and its caller must prevent concurrent builds.
	activeRecords           map[peerIdentity]*peerRecord
	hasDuplicateServerLines bool
}

// peerGroup holds the primary or the backup peers of a pool, in server line order. Its slices, its load cache and
// PickArgs all use the same peer indexes.
type peerGroup struct {
	pickStates   []peerPickState
	peers        []Peer
	records      []*peerRecord
	rrStates     []*rrState // round-robin state by peer index; each entry belongs to the peer's record and so survives reloads
	inflight     []*inflightStats
	loadCache    *peerLoadCache
	totalWeight  int64      // sum of the peers' weights, including peers that are down
	idIndex      *peerIndex // finds peers by ID; shared by groups with the same peers
	methodState  any        // the method's precomputed state
	equalWeights bool
	weightScale  int32 // multiplier of all weights while a peer is in slow start, for finer steps; otherwise 1
	locality     localityState
}

// AttemptOutcome is the result of an attempt.
type AttemptOutcome struct {
	// Now is when the attempt ended, on the same clock as PickArgs.Now.
	Now int64
	// Kind is what the status, outlier detection and rolls count. It has no effect on balancing.
	Kind outcome.Kind
	// IsUnavailable means that the peer has responded with 503 or its gRPC equivalent, as one that is starting does.
	IsUnavailable bool
	// IsShort means that the peer has broken off a body whose length it had declared.
	IsShort bool
	// Failed means that the attempt counts toward max_fails.
	Failed bool
	// RetriedButPeerOK means that the request is retried on another peer although this one did not fail, as with
	// proxy_next_upstream http_403 and http_404.
	RetriedButPeerOK bool
	// Unreachable means that the attempt could not connect.
	Unreachable bool
	// MayRepeat means that the peer has closed the connection without a response, and that the request can afford to try it again.
	MayRepeat bool
	// MayAwaitRestart means that the request would rather wait for an unreachable peer than take a detour, which could lose a login or a form.
	MayAwaitRestart bool
	// Status is the response status code, or 0 if there was none.
	Status int
	// HeaderTime and ResponseTime are measured from the start of the attempt to the response header and to the end of
	// the response. A negative HeaderTime means that no header arrived, and neither time is recorded.
	HeaderTime, ResponseTime time.Duration
	// ConnectTime and FirstByteTime are set for stream sessions, regardless of the least_time metric. 0 means not
	// measured.
	ConnectTime, FirstByteTime time.Duration
	// BytesSent and BytesReceived are bytes to and from the peer.
	BytesSent, BytesReceived int64
}

// TimeMetric returns the time that least_time compares, or LeastTimeNone for other methods.
func (p *Pool) TimeMetric() config.LeastTimeMetric { return p.methodConfig.Time }

// IsUsable reports whether peer, which may be from an earlier pool, is still in p and neither down nor unhealthy.
func (p *Pool) IsUsable(peer *Peer) bool {
	q := p.find(peer)
	return q != nil && q.admissionPolicy != admitNone
}

// IsEnabled is like IsUsable but ignores the peer's health.
func (p *Pool) IsEnabled(peer *Peer) bool {
	q := p.find(peer)
	return q != nil && ComputeState(q.stateInputs) != StateDown
}

// find returns this pool's version of a peer, or nil.
func (p *Pool) find(peer *Peer) *Peer {
	for _, g := range p.groups() {
		for i := range g.peers {
			if q := &g.peers[i]; q.Same(peer) {
				return q
			}
		}
	}
	return nil
}

// DefaultTries returns the number of attempts a request gets if proxy_next_upstream_tries sets no limit: the number of
// servers, including backups and ejected ones, not excluded by configuration, admin state or health.
func (p *Pool) DefaultTries() int { return p.defaultTries }

// Peers returns the primary peers and then the backup peers, each in server line order. The caller owns the slice.
func (p *Pool) Peers() []*Peer {
	all := make([]*Peer, 0, len(p.primary.peers))
	for _, g := range p.groups() {
		for i := range g.peers {
			all = append(all, &g.peers[i])
		}
	}
	return all
}

func (p *Pool) records() (all []*peerRecord) {
	for _, g := range p.groups() {
		all = append(all, g.records...)
	}
	return all
}

// Pick chooses the peer for a request's next attempt or returns ErrNoLiveUpstreams. The peer must be released with the same a
// before the next Pick.
func (p *Pool) Pick(a *PickArgs) (*Peer, error) {
	if a.pool != p {
		a.switchPool(p)
	}
	if p.shared.unansweredSince.Load() == 0 {
		p.shared.recordUnanswered(a.Now)
	}
	p.shared.mu.Lock()
	defer p.shared.mu.Unlock()
	if a.lastPeer == nil {
		p.shared.countDemand()
	}
	if p.shared.queue.first != nil && p.mustQueue(a) {
		return nil, ErrNoLiveUpstreams
	}
	peer := p.pick(a)
	if peer == nil {
		p.noteNoPeer(a.Now)
		if !p.MayWait(a) {
			p.countUnavailableStickyPeer(a)
			p.recordRejection(a, ErrNoLiveUpstreams)
		}
		return nil, ErrNoLiveUpstreams
	}
	return peer, nil
}

// pick chooses a peer and records the pick, or returns nil. The lock must be held.
func (p *Pool) pick(a *PickArgs) *Peer {
	if p.shared.borrowsSlots() {
		return p.shared.load.pickWithSlot(p, a)
	}
	g, i := p.selectPeer(a)
	if i < 0 {
		return nil
	}
	return p.startAttempt(a, g, i)
}

// selectPeer is choosePeer with the current weights, and with a last resort.
func (p *Pool) selectPeer(a *PickArgs) (*peerGroup, int) {
	if a.Now >= p.shared.nextSlowStartStep {
		p.updateSlowStartWeights(a.Now)
	}
	if a.MayBeHeld() && p.mustWaitForStickyServer(a) {
		return nil, -1
	}
	if g, i := p.choosePeer(a); i >= 0 {
		return g, i
	}
	return p.chooseLastResort(a)
}

// chooseLastResort returns an ejected peer, or else one that max_fails has disabled. The index is -1 if there is none.
func (p *Pool) chooseLastResort(a *PickArgs) (*peerGroup, int) {
	if i := p.chooseEjected(a); i >= 0 {
		return p.primary, i
	}
	if !p.allowEarlyTrials(a) {
		return nil, -1
	}
	a.resetHashRetries()
	return p.choosePeer(a)
}

// startAttempt records that the request uses peer i of g.
func (p *Pool) startAttempt(a *PickArgs, g *peerGroup, i int) *Peer {
	peer := g.recordPick(a, i)
	if s := peer.record.shared; s != nil {
		s.startRequest(a)
	}
	if a.hasStickyServer() {
		p.countStickyAttempt(a, peer)
		a.PendingUse.End()
		a.peerHadFailures = a.peerHadFailures || peer.record.sticky.hasFailureRun()
		a.rechecksConnection = a.peerHadFailures && peer.record.sticky.isUnreachable() && a.IsStickyTo(peer)
	}
	if p.methodConfig.Inflight {
		a.countedAsInflight = true
		peer.record.inflight.addRequest(a.Now)
	}
	a.pickedPeer = peer
	a.lastPeer = peer
	return peer
}

// choosePeer returns the group and index of a peer for the request. The index is -1 if there is none.
func (p *Pool) choosePeer(a *PickArgs) (*peerGroup, int) {
	now := a.Now / int64(time.Second)
	if p.isSinglePeer {
		if s := &p.primary.pickStates[0]; s.hotState.activeConns < s.connLimit {
			return p.primary, 0
		}
		return p.primary, p.primary.pickSticky(a, now) // A draining peer still accepts its sticky requests.
	}
	if p.HasRoll() {
		if i := p.chooseForRoll(a, now); i >= 0 {
			return p.primary, i
		}
	}
	g := p.group(a.usingBackups)
	if a.hasStickyServer() && !p.sticky.SkipsBackups {
		if i := p.stickyBackupIndex(a, now); i >= 0 {
			return p.backup, i
		}
	}
	var i int
	if p.locality.Name != "" && g == p.primary {
		i = p.pickPreferringLocal(a, now)
	} else {
		i = p.method.pick(g, a, now)
	}
	if i < 0 && !a.usingBackups && p.backup != nil {
		return p.backup, p.chooseBackup(a, now)
	}
	return g, i
}

// chooseBackup switches the request to the backup servers. If none is available, it switches back to the primary servers, for
// the queue and the last resort.
func (p *Pool) chooseBackup(a *PickArgs, now int64) int {
	before := a.triedPeers.clone()
	a.usingBackups = true
	a.triedPeers.clear()
	if a.triedStickyBackupPlusOne > 0 {
		tried := int(a.triedStickyBackupPlusOne - 1)
		a.triedPeers.add(tried)
		if other := p.backup.otherAddrIndex(tried); other >= 0 && a.triedBothStickyBackups {
			a.triedPeers.add(other)
		}
	}
	i := p.preferredBackupIndex(a, now)
	if i < 0 {
		i = p.method.pick(p.backup, a, now)
	}
	if i < 0 {
		a.usingBackups = false
		a.triedPeers = before
	}
	return i
}

// stickyBackupIndex returns the index of the available backup peer that the request is bound to, or -1. A client that was
// bound while the primary servers were down keeps its server after they recover.
func (p *Pool) stickyBackupIndex(a *PickArgs, now int64) int {
	if a.usingBackups || p.backup == nil || p.primary.stickyPeerIndex(a) >= 0 {
		return -1
	}
	return p.backup.availableStickyIndex(a, now)
}

// recordPick updates peer i's counters and marks it as tried.
func (g *peerGroup) recordPick(a *PickArgs, i int) *Peer {
	s := &g.pickStates[i]
	peer := &g.peers[i]
	h := s.hotState
	if now := a.Now / int64(time.Second); now-h.failPeriodStart > int64(s.failTimeoutSeconds) {
		h.failPeriodStart = now
	}
	h.activeConns++
	if peer.maxConns != noLimit { // the upstream may be full now
		peer.poolState.markActive()
	}
	a.peerHadFailures = h.fails > 0
	if peer.record.loadFollowsRequests() {
		peer.record.invalidateLoad()
	}
	if peer.record.counters == nil {
		g.allocateCounters()
		peer.poolState.wasUsed = true
	}
	c := peer.record.counters
	c.Requests++
	c.Selected = a.Now
	if h.activeConns == 1 && peer.Retired() {
		peer.poolState.numRemovedPeersInUse++
	}
	switch {
	case peer.Backup == a.usingBackups: // otherwise triedPeers refers to the other group
		a.triedPeers.add(i)
	case peer.Backup:
		a.triedBothStickyBackups = a.triedStickyBackupPlusOne > 0
		a.triedStickyBackupPlusOne = int32(i) + 1
	}
	return peer
}

// allocateCounters gives counters to all peers that lack them, so that later picks do not allocate. The lock must be held.
func (g *peerGroup) allocateCounters() {
	for _, r := range g.records {
		if r.counters == nil {
			r.counters = new(peerCounters)
		}
	}
}

// pickSticky returns the index of the request's sticky peer, or -1 if that peer is unavailable. A draining peer counts
// as available.
func (g *peerGroup) pickSticky(a *PickArgs, now int64) int {
	if !a.hasStickyServer() {
		return -1
	}
	return g.availableStickyIndex(a, now)
}

func (g *peerGroup) availableStickyIndex(a *PickArgs, now int64) int {
	b := g.findStickyBackend(a)
	return b.availableIndex(a, now)
}

// hasStickyServer reports whether the request has a sticky server.
func (a *PickArgs) hasStickyServer() bool { return a.StickyServerID != 0 || len(a.PlainStickyID) > 0 }

// acceptsSticky reports whether the peer at index i can take a request that is bound to it.
func (g *peerGroup) acceptsSticky(a *PickArgs, i int, now int64) bool {
	peer := &g.peers[i]
	return peer.pickState.hotState.activeConns < peer.maxConns && peer.admitsSticky(a, now)
}

// admitsSticky is peerGroup.acceptsSticky without regard to max_conns.
func (p *Peer) admitsSticky(a *PickArgs, now int64) bool {
	if a.Now < a.heldUntil && p.delays(a) {
		return p.record.failure.admits(p, now) // it has returned from an outage
	}
	if s := p.pickState; p.admissionPolicy != admitNone && s.withinFailLimit(s.hotState, now) {
		return true
	}
	return p.record.failure.admits(p, now) || p.isRecheckedBy(a)
}

func (p *Pool) group(backup bool) *peerGroup {
	if backup && p.backup != nil {
		return p.backup
	}
	return p.primary
}

func (p *Pool) groups() []*peerGroup {
	if p.backup == nil {
		return []*peerGroup{p.primary}
	}
	return []*peerGroup{p.primary, p.backup}
}
