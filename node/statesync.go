package node

import (
	"context"
	"errors"
	"slices"
	"sync"
	"time"

	"github.com/weir-lb/weir/config"
	"github.com/weir-lb/weir/consensus"
	"github.com/weir-lb/weir/discovery"
	"github.com/weir-lb/weir/gossip"
	"github.com/weir-lb/weir/lb"
	"github.com/weir-lb/weir/lb/errorlog"
)

// preResolveTimeout is how long a reload waits for new names to resolve, so that their upstreams do not start empty.
// Startup does not wait, because nothing could serve meanwhile.
const preResolveTimeout = 2 * time.Second

// clusterSync connects the balancer to DNS discovery and to the cluster; no other type knows both sides. It watches the
// names in the active configuration and passes the results to the balancer. In a cluster it watches only this node's
// share and applies the committed answers; see statesync_dnscoordinator.go.
type clusterSync struct {
	balancer *lb.Balancer
	resolver *discovery.Resolver
	log      *errorlog.Logger
	dns      *dnsCoordinator // nil on a standalone node
	cluster  *cluster        // nil on a standalone node

	// Applied committed state. Used by one goroutine at a time.
	overlays        overlayBuilder
	sticky, tickets consensus.Ring
	bootstrapKey    []byte           // see stickyKeys
	keyvalState     *consensus.State // state whose keyval entries the balancer has, or nil

	*sessionSync // nil without a cluster

	// State received from gossip. Used by one goroutine at a time.
	peerIndex peerIndex
	seen      map[string]memberState

	driftMu sync.Mutex
	drift   drift

	watchMu sync.Mutex // serializes starting and stopping watches

	mu        sync.Mutex
	watches   map[consensus.Question]*dnsWatch
	dnsErrors map[consensus.Question]string // last error logged for each name
}

// dnsWatch is a DNS name in the active configuration.
type dnsWatch struct {
	query  lb.Query
	role   dnsRole
	stop   func()           // nil if this node does not resolve the name
	result discovery.Update // latest local result
}

func newClusterSync(names *discovery.Resolver, log *errorlog.Logger) *clusterSync {
	return &clusterSync{
		resolver: names, log: log, watches: map[consensus.Question]*dnsWatch{}, dnsErrors: map[consensus.Question]string{},
		peerIndex: peerIndex{pending: map[uint64][]gossip.Report{}}, seen: map[string]memberState{},
		drift: drift{sums: map[string][]byte{}, differences: map[string]string{}, needsRetry: map[string]bool{}},
	}
}

// attach connects f to a cluster. It must be called before any other method.
func (f *clusterSync) attach(c *cluster) {
	f.cluster = c
	f.sessionSync = &sessionSync{
		self: string(c.selfID()), tables: f.balancer, live: newLiveNodes(), call: c.callNode,
		others:       func() []string { return c.aliveNodes()[1:] },
		state:        c.state,
		staple:       f.balancer.Staple,
		bootstrapKey: c.bootstrapStickyKey,
		sendSessions: func(to []string, zone string, list []gossip.Session) error {
			return c.gossip.Load().SendSessions(to, zone, list)
		},
		sendCounts: func(to []string, zone string, list []gossip.Count) { c.gossip.Load().SendCounts(to, zone, list) },
	}
	f.dns = &dnsCoordinator{
		self: string(c.selfID()), alive: c.aliveNodes, state: c.state, log: f.log, records: c,
		hasLeader: func() bool {
			raft := c.consensus.Load()
			if raft == nil {
				return false
			}
			leader, _ := raft.Leader()
			return leader != ""
		},
		propose: func(ctx context.Context, cmd consensus.Command) (consensus.Result, error) {
			return c.consensus.Load().Propose(ctx, cmd)
		},
		call: func(ctx context.Context, node string, body []byte) ([]byte, error) {
			return c.callNode(ctx, node, rpcDNSResult, body)
		},
		wakeup: make(chan struct{}, 1), loggedUnconfirmed: map[consensus.Question]bool{}, maxLeaderless: leaderlessTimeout,
	}
}

// setWatches replaces the set of watched names. Names that stay keep their known results.
func (f *clusterSync) setWatches(queries []lb.Query) {
	f.watchMu.Lock()
	defer f.watchMu.Unlock()
	f.mu.Lock()
	before := f.watches
	f.watches = map[consensus.Question]*dnsWatch{}
	for _, q := range queries {
		s := consensus.Question{Upstream: q.Upstream, Question: q.Question}
		f.watches[s] = &dnsWatch{query: q, role: roleNone}
	}
	for s := range f.dnsErrors {
		if f.watches[s] == nil {
			delete(f.dnsErrors, s)
		}
	}
	f.mu.Unlock()
	f.applyDNSRoles()
	for _, old := range before {
		if old.stop != nil {
			old.stop()
		}
	}
}

// applyDNSRoles starts and stops lookups according to this node's current role for each name. f.watchMu must be held.
func (f *clusterSync) applyDNSRoles() {
	var begin, end []*dnsWatch
	f.mu.Lock()
	for s, watch := range f.watches {
		role := f.dns.role(s)
		if role&roleResolve != 0 && watch.stop == nil {
			begin = append(begin, watch)
		} else if role&roleResolve == 0 && watch.stop != nil {
			end = append(end, watch)
		}
		watch.role = role
	}
	f.mu.Unlock()
	for _, watch := range begin {
		watch.stop = f.resolver.Watch(watch.query.Query, func(n discovery.Update) { f.onDNSUpdate(watch, n) })
	}
	for _, watch := range end {
		watch.stop()
		watch.stop = nil
		f.clearResult(watch)
	}
	f.applyAllRecords()
}

// clearResult drops the local result for a name that this node no longer resolves. By the time it resolves the name
// again, the committed answer is newer.
func (f *clusterSync) clearResult(watch *dnsWatch) {
	f.mu.Lock()
	defer f.mu.Unlock()
	watch.result = discovery.Update{}
	delete(f.dnsErrors, consensus.Question{Upstream: watch.query.Upstream, Question: watch.query.Question})
}

// applyAllRecords calls applyRecords for every name.
func (f *clusterSync) applyAllRecords() {
	f.mu.Lock()
	list := make([]*dnsWatch, 0, len(f.watches))
	for _, watch := range f.watches {
		list = append(list, watch)
	}
	f.mu.Unlock()
	for _, watch := range list {
		f.applyRecords(watch)
	}
}

// activeRecords returns the committed records of a name, or the local result if this node has roleApply. ok reports
// whether any are known.
func (f *clusterSync) activeRecords(watch *dnsWatch) (records []config.Record, ok bool) {
	f.mu.Lock()
	local, news := watch.role&roleApply != 0, watch.result
	f.mu.Unlock()
	if local && news.IsResolved() {
		return news.Records, true
	}
	return f.dns.committed(consensus.Question{Upstream: watch.query.Upstream, Question: watch.query.Question})
}

// applyRecords passes a name's active records to the balancer.
func (f *clusterSync) applyRecords(watch *dnsWatch) {
	q := &watch.query
	records, ok := f.activeRecords(watch)
	if !ok {
		return
	}
	if err := f.balancer.SetAnswer(q.Upstream, q.Question, records); err != nil {
		f.log.Logf(errorlog.Alert, 0, "servers of %s: %v", q.Question.Host, err)
	}
}

// close stops all watches.
func (f *clusterSync) close() { f.setWatches(nil) }

// onDNSUpdate handles a lookup result and logs changes in its error state.
func (f *clusterSync) onDNSUpdate(watch *dnsWatch, n discovery.Update) {
	q := &watch.query
	s, errText := consensus.Question{Upstream: q.Upstream, Question: q.Question}, dnsErrorText(n.Err)
	f.mu.Lock()
	watch.result = n
	local := watch.role&roleApply != 0
	before := f.dnsErrors[s]
	f.dnsErrors[s] = errText
	f.mu.Unlock()
	if local && n.IsResolved() {
		f.applyRecords(watch)
	}
	f.dns.wake()
	switch {
	case errText == before:
	case errText == "":
		f.log.Logf(errorlog.Notice, 0, "%s is resolved again in upstream %q", q.Question.Host, q.Upstream)
	default:
		f.logDNSError(watch, n)
	}
}

// dnsErrorText returns a stable description of err, or "" for nil. It omits the number of failing targets, which
// changes with every update.
func dnsErrorText(err error) string {
	if e, ok := errors.AsType[*discovery.Error](err); ok {
		return e.Error()
	}
	if err != nil {
		return err.Error()
	}
	return ""
}

func (f *clusterSync) logDNSError(watch *dnsWatch, n discovery.Update) {
	q, addrs := &watch.query, 0
	if records, _ := f.activeRecords(watch); !n.Gone {
		for _, r := range records {
			addrs += len(r.Addrs)
		}
	}
	if e, ok := errors.AsType[*discovery.Error](n.Err); ok && e.Cause != nil {
		f.log.Logf(errorlog.Info, 0, "%v while resolving %s", e.Cause, q.Question.Host)
	}
	f.log.Logf(errorlog.Error, 0, "%s could not be resolved (%v) in upstream %q, addresses known: %d", q.Question.Host, n.Err, q.Upstream, addrs)
}

// preResolve fills a prepared configuration with committed answers and with those that arrive within preResolveTimeout.
// Its lookups continue until stop is called.
func (f *clusterSync) preResolve(p *lb.Prepared) (stop func()) {
	queries := slices.DeleteFunc(p.Queries(), func(q lb.Query) bool {
		records, ok := f.dns.committed(consensus.Question{Upstream: q.Upstream, Question: q.Question})
		if ok {
			p.SetAnswer(q.Upstream, q.Question, records)
		}
		return ok
	})
	var stops []func()
	news := make([]discovery.Update, len(queries))
	resolved := make(chan int, len(queries))
	for i, q := range queries {
		first := sync.Once{}
		stops = append(stops, f.resolver.Watch(q.Query, func(n discovery.Update) {
			first.Do(func() {
				news[i] = n
				resolved <- i
			})
		}))
	}
	timeout := time.NewTimer(preResolveTimeout)
	defer timeout.Stop()
	for range queries {
		select {
		case i := <-resolved:
			if news[i].IsResolved() {
				p.SetAnswer(queries[i].Upstream, queries[i].Question, news[i].Records)
			}
		case <-timeout.C:
			return func() { stopAll(stops) }
		}
	}
	return func() { stopAll(stops) }
}

func stopAll(stops []func()) {
	for _, stop := range stops {
		stop()
	}
}
