package handover

import (
	"context"
	"slices"
	"time"

	"github.com/weir-lb/weir/internal/tick"
	"github.com/weir-lb/weir/node/admin"
)

const (
	grantTimeout       = 10 * time.Second
	grantRetryInterval = 100 * time.Millisecond
	// oldPeerDelay is how long a node asks before it relies on an older version, whose drain it sees only in gossip.
	oldPeerDelay = 1500 * time.Millisecond
)

func (svc *Service) handleStart(r *admin.Request, _ admin.None) (admin.None, error) {
	svc.startMu.Lock()
	defer svc.startMu.Unlock()
	defer svc.isAsking.Store(false)
	if svc.cluster.Config() != nil {
		if err := svc.awaitGrant(r.Context()); err != nil {
			return admin.None{}, err
		}
	}
	if err := svc.drain(r.Actor); err != nil {
		return admin.None{}, admin.Errorf(admin.CommandFailed, "%v", err)
	}
	return admin.None{}, nil
}

// awaitGrant returns nil once each address has a successor that stays in service.
//
// As in Dekker's algorithm, a node sets isAsking before it reads that flag of the others, and relies only on nodes that are not asking.
// Two nodes therefore never rely on each other. A node that would need an asking one with a lower ID yields: it clears its flag, so that
// the other can proceed, and is refused if it is then the last.
func (svc *Service) awaitGrant(ctx context.Context) error {
	ctx, cancel := context.WithTimeout(ctx, grantTimeout)
	defer cancel()
	start := time.Now()
	svc.isAsking.Store(true)
	for {
		v := svc.view()
		if !v.self.Ready && svc.isAsking.Load() { // no node relies on this one
			return nil
		}
		if i := slices.IndexFunc(v.addresses, v.needsMajority); i >= 0 {
			return svc.refusal(v.addresses[i], reasonNoMajority)
		}
		trustsGossip := time.Since(start) >= oldPeerDelay
		stays := func(a address, p peer) bool { return a.canMoveTo(p) && !p.isAsking && (trustsGossip || !p.isOld) }
		staysOrYields := func(a address, p peer) bool { return a.canMoveTo(p) && (!p.isAsking || p.ID > v.self.ID) }
		responded, silent := svc.collectOffers(ctx, &v, staysOrYields)
		unconfirmed := v.findUnmatched(responded, stays)
		if unconfirmed == nil && svc.isAsking.Load() {
			return nil
		}
		all := slices.Concat(responded, silent)
		if a := v.findUnmatched(all, address.canMoveTo); a != nil {
			return svc.refusal(*a, v.pending(*a, all).Reason)
		}
		svc.isAsking.Store(v.findUnmatched(responded, staysOrYields) == nil)
		if unconfirmed != nil && !tick.Sleep(ctx, grantRetryInterval) {
			return svc.refusal(*unconfirmed, "there is no confirmation from "+joinNames(all, unconfirmed.canMoveTo))
		}
	}
}

func (svc *Service) refusal(a address, reason string) error {
	return admin.Errorf(admin.Conflict,
		"no other node can take over %s from %s: %s; start another node or return one to service first, or use --force",
		a, svc.env.SelfName(), reason)
}

// joinNames lists the peers that match, or returns "".
func joinNames(peers []peer, matches func(peer) bool) string {
	var names []admin.NodeName
	for _, p := range peers {
		if matches(p) {
			names = append(names, admin.NodeName{ID: p.ID, Name: p.Name})
		}
	}
	if names == nil {
		return ""
	}
	return admin.JoinNames(names)
}
