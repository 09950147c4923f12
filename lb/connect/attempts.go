package connect

import (
	"errors"
	"sync/atomic"
	"time"

	"github.com/weir-lb/weir/lb/upstream"
	"github.com/weir-lb/weir/lb/variable"
	"github.com/weir-lb/weir/lb/wire"
)

// Target is an upstream as its clients see it: its pool may be swapped while
// they use it, its idle connections outlive every pool.
type Target struct {
	Name string
	Pool *atomic.Pointer[upstream.Pool]
	Idle *Group
	Key  *variable.Text // of the hash methods

	Transient bool // made for a host that variables name, not by the configuration
}

// Attempter is what a client wants of a peer, whatever is spoken there.
type Attempter interface {
	// Pick takes a peer for the next attempt; Attempts has what it needs.
	Pick() (*upstream.Peer, error)
	// Attempt dials the peer and asks it. One that has answered is the
	// Attempter's until it calls End; else the outcome tells what came of it.
	Attempt(p *upstream.Peer) (upstream.Outcome, Then)
	// Disabled hears that its failures have shut out the peer that was asked.
	Disabled()
}

// Then is what follows an attempt.
type Then uint8

// What follows an attempt.
const (
	Answered Then = iota // nothing: it was the last one
	Pending              // like Answered, but only a later Confirm shows that the peer is there (UDP)
	Next                 // another, if one is left
	GiveUp               // none, since no peer is to blame, or the client's rules say so
)

// Limits bound the attempts of one client (proxy_next_upstream_tries and
// proxy_next_upstream_timeout); 0: none.
type Limits struct {
	Tries   int
	Timeout time.Duration
}

// Attempts are those of one client at one upstream.
type Attempts struct {
	Target *Target
	Args   upstream.PickArgs
	Pool   *upstream.Pool // which the peer is from
	Now    int64          // the last reading of wire.Now; one serves for all that follows at once
	Begun  int64          // the current attempt

	limits     Limits
	start      int64 // the first attempt
	left, made int
}

// ErrSpent says that the last attempt has failed.
var ErrSpent = errors.New("no attempt is left")

// Begin prepares the way to Target for a client. Its address, and what ties it
// to a peer, are to be put into Args.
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

// Clear forgets the client but keeps the memory for another.
func (a *Attempts) Clear() {
	a.Args.Reset()
	a.Pool, a.Target = nil, nil
}

// Run is the way of a client to a peer that answers. The error is that of Pick,
// or ErrSpent.
func (a *Attempts) Run(x Attempter) error {
	for {
		if a.made > 0 { // the pool may have been swapped since
			a.Pool = a.Target.Pool.Load()
		}
		a.left--
		a.made++
		a.Begun, a.Args.Now = a.Now, a.Now
		peer, err := x.Pick()
		if err != nil {
			return err
		}
		outcome, then := x.Attempt(peer)
		switch then {
		case Answered:
			a.Confirm(a.Now)
			return nil
		case Pending:
			return nil
		}
		if a.End(outcome) {
			x.Disabled()
		}
		if then == GiveUp || !a.More() {
			return ErrSpent
		}
	}
}

// Confirm records that the peer of the current attempt works, see upstream.Pool.Confirm.
func (a *Attempts) Confirm(now int64) { a.Pool.Confirm(&a.Args, now) }

// End gives the peer of the current attempt back. It tells whether its failures
// have shut it out.
func (a *Attempts) End(o upstream.Outcome) (disabled bool) { return a.Pool.Release(&a.Args, o) }

// More tells whether another attempt may follow: there is time, and one is left
// of those that there were peers for at first, or a peer has come since.
func (a *Attempts) More() bool {
	if a.limits.Timeout > 0 && wire.Now()-a.start >= int64(a.limits.Timeout) {
		return false
	}
	if a.left > 0 {
		return true
	}
	if a.limits.Tries > 0 && a.made >= a.limits.Tries || !a.Target.Pool.Load().HasNew(&a.Args) {
		return false
	}
	a.left = 1
	return true
}
