package acme

import (
	"context"
	"slices"

	"github.com/weir-lb/weir/config"
	"github.com/weir-lb/weir/node/store"
)

// A TLS-ALPN-01 handshake carries a name but no token, so the nodes can answer only one challenge per name. Only the job
// that holds a name's lock stores such a challenge, and it first withdraws those that other orders have left behind.

// tlsALPNNames returns the names of the TLS-ALPN-01 challenges in list.
func tlsALPNNames(list []challenge) (names []string) {
	for _, c := range list {
		if c.Type == config.ChallengeTLSALPN01 {
			names = append(names, c.Name)
		}
	}
	return names
}

// forgetTLSALPNChallenges removes the TLS-ALPN-01 challenges from a job's copy of its order, so that a later commit cannot
// publish them again without the lock.
func (o *order) forgetTLSALPNChallenges() {
	o.Challenges = slices.DeleteFunc(o.Challenges, func(c challenge) bool { return c.Type == config.ChallengeTLSALPN01 })
}

// withdrawOtherTLSALPNChallenges removes the TLS-ALPN-01 challenges for names from the stored orders of other certificates.
func (j *certificateJob) withdrawOtherTLSALPNChallenges(ctx context.Context, names []string) error {
	conflicts := func(c challenge) bool { return c.Type == config.ChallengeTLSALPN01 && slices.Contains(names, c.Name) }
	for entry, list := range j.manager.opts.Responder.challengesFromStore() {
		hasConflict := slices.ContainsFunc(list, func(c pendingChallenge) bool { return conflicts(c.challenge) })
		if !hasConflict || entry.Key == orderKeyPrefix+j.conf.ID {
			continue
		}
		if err := withdrawChallenges(ctx, j.store, entry.Key[len(orderKeyPrefix):], conflicts); err != nil {
			return err
		}
	}
	return nil
}

// withdrawChallenges removes the matching challenges from a stored order, which its own job may be changing or deleting.
func withdrawChallenges(ctx context.Context, st *store.Store, id string, match func(challenge) bool) error {
	_, err := orderDocument(id).Update(ctx, st, func(o *order) ([]store.Write, error) {
		if !slices.ContainsFunc(o.Challenges, match) {
			return nil, store.ErrUnchanged
		}
		o.Challenges = slices.DeleteFunc(o.Challenges, match)
		return nil, nil
	})
	return err
}
