package lb

import (
	"context"
	"errors"
	"slices"
	"time"

	"github.com/weir-lb/weir/config"
	"github.com/weir-lb/weir/lb/cert"
	"github.com/weir-lb/weir/lb/health"
	"github.com/weir-lb/weir/lb/limit/zone"
	"github.com/weir-lb/weir/lb/upstream"
)

// This file is the balancer's interface to the cluster and to DNS discovery, which update upstreams at run time. Each
// call replaces a whole value, is idempotent, and does not wait for requests.

// ClusterSync is how the balancer publishes state to the cluster and queries other nodes.
type ClusterSync interface {
	// Report publishes this node's health report for a peer. It is called when the report changes, when requests to the
	// peer fail, and when another node requests it. It must not block.
	Report(r health.Report)
	// PublishSessions publishes up to upstream.UpdateBatchSize sessions that this node has learned in a zone, ordered by last
	// use. It must not block or retain list.
	PublishSessions(zone string, list []upstream.LearnedSession)
	// PublishCounts publishes the requests that this node has accepted under a cluster-wide rate limit, and returns how
	// long to wait before the next batch. It must not block or retain list.
	PublishCounts(name string, list []zone.Count) (batchDelay time.Duration)
	// QuerySession looks up a session that this node lacks on the nodes that may have it. It returns when one has it,
	// all have responded, or ctx is done.
	QuerySession(ctx context.Context, zone string, key upstream.SessionKey) (upstream.LearnedSession, bool)
	// QueryKey requests a sticky key that this node lacks from other nodes, and passes their keys to SetStickyKeys before it
	// returns. It reports whether they confirm that no such key exists. It returns at the latest when ctx is done.
	QueryKey(ctx context.Context, id uint16) (notFound bool)
	// ShareStaple implements cert.ShareFunc.
	ShareStaple(ctx context.Context, id cert.StapleID, fetch func() error, take func(response []byte) error) error
}

// Query is a DNS name that an upstream needs resolved at run time.
type Query struct {
	Upstream config.UpstreamKey
	config.Query
}

// Queries returns the DNS queries of the active upstreams. They change on reload and with SetOverlay.
func (b *Balancer) Queries() []Query {
	var list []Query
	if g := b.current.Load(); g != nil {
		for key, z := range g.upstreams {
			list = append(list, z.queries(key, z.upstream.DNSQueries())...)
		}
	}
	return list
}

// SetAnswer passes DNS records to an upstream. An unknown upstream or query is ignored, since the configuration may
// have just changed. On error the upstream is unchanged.
func (b *Balancer) SetAnswer(key config.UpstreamKey, q config.Question, records []config.Record) error {
	if r := b.table.Find(key); r != nil {
		return r.SetDNSAnswer(q, records)
	}
	return nil
}

// SetOverlay applies the replicated runtime changes to the servers of all upstreams, and writes the state files of
// those that changed. Queries may return a different list afterwards. On error the overlay is still applied as far as
// possible. An overlay older than the active one has no effect.
func (b *Balancer) SetOverlay(o upstream.Overlay) error {
	err := b.table.SetOverlay(o)
	if g := b.current.Load(); g != nil {
		err = errors.Join(err, b.saveStateFiles(g))
	}
	return err
}

// saveStateFiles rewrites the upstream state files that are out of date. A replica leaves this to the primary.
func (b *Balancer) saveStateFiles(g *generation) (err error) {
	if b.replica.active.Load() {
		return nil
	}
	for _, z := range g.upstreams {
		if z.state != nil {
			err = errors.Join(err, z.state.save(z.upstream.Lines()))
		}
	}
	return err
}

// Queries returns the prepared configuration's DNS queries that have no answer yet.
func (p *Prepared) Queries() []Query {
	var unanswered []Query
	for key, z := range p.c.g.upstreams {
		questions := slices.DeleteFunc(z.change.DNSQueries(), z.change.HasDNSAnswer)
		unanswered = append(unanswered, z.queries(key, questions)...)
	}
	return unanswered
}

// SetAnswer is like Balancer.SetAnswer for a configuration that is not active yet. Its upstreams then start with the
// resolved servers.
func (p *Prepared) SetAnswer(key config.UpstreamKey, q config.Question, records []config.Record) {
	p.c.g.upstreams[key].change.SetDNSAnswer(q, records)
}

// queries adds the upstream's resolver to its DNS questions. Without a resolver, servers added by name get no
// addresses.
func (z *upstreamState) queries(key config.UpstreamKey, questions []config.Question) []Query {
	if z.resolver == nil {
		return nil
	}
	var list []Query
	for _, q := range questions {
		list = append(list, Query{key, config.Query{Question: q, Resolver: z.resolver, Timeout: z.resolverTimeout}})
	}
	return list
}

// Queued returns the number of requests waiting in an upstream's queue.
func (b *Balancer) Queued(key config.UpstreamKey) int {
	if r := b.table.Find(key); r != nil {
		return r.Pool().QueueLen()
	}
	return 0
}

// Connections returns the number of open client connections.
func (b *Balancer) Connections() int64 {
	active, _, _, _ := b.front.ConnCounts()
	return active
}

// PeersRevision identifies a set of peers. It stays equal until a peer is added or removed.
type PeersRevision struct{ generation, changes uint64 }

// PeersRevision returns the revision of the current result of Peers.
func (b *Balancer) PeersRevision() (e PeersRevision) {
	if g := b.current.Load(); g != nil {
		e.generation = g.Number
		for _, z := range g.upstreams {
			e.changes += z.upstream.PeersRevision()
		}
	}
	return e
}

// Peers returns the IDs of all peers of the active upstreams, in no particular order.
func (b *Balancer) Peers() []upstream.PeerID {
	var list []upstream.PeerID
	if g := b.current.Load(); g != nil {
		for _, z := range g.upstreams {
			for _, p := range z.upstream.Pool().Peers() {
				list = append(list, p.PeerID())
			}
		}
	}
	return list
}

// Staple serves another node's Outlet.ShareStaple request.
func (b *Balancer) Staple(id cert.StapleID) (response []byte, err error) {
	return b.ocsp.Staple(id)
}

// SetNodes sets the nodes that share the health checks. With the zero Nodes, or a single node, this node checks every
// server itself.
func (b *Balancer) SetNodes(n health.Nodes) { b.checker.SetNodes(n) }

// ReceiveReports merges health reports from other nodes. They may be reordered or repeated: for each node and peer, the
// report with the highest Boot, then Seq, wins. Reports may name peers that are not (yet) in any upstream.
func (b *Balancer) ReceiveReports(list []health.Report) { b.checker.ReceiveReports(list) }

// RefreshReports records that nodes are alive, which keeps their reports valid. A node's reports expire after ten
// seconds without a refresh, or three check intervals if that is longer.
func (b *Balancer) RefreshReports(nodes []string) { b.checker.RenewReports(nodes) }
