package discovery

import (
	"context"
	"sync"
	"time"

	"github.com/miekg/dns"

	"github.com/weir-lb/weir/config"
)

// stallTimeout is how long a lookup may go without any response before it counts as stalled. It allows for one lost packet.
const stallTimeout = initialQueryTimeout + 500*time.Millisecond

// Freshness tells how far the last update of a DNS watch can be trusted.
type Freshness struct {
	// QueriedAt is a time after which all answers of the update were obtained, except those in Unanswered. It may be zero.
	QueriedAt time.Time
	// IsStalled means that the name servers have stopped responding, and that the lookup has yet to time out.
	IsStalled bool
}

// Freshness returns the freshness of the last update that the watch of q has delivered, or the zero value if there is no watch.
func (r *Resolver) Freshness(q config.Query) Freshness {
	name, _ := queryName(q.Question) // an invalid name has no watch
	p, ok := r.progress.find(newWatchKey(name, q))
	if !ok {
		return Freshness{}
	}
	p.mu.Lock()
	defer p.mu.Unlock()
	return Freshness{QueriedAt: p.queriedAt, IsStalled: p.numExpected > 0 && time.Since(p.lastProgressAt) >= stallTimeout}
}

// watchProgress is the part of a watcher that other goroutines use.
type watchProgress struct {
	refreshRequested signal

	mu             sync.Mutex
	queriedAt      time.Time
	numExpected    int       // the running queries and searches that did not fail last time
	lastProgressAt time.Time // when one of them began, or the last response arrived
}

func newWatchProgress(context.Context) *watchProgress {
	return &watchProgress{refreshRequested: newSignal()}
}

// addExpected notes the start (1) or the end (-1) of a query or search that should get a response.
func (p *watchProgress) addExpected(n int) {
	p.mu.Lock()
	defer p.mu.Unlock()
	p.numExpected += n
	p.lastProgressAt = time.Now()
}

// setQueriedAt must follow the publication of the update that it describes.
func (p *watchProgress) setQueriedAt(t time.Time) {
	p.mu.Lock()
	defer p.mu.Unlock()
	p.queriedAt = t
}

func (p *watchProgress) noteResponse() {
	p.mu.Lock()
	defer p.mu.Unlock()
	p.lastProgressAt = time.Now()
}

// newLookup returns a lookup whose responses count as progress.
func (w *watcher) newLookup() *lookup {
	l := w.resolver.newLookup(w.query.Resolver)
	l.exchange = w.exchange
	return l
}

func (w *watcher) exchange(ctx context.Context, server string, q *dns.Msg) (*dns.Msg, error) {
	m, err := w.resolver.exchange(ctx, server, q)
	if err == nil {
		w.progress.noteResponse()
	}
	return m, err
}
