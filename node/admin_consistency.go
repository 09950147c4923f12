package node

import (
	"context"
	"errors"
	"math"
	"time"

	"github.com/weir-lb/weir/consensus"
	"github.com/weir-lb/weir/node/control"
)

// TryCatchUp implements control.Node.
func (o *adminService) TryCatchUp(ctx context.Context) bool { return o.raft().TryRead(ctx) }

// maxReadAttempts bounds how often ReadUpstream retries a read that races with changes.
const maxReadAttempts = 10

// ReadUpstream implements control.Node. The balancer follows the replicated state with a delay, so the tag is taken
// first, and read runs once the balancer has that state. If the tag is still the same afterwards, read saw exactly it.
func (o *adminService) ReadUpstream(ctx context.Context, name string, read func()) (etag string, index uint64) {
	ctx, cancel := context.WithTimeout(ctx, quorumTimeout)
	defer cancel()
	for range maxReadAttempts {
		state := o.cluster.state()
		etag, index = o.etag(name, state)
		err := o.raft().WaitIndex(ctx, state.Index())
		if read(); err != nil {
			return control.StaleETag, index
		}
		if after, _ := o.etag(name, o.cluster.state()); after == etag {
			return etag, index
		}
	}
	return control.StaleETag, math.MaxUint64
}

// etag returns the entity tag of an upstream's servers and the index of their last change.
func (o *adminService) etag(name string, s *consensus.State) (string, uint64) {
	conf, err := o.findUpstream(name)
	if err != nil {
		return "", 0
	}
	e, err := newUpstreamEditor(conf, s)
	if err != nil {
		return "", 0
	}
	return o.etags.etag(e), e.edits.Modified
}

// retryOutdated repeats a conditional read-modify-write while concurrent changes make its condition fail.
func retryOutdated(ctx context.Context, attempt func() (control.Outcome, error)) (control.Outcome, error) {
	for deadline := time.Now().Add(quorumTimeout); ; {
		outcome, err := attempt()
		if f, ok := errors.AsType[*control.Failure](err); !ok || f.Code != control.PreconditionFailed {
			return outcome, err
		}
		if ctx.Err() != nil || time.Now().After(deadline) {
			return control.Outcome{}, &control.Failure{Code: control.Contended, Text: "too many concurrent changes; the change was not applied, retry it"}
		}
	}
}
