package admin

import (
	"context"
	"errors"

	"github.com/weir-lb/weir/lb"
	"github.com/weir-lb/weir/node/feature/purge"
	"github.com/weir-lb/weir/node/transport"
)

// PurgeRequest selects cached responses, either by URL or by zone and key. A URL or key that ends in "*" matches by
// prefix.
type PurgeRequest struct {
	URL    string   `json:"url,omitempty"`
	Header []string `json:"headers,omitempty"` // request headers ("Name: value"), needed if the cache key includes them
	Zone   string   `json:"zone,omitempty"`
	Key    string   `json:"key,omitempty"`
}

// PurgeResult is the result of Service.PurgeCache.
type PurgeResult struct {
	Zone  string      `json:"zone"` // Zone and Key are those of the first of Keys
	Key   string      `json:"key"`
	Found bool        `json:"found"` // any of Keys was found
	Keys  []PurgedKey `json:"keys"`
	// Skipped has the reason for each key below a URL prefix that could not be purged.
	Skipped []string `json:"skipped,omitempty"`
	// Coverage lists the nodes that have confirmed the cache purge, and those that have not and will apply it later.
	Coverage
	// Uncommitted is the error from storing the purge in Raft, where nodes that missed it would find it later. It is
	// empty if the purge was stored or no node missed it.
	Uncommitted string `json:"uncommitted,omitempty"`
}

// PurgedKey is one of the keys that a PurgeRequest selects.
type PurgedKey struct {
	Zone  string `json:"zone"`
	Key   string `json:"key"`
	Found bool   `json:"found"` // this node had the response cached; always true for a prefix
}

// PurgeCache purges cached responses on this node, and waits for the other nodes to confirm that they have too.
func (svc *Service) PurgeCache(ctx context.Context, q PurgeRequest) (r PurgeResult, err error) {
	targets := lb.PurgeTargets{Keys: []lb.CacheKey{{Zone: q.Zone, Key: q.Key}}}
	if q.URL != "" {
		targets, err = svc.balancer.PurgeTargets(lb.ExplainRequest{URL: q.URL, Header: q.Header})
		if err != nil {
			return r, Errorf(BadRequest, "%v", err)
		}
	}
	first := targets.Keys[0]
	if first.Key == "" {
		return r, Errorf(BadRequest, `the cache key is empty; use "*" to purge the whole zone`)
	}
	r = PurgeResult{Zone: first.Zone, Key: first.Key, Skipped: targets.Skipped, Coverage: Coverage{Nodes: []string{}, Missing: []MissingNode{}}}
	var purges []purge.Purge
	for _, k := range targets.Keys {
		found, err := svc.opts.PurgeCache(lb.Purge{Zone: k.Zone, Key: []byte(k.Key), Explicit: true})
		if errors.Is(err, lb.ErrUnknownCacheZone) {
			return r, &Error{Code: BadRequest, Text: err.Error(), Known: svc.balancer.CacheZoneNames()}
		} else if err != nil {
			return r, Errorf(CommandFailed, "cannot purge this node's cache: %v", err)
		}
		r.Found = r.Found || found
		r.Keys = append(r.Keys, PurgedKey{Zone: k.Zone, Key: k.Key, Found: found})
		purges = append(purges, purge.Purge{Zone: k.Zone, Key: []byte(k.Key)})
	}
	members := svc.members()
	var failed map[string]error
	if svc.opts.PurgeService != nil {
		failed, err = svc.opts.PurgeService.Broadcast(ctx, purges...)
		if err != nil {
			r.Uncommitted = svc.toError(ctx, err, "the cache purge was not committed to the Raft log").Error()
		}
	}
	for _, m := range members {
		callErr, _ := errors.AsType[*transport.CallError](failed[m.ID])
		handlerErr, responded := errors.AsType[*transport.HandlerError](failed[m.ID])
		switch {
		case failed[m.ID] == nil:
			r.Nodes = append(r.Nodes, m.DisplayName())
		case !responded:
			r.Missing = append(r.Missing, MissingNode{m.DisplayName(), ReasonUnreachable})
		case callErr != nil && callErr.HandlerNotRun:
			r.Missing = append(r.Missing, MissingNode{m.DisplayName(), ReasonOlderVersion})
		default:
			r.Missing = append(r.Missing, MissingNode{m.DisplayName(), handlerErr.Error()})
		}
	}
	return r, nil
}

// OtherNodeIDs returns the IDs of all other nodes, whether or not they are reachable.
func (svc *Service) OtherNodeIDs() (ids []string) {
	for _, m := range svc.members() {
		if !m.Self {
			ids = append(ids, m.ID)
		}
	}
	return ids
}
