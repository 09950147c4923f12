package purge

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"net/url"
	"slices"
	"strings"
	"sync"
	"sync/atomic"

	"github.com/weir-lb/weir/config"
	"github.com/weir-lb/weir/internal/durable"
	"github.com/weir-lb/weir/lb"
	"github.com/weir-lb/weir/node/admin"
	"github.com/weir-lb/weir/node/capability"
	"github.com/weir-lb/weir/node/transport"
)

// The operations of this feature.
var (
	PurgeEndpoint = admin.Endpoint[Request, Result]{
		Method:  "POST",
		Path:    "/cache/purge",
		Role:    admin.RoleOperator,
		Right:   admin.RightManage,
		Action:  "cache.purge",
		Summary: "Purge cached responses on all nodes",
	}
)

// Request selects cached responses, either by URL or by zone and key. A URL or key that ends in "*" matches by
// prefix.
type Request struct {
	URL    string   `json:"url,omitempty"`
	Header []string `json:"headers,omitempty"` // request headers ("Name: value"), needed if the cache key includes them
	Zone   string   `json:"zone,omitempty"`
	Key    string   `json:"key,omitempty"`
}

// Result is the result of PurgeEndpoint.
type Result struct {
	Zone  string      `json:"zone"` // Zone and Key are those of the first of Keys
	Key   string      `json:"key"`
	Found bool        `json:"found"` // any of Keys was found
	Keys  []PurgedKey `json:"keys"`
	// Skipped has the reason for each key below a URL prefix that could not be purged.
	Skipped []string `json:"skipped,omitempty"`
	// Coverage lists the nodes that have confirmed the cache purge, and those that have not and will apply it later.
	admin.Coverage
	// Uncommitted is the error from storing the purge in Raft, where nodes that missed it would find it later. It is
	// empty if the purge was stored or no node missed it.
	Uncommitted string `json:"uncommitted,omitempty"`
}

// PurgedKey is one of the keys that a Request selects.
type PurgedKey struct {
	Zone  string `json:"zone"`
	Key   string `json:"key"`
	Found bool   `json:"found"` // this node had the response cached; always true for a prefix
}

// Feature is the admin.Feature of cache purges.
type Feature struct {
	admin.BaseFeature

	env        *admin.Env
	writer     writerAPI
	cluster    clusterAPI
	balancer   balancerAPI
	purgeLocal func(lb.Purge) (found bool, err error)
	service    *Service // nil on a standalone node
}

// NewFeature returns the Feature of a node whose cluster is not open yet. purgeLocal purges the cache in all of its processes.
func NewFeature(env *admin.Env, cluster clusterAPI, balancer balancerAPI, writer writerAPI, purgeLocal func(lb.Purge) (found bool, err error)) *Feature {
	f := &Feature{env: env, writer: writer, cluster: cluster, balancer: balancer, purgeLocal: purgeLocal}
	if cluster.Config() == nil {
		return f
	}
	f.service = New(Options{
		SelfID:           string(cluster.SelfID()),
		Files:            env.Files,
		Store:            cluster.Store(),
		Log:              env.Log,
		Tasks:            env.Tasks,
		OtherNodeIDs:     f.otherNodeIDs,
		HasUnlistedNodes: f.hasUnlistedNodes,
		CallNode: func(ctx context.Context, node string, body []byte) error {
			if !f.cluster.Capabilities(node).Has(capability.Current) { // it may still respond, but must not delay the purges that follow
				var cancel context.CancelFunc
				ctx, cancel = context.WithTimeout(ctx, transport.RPCTimeout)
				defer cancel()
			}
			_, err := f.cluster.Call(ctx, node, PurgeRPC, body)
			return err
		},
		PurgeLocalCache: func(p Purge) error {
			_, err := purgeLocal(lb.Purge{Zone: p.Zone, Key: p.Key, Explicit: true})
			if errors.Is(err, lb.ErrUnknownCacheZone) {
				return errZoneNotLoaded
			}
			return err
		},
		SyncLocalCache: func(list []Purge) error { return f.balancer.SyncPurges(explicitPurges(list)) },
	})
	f.service.open() // purge requests arrive before the controllers start
	cluster.HandleMembersOnly(PurgeRPC, f.service.HandleRPC)
	cluster.AddBeforeServingHook(f.service.CatchUp)
	balancer.OnPurgeRequest(f.Enqueue)
	balancer.SetDeferredPurges(func() []lb.Purge { return explicitPurges(f.service.Deferred()) })
	return f
}

// explicitPurges converts purges to the balancer's form.
func explicitPurges(list []Purge) (out []lb.Purge) {
	for _, p := range list {
		out = append(out, lb.Purge{Zone: p.Zone, Key: p.Key, Explicit: true})
	}
	return out
}

// ConfigChanged implements admin.ConfigListener. It applies the purges that have waited for a zone.
func (f *Feature) ConfigChanged(*config.Config) {
	if f.service != nil {
		f.service.RetryDeferred()
	}
}

// Enqueue sends a purge that this node has applied to the other nodes, if there are any. It does not block.
func (f *Feature) Enqueue(zone string, key []byte) {
	if f.service != nil {
		f.service.Enqueue(Purge{Zone: zone, Key: key})
	}
}

// Controllers implements admin.Feature.
func (f *Feature) Controllers() []admin.Controller {
	if f.service == nil {
		return nil
	}
	const name = "cache purge replication"
	run := func(ctx context.Context) {
		var loops sync.WaitGroup
		f.service.Start(ctx, func(loop func()) { loops.Go(func() { f.env.Tasks.Loop(ctx.Done(), name, loop) }) })
		loops.Wait()
	}
	return []admin.Controller{{Name: name, Run: run, PrimaryOnly: true}}
}

// Routes implements admin.Feature.
func (f *Feature) Routes() []admin.Route {
	return []admin.Route{
		PurgeEndpoint.HandleDescribed(describePurge, func(r *admin.Request, q Request) (Result, error) { return f.purgeCache(r.Context(), q) }),
	}
}

// describePurge omits the headers and a URL's password, which may be secrets.
func describePurge(a *admin.Action, _ admin.Params, q Request) {
	a.Target = cmp.Or(q.URL, strings.TrimSpace(q.Zone+" "+q.Key))
	if u, err := url.Parse(q.URL); err == nil && u.User != nil {
		a.Target = u.Redacted()
	}
}

// purgeCache purges cached responses on this node, and waits for the other nodes to confirm that they have too.
func (f *Feature) purgeCache(ctx context.Context, q Request) (r Result, err error) {
	targets := lb.PurgeTargets{Keys: []lb.CacheKey{{Zone: q.Zone, Key: q.Key}}}
	if q.URL != "" {
		targets, err = f.balancer.PurgeTargets(lb.ExplainRequest{URL: q.URL, Header: q.Header})
		if err != nil {
			return r, f.env.NotConfiguredError(admin.Errorf(admin.BadRequest, "%v", err), "the cache key of", q.URL)
		}
	}
	first := targets.Keys[0]
	if first.Key == "" {
		return r, admin.Errorf(admin.BadRequest, `the cache key is empty; use "*" to purge the whole zone`)
	}
	r = Result{Zone: first.Zone, Key: first.Key, Skipped: targets.Skipped, Coverage: admin.Coverage{Nodes: []string{}, Missing: []admin.MissingNode{}}}
	var purges []Purge
	var localErr error
	for _, k := range targets.Keys {
		if zones := f.balancer.CacheZoneNames(); !slices.Contains(zones, k.Zone) {
			unknown := &admin.Error{Code: admin.BadRequest, Text: fmt.Sprintf("%v %q", lb.ErrUnknownCacheZone, k.Zone), Known: zones}
			return r, f.env.NotConfiguredError(unknown, "cache zone", k.Zone)
		}
		purged := PurgedKey{Zone: k.Zone, Key: k.Key}
		if !errors.Is(localErr, durable.ErrTimeout) {
			purged.Found, err = f.purgeKey(k)
			localErr = cmp.Or(err, localErr)
		}
		r.Found = r.Found || purged.Found
		r.Keys = append(r.Keys, purged)
		purges = append(purges, Purge{Zone: k.Zone, Key: []byte(k.Key)})
	}
	members := f.env.ServingNodes()
	var failed map[string]error
	if f.service != nil {
		failed, err = f.service.Broadcast(ctx, localErr, purges...)
		if err != nil {
			r.Uncommitted = f.writer.RaftError(ctx, err, "the cache purge was not committed to the Raft log").Error()
		}
	} else if localErr != nil {
		return r, admin.Errorf(admin.CommandFailed, "cannot purge this node's cache: %v", localErr)
	}
	for _, m := range members {
		if err := failed[m.ID]; err != nil {
			r.Missing = append(r.Missing, admin.MissingNode{Node: m.DisplayName(), Reason: pendingReason(&m, err)})
		} else {
			r.Nodes = append(r.Nodes, m.DisplayName())
		}
	}
	return r, nil
}

// purgeKey purges this node's cache, without waiting for a disk that hangs.
func (f *Feature) purgeKey(k lb.CacheKey) (found bool, err error) {
	var wasCached atomic.Bool
	err = durable.Run(f.env.Tasks, "cache purge", diskTimeout, func() error {
		purge := lb.Purge{Zone: k.Zone, Key: []byte(k.Key), Explicit: true}
		found, err := f.purgeLocal(purge)
		wasCached.Store(found)
		if err != nil {
			return err
		}
		return f.balancer.SyncPurges([]lb.Purge{purge})
	})
	return wasCached.Load(), err
}

// pendingReason returns why a node has not confirmed a purge.
func pendingReason(n *admin.Node, err error) string {
	handlerErr, responded := errors.AsType[*transport.HandlerError](err)
	switch {
	case n.Self:
		return err.Error()
	case !responded:
		return admin.ReasonUnreachable
	}
	return handlerErr.Error()
}

// otherNodeIDs returns the IDs of all other nodes, whether or not they are reachable.
func (f *Feature) otherNodeIDs() (ids []string) {
	for _, m := range f.env.ServingNodes() {
		if !m.Self {
			ids = append(ids, m.ID)
		}
	}
	return ids
}

// hasUnlistedNodes reports whether otherNodeIDs may omit members: they count as replaced, or this node is still joining.
func (f *Feature) hasUnlistedNodes() bool {
	_, isMember := f.cluster.State().Node(f.cluster.SelfID())
	return !isMember || slices.ContainsFunc(f.env.AllNodes(), func(n admin.Node) bool { return n.Replaced })
}
