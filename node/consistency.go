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
func (o *operator) TryCatchUp(ctx context.Context) bool { return o.agreement().TryRead(ctx) }

// maxReadAttempts bounds how often ReadUpstream repeats a read that concurrent changes overtake.
const maxReadAttempts = 10

// ReadUpstream implements control.Node. The balancer follows the replicated state with a delay, so the tag is taken
// first, and read runs once the balancer has that state. If the tag is still the same afterwards, read saw exactly it.
func (o *operator) ReadUpstream(ctx context.Context, name string, read func()) (etag string, index uint64) {
	ctx, cancel := context.WithTimeout(ctx, answerTime)
	defer cancel()
	for range maxReadAttempts {
		state := o.cluster.state()
		etag, index = o.etag(name, state)
		err := o.agreement().WaitIndex(ctx, state.Index())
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
func (o *operator) etag(name string, s *consensus.State) (string, uint64) {
	conf, err := o.find(name)
	if err != nil {
		return "", 0
	}
	e, err := edit(conf, s)
	if err != nil {
		return "", 0
	}
	return o.editions.of(e), e.edits.Modified
}

// retryOutdated repeats a conditional read-modify-write while concurrent changes make its condition fail.
func retryOutdated(ctx context.Context, attempt func() (control.Outcome, error)) (control.Outcome, error) {
	for deadline := time.Now().Add(answerTime); ; {
		outcome, err := attempt()
		if f, ok := errors.AsType[*control.Failure](err); !ok || f.Code != control.Outdated {
			return outcome, err
		}
		if ctx.Err() != nil || time.Now().After(deadline) {
			return control.Outcome{}, &control.Failure{Code: control.Contended, Text: "too many concurrent changes; the change was not applied, retry it"}
		}
	}
}
