package upstream

import (
	"errors"
	"maps"
	"sync"

	"github.com/weir-lb/weir/config"
)

// Table holds the upstreams that serve, by name. What is said about one is
// kept from one configuration to the next as long as both name it. Its methods
// may be called by many goroutines.
type Table struct {
	// Now is the clock of PickArgs.Now, by which servers start slowly; nil: time
	// stands still. It is set before the first use.
	Now func() int64

	writing sync.Mutex // held by who changes several upstreams together

	mu        sync.Mutex // guards what follows
	upstreams map[config.UpstreamKey]*Upstream
	overlay   Overlay
}

// Change is what a configuration wants an upstream to become.
type Change struct {
	upstream *Upstream
	file     Config
	edits    Edits
	next     *Pool
	edition  uint64 // of the sources next was made of
	overlay  uint64 // index of the overlay, likewise

	answers map[config.Question][]config.Record // known before the change is made
}

// Find returns an upstream, nil if there is none of that key.
func (t *Table) Find(key config.UpstreamKey) *Upstream {
	t.mu.Lock()
	defer t.mu.Unlock()
	return t.upstreams[key]
}

// edits returns the overlay in force.
func (t *Table) edits() Overlay {
	t.mu.Lock()
	defer t.mu.Unlock()
	return t.overlay
}

// SetOverlay lays what has been agreed on at run time over all upstreams. It is
// kept for those that a later configuration brings. One that is older than what
// is in force changes nothing.
func (t *Table) SetOverlay(o Overlay) error {
	t.writing.Lock()
	defer t.writing.Unlock()
	t.mu.Lock()
	if o.Index < t.overlay.Index {
		t.mu.Unlock()
		return nil
	}
	t.overlay = o
	upstreams := t.upstreams
	t.mu.Unlock()
	var failed error
	for name, r := range upstreams {
		failed = errors.Join(failed, r.setEdits(o.Upstreams[name]))
	}
	return failed
}

// Prepare builds what an upstream becomes by a configuration, on what the other
// writers have said, and changes nothing.
func (t *Table) Prepare(cfg Config) (*Change, error) {
	r := t.Find(cfg.Key)
	if r == nil {
		r = newUpstream(cfg.Key, t.Now)
	}
	r.mu.Lock()
	defer r.mu.Unlock()
	overlay := t.edits()
	from := r.sources
	from.write(cfg, overlay.Upstreams[cfg.Key])
	next, err := from.build(r.current.Load())
	if err != nil {
		return nil, err
	}
	return &Change{upstream: r, file: cfg, edits: from.edits, next: next, edition: r.edition, overlay: overlay.Index}, nil
}

// Upstream returns the upstream that is to be changed.
func (c *Change) Upstream() *Upstream { return c.upstream }

// Questions returns what name servers are to be asked once the change is made.
func (c *Change) Questions() []config.Question {
	from := sources{file: c.file, edits: c.edits}
	return from.questions()
}

// Answered reports whether the upstream knows an answer to a question, though
// it may be that there is nothing.
func (c *Change) Answered(q config.Question) bool {
	c.upstream.mu.Lock()
	defer c.upstream.mu.Unlock()
	_, known := c.upstream.sources.answers[q]
	return known
}

// SetAnswer lets the upstream begin with an answer. It is called before Commit,
// by one goroutine at a time.
func (c *Change) SetAnswer(q config.Question, a []config.Record) {
	if c.answers == nil {
		c.answers = map[config.Question][]config.Record{}
	}
	c.answers[q] = a
}

// Commit makes the changes, and retires the upstreams that are not among them.
// All changes are made even where one reports an error: its upstream is then
// what Prepare found. Commit is not called by two goroutines at a time.
func (t *Table) Commit(changes []*Change) error {
	t.writing.Lock()
	defer t.writing.Unlock()
	overlay := t.edits()
	var failed error
	stay := map[config.UpstreamKey]*Upstream{}
	for _, c := range changes {
		failed = errors.Join(failed, c.make(overlay))
		stay[c.upstream.name] = c.upstream
	}
	t.mu.Lock()
	before := t.upstreams
	t.upstreams = stay
	t.mu.Unlock()
	for name, r := range before {
		if stay[name] == nil {
			r.Pool().Retire()
		}
	}
	return failed
}

// make puts the change in force. What was said since it was prepared counts.
func (c *Change) make(overlay Overlay) error {
	r := c.upstream
	r.mu.Lock()
	defer r.mu.Unlock()
	r.sources.write(c.file, overlay.Upstreams[c.file.Key])
	maps.Copy(r.sources.answers, c.answers)
	r.sources.forget()
	next, err := c.next, error(nil)
	if r.edition != c.edition || overlay.Index != c.overlay || len(c.answers) > 0 {
		if next, err = r.sources.build(r.current.Load()); err != nil {
			next = c.next
		}
	}
	next.judge(r.sources.orderAndVerdict)
	r.swap(next)
	return err
}
