package acme

import (
	"crypto/tls"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"github.com/weir-lb/weir/config"
	"github.com/weir-lb/weir/node/feature/certs"
	"github.com/weir-lb/weir/node/store"
)

const (
	// useReportInterval is how often the use of a certificate makes the node check whether its renewal is due.
	useReportInterval = time.Minute
	// dueReportInterval replaces it while the renewal is due, because a request may be dropped, or reach a leader that has not reloaded yet.
	dueReportInterval  = 5 * time.Second
	maxQueuedUses      = 1024
	cacheSweepInterval = time.Hour
)

// certificateCache holds the parsed on-demand certificates that clients have used lately. They are loaded at their first use, so the
// start of a node does not depend on their number. It is safe for concurrent use.
type certificateCache struct {
	store   *store.Store
	parse   func(chain, key []byte) (*tls.Certificate, error)
	entries sync.Map // *cachedCertificate by name
	uses    chan certificateUse
}

type cachedCertificate struct {
	certificate *tls.Certificate
	key         string // in the store
	revision    uint64
	nextReport  atomic.Int64  // when a use is next sent to certificateCache.uses, in Unix nanoseconds
	reportedIn  atomic.Uint64 // Manager.generation at the last report, because a reload may make a renewal due
}

// certificateUse says that a server has presented the certificate for a name.
type certificateUse struct {
	conf  *config.OnDemand
	name  string
	entry *cachedCertificate
}

func newCertificateCache(st *store.Store, parse func(chain, key []byte) (*tls.Certificate, error)) *certificateCache {
	return &certificateCache{store: st, parse: parse, uses: make(chan certificateUse, maxQueuedUses)}
}

// get returns the stored certificate for a name, or nil. If that is unreadable, it returns the error with the previous one, if any.
func (c *certificateCache) get(name string) (*cachedCertificate, error) {
	value, _ := c.entries.Load(name)
	cached, _ := value.(*cachedCertificate)
	if cached != nil && c.store.Revision(cached.key) == cached.revision {
		return cached, nil
	}
	id := config.OnDemandIDPrefix + name
	certificate, revision, err := certs.LoadCertificate(c.store, id, c.parse)
	if err != nil {
		return cached, err
	}
	if certificate == nil {
		c.entries.Delete(name)
		return nil, nil
	}
	entry := &cachedCertificate{certificate: certificate, key: certs.DocumentKey(id), revision: revision}
	c.entries.Store(strings.Clone(name), entry)
	return entry, nil
}

// recordUse sends a use to c.uses, unless the certificate had one a moment ago. It does not block.
func (c *certificateCache) recordUse(use certificateUse, generation uint64, now time.Time) {
	entry := use.entry
	due := entry.nextReport.Load()
	interval := min(useReportInterval, lifetime(entry.certificate.Leaf)/50)
	wait := time.Duration(due - now.UnixNano())
	isRecent := wait > 0 && wait <= interval // a longer wait means that the clock was set back
	if (isRecent && entry.reportedIn.Load() == generation) || !entry.nextReport.CompareAndSwap(due, now.Add(interval).UnixNano()) {
		return
	}
	entry.reportedIn.Store(generation)
	select {
	case c.uses <- use:
	default:
		entry.nextReport.Store(now.UnixNano())
	}
}

// evictUnused drops the certificates that were not used since the last sweep, and returns how many remain.
func (c *certificateCache) evictUnused(now time.Time) (remaining int) {
	for name, value := range c.entries.Range {
		if now.Sub(time.Unix(0, value.(*cachedCertificate).nextReport.Load())) > cacheSweepInterval {
			c.entries.Delete(name)
		} else {
			remaining++
		}
	}
	return remaining
}
