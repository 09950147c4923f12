package upstream

import (
	"errors"
	"maps"
	"sync"

	"github.com/weir-lb/weir/config"
)

// Table holds the active upstreams by name. An upstream keeps its runtime state across reloads as long as it stays in
// the configuration. A Table is safe for concurrent use.
type Table struct {
	// Now is the clock of PickArgs.Now, used for slow start. If it is nil, the time is always 0. It must be set before
	// first use.
	Now func() int64

	writeMu sync.Mutex // serializes changes to multiple upstreams

	mu        sync.Mutex // guards the fields below
	upstreams map[config.UpstreamKey]*Upstream
	overlay   Overlay
}

// Change is a prepared configuration change to one upstream.
type Change struct {
	upstream *Upstream
	file     Config
	edits    Edits
	next     *Pool
	revision uint64 // revision of the sources that next was built from
	overlay  uint64 // index of the overlay that next was built from

	answers map[config.Question][]config.Record // DNS answers obtained before Commit
}

// Find returns the upstream with the given key, or nil.
func (t *Table) Find(key config.UpstreamKey) *Upstream {
	t.mu.Lock()
	defer t.mu.Unlock()
	return t.upstreams[key]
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
func (t *Table) Prepare(cfg Config) (*Change, error) {
	r := t.Find(cfg.Key)
	if r == nil {
		r = newUpstream(cfg.Key, t.Now)
	}
	r.mu.Lock()
	defer r.mu.Unlock()
	overlay := t.currentOverlay()
	from := r.sources
	from.setConfig(cfg, overlay.Upstreams[cfg.Key])
	next, err := from.build(r.current.Load())
	if err != nil {
		return nil, err
	}
	return &Change{upstream: r, file: cfg, edits: from.edits, next: next, revision: r.revision, overlay: overlay.Index}, nil
}

// Upstream returns the upstream that c applies to.
func (c *Change) Upstream() *Upstream { return c.upstream }

// DNSQueries returns the DNS queries that the upstream needs after the change.
func (c *Change) DNSQueries() []config.Question {
	from := sources{file: c.file, edits: c.edits}
	return from.dnsQueries()
}

// HasDNSAnswer reports whether the upstream has an answer for q, even an empty one.
func (c *Change) HasDNSAnswer(q config.Question) bool {
	c.upstream.mu.Lock()
	defer c.upstream.mu.Unlock()
	_, known := c.upstream.sources.answers[q]
	return known
}

// SetDNSAnswer supplies an initial answer for q. It must be called before Commit and not concurrently.
func (c *Change) SetDNSAnswer(q config.Question, a []config.Record) {
	if c.answers == nil {
		c.answers = map[config.Question][]config.Record{}
	}
	c.answers[q] = a
}

// Commit applies the changes and retires all other upstreams. Every change is applied even if it reports an error; its
// upstream then uses the pool that Prepare built. Commit must not be called concurrently.
func (t *Table) Commit(changes []*Change) error {
	t.writeMu.Lock()
	defer t.writeMu.Unlock()
	overlay := t.currentOverlay()
	var errs error
	remaining := map[config.UpstreamKey]*Upstream{}
	for _, c := range changes {
		errs = errors.Join(errs, c.apply(overlay))
		remaining[c.upstream.name] = c.upstream
	}
	t.mu.Lock()
	before := t.upstreams
	t.upstreams = remaining
	t.mu.Unlock()
	for name, r := range before {
		if remaining[name] == nil {
			r.Pool().Retire()
		}
	}
	return errs
}

// apply activates the change, including any inputs that changed since Prepare.
func (c *Change) apply(overlay Overlay) error {
	r := c.upstream
	r.mu.Lock()
	defer r.mu.Unlock()
	r.sources.setConfig(c.file, overlay.Upstreams[c.file.Key])
	maps.Copy(r.sources.answers, c.answers)
	r.sources.pruneAnswers()
	next, err := c.next, error(nil)
	if r.revision != c.revision || overlay.Index != c.overlay || len(c.answers) > 0 {
		if next, err = r.sources.build(r.current.Load()); err != nil {
			next = c.next
		}
	}
	next.applyStates(r.sources.peerState)
	r.swap(next)
	return err
}
