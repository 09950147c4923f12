package connect

import (
	"errors"
	"sync/atomic"
	"time"

	"github.com/weir-lb/weir/lb/upstream"
	"github.com/weir-lb/weir/lb/variable"
	"github.com/weir-lb/weir/lb/wire"
)

// Target is an upstream as its clients see it. Its pool may be swapped while in use; its idle connections outlive any
// pool.
type Target struct {
	Name string
	Pool *atomic.Pointer[upstream.Pool]
	Idle *Group
	Key  *variable.Template // key for the hash methods

	Transient bool // created for a host from variables, not from the configuration
}

// Attempter is the protocol-specific part of the retry loop.
type Attempter interface {
	// Pick picks the peer for the next attempt, using the state in Attempts.
	Pick() (*upstream.Peer, error)
	// Attempt connects to the peer and sends the request. On success the Attempter holds the peer until it calls End.
	// Otherwise the outcome describes the failure.
	Attempt(p *upstream.Peer) (upstream.Outcome, Decision)
	// PeerDisabled is called when the last failure made the peer reach max_fails.
	PeerDisabled()
}

// Decision says what to do after an attempt.
type Decision uint8

// Decisions after an attempt.
const (
	Succeeded Decision = iota // the peer responded
	Pending                   // like Succeeded, but the peer is only confirmed by a later Confirm (UDP)
	Retry                     // try another peer if attempts remain
	GiveUp                    // do not retry: the peer is not at fault, or the retry rules forbid it
)

// Limits restricts a client's attempts (proxy_next_upstream_tries and proxy_next_upstream_timeout). Zero means no
// limit.
type Limits struct {
	Tries   int
	Timeout time.Duration
}

// Attempts is the retry state of one client at one upstream.
type Attempts struct {
	Target       *Target
	Args         upstream.PickArgs
	Pool         *upstream.Pool // the pool of the current peer
	Now          int64          // last reading of wire.Now, reused by the steps that directly follow
	AttemptStart int64          // start of the current attempt

	limits     Limits
	start      int64 // start of the first attempt
	left, made int
}

// ErrAttemptsExhausted means that the last allowed attempt failed.
var ErrAttemptsExhausted = errors.New("no attempt is left")

// Begin initializes a for a client of Target. The caller must put the client's address and sticky binding into Args.
func (a *Attempts) Begin(l Limits, client variable.Source) {
	a.Now = wire.Now()
	a.Pool, a.limits, a.start, a.made = a.Target.Pool.Load(), l, a.Now, 0
	a.left = a.Pool.Tries()
	if l.Tries > 0 {
		a.left = min(a.left, l.Tries)
	}
	if a.Target.Key != nil {
		a.Args.Key = a.Target.Key.Value(client)
	}
}

// Clear resets a for another client but retains its memory.
func (a *Attempts) Clear() {
	a.Args.Reset()
	a.Pool, a.Target = nil, nil
}

// Run makes attempts until one succeeds. It returns Pick's error or ErrAttemptsExhausted on failure.
func (a *Attempts) Run(x Attempter) error {
	for {
		if a.made > 0 { // the pool may have been swapped
			a.Pool = a.Target.Pool.Load()
		}
		a.left--
		a.made++
		a.AttemptStart, a.Args.Now = a.Now, a.Now
		peer, err := x.Pick()
		if err != nil {
			return err
		}
		outcome, decision := x.Attempt(peer)
		switch decision {
		case Succeeded:
			a.Confirm(a.Now)
			return nil
		case Pending:
			return nil
		}
		if a.End(outcome) {
			x.PeerDisabled()
		}
		if decision == GiveUp || !a.CanRetry() {
			return ErrAttemptsExhausted
		}
	}
}

// Confirm records that the peer of the current attempt works, see upstream.Pool.Confirm.
func (a *Attempts) Confirm(now int64) { a.Pool.Confirm(&a.Args, now) }

// End releases the peer of the current attempt and reports whether this outcome disabled it.
func (a *Attempts) End(o upstream.Outcome) (disabled bool) { return a.Pool.Release(&a.Args, o) }

// CanRetry reports whether another attempt is allowed: the timeout has not expired, and either one of the initial tries
// remains or a new peer has been added.
func (a *Attempts) CanRetry() bool {
	if a.limits.Timeout > 0 && wire.Now()-a.start >= int64(a.limits.Timeout) {
		return false
	}
	if a.left > 0 {
		return true
	}
	if a.limits.Tries > 0 && a.made >= a.limits.Tries || !a.Target.Pool.Load().HasNewPeer(&a.Args) {
		return false
	}
	a.left = 1
	return true
}
