package discovery

import (
	"context"
	"net/netip"
	"strings"
	"time"

	"github.com/miekg/dns"

	"github.com/weir-lb/weir/config"
	"github.com/weir-lb/weir/internal/host"
	"github.com/weir-lb/weir/internal/task"
)

const lookupTask = "DNS lookup"

// errPanicked is the result of a lookupTask that has not returned one.
var errPanicked = &Error{Code: TimedOut}

// Resolver is a caching DNS stub resolver. It is safe for concurrent use and outlives reloads: the cache is keyed by
// name servers, not by the configuration that named them.
type Resolver struct {
	// FoundNames holds the results of searches. Lookup adds its own. Those of a watch are left to the subscriber, who may know better.
	FoundNames FoundNames

	exchange       exchangeFunc
	exchangeTCP    exchangeFunc // see partial.go
	hasRoute       func(ctx context.Context, to netip.Addr) bool
	tcpSupport     tcpSupport
	serverSelector nameServerSelector
	statusZones    statusZones
	tasks          *task.Supervisor
	host           host.Host

	watches     watchTable[watchKey]
	progress    sharedTable[watchKey, *watchProgress]
	lookupCache lookupCache

	overdueAttempts socketBudget // the attempts that a retry has followed
	slowQueries     socketBudget // the queries of watches that have left their window
	lateFamilies    socketBudget
	// Clients may choose the names of lookups, and a reload concerns all names. Neither may delay the rechecks of watches.
	watchRechecks, lookupRechecks, reloadRechecks recheckBudget

	background     context.Context // for the work that neither a watch nor a caller ends
	stopBackground context.CancelFunc
}

// New returns a resolver with an empty cache.
func New() *Resolver {
	r := &Resolver{
		serverSelector: nameServerSelector{lastFailureByServer: map[string]time.Time{}},
		statusZones:    statusZones{byName: map[string]*statusZoneCounters{}},
		lookupCache:    lookupCache{entries: map[cacheKey]*lookupEntry{}, rechecks: map[cacheKey]*lookupRecheck{}},
	}
	r.background, r.stopBackground = context.WithCancel(context.Background())
	r.exchange = r.queryServer
	r.exchangeTCP = func(ctx context.Context, server string, q *dns.Msg) (*dns.Msg, error) {
		return r.roundTrip(ctx, "tcp", server, q)
	}
	r.hasRoute = r.probeRoute
	return r
}

// SetTasks sets the supervisor of the lookups and watches. Call it before the first of them.
func (r *Resolver) SetTasks(tasks *task.Supervisor) {
	r.tasks = tasks
	r.watches.tasks = tasks
}

// SetHost sets the machine that sends the queries. Call it before the first lookup or watch.
func (r *Resolver) SetHost(h host.Host) { r.host = h }

// Close ends the queries that neither a watch nor a caller of Lookup waits for.
func (r *Resolver) Close() { r.stopBackground() }

// cacheKey is a DNS name plus the resolver settings that affect its answer.
type cacheKey struct {
	host, nameServers string
	ttlOverride       time.Duration
	noIPv4, noIPv6    bool
	statusZone        string
	search            string // empty for an absolute name
	ndots             int
}

func newCacheKey(name string, conf *config.Resolver) cacheKey {
	return cacheKey{
		host: name, nameServers: strings.Join(conf.Servers, " "), ttlOverride: conf.Valid,
		noIPv4: conf.NoIPv4, noIPv6: conf.NoIPv6, statusZone: conf.StatusZone,
	}
}
