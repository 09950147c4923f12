package tokens

import (
	"context"
	"sync/atomic"
	"time"

	"github.com/weir-lb/weir/node/admin"
	"github.com/weir-lb/weir/node/store"
)

const (
	// maxCheckAge is how long a check that the copy is current stays valid.
	maxCheckAge = 400 * time.Millisecond
	// minCheckInterval bounds the work that clients with unknown tokens can cause.
	minCheckInterval = 20 * time.Millisecond
	// quickSyncTimeout is how long a check waits for the Raft leader. It is shorter than the timeout of the RPC that runs one.
	quickSyncTimeout = 250 * time.Millisecond
)

// documentStore is the part of store.Store that a registry needs.
type documentStore interface {
	store.ReadWriter
	List(prefix string) []store.Entry
}

// registry is a node's view of the tokens. It is safe for concurrent use.
type registry struct {
	store      documentStore
	followsLog func() bool
	// askOthers returns the reports of the other nodes that respond. revision is that of this node's copy.
	askOthers func(ctx context.Context, revision uint64) []report

	checking  chan struct{} // holds a value while a check runs
	lastCheck atomic.Pointer[check]
	decoded   atomic.Pointer[snapshot] // caches the document in the store
}

func newRegistry(s documentStore, followsLog func() bool, askOthers func(context.Context, uint64) []report) *registry {
	r := &registry{store: s, followsLog: followsLog, askOthers: askOthers, checking: make(chan struct{}, 1)}
	r.lastCheck.Store(&check{})
	r.decoded.Store(&snapshot{})
	return r
}

// snapshot is one revision of the tokens. It is read-only.
type snapshot struct {
	tokenList
	revision uint64
	err      error // why the document cannot be read
}

// check is an attempt to make the copy current.
type check struct {
	started   time.Time
	confirmed bool     // the copy has every change that was acknowledged before started
	fetched   snapshot // the newest copy of another node, while this node does not catch up
}

// report is a node's response to rpcTokens.
type report struct {
	Revision  uint64 `json:"revision"`
	Confirmed bool   `json:"confirmed"`          // the node has just caught up with the Raft leader
	Document  []byte `json:"document,omitempty"` // only if it is newer than the caller's
}

// report returns this node's tokens for a node whose copy has the given revision.
func (r *registry) report(ctx context.Context, known uint64) (report, error) {
	confirmed := r.syncQuickly(ctx)
	data, revision, err := r.store.Get(storedTokens.Key)
	if revision <= known {
		data = nil
	}
	return report{Revision: revision, Confirmed: confirmed, Document: data}, err
}

func (r *registry) syncQuickly(ctx context.Context) bool {
	ctx, cancel := context.WithTimeout(ctx, quickSyncTimeout)
	defer cancel()
	return r.followsLog() && r.store.Sync(ctx) == nil
}

// newest returns the newest tokens that this node has seen.
func (r *registry) newest() *snapshot {
	local := r.decoded.Load()
	if _, revision, _ := r.store.Get(storedTokens.Key); revision != local.revision { // Read reports the error
		local = &snapshot{}
		local.tokenList, local.revision, local.err = storedTokens.Read(r.store)
		r.decoded.Store(local)
	}
	if fetched := &r.lastCheck.Load().fetched; fetched.revision > local.revision {
		return fetched
	}
	return local
}

// refresh tries to get the changes that were acknowledged before since, and reports whether this node is sure to have them.
// Concurrent callers share a check.
func (r *registry) refresh(ctx context.Context, since time.Time) (confirmed bool) {
	if last := r.lastCheck.Load(); last.started.After(since) {
		return last.confirmed
	}
	select {
	case r.checking <- struct{}{}:
		defer func() { <-r.checking }()
	case <-ctx.Done():
		return false
	}
	last := r.lastCheck.Load()
	if last.started.After(since) {
		return last.confirmed
	}
	time.Sleep(minCheckInterval - time.Since(last.started))
	ctx = context.WithoutCancel(ctx) // other callers use the result
	next := &check{started: time.Now()}
	next.confirmed = r.syncQuickly(ctx)
	if !next.confirmed {
		next.fetched = *r.newest()
		for _, other := range r.askOthers(ctx, next.fetched.revision) {
			next.confirmed = next.confirmed || other.Confirmed
			if other.Revision > next.fetched.revision {
				next.fetched.revision = other.Revision
				next.fetched.tokenList, next.fetched.err = storedTokens.Decode(other.Document)
			}
		}
	}
	r.lastCheck.Store(next)
	return next.confirmed
}

// awaitQuorum is like refresh, but also waits for an election. It returns the error of store.Store.Sync.
func (r *registry) awaitQuorum(ctx context.Context, since time.Time) error {
	ctx, cancel := context.WithTimeout(ctx, admin.QuorumTimeout)
	defer cancel()
	if r.refresh(ctx, since) {
		return nil
	}
	return r.store.Sync(ctx)
}

// verify returns the name and the role of a token. It works without a quorum.
func (r *registry) verify(ctx context.Context, value string) (name string, role admin.Role, err error) {
	arrived := time.Now()
	hash := hashOf(value)
	confirmed := r.refresh(ctx, arrived.Add(-maxCheckAge))
	if r.newest().findByHash(hash) == nil { // another node may have just created it
		confirmed = r.refresh(ctx, arrived)
	}
	if err := ctx.Err(); err != nil {
		return "", "", admin.Errorf(admin.NotReady, "cannot verify the token: %v", err)
	}
	return r.lookUp(hash, confirmed)
}

// lookUp verifies a token with the newest copy. confirmed says whether that is known to be current.
func (r *registry) lookUp(hash string, confirmed bool) (name string, role admin.Role, err error) {
	if revoked, revision, _ := storedRevocation(revocationPrefix + hash).Read(r.store); revision != 0 { // also if it is unreadable
		return revoked.Name, "", admin.Errorf(admin.Unauthorized, "token %q was revoked at %s", revoked.Name, admin.FormatUTC(revoked.Revoked))
	}
	tokens := r.newest()
	t := tokens.findByHash(hash)
	switch {
	case tokens.err != nil:
		return "", "", tokens.err
	case t == nil && !confirmed:
		return "", "", admin.Errorf(admin.NoQuorum,
			"this node does not know the token, and cannot reach a quorum to find out whether it is new; check the token, or use another node")
	case t == nil:
		return "", "", admin.Errorf(admin.Unauthorized, "the token is unknown: it is incomplete, no longer valid, or from another cluster")
	case hasExpired(t.Expires, time.Now()):
		return t.Name, "", admin.Errorf(admin.Unauthorized, "token %q expired at %s", t.Name, admin.FormatUTC(t.Expires))
	}
	role, known := admin.ParseRole(string(t.Role))
	if !known {
		return t.Name, "", admin.Errorf(admin.Forbidden, "token %q has the role %q, which this version of weir does not know", t.Name, t.Role)
	}
	return t.Name, role, nil
}
