package discovery

import (
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"net/netip"
	"slices"
	"sync"
	"syscall"
	"time"

	"github.com/miekg/dns"

	"github.com/weir-lb/weir/internal/retry"
	"github.com/weir-lb/weir/internal/task"
	"github.com/weir-lb/weir/internal/tick"
)

const (
	initialQueryTimeout = 2 * time.Second // timeout for each name server in the first round of queries
	maxQueryTimeout     = 5 * time.Second // the per-server timeout doubles with each round of queries, up to this limit

	// minQueryRoundInterval is the minimum duration of a round of queries. It prevents a busy loop when unreachable servers
	// fail immediately.
	minQueryRoundInterval = time.Second
)

// lookup holds the settings and state for resolving one DNS name.
type lookup struct {
	nameServers    []string // name servers, in query order
	queryTypes     []uint16 // A, AAAA or both
	exchange       func(ctx context.Context, server string, q *dns.Msg) (*dns.Msg, error)
	serverSelector *nameServerSelector
	counters       *statusZoneCounters // DNS statistics; nil if the resolver has no status_zone

	mu      sync.Mutex
	lastErr error
}

// lookupResult is the outcome of a lookup, or of one address family.
type lookupResult struct {
	addrs               []netip.Addr // sorted and deduplicated
	ttl                 time.Duration
	oneAddrFamilyFailed bool // the A or the AAAA query failed, so addresses may be missing
	err                 error
}

// run resolves name, retrying until there is an answer or ctx is done.
func (l *lookup) run(ctx context.Context, name string) lookupResult {
	parts := make([]lookupResult, len(l.queryTypes))
	var wg task.Group
	for i, qtype := range l.queryTypes {
		wg.Go(func() { parts[i] = l.resolveFamily(ctx, name, qtype) })
	}
	wg.Wait()
	return mergeResults(parts)
}

// mergeResults combines the address families. If one failed, the other's addresses are used with a short TTL. If
// neither has addresses, a failure takes precedence over NotFound.
func mergeResults(parts []lookupResult) lookupResult {
	merged := lookupResult{ttl: maxTTL}
	var failed error
	for _, p := range parts {
		merged.addrs = append(merged.addrs, p.addrs...)
		if p.err != nil {
			failed = p.err
			merged.oneAddrFamilyFailed = true
		}
		if p.err != nil || len(p.addrs) > 0 {
			merged.ttl = min(merged.ttl, p.ttl)
		}
	}
	if len(merged.addrs) > 0 {
		// Sort, so that the result does not depend on the order of arrival.
		slices.SortFunc(merged.addrs, netip.Addr.Compare)
		merged.addrs = slices.Compact(merged.addrs)
		return merged
	}
	merged.err = failed
	if failed == nil {
		merged.err = &Error{Code: NotFound}
		for _, p := range parts {
			merged.ttl = min(merged.ttl, p.ttl)
		}
	}
	return merged
}

// resolveFamily resolves the addresses of one family.
func (l *lookup) resolveFamily(ctx context.Context, name string, qtype uint16) lookupResult {
	a, err := l.resolve(ctx, name, qtype)
	if err != nil {
		return lookupResult{err: err, ttl: failureCacheTTL}
	}
	return lookupResult{addrs: a.addrs, ttl: a.ttl}
}

// resolve returns the records of one type, following CNAMEs.
func (l *lookup) resolve(ctx context.Context, name string, qtype uint16) (dnsAnswer, error) {
	ttl := maxTTL
	for range maxCNAMEChain {
		m, err := l.query(ctx, name, qtype)
		if err != nil {
			return dnsAnswer{}, err
		}
		a := parseAnswer(m, name, qtype)
		if a.cnameChainTooLong {
			return dnsAnswer{}, &Error{Code: NotFound, Cause: errCNAMEChain}
		}
		ttl = min(ttl, a.ttl)
		if a.unresolvedCNAME == "" {
			a.ttl = ttl
			return a, nil
		}
		name = a.unresolvedCNAME
	}
	return dnsAnswer{}, &Error{Code: ServerFailure, Cause: errCNAMEChain}
}

var errCNAMEChain = errors.New("CNAME chain too long")

// query sends a DNS query to each name server in turn, in repeated rounds. It stops when a server answers, a round
// yields an error response code, or ctx is done.
func (l *lookup) query(ctx context.Context, name string, qtype uint16) (m *dns.Msg, err error) {
	l.counters.countRequest(qtype)
	defer func() { l.counters.countResponse(m, err) }()
	backoff := retry.Backoff{Min: initialQueryTimeout, Max: maxQueryTimeout}
	for timeout := backoff.Min; ; timeout = backoff.Next(timeout) {
		began := time.Now()
		m, rcodeErr := l.queryRound(ctx, newQuery(name, qtype, 0), timeout)
		if m != nil || rcodeErr != nil {
			return m, rcodeErr
		}
		tick.Sleep(ctx, minQueryRoundInterval-time.Since(began))
		if ctx.Err() != nil {
			return nil, l.contextError(ctx)
		}
	}
}

// queryRound tries each server once. It returns nil, nil if none responded.
func (l *lookup) queryRound(ctx context.Context, q *dns.Msg, timeout time.Duration) (*dns.Msg, error) {
	var rcodeErr error
	for _, server := range l.nameServers {
		q.Id = uint16(rand.Uint32())
		attemptCtx, cancel := context.WithTimeout(ctx, timeout)
		m, err := l.exchange(attemptCtx, server, q)
		cancel()
		l.recordError(server, err)
		if ctx.Err() != nil {
			return nil, l.contextError(ctx)
		}
		l.serverSelector.recordResult(server, err == nil)
		switch {
		case err != nil:
		case m.Rcode == dns.RcodeSuccess, m.Rcode == dns.RcodeNameError:
			return m, nil
		default:
			rcodeErr = &Error{Code: ErrorCode(m.Rcode), Cause: fmt.Errorf("name server %s: %s", server, dns.RcodeToString[m.Rcode])}
		}
	}
	return nil, rcodeErr
}

// contextError returns the lookup's error once ctx is done: TimedOut if its deadline passed, and otherwise the cause of
// the cancellation.
func (l *lookup) contextError(ctx context.Context) error {
	cause := context.Cause(ctx)
	if errors.Is(cause, context.DeadlineExceeded) {
		return &Error{Code: TimedOut, Cause: l.lastError()}
	}
	return cause
}

// recordError saves a name server's error, so that a caller whose lookup times out can report it as the cause.
func (l *lookup) recordError(server string, err error) {
	if err == nil {
		return
	}
	if errno, ok := errors.AsType[syscall.Errno](err); ok { // strip the error down to its errno, because the saved message already names the server
		err = errno
	}
	l.mu.Lock()
	l.lastErr = fmt.Errorf("name server %s: %w", server, err)
	l.mu.Unlock()
}

// lastError returns the most recent server error, or nil.
func (l *lookup) lastError() error {
	l.mu.Lock()
	defer l.mu.Unlock()
	return l.lastErr
}
