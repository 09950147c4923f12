package lb

import (
	"errors"
	"net/netip"
	"slices"
	"time"

	"github.com/weir-lb/weir/config"
	"github.com/weir-lb/weir/lb/health"
	"github.com/weir-lb/weir/lb/keyval"
	"github.com/weir-lb/weir/lb/sticky"
	"github.com/weir-lb/weir/lb/tlsconfig"
	"github.com/weir-lb/weir/lb/upstream"
)

// This file is the balancer's interface to the cluster and to DNS discovery, which update upstreams at run time. Each
// call replaces a whole value, is idempotent, and does not wait for requests.

// DNSQuery is a DNS name, or a service of a discovery provider, that an upstream needs resolved at run time.
type DNSQuery struct {
	Upstream config.UpstreamKey
	config.Query
	DrainsRemoved bool // the upstream has drain_removed
	IsSticky      bool // it has sticky sessions
}

// DNSQueries returns the DNS queries of the active upstreams. They change on reload and with SetUpstreamOverlay.
func (b *Balancer) DNSQueries() []DNSQuery {
	var list []DNSQuery
	if g := b.currentGen.Load(); g != nil {
		for key, z := range g.upstreams {
			list = append(list, z.buildDNSQueries(g.conf, key, z.upstream.DNSQueries())...)
		}
	}
	return list
}

// SetDNSAnswer passes DNS records to an upstream. An unknown upstream or query is ignored, since the configuration may
// have just changed. On error the upstream is unchanged.
func (b *Balancer) SetDNSAnswer(key config.UpstreamKey, q config.Question, records []config.Record) error {
	if r := b.upstreamTable.Find(key); r != nil {
		return r.SetDNSAnswer(q, records)
	}
	return nil
}

// OnUnreachable calls upstream.Table.OnUnreachable.
func (b *Balancer) OnUnreachable(f func(config.UpstreamKey, netip.Addr)) {
	b.upstreamTable.OnUnreachable(f)
}

// KeepOmittedServers calls upstream.Upstream.KeepOmitted.
func (b *Balancer) KeepOmittedServers(key config.UpstreamKey, q config.Question, drainTime time.Duration) error {
	if r := b.upstreamTable.Find(key); r != nil {
		return r.KeepOmitted(q, drainTime)
	}
	return nil
}

// RemovedServers returns the servers of a query that are kept although they are not listed. The result is read-only.
func (b *Balancer) RemovedServers(key config.UpstreamKey, q config.Question) []upstream.RemovedServer {
	if r := b.upstreamTable.Find(key); r != nil {
		return r.RemovedServers(q)
	}
	return nil
}

// SetRemovedServers replaces the result of RemovedServers; see upstream.Upstream.SetRemovedServers.
func (b *Balancer) SetRemovedServers(key config.UpstreamKey, q config.Question, list []upstream.RemovedServer) error {
	if r := b.upstreamTable.Find(key); r != nil {
		return r.SetRemovedServers(q, list)
	}
	return nil
}

// SetUpstreamOverlay applies the replicated runtime changes to the servers of all upstreams, and writes the state files of
// those that changed. DNSQueries may return a different list afterwards. On error the overlay is still applied as far
// as possible. An overlay older than the active one has no effect.
func (b *Balancer) SetUpstreamOverlay(o upstream.Overlay) error {
	err := b.upstreamTable.SetOverlay(o)
	if g := b.currentGen.Load(); g != nil {
		err = errors.Join(err, b.saveUpstreamStateFiles(g))
	}
	return err
}

// UnansweredDNSQueries returns the prepared configuration's DNS queries that have no answer yet.
func (p *PreparedConfig) UnansweredDNSQueries() []DNSQuery {
	var unanswered []DNSQuery
	for key, z := range p.c.g.upstreams {
		questions := slices.DeleteFunc(z.pendingChange.DNSQueries(), z.pendingChange.HasDNSAnswer)
		unanswered = append(unanswered, z.buildDNSQueries(p.c.g.conf, key, questions)...)
	}
	return unanswered
}

// SetDNSAnswer is like Balancer.SetDNSAnswer for a configuration that is not active yet. Its upstreams then start with the
// resolved servers.
func (p *PreparedConfig) SetDNSAnswer(key config.UpstreamKey, q config.Question, records []config.Record) {
	p.c.g.upstreams[key].pendingChange.SetDNSAnswer(q, records)
}

// buildDNSQueries pairs each name that the upstream needs resolved with its resolver or discovery provider. Without a
// resolver, servers added by name get no addresses.
func (z *upstreamState) buildDNSQueries(conf *config.Config, key config.UpstreamKey, questions []config.Question) []DNSQuery {
	var list []DNSQuery
	for _, q := range questions {
		query := config.Query{Question: q, Resolver: z.resolver, Timeout: z.resolverTimeout}
		if !q.Discovery.IsZero() {
			query.Provider = conf.FindProvider(q.Discovery.Provider)
		}
		if query.Provider != nil || query.Resolver != nil {
			list = append(list, DNSQuery{
				Upstream:      key,
				Query:         query,
				DrainsRemoved: z.conf.DrainRemoved > 0,
				IsSticky:      z.conf.Sticky.Kind != config.NotSticky,
			})
		}
	}
	return list
}

// OpenClientConns returns the number of open client connections.
func (b *Balancer) OpenClientConns() int64 {
	active, _, _, _ := b.httpServer.ConnCounts()
	return active
}

// UnusedClientConns returns how many of OpenClientConns have not begun a request. It visits all connections.
func (b *Balancer) UnusedClientConns() int64 { return b.httpServer.Clients().CountUnused() }

// PeersRevision is a version of the set of all upstream peers. It stays equal until a peer is added or removed.
type PeersRevision struct{ generation, peerChangeCount uint64 }

// PeersRevision returns the current version of the set of upstream peers that Peers lists.
func (b *Balancer) PeersRevision() (e PeersRevision) {
	if g := b.currentGen.Load(); g != nil {
		e.generation = g.Number
		e.peerChangeCount = b.upstreamTable.PeersRevision()
	}
	return e
}

// Peers returns the IDs of all peers of the active upstreams, in no particular order.
func (b *Balancer) Peers() []upstream.PeerID {
	var list []upstream.PeerID
	if g := b.currentGen.Load(); g != nil {
		for _, z := range g.upstreams {
			for _, p := range z.upstream.Pool().Peers() {
				list = append(list, p.PeerID())
			}
		}
	}
	return list
}

// OCSPResponse returns the OCSP response for id to another node that requests it through ClusterSync.ShareStaple.
func (b *Balancer) OCSPResponse(id tlsconfig.StapleID) (response []byte, err error) {
	return b.ocsp.StapleResponse(id)
}

// SetHealthCheckNodes sets the cluster nodes that share the health checks. If n is the zero value or has a single node,
// this node checks every server itself.
func (b *Balancer) SetHealthCheckNodes(n health.ClusterNodes) { b.healthChecker.SetNodes(n) }

// ThinHealthChecks probes healthy peers only once in factor intervals; see health.Checker.SetThinning.
func (b *Balancer) ThinHealthChecks(factor int) { b.healthChecker.SetThinning(factor) }

// ReceiveHealthReports merges health reports from other nodes. They may be reordered or repeated: for each node and peer, the
// report with the highest Boot, then Seq, wins. Reports may name peers that are not (yet) in any upstream.
func (b *Balancer) ReceiveHealthReports(list []health.PeerReport) {
	b.healthChecker.ReceiveReports(list)
}

// ForgetHealthReports drops other nodes' reports on peers that have left. If one returns, its reports must be received again.
func (b *Balancer) ForgetHealthReports(peers []upstream.PeerID) { b.healthChecker.ForgetReports(peers) }

// RenewHealthReports records that nodes are alive, which keeps their reports valid. A node's reports expire after ten
// seconds without a refresh, or three check intervals if that is longer.
func (b *Balancer) RenewHealthReports(nodes []string) { b.healthChecker.ExtendReportValidity(nodes) }

// SetStickyKeys sets the generated keys that encrypt sticky cookies. In a cluster, keys from sticky_key files then only
// decrypt. nil means there are no generated keys.
func (b *Balancer) SetStickyKeys(shared *sticky.KeyRing) {
	k := b.stickyKeys
	k.mu.Lock()
	defer k.mu.Unlock()
	k.clusterKeys = shared
	clear(k.nonexistentKeyIDs)
	k.updateActive()
}

// SetTicketKeys sets the cluster-wide TLS session ticket keys: the first encrypts, all decrypt. Servers with
// ssl_session_ticket_key files keep using those. Without keys the balancer uses its own.
// The keys of QUIC's address validation tokens and stateless resets are derived from them.
func (b *Balancer) SetTicketKeys(shared [][32]byte) {
	b.ticketKeys.Set(shared)
	b.quicServer.SetClusterSecrets(shared)
}

// Keyvals returns the active keyval zones.
func (b *Balancer) Keyvals() keyval.Zones {
	if g := b.currentGen.Load(); g != nil {
		return g.keyvals
	}
	return nil
}

// SetKeyvalEntry applies an entry that the cluster has committed. A nil p deletes the key.
func (b *Balancer) SetKeyvalEntry(zone, key string, p *keyval.Entry) {
	b.keyvals.ApplyCommittedEntry(zone, key, p)
}

// PreloadKeyvals sets the entries with which the next configuration opens a keyval zone that is not replicated.
func (b *Balancer) PreloadKeyvals(zone *config.KeyvalZone, list []keyval.Entry) {
	b.keyvals.Preload(zone, list)
}
