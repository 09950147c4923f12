package node

import (
	"context"
	"maps"
	"sync"
	"time"

	"github.com/weir-lb/weir/config"
	"github.com/weir-lb/weir/consensus/state"
	"github.com/weir-lb/weir/internal/tick"
	"github.com/weir-lb/weir/lb"
	"github.com/weir-lb/weir/lb/sticky"
	"github.com/weir-lb/weir/node/admin"
	"github.com/weir-lb/weir/node/store"
)

// plainCookies keeps the unencrypted sticky cookies of a node valid when an upgrade gives it its first key, as "weir cluster init" does.
// All nodes accept them for one lifetime of the cookie, and replace them. So do the replicas of a new Ingress cluster, which cannot know
// whether they replace standalone ones.
type plainCookies struct {
	admin.BaseFeature
	cluster     plainCookiesCluster
	setAccepted func(until map[config.UpstreamKey]time.Time, issue bool)
	setFounded  func(time.Time)

	mu          sync.Mutex
	uncommitted map[config.UpstreamKey]time.Time // what this node has yet to add to the document
	mayFound    bool                             // this Ingress replica has yet to find out and store whether its cluster is new
}

// plainCookiesCluster is the part of cluster.Cluster that plainCookies uses.
type plainCookiesCluster interface {
	State() *state.State
	Store() *store.Store
}

// plainCookiesDocument holds, by upstream, the time until which unencrypted cookies are accepted.
type plainCookiesDocument struct {
	Until map[config.UpstreamKey]time.Time `json:"until"`
	// FoundedAt is when an Ingress cluster got its first key. All upstreams accept such cookies for one lifetime from then on.
	FoundedAt time.Time `json:"founded_at,omitzero"`
}

var storedPlainCookies = store.Document[plainCookiesDocument]{Key: "sticky/unencrypted", Version: 1}

// plainCookiesRetryInterval is the delay between the attempts to store the document.
const plainCookiesRetryInterval = 200 * time.Millisecond

func (n *Node) newPlainCookies(balancer *lb.Balancer) *plainCookies {
	c := &plainCookies{
		cluster:     n.cluster,
		setAccepted: balancer.SetPlainStickyCookies,
		setFounded:  balancer.AcceptPlainStickyCookiesFrom,
		mayFound:    n.opts.Ingress != nil && n.opts.Ingress.Cluster.Join != "",
	}
	if n.oldProcessLackedDataDir && n.cfg.Data != "" {
		c.uncommitted = plainCookieExpiries(n.cfg)
	}
	n.cluster.AddBeforeServingHook(c.StateLoaded)
	return c
}

// plainCookieExpiries returns when the last unencrypted cookie of each upstream expires, if cfg has run without a data directory until now.
func plainCookieExpiries(cfg *config.Config) map[config.UpstreamKey]time.Time {
	until := map[config.UpstreamKey]time.Time{}
	for _, u := range cfg.Upstreams() {
		if u.Sticky.Kind == config.StickyCookieKind && len(cfg.HTTP.StickyKeys) == 0 {
			until[u.Key()] = time.Now().Add(sticky.IDLifetime(u.Sticky.Cookie.Expires))
		}
	}
	return until
}

// StateLoaded implements admin.StateListener. It passes the times to the balancer.
func (c *plainCookies) StateLoaded() {
	c.mu.Lock()
	defer c.mu.Unlock()
	stored, _, _ := storedPlainCookies.Read(c.cluster.Store()) // an unreadable document accepts no cookie
	until := map[config.UpstreamKey]time.Time{}
	maps.Copy(until, stored.Until)
	maps.Copy(until, c.uncommitted)
	c.setAccepted(until, len(c.uncommitted) > 0)
	if stored.FoundedAt.IsZero() {
		stored.FoundedAt = c.foundingTime()
	}
	c.setFounded(stored.FoundedAt)
}

// maxFoundingAge is how long after its first key a cluster counts as new.
const maxFoundingAge = 10 * time.Minute

// foundingTime returns when a new Ingress cluster got its first key, or the present time if it has none yet. It is zero for any other
// cluster. c.mu must be held.
func (c *plainCookies) foundingTime() time.Time {
	switch keys := c.cluster.State().KeyRing(state.StickyKeyRing); {
	case !c.mayFound:
		return time.Time{}
	case len(keys) == 0:
		return time.Now()
	case len(keys) == 1 && time.Since(time.UnixMilli(keys[0].Since)) < maxFoundingAge:
		return time.UnixMilli(keys[0].Since)
	}
	return time.Time{}
}

// Controllers implements admin.Feature.
func (c *plainCookies) Controllers() []admin.Controller {
	return []admin.Controller{{Name: "unencrypted sticky cookies", Run: c.run}}
}

func (c *plainCookies) run(ctx context.Context) {
	for !c.commit(ctx) && tick.Sleep(ctx, plainCookiesRetryInterval) {
		c.StateLoaded()
	}
	for {
		changed := c.cluster.Store().Changed()
		c.StateLoaded()
		select {
		case <-ctx.Done():
			return
		case <-changed:
		}
	}
}

// commit stores c.uncommitted and the founding time, and reports whether that is done. It waits for the key to be committed first: the old process can decrypt
// cookies only then, so this one must not issue any earlier.
func (c *plainCookies) commit(ctx context.Context) bool {
	if len(c.uncommitted) == 0 && !c.mayFound { // only this goroutine changes them
		return true
	}
	if len(c.cluster.State().KeyRing(state.StickyKeyRing)) == 0 {
		return false
	}
	c.mu.Lock()
	foundedAt := c.foundingTime()
	c.mayFound = !foundedAt.IsZero()
	c.mu.Unlock()
	if len(c.uncommitted) == 0 && foundedAt.IsZero() {
		return true
	}
	ctx, cancel := context.WithTimeout(ctx, admin.QuorumTimeout)
	defer cancel()
	_, err := storedPlainCookies.Update(ctx, c.cluster.Store(), func(d *plainCookiesDocument) ([]store.Write, error) {
		if d.Until == nil {
			d.Until = map[config.UpstreamKey]time.Time{}
		}
		maps.Copy(d.Until, c.uncommitted)
		if d.FoundedAt.IsZero() {
			d.FoundedAt = foundedAt
		}
		return nil, nil
	})
	if err != nil {
		return false
	}
	c.mu.Lock()
	defer c.mu.Unlock()
	c.uncommitted = nil
	c.mayFound = false
	return true
}
