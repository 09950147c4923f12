package gossip

import (
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"slices"
	"strings"
	"time"

	"github.com/weir-lb/weir/internal/retry"
)

// Join contacts the given addresses and merges their member lists. It contacts them concurrently, so that an
// unresponsive one delays no other. It returns how many responded, or an error if none did, in which case it can be
// retried.
func (g *Gossip) Join(ctx context.Context, addrs []string) (joined int, err error) {
	return g.joinWith(ctx, g.memberlist(), addrs)
}

func (g *Gossip) joinWith(ctx context.Context, d *detector, addrs []string) (joined int, err error) {
	results := make(chan error, len(addrs))
	for _, addr := range addrs {
		go func() {
			err := g.opts.Tasks.Run("gossip join", func() error {
				_, err := d.Join([]string{addr})
				return err
			})
			if err != nil {
				err = fmt.Errorf("%s: %s", addr, describeJoinError(err, addr))
			}
			results <- err
		}()
	}
	for range addrs {
		select {
		case joinErr := <-results:
			if joinErr == nil {
				joined++
			}
			err = errors.Join(err, joinErr)
		case <-ctx.Done():
			return joined, errors.Join(err, ctx.Err())
		}
	}
	if joined > 0 {
		return joined, nil
	}
	return 0, err
}

// firstJoinTargets is how many addresses JoinLoop tries at first in each round.
const firstJoinTargets = 4

const (
	minJoinDelay   = 250 * time.Millisecond
	maxJoinDelay   = 10 * time.Second
	joinWarnDelay  = 5 * time.Second  // delay before warning that no node can be joined; nodes that start together find each other sooner
	rejoinInterval = 30 * time.Second // interval between join attempts once other members are alive; finds nodes cut off by a network partition
)

// JoinLoop repeatedly joins the target addresses that are not live members, and blocks until ctx is done or Close is
// called. It retries quickly while this node is alone, and occasionally afterwards, so that nodes separated by a long
// network partition find each other again. targets is called in each round.
func (g *Gossip) JoinLoop(ctx context.Context, targets func() []string) {
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	defer context.AfterFunc(g.ctx, cancel)()
	backoff := retry.Backoff{Min: minJoinDelay, Max: maxJoinDelay}
	wait := backoff.Min
	lastConnected := time.Now()
	for ctx.Err() == nil {
		if missing := g.unjoinedAddrs(targets()); len(missing) > 0 {
			err := g.joinSome(ctx, missing)
			if err != nil && g.members.size() == 1 && time.Since(lastConnected) > joinWarnDelay {
				g.logger.logThrottled("warn", "alone", "gossip: cannot reach any other node, retrying: "+strings.ReplaceAll(err.Error(), "\n", "; "))
			}
		}
		delay := wait
		if g.members.size() > 1 {
			delay = rejoinInterval
			wait = backoff.Min
			lastConnected = time.Now()
		}
		select {
		case <-time.After(retry.Randomize(delay)):
		case <-ctx.Done():
		}
		wait = backoff.Next(wait)
	}
}

// joinSome joins a few random addresses, and the others only if none of those responds. One response lists all members of its
// side, so 100 nodes that start together need not exchange 10,000 member lists.
func (g *Gossip) joinSome(ctx context.Context, addrs []string) error {
	ctx, cancel := context.WithTimeout(ctx, maxJoinDelay)
	defer cancel()
	rand.Shuffle(len(addrs), func(i, j int) { addrs[i], addrs[j] = addrs[j], addrs[i] })
	first := min(len(addrs), firstJoinTargets)
	_, err := g.Join(ctx, addrs[:first])
	if err != nil && first < len(addrs) {
		_, err = g.Join(ctx, addrs[first:])
	}
	return err
}

// unjoinedAddrs returns the distinct targets that are not the address of a live member, this node included.
func (g *Gossip) unjoinedAddrs(targets []string) []string {
	var known []string
	for _, m := range g.members.all() {
		if m.Alive {
			known = append(known, m.Addr)
		}
	}
	distinct := slices.Compact(slices.Sorted(slices.Values(targets)))
	return slices.DeleteFunc(distinct, func(t string) bool { return slices.Contains(known, t) })
}

// describeJoinError reduces a memberlist join error to a one-line reason without the address.
func describeJoinError(err error, addr string) string {
	text := strings.Join(strings.Fields(err.Error()), " ")
	if _, reason, ok := strings.Cut(text, "failed to join "+addr+": "); ok {
		text = reason
	}
	text = strings.TrimPrefix(strings.TrimPrefix(text, "dial tcp "+addr+": "), "connect: ")
	switch {
	// If the remote side closes before it has read everything, the error is a reset or broken pipe instead of EOF.
	case text == "EOF", strings.HasSuffix(text, "connection reset by peer"), strings.HasSuffix(text, "broken pipe"):
		return "connection closed by the remote node; check that it has the same cluster name"
	case text == "no installed keys could decrypt the message":
		return "cannot decrypt the response: the node has a different cluster secret or has not admitted this node yet"
	}
	return text
}
