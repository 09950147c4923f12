package lb

import (
	"context"
	"sync"
	"sync/atomic"
	"time"

	"github.com/weir-lb/weir/lb/upstream"
)

const (
	// keyQueryTimeout is how long a request waits for a key that other nodes may have.
	keyQueryTimeout = 15 * time.Millisecond
	// keyQueryInterval is the minimum time between queries for the same key.
	keyQueryInterval = time.Second
	// maxKeyQueries limits the keys queried per keyQueryInterval, so that forged key IDs cannot overload the cluster.
	maxKeyQueries = 8
)

// stickyKeys holds the active sticky keys across generations: the cluster's keys, followed by those from files.
type stickyKeys struct {
	active  atomic.Pointer[upstream.KeyRing] // used by all pools; if nil, IDs are not encrypted
	cluster ClusterSync

	mu       sync.Mutex
	shared   *upstream.KeyRing          // the cluster's keys; nil without a cluster
	files    *upstream.KeyRing          // from sticky_key files, or nil
	queries  map[uint16]context.Context // recent queries; each context ends with its query
	notFound map[uint16]bool            // key IDs confirmed not to exist
}

func newStickyKeys(o ClusterSync) *stickyKeys {
	return &stickyKeys{cluster: o, queries: map[uint16]context.Context{}, notFound: map[uint16]bool{}}
}

// SetStickyKeys sets the cluster-wide sticky keys; keys from sticky_key files then only decrypt. If the ring cannot
// encrypt yet, like upstream.EmptyKeyRing, the file keys encrypt, and without them encryption is postponed. nil means there
// is no cluster.
func (b *Balancer) SetStickyKeys(shared *upstream.KeyRing) {
	k := b.keys
	k.mu.Lock()
	defer k.mu.Unlock()
	k.shared = shared
	clear(k.notFound)
	k.updateActive()
}

// SetTicketKeys sets the cluster-wide TLS session ticket keys: the first encrypts, all decrypt. Servers with
// ssl_session_ticket_key files keep using those. Without keys the balancer uses its own.
func (b *Balancer) SetTicketKeys(shared [][32]byte) { b.tickets.Set(shared) }

// setFiles activates the keys from a configuration's sticky_key files.
func (k *stickyKeys) setFiles(files *upstream.KeyRing) {
	k.mu.Lock()
	defer k.mu.Unlock()
	k.files = files
	k.updateActive()
}

// updateActive combines the cluster and file keys. The caller holds k.mu.
func (k *stickyKeys) updateActive() {
	switch {
	case k.shared == nil:
		k.active.Store(k.files)
	case k.files == nil:
		k.active.Store(k.shared)
	case k.shared.CanEncrypt():
		k.active.Store(k.shared.WithRetiring(k.files))
	default:
		k.active.Store(k.files)
	}
}

// awaitMissing waits up to keyQueryTimeout for a key that the ring lacks. It reports whether the key may exist on other
// nodes.
func (k *stickyKeys) awaitMissing(id uint16) bool {
	k.mu.Lock()
	if k.shared == nil || k.notFound[id] {
		k.mu.Unlock()
		return false
	}
	query := k.queries[id]
	if query == nil && k.cluster != nil && len(k.queries) < maxKeyQueries {
		var cancel context.CancelFunc
		query, cancel = context.WithTimeout(context.Background(), keyQueryTimeout)
		k.queries[id] = query
		go k.queryKey(query, id, cancel)
	}
	k.mu.Unlock()
	if query == nil {
		return true
	}
	<-query.Done()
	k.mu.Lock()
	defer k.mu.Unlock()
	return !k.notFound[id]
}

// queryKey runs one query on behalf of all requests that need the key.
func (k *stickyKeys) queryKey(ctx context.Context, id uint16, cancel context.CancelFunc) {
	notFound := k.cluster.QueryKey(ctx, id)
	k.mu.Lock()
	if notFound {
		k.notFound[id] = true
	}
	k.mu.Unlock()
	cancel()
	time.AfterFunc(keyQueryInterval, func() {
		k.mu.Lock()
		defer k.mu.Unlock()
		delete(k.queries, id)
	})
}
