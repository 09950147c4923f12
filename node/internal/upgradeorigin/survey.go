package upgradeorigin

import (
	"context"
	"errors"

	"github.com/weir-lb/weir/node/capability"
	"github.com/weir-lb/weir/node/cluster"
	"github.com/weir-lb/weir/node/transport"
)

const (
	// rpcOrigin returns a node's origin, which is empty while it has none.
	rpcOrigin = "hash-mapping"
	// rpcSince020 is a cheap method that 0.2.0 has and 0.1.0 lacks. That shows even to a caller that is not a member yet.
	rpcSince020 = "roster"
)

// survey returns the origins of some other nodes. isComplete means that they have all responded, and are a majority with this one.
func (s *Service) survey(ctx context.Context) (votes []origin, isComplete bool) {
	if s.cluster.Config() == nil {
		return nil, true
	}
	alive := append(s.cluster.OtherAliveNodes(), s.cluster.AliveNodesNotInGossip()...)
	ids := capability.Prefer(alive, capability.Member|capability.FollowsLog, s.cluster.Capabilities)
	ids = ids[:min(len(ids), cluster.MaxFullMeshPeers)]
	for _, response := range cluster.QueryAllWithin(ctx, 2*cluster.RPCTimeout, ids, s.askOrigin) {
		if response.Err == nil {
			votes = append(votes, response.Value)
		}
	}
	isMajority := 2*(len(votes)+1) > min(s.cluster.NumKnownNodes(), cluster.MaxFullMeshPeers+1)
	isMember := s.cluster.Capabilities(string(s.cluster.SelfID())).Has(capability.Member)
	return votes, isMember && isMajority && len(votes) == len(ids)
}

// askOrigin returns the origin of another node, or its release if that precedes 0.3.0.
func (s *Service) askOrigin(ctx context.Context, id string) (origin, error) {
	text, err := s.cluster.Call(ctx, id, rpcOrigin, nil)
	if !transport.IsUnknownMethod(err) {
		return origin(text), err
	}
	_, err = s.cluster.Call(ctx, id, rpcSince020, nil)
	_, wasRejected := errors.AsType[*transport.HandlerError](err)
	switch {
	case transport.IsUnknownMethod(err):
		return origin010, nil
	case err == nil || wasRejected:
		return origin020, nil
	}
	return "", err
}

// elect returns the most frequent origin among votes, or "" if there is none. In a tie it prefers stored, then own, then the newest.
func elect(votes []origin, stored, own origin) (winner origin) {
	counts := map[origin]int{}
	for _, o := range votes {
		if o != "" {
			counts[o]++
		}
	}
	for _, o := range []origin{stored, own, originNew, origin020, origin010} {
		if counts[o] > counts[winner] {
			winner = o
		}
	}
	return winner
}
