package upstream

import (
	"errors"
	"maps"
	"net/netip"
	"sync"
	"sync/atomic"

	"github.com/weir-lb/weir/config"
	"github.com/weir-lb/weir/lb/activity"
	"github.com/weir-lb/weir/lb/internal/worklist"
)

// Table holds the active upstreams by name. An upstream keeps its runtime state across reloads as long as it stays in
// the configuration. A Table is safe for concurrent use.
type Table struct {
	// Now is the clock of PickArgs.Now, used for slow start. If it is nil, the time is always 0. It must be set before
	// first use.
	Now func() int64

	peersRevision      atomic.Uint64
	possiblyDegraded   worklist.List[*Upstream]
	demanded           worklist.List[*Upstream]
	unanswered         worklist.List[*Upstream]
	withRemovedServers worklist.List[*Upstream]
	active             worklist.List[*Upstream]
	pastUses           pastUses
	formerIDs          formerIDs
	onUnreachable      atomic.Pointer[func(config.UpstreamKey, netip.Addr)]
	onDiscoveryChange  atomic.Pointer[func(activity.DiscoveryChange)]

	writeMu sync.Mutex // serializes changes to multiple upstreams

	mu        sync.Mutex // guards the fields below
	upstreams map[config.UpstreamKey]*Upstream
	overlay   Overlay
}

// PreparedChange is a prepared configuration change to one upstream.
type PreparedChange struct {
	upstream       *Upstream
	cfg            Config
	edits          ServerEdits
	nextPool       *Pool  // nil if the active pool already has cfg and edits
	inputsRevision uint64 // Upstream.inputsRevision when nextPool was built
	overlayIndex   uint64 // Overlay.Index (version of the runtime edits) when nextPool was built

	dnsAnswers map[config.Question][]config.Record // DNS answers obtained before Commit
}

// Find returns the upstream with the given key, or nil.
func (t *Table) Find(key config.UpstreamKey) *Upstream {
	t.mu.Lock()
	defer t.mu.Unlock()
	return t.upstreams[key]
}

// PeersRevision returns a number that increases whenever an upstream gains or loses peers.
func (t *Table) PeersRevision() uint64 { return t.peersRevision.Load() }

// now returns the time on the clock of PickArgs.Now.
func (t *Table) now() int64 {
	if t.Now == nil {
		return 0
	}
	return t.Now()
}

func (t *Table) currentOverlay() Overlay {
	t.mu.Lock()
	defer t.mu.Unlock()
	return t.overlay
}

// SetOverlay applies the committed runtime changes to all upstreams and stores them for upstreams added by a later
// reload. An overlay older than the active one is ignored.
func (t *Table) SetOverlay(o Overlay) error {
	t.writeMu.Lock()
	defer t.writeMu.Unlock()
	t.mu.Lock()
	if o.Index < t.overlay.Index {
		t.mu.Unlock()
		return nil
	}
	t.overlay = o
	upstreams := t.upstreams
	t.mu.Unlock()
	var errs error
	for name, r := range upstreams {
		errs = errors.Join(errs, r.setEdits(o.Upstreams[name]))
	}
	return errs
}

// Prepare builds an upstream's next pool from cfg and the current edits, DNS answers and health statuses. It changes
// nothing.
func (t *Table) Prepare(cfg Config) (*PreparedChange, error) {
	r := t.Find(cfg.Key)
	if r == nil {
		r = newUpstream(cfg.Key, t)
	}
	r.mu.Lock()
	defer r.mu.Unlock()
	overlay := t.currentOverlay()
	edits := overlay.Upstreams[cfg.Key]
	c := &PreparedChange{upstream: r, cfg: cfg, edits: r.inputs.edits, inputsRevision: r.inputsRevision, overlayIndex: overlay.Index}
	if r.Pool() != nil && r.inputs.cfg.buildsSamePool(&cfg) && r.inputs.edits.sameServers(&edits) {
		return c, nil // a reload leaves most upstreams unchanged, and rebuilding them would take a quarter of its time
	}
	from := r.inputs
	from.setConfig(cfg, edits)
	c.edits = from.edits
	var err error
	c.nextPool, err = from.buildPool(r.Pool())
	if err != nil {
		return nil, err
	}
	return c, nil
}

// Upstream returns the upstream that c applies to.
func (c *PreparedChange) Upstream() *Upstream { return c.upstream }

// DNSQueries returns the DNS queries that the upstream needs after the change.
func (c *PreparedChange) DNSQueries() []config.Question {
	from := poolInputs{cfg: c.cfg, edits: c.edits}
	return from.dnsQueries()
}

// HasDNSAnswer reports whether the upstream has an answer for q, even an empty one.
func (c *PreparedChange) HasDNSAnswer(q config.Question) bool {
	c.upstream.mu.Lock()
	defer c.upstream.mu.Unlock()
	_, known := c.upstream.inputs.dnsAnswers[q]
	return known
}

// SetDNSAnswer supplies an initial answer for q. It must be called before Commit and not concurrently.
func (c *PreparedChange) SetDNSAnswer(q config.Question, a []config.Record) {
	if c.dnsAnswers == nil {
		c.dnsAnswers = map[config.Question][]config.Record{}
	}
	c.dnsAnswers[q] = a
}

// Commit applies the prepared changes of a configuration and retires every upstream that has none. An error does not
// stop it: the affected upstream then uses the pool that Prepare built or kept. Commit must not be called concurrently.
func (t *Table) Commit(changes []*PreparedChange) error {
	t.writeMu.Lock()
	defer t.writeMu.Unlock()
	overlay := t.currentOverlay()
	var errs error
	remaining := make(map[config.UpstreamKey]*Upstream, len(changes))
	for _, c := range changes {
		errs = errors.Join(errs, c.apply(overlay))
		remaining[c.upstream.name] = c.upstream
	}
	t.mu.Lock()
	before := t.upstreams
	t.upstreams = remaining
	t.mu.Unlock()
	var retired []*Peer
	for name, r := range before {
		if remaining[name] == nil {
			r.isRemoved.Store(true)
			retired = append(retired, r.Pool().Retire()...)
		}
	}
	t.pastUses.addRemoved(retired, t.now())
	return errs
}

// apply activates the upstream's prepared pool. It rebuilds the pool first if the runtime edits or the DNS answers have
// changed since Prepare.
func (c *PreparedChange) apply(overlay Overlay) error {
	r := c.upstream
	r.mu.Lock()
	defer r.mu.Unlock()
	isCurrent := r.inputsRevision == c.inputsRevision && overlay.Index == c.overlayIndex && len(c.dnsAnswers) == 0
	if isCurrent && c.nextPool == nil {
		return nil
	}
	r.inputs.setConfig(c.cfg, overlay.Upstreams[c.cfg.Key])
	maps.Copy(r.inputs.dnsAnswers, c.dnsAnswers)
	r.inputs.pruneDNSAnswers()
	next := c.nextPool
	var err error
	if !isCurrent {
		next, err = r.inputs.buildPool(r.activePool.Load())
		if err != nil {
			next = c.nextPool
		}
	}
	if next == nil {
		return err
	}
	next.applyAdminAndHealth(r.inputs.peerState)
	r.swapPool(next)
	return err
}
