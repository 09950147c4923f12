package acme

import (
	"context"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/weir-lb/weir/config"
)

// An attempt may have to wait for others before it starts. That time does not count towards its deadline.

// awaitTurn waits until the job may order from an issuer. The caller must call done when the attempt has ended.
func (j *certificateJob) awaitTurn(ctx context.Context, is *issuer) (done func(), err error) {
	for wait := is.remainingPause(time.Now()); wait > 0 && !j.renewalRequested; wait = is.remainingPause(time.Now()) {
		if err := sleep(ctx, wait); err != nil {
			return nil, err
		}
	}
	// Boulder returns the same pending order for the same names, and an order has only one certificate.
	nameSet := is.URI + " " + strings.Join(slices.Sorted(slices.Values(j.conf.Names)), " ")
	unlockNames, err := j.manager.turns.lock(ctx, []string{nameSet})
	if err != nil {
		return nil, err
	}
	j.endHookTurn = func() {}
	if j.beginsWithHook(is) { // orders that took turns call by call would all finish last
		unlockHook, err := j.manager.turns.lock(ctx, []string{"hook " + is.DNSProvider.Hook})
		if err != nil {
			unlockNames()
			return nil, err
		}
		j.endHookTurn = sync.OnceFunc(unlockHook)
	}
	return func() {
		j.endHookTurn()
		unlockNames()
	}, nil
}

func (is *issuer) usesHook() bool {
	return is.DNSProvider != nil && is.DNSProvider.Kind == config.DNSProviderHook
}

// beginsWithHook reports whether the first challenge of one of the names needs the issuer's DNS hook.
func (j *certificateJob) beginsWithHook(is *issuer) bool {
	return is.usesHook() && slices.ContainsFunc(j.conf.Names, func(name string) bool {
		types := j.challengeTypes(is, name)
		return len(types) > 0 && types[0] == config.ChallengeDNS01
	})
}

// attemptTimeout returns the time that an attempt with an issuer may take.
func (j *certificateJob) attemptTimeout(is *issuer) time.Duration {
	timeout := issuanceTimeout
	p := is.DNSProvider
	switch {
	case p == nil:
		return timeout
	case p.Delay != nil:
		timeout += *p.Delay
	default:
		timeout += p.Timeout
	}
	if is.usesHook() { // each call may follow one that cleans up after another order
		timeout += 2 * time.Duration(len(j.conf.Names)) * p.Timeout
	}
	return timeout
}
