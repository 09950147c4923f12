package servers

import (
	"context"
	"fmt"
	"math"
	"sync"

	"github.com/weir-lb/weir/config"
	"github.com/weir-lb/weir/consensus/state"
	"github.com/weir-lb/weir/node/admin"
	"github.com/weir-lb/weir/node/internal/stablehash"
)

// maxReadAttempts bounds how often ReadUpstream retries a read that races with changes.
const maxReadAttempts = 10

// ReadUpstream calls read, possibly several times, and returns the ETag of the upstream's servers that the last call
// saw, with the log index of their last change. The ETag is the same on all nodes.
// Because the balancer lags behind the replicated state, ReadUpstream takes the ETag, waits for the balancer to
// apply that state, calls read, and retries if the ETag has changed.
func (svc *Service) ReadUpstream(ctx context.Context, name string, read func()) (etag string, index uint64) {
	ctx, cancel := context.WithTimeout(ctx, admin.QuorumTimeout)
	defer cancel()
	for range maxReadAttempts {
		state := svc.cluster.State()
		etag, index = svc.etag(name, state)
		err := svc.cluster.Raft().WaitIndex(ctx, state.Index())
		read()
		if err != nil {
			return admin.NeverMatchingETag, index
		}
		if after, _ := svc.etag(name, svc.cluster.State()); after == etag {
			return etag, index
		}
	}
	return admin.NeverMatchingETag, math.MaxUint64
}

// etag returns the entity tag of an upstream's servers and the index of their last change.
func (svc *Service) etag(name string, s *state.State) (string, uint64) {
	conf, err := svc.findUpstream(name)
	if err != nil {
		return "", 0
	}
	e := newUpstreamEditor(conf, s)
	return svc.etags.etag(e), e.committedEdits.Modified
}

// etagCache caches the hashes of the configured server lines, which are expensive to compute.
type etagCache struct {
	mu               sync.Mutex
	serverLineHashes map[*config.Upstream]uint64
}

// etag returns the entity tag of an upstream's configured and committed servers.
func (o *etagCache) etag(e *upstreamEditor) string {
	o.mu.Lock()
	defer o.mu.Unlock()
	hash, known := o.serverLineHashes[e.conf]
	if !known {
		if o.serverLineHashes == nil {
			o.serverLineHashes = map[*config.Upstream]uint64{}
		}
		hash = stablehash.ServerLines(e.conf.Servers)
		o.serverLineHashes[e.conf] = hash
	}
	if e.conf.State != "" { // leave the server lines out of the ETag: they come from a state file that each node rewrites
		hash = 0
	}
	return fmt.Sprintf("%x-%x", hash, e.committedEdits.Modified)
}

// reset must follow each reload, because an entry keeps its whole configuration in memory.
func (o *etagCache) reset() {
	o.mu.Lock()
	defer o.mu.Unlock()
	o.serverLineHashes = nil
}

// UpstreamModifiedError returns the error for a conditional write to an upstream whose ETag no longer matches.
func UpstreamModifiedError(name string) *admin.Error {
	return admin.Errorf(admin.PreconditionFailed, "upstream %q was modified after it was read (If-Match does not match its ETag)", name)
}
