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
)

const (
	initialTimeout = 2 * time.Second // per server, in the first round
	maxTimeout     = 5 * time.Second // the timeout doubles each round up to this

	// minRoundInterval is the minimum duration of a round of queries. It prevents a busy loop when unreachable servers
	// fail immediately.
	minRoundInterval = time.Second
)

// lookup is one resolution of a name.
type lookup struct {
	servers  []string // in query order
	types    []uint16 // A, AAAA or both
	exchange func(ctx context.Context, server string, q *dns.Msg) (*dns.Msg, error)
	selector *serverSelector
	counters *counters // nil if there is no status zone

	mu      sync.Mutex
	lastErr error
}

// result is the outcome of a lookup, or of one address family.
type result struct {
	addrs   []netip.Addr // sorted and deduplicated
	ttl     time.Duration
	partial bool // one family failed, so addresses may be missing
	err     error
}

// run resolves name, retrying until there is an answer or ctx is done.
func (l *lookup) run(ctx context.Context, name string) result {
	parts := make([]result, len(l.types))
	var wg sync.WaitGroup
	for i, qtype := range l.types {
		wg.Go(func() { parts[i] = l.resolveFamily(ctx, name, qtype) })
	}
	wg.Wait()
	return mergeResults(parts)
}

// mergeResults combines the address families. If one failed, the other's addresses are used with a short TTL. If
// neither has addresses, a failure takes precedence over NotFound.
func mergeResults(parts []result) result {
	merged := result{ttl: maxTTL}
	var failed error
	for _, p := range parts {
		merged.addrs = append(merged.addrs, p.addrs...)
		if p.err != nil {
			failed, merged.partial = p.err, true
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
	if merged.err = failed; failed == nil {
		merged.err = &Error{Code: NotFound}
		for _, p := range parts {
			merged.ttl = min(merged.ttl, p.ttl)
		}
	}
	return merged
}

// resolveFamily resolves the addresses of one family.
func (l *lookup) resolveFamily(ctx context.Context, name string, qtype uint16) result {
	a, err := l.resolve(ctx, name, qtype)
	if err != nil {
		return result{err: err, ttl: failureTTL}
	}
	return result{addrs: a.addrs, ttl: a.ttl}
}

// resolve returns the records of one type, following CNAMEs.
func (l *lookup) resolve(ctx context.Context, name string, qtype uint16) (answer, error) {
	ttl := maxTTL
	for range maxCNAMEChain {
		m, err := l.query(ctx, name, qtype)
		if err != nil {
			return answer{}, err
		}
		a := parseAnswer(m, name, qtype)
		if a.chainTooLong {
			return answer{}, &Error{Code: NotFound, Cause: errCNAMEChain}
		}
		if ttl = min(ttl, a.ttl); a.cname == "" {
			a.ttl = ttl
			return a, nil
		}
		name = a.cname
	}
	return answer{}, &Error{Code: ServerFailure, Cause: errCNAMEChain}
}

var errCNAMEChain = errors.New("too many aliases")

// query tries the name servers in rounds until one answers, a round ends with an error response code, or ctx is done.
func (l *lookup) query(ctx context.Context, name string, qtype uint16) (m *dns.Msg, err error) {
	l.counters.countRequest(qtype)
	defer func() { l.counters.countResponse(m, err) }()
	for timeout := initialTimeout; ; timeout = min(2*timeout, maxTimeout) {
		began := time.Now()
		m, rcodeErr := l.queryRound(ctx, newQuery(name, qtype, 0), timeout)
		if m != nil || rcodeErr != nil {
			return m, rcodeErr
		}
		if sleep(ctx, minRoundInterval-time.Since(began)); ctx.Err() != nil {
			return nil, l.contextError(ctx)
		}
	}
}

// queryRound tries each server once. It returns nil, nil if none responded.
func (l *lookup) queryRound(ctx context.Context, q *dns.Msg, timeout time.Duration) (*dns.Msg, error) {
	var rcodeErr error
	for _, server := range l.servers {
		q.Id = uint16(rand.Uint32())
		attemptCtx, cancel := context.WithTimeout(ctx, timeout)
		m, err := l.exchange(attemptCtx, server, q)
		cancel()
		l.recordError(server, err)
		if ctx.Err() != nil {
			return nil, l.contextError(ctx)
		}
		l.selector.recordResult(server, err == nil)
		switch {
		case err != nil:
		case m.Rcode == dns.RcodeSuccess, m.Rcode == dns.RcodeNameError:
			return m, nil
		default:
			rcodeErr = &Error{Code: Code(m.Rcode), Cause: fmt.Errorf("name server %s: %s", server, dns.RcodeToString[m.Rcode])}
		}
	}
	return nil, rcodeErr
}

// contextError returns the error for a done ctx.
func (l *lookup) contextError(ctx context.Context) error {
	cause := context.Cause(ctx)
	if errors.Is(cause, context.DeadlineExceeded) {
		return &Error{Code: TimedOut, Cause: l.lastError()}
	}
	return cause
}

func sleep(ctx context.Context, d time.Duration) {
	if d <= 0 {
		return
	}
	t := time.NewTimer(d)
	defer t.Stop()
	select {
	case <-t.C:
	case <-ctx.Done():
	}
}

// recordError saves a server's error for callers that time out.
func (l *lookup) recordError(server string, err error) {
	if err == nil {
		return
	}
	var errno syscall.Errno
	if errors.As(err, &errno) { // drop the redundant addresses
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
