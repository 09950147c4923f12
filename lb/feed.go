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

// This file is the door through which upstreams are told, while they serve,
// what others find out. Each call replaces a whole value, may be repeated, and
// does not wait for requests.

// Outlet is what the balancer tells the cluster.
type Outlet interface {
	// Report hears what this node says of a peer: whenever that changes, when
	// requests fail there, and when another node wants to know. It must not
	// wait.
	Report(r health.Report)
	// Learned hears what this node learns of the sessions of a zone, in the
	// order of their last use and upstream.NewsBatch at most. It must not wait,
	// nor keep the list.
	Learned(zone string, list []upstream.LearnedSession)
	// Counted hears which requests this node has let in by a limit that all nodes
	// keep together, and returns for how long more is to gather. It must not wait,
	// nor keep the list.
	Counted(name string, list []zone.Count) (gather time.Duration)
	// Ask asks the nodes that may know about a session that this one does not.
	// It returns when one of them does, when all have answered, or with ctx.
	Ask(ctx context.Context, zone string, key upstream.SessionKey) (upstream.LearnedSession, bool)
	// AskKey asks other nodes for a sticky key that this one lacks. What they
	// have it passes on by SetKeys before it returns. It reports whether they
	// know that there is no such key; else it returns with ctx at the latest.
	AskKey(ctx context.Context, id uint16) (none bool)
	// ShareStaple is a cert.Share.
	ShareStaple(ctx context.Context, id cert.StapleID, fetch func() error, take func(response []byte) error) error
}

// Query is a name that an upstream wants to be followed while it serves.
type Query struct {
	Upstream config.UpstreamKey
	config.Query
}

// Queries returns the names that the upstreams in force want to be followed.
// They change with the configuration and with SetOverlay.
func (b *Balancer) Queries() []Query {
	var list []Query
	if g := b.current.Load(); g != nil {
		for key, z := range g.upstreams {
			list = append(list, z.queries(key, z.upstream.Questions())...)
		}
	}
	return list
}

// SetAnswer tells an upstream what name servers say. An upstream or question
// that is not in force is no mistake: it has just changed. On an error the
// upstream stays as it is.
func (b *Balancer) SetAnswer(key config.UpstreamKey, q config.Question, records []config.Record) error {
	if r := b.table.Find(key); r != nil {
		return r.SetAnswer(q, records)
	}
	return nil
}

// SetOverlay lays what has been agreed on at run time over the servers of all
// upstreams, and writes the state files of those whose servers are others by
// that. Queries may be others after it. On an error it is in force all the same,
// as far as it can be. One that is older than what is in force changes nothing.
func (b *Balancer) SetOverlay(o upstream.Overlay) error {
	failed := b.table.SetOverlay(o)
	if g := b.current.Load(); g != nil {
		failed = errors.Join(failed, b.saveStates(g))
	}
	return failed
}

// saveStates writes the state files of upstreams whose servers are others than
// these say. A replica leaves that to the primary.
func (b *Balancer) saveStates(g *generation) (failed error) {
	if b.replica.active.Load() {
		return nil
	}
	for _, z := range g.upstreams {
		if z.state != nil {
			failed = errors.Join(failed, z.state.save(z.upstream.Lines()))
		}
	}
	return failed
}

// Queries returns the names that the prepared configuration wants to be
// followed and of which its upstreams know nothing yet.
func (p *Prepared) Queries() []Query {
	var open []Query
	for key, z := range p.c.g.upstreams {
		questions := slices.DeleteFunc(z.change.Questions(), z.change.Answered)
		open = append(open, z.queries(key, questions)...)
	}
	return open
}

// SetAnswer is that of Balancer for a configuration that does not serve yet,
// whose upstreams then begin with the servers the answer gives.
func (p *Prepared) SetAnswer(key config.UpstreamKey, q config.Question, records []config.Record) {
	p.c.g.upstreams[key].change.SetAnswer(q, records)
}

// queries puts questions of an upstream. Without a resolver, servers that were
// added by name stay without addresses.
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

// Queued is how many requests wait for a server of an upstream.
func (b *Balancer) Queued(key config.UpstreamKey) int {
	if r := b.table.Find(key); r != nil {
		return r.Pool().Queued()
	}
	return 0
}

// Connections returns how many connections of clients are open.
func (b *Balancer) Connections() int64 {
	active, _, _, _ := b.front.Counts()
	return active
}

// PeersEdition tells the peers of one moment from those of another: it is equal
// as long as none came or went.
type PeersEdition struct{ generation, changes uint64 }

// PeersEdition returns that of what Peers returns now, or a moment later.
func (b *Balancer) PeersEdition() (e PeersEdition) {
	if g := b.current.Load(); g != nil {
		e.generation = g.Number
		for _, z := range g.upstreams {
			e.changes += z.upstream.PeersEdition()
		}
	}
	return e
}

// Peers returns the names of all peers of the upstreams in force, in no order.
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

// Staple answers what another node asks by Outlet.ShareStaple.
func (b *Balancer) Staple(id cert.StapleID) (response []byte, err error) {
	return b.responders.Staple(id)
}

// SetNodes tells who shares the checking of servers; the zero Nodes and those of
// one: this node checks all itself.
func (b *Balancer) SetNodes(n health.Nodes) { b.checker.SetNodes(n) }

// Hear takes in what other nodes say of servers, in any order and any number of
// times: of what one node says of one peer, the report of the largest Boot and
// then Seq counts. Peers that are in no upstream (yet) may be among them.
func (b *Balancer) Hear(list []health.Report) { b.checker.Hear(list) }

// RefreshReports notes signs of life of nodes: all they have reported holds on.
// Reports of a node that gives none for ten seconds, or three intervals of a
// check if that is longer, do not count.
func (b *Balancer) RefreshReports(nodes []string) { b.checker.Refresh(nodes) }
