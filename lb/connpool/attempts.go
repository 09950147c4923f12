package connpool

import (
	"errors"
	"sync/atomic"
	"time"

	"github.com/weir-lb/weir/lb/stats"
	"github.com/weir-lb/weir/lb/upstream"
	"github.com/weir-lb/weir/lb/variable"
	"github.com/weir-lb/weir/lb/wire"
)

// UpstreamTarget is an upstream that requests are proxied to. Its peer pool may be replaced while in use; its idle
// connections survive that.
type UpstreamTarget struct {
	Name      string
	PeerPool  *atomic.Pointer[upstream.Pool]
	IdleConns *ConnPool
	HashKey   *variable.Template // the key for hash-based load balancing

	RetryBudget       *RetryBudget // nil without retry_budget
	RetriesAnyServer  bool         // see config.Upstream
	UnavailableStatus int          // see config.Upstream
	Origin            string       // the object from which the upstream was generated, if any

	Stats *stats.Series // nil for health checks and for upstreams created at run time from variables

	IsImplicit        bool // there is no upstream block: proxy_pass names the address or host itself
	HostFromVariables bool // the upstream was created at run time for a host name from variables

	// AwaitOtherAddrs, if not nil, updates PeerPool with the addresses that DNS has given for such a name since, or is about to give.
	AwaitOtherAddrs func(done <-chan struct{})
}

// Attempter is the protocol-specific part of the retry loop.
type Attempter interface {
	// Pick picks the peer for the next attempt, using the request's RetryState.
	Pick() (*upstream.Peer, error)
	// Attempt connects to the peer and sends the request. On success the peer stays in use until the Attempter calls
	// EndAttempt. Otherwise the outcome describes the failure.
	Attempt(p *upstream.Peer) (upstream.AttemptOutcome, RetryDecision)
	// PeerDisabled is called when the last failure made the peer reach max_fails.
	PeerDisabled()
}

// RetryDecision says what to do after an attempt.
type RetryDecision uint8

// Decisions after an attempt.
const (
	Succeeded            RetryDecision = iota // the peer responded
	SucceededUnconfirmed                      // UDP: the datagram was sent, but the peer is not known to work until ConfirmPeerWorks is called
	Retry                                     // try another peer if attempts remain
	GiveUp                                    // do not retry: the peer is not at fault, or the retry rules forbid it
)

// RetryLimits restricts a client's attempts (proxy_next_upstream_tries and proxy_next_upstream_timeout). Zero means no
// limit.
type RetryLimits struct {
	Tries   int
	Timeout time.Duration
}

// RetryState tracks the attempts of one request or session at one upstream.
type RetryState struct {
	Target       *UpstreamTarget
	PickArgs     upstream.PickArgs
	Pool         *upstream.Pool // the peer pool from which the current peer was picked
	Now          int64          // cached wire.Now timestamp, which saves reading the clock at every step
	AttemptStart int64          // start of the current attempt

	limits                      RetryLimits
	firstAttemptStart           int64
	triesLeft, triesMade        int
	triesAtLastRetryBudgetCheck int  // the value of triesMade when the retry budget was last consulted
	budgetAllowedRetry          bool // whether the retry budget allowed a retry when it was last consulted
	hasGivenUp                  bool // the last attempt must not be retried
}

// ErrAttemptsExhausted means that the last allowed attempt failed.
var ErrAttemptsExhausted = errors.New("all upstream attempts failed")

// Begin prepares the upstream attempts of one request or session. Afterward, the caller must put the client's address
// and sticky session into the PickArgs field.
func (a *RetryState) Begin(l RetryLimits, client variable.Source) {
	a.Now = wire.Now()
	a.Pool = a.Target.PeerPool.Load()
	a.limits = l
	a.firstAttemptStart = a.Now
	a.triesMade = 0
	a.triesLeft = a.Pool.DefaultTries()
	if l.Tries > 0 {
		a.triesLeft = min(a.triesLeft, l.Tries)
	}
	if b := a.Target.RetryBudget; b != nil {
		a.triesAtLastRetryBudgetCheck = 0
		b.countRequest(client)
	}
	if a.Target.HashKey != nil {
		a.PickArgs.HashKey = a.Target.HashKey.Value(client)
	}
}

// AddTry allows one more attempt before the first is made, within the RetryLimits.
func (a *RetryState) AddTry() {
	if a.limits.Tries == 0 || a.triesLeft < a.limits.Tries {
		a.triesLeft++
	}
}

// Clear resets a for another client but retains its memory.
func (a *RetryState) Clear() {
	a.PickArgs.Reset()
	a.Pool = nil
	a.Target = nil
}

// Run makes attempts until one succeeds. It returns Pick's error or ErrAttemptsExhausted on failure.
func (a *RetryState) Run(x Attempter) error {
	for {
		if a.triesMade > 0 { // reload the pool, which may have been replaced since the last attempt
			a.Pool = a.Target.PeerPool.Load()
			if _, isWrapped := x.(failureAvoider); !a.Target.RetriesAnyServer && !isWrapped { // this costs a first attempt nothing
				return a.Run(failureAvoider{Attempter: x, state: a})
			}
		}
		a.triesLeft--
		a.triesMade++
		a.AttemptStart = a.Now
		a.PickArgs.Now = a.Now
		peer, err := x.Pick()
		if err != nil {
			return err
		}
		outcome, decision := x.Attempt(peer)
		switch decision {
		case Succeeded:
			a.ConfirmPeerWorks(a.Now)
			return nil
		case SucceededUnconfirmed:
			return nil
		}
		if a.EndAttempt(outcome) {
			x.PeerDisabled()
		}
		a.hasGivenUp = decision == GiveUp
		if a.hasGivenUp || !a.CanRetry() {
			return ErrAttemptsExhausted
		}
	}
}

// ExpectsReplacement reports whether to call AwaitReplacement after Run has returned err.
func (a *RetryState) ExpectsReplacement(err error) bool {
	lacksPeer := errors.Is(err, upstream.ErrNoLiveUpstreams) || (err == ErrAttemptsExhausted && !a.hasGivenUp)
	if !lacksPeer || !a.isWithinLimits() {
		return false
	}
	return a.Target.AwaitOtherAddrs != nil || a.Pool.ExpectsReplacement(wire.Now())
}

// AwaitReplacement waits briefly for DNS to list other servers, or until done is closed. It reports whether to call Run again.
func (a *RetryState) AwaitReplacement(done <-chan struct{}) bool {
	if await := a.Target.AwaitOtherAddrs; await != nil {
		await(done)
		a.Now = wire.Now()
		a.triesLeft = 0 // only an address that has not been tried gives another
		return a.CanRetry()
	}
	if !a.Pool.AwaitReplacement(wire.Now(), done) {
		return false
	}
	a.Now = wire.Now()
	a.Pool = a.Target.PeerPool.Load()
	a.Pool.ForgetAttempts(&a.PickArgs)
	a.triesLeft = max(a.Pool.DefaultTries(), 1)
	if a.limits.Tries > 0 {
		a.triesLeft = min(a.triesLeft, a.limits.Tries-a.triesMade)
	}
	return a.CanRetry()
}

// isWithinLimits reports whether the RetryLimits allow another attempt.
func (a *RetryState) isWithinLimits() bool {
	hasTime := a.limits.Timeout == 0 || wire.Now()-a.firstAttemptStart < int64(a.limits.Timeout)
	return hasTime && (a.limits.Tries == 0 || a.triesMade < a.limits.Tries)
}

// failureAvoider is an Attempter that prefers the peers whose last attempt has not failed.
type failureAvoider struct {
	Attempter
	state *RetryState
}

func (f failureAvoider) Pick() (*upstream.Peer, error) {
	args := &f.state.PickArgs
	skipped := f.state.Pool.SkipFailedPeers(args)
	defer skipped.Restore(args)
	return f.Attempter.Pick()
}

// ConfirmPeerWorks records that the peer of the current attempt works; see upstream.Pool.RecordAttemptAccepted.
func (a *RetryState) ConfirmPeerWorks(now int64) { a.Pool.RecordAttemptAccepted(&a.PickArgs, now) }

// EndAttempt releases the peer of the current attempt, and reports whether this outcome made the peer reach max_fails.
func (a *RetryState) EndAttempt(o upstream.AttemptOutcome) (disabled bool) {
	if o.Failed && a.Target.Stats != nil {
		a.Target.Stats.RecordFailedAttempt()
	}
	return a.Pool.Release(&a.PickArgs, o)
}

// CanRetry reports whether another attempt is allowed, and if so charges it to the retry budget. It may be called repeatedly
// after one attempt.
func (a *RetryState) CanRetry() bool {
	b := a.Target.RetryBudget
	if ok := a.hasTriesLeft(); !ok || b == nil {
		return ok
	}
	if a.triesAtLastRetryBudgetCheck != a.triesMade {
		a.triesAtLastRetryBudgetCheck = a.triesMade
		a.budgetAllowedRetry = b.reserveRetry()
	}
	return a.budgetAllowedRetry
}

// hasTriesLeft reports whether another attempt is allowed: the retry timeout has not expired, and either tries remain
// or the upstream has changed and now has a peer that was not tried.
func (a *RetryState) hasTriesLeft() bool {
	if a.limits.Timeout > 0 && wire.Now()-a.firstAttemptStart >= int64(a.limits.Timeout) {
		return false
	}
	if a.triesLeft > 0 {
		return true
	}
	if (a.limits.Tries > 0 && a.triesMade >= a.limits.Tries) || !a.Target.PeerPool.Load().HasUntriedPeerAfterChange(&a.PickArgs) {
		return false
	}
	a.triesLeft = 1
	return true
}
