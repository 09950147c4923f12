package discovery

import (
	"context"
	"errors"
	"fmt"
	"sync"
	"syscall"
	"time"

	"github.com/miekg/dns"

	"github.com/weir-lb/weir/config"
	"github.com/weir-lb/weir/internal/retry"
	"github.com/weir-lb/weir/internal/task"
)

const (
	initialRetryInterval = 2 * time.Second // the time between two attempts in the first round of a query
	maxRetryInterval     = 5 * time.Second // that time doubles with each round, up to this limit

	// minQueryRoundInterval is the minimum duration of a round of attempts. It prevents a busy loop when unreachable servers
	// fail immediately.
	minQueryRoundInterval = time.Second
)

// exchangeFunc sends a query to one name server, and waits for the response until ctx is done.
type exchangeFunc func(ctx context.Context, server string, q *dns.Msg) (*dns.Msg, error)

// lookup holds the settings and state for resolving one DNS name.
type lookup struct {
	resolver    *Resolver
	conf        *config.Resolver
	nameServers []string      // in query order
	timeout     time.Duration // how long its caller waits, or 0 if that is not known
	exchange    exchangeFunc
	counters    *statusZoneCounters // DNS statistics; nil if the resolver has no status_zone

	mu       sync.Mutex
	lastErr  error
	lostTime time.Duration // how long after the start of their queries the answered attempts were sent, in total
}

// newLookup returns a lookup that uses the name servers of conf.
func (r *Resolver) newLookup(conf *config.Resolver, timeout time.Duration) *lookup {
	return &lookup{
		resolver:    r,
		conf:        conf,
		timeout:     timeout,
		nameServers: r.serverSelector.queryOrder(conf.Servers),
		exchange:    r.exchange,
		counters:    r.statusZones.get(conf.StatusZone),
	}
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

// query sends a DNS query to each name server in turn, in repeated rounds, and returns the first answer to any of these attempts. It
// gives up when ctx is done, or after a round in which a server has responded without an answer.
func (l *lookup) query(ctx context.Context, name string, qtype uint16) (m *dns.Msg, err error) {
	l.counters.countRequest(qtype)
	attemptCtx, cancel := context.WithCancel(ctx)
	q := &runningQuery{lookup: l, question: question{name, qtype}, beganAt: time.Now(), ended: make(chan *attempt)}
	q.run(attemptCtx)
	cancel()
	q.attempts.Wait()
	switch {
	case q.answer != nil:
	case q.responseErr != nil:
		err = q.responseErr
	default:
		err = l.contextError(ctx)
	}
	l.counters.countResponse(q.answer, err)
	return q.answer, err
}

// runningQuery holds the attempts of one call of lookup.query.
type runningQuery struct {
	*lookup
	question
	beganAt  time.Time
	attempts task.Group
	ended    chan *attempt
	numOpen  int

	answer      *dns.Msg
	responseErr error // why the last response was no answer
}

// attempt is a query to one name server.
type attempt struct {
	server   string
	sentAt   time.Time
	cancel   context.CancelFunc
	hasEnded bool

	response *dns.Msg // nil if there is none; may be read once runningQuery.ended has delivered the attempt
}

func (q *runningQuery) run(ctx context.Context) {
	backoff := retry.Backoff{Min: q.firstRetryInterval(), Max: maxRetryInterval}
	var overdue []*attempt
	defer func() {
		for range overdue {
			q.resolver.overdueAttempts.release()
		}
	}()
	for interval := backoff.Min; ; interval = backoff.Next(interval) {
		began := time.Now()
		for _, server := range q.nameServers {
			a := q.send(ctx, server)
			if !q.await(ctx, interval, func() bool { return a.hasEnded }) {
				return
			}
			if a.hasEnded {
				continue
			}
			q.recordError(server, errNoResponse)
			q.resolver.serverSelector.recordResult(server, false)
			if q.resolver.overdueAttempts.acquire() {
				overdue = append(overdue, a)
			} else {
				a.cancel()
			}
		}
		if q.responseErr != nil { // a slower server may still have the answer
			q.await(ctx, maxRetryInterval-initialRetryInterval, func() bool { return q.numOpen == 0 })
			return
		}
		if !q.await(ctx, minQueryRoundInterval-time.Since(began), func() bool { return false }) {
			return
		}
	}
}

// firstRetryInterval leaves each name server a turn, however short the timeout is.
func (l *lookup) firstRetryInterval() time.Duration {
	if l.timeout <= 0 {
		return initialRetryInterval
	}
	return min(initialRetryInterval, l.timeout/time.Duration(len(l.nameServers)))
}

// send begins an attempt, which lasts until ctx is done.
func (q *runningQuery) send(ctx context.Context, server string) *attempt {
	exchangeCtx, cancel := context.WithCancel(ctx)
	a := &attempt{server: server, sentAt: time.Now(), cancel: cancel}
	q.numOpen++
	q.attempts.Go(func() {
		defer cancel()
		m, err := q.exchange(exchangeCtx, server, newQuery(q.name, q.qtype, dns.Id()))
		q.recordError(server, err)
		if err == nil {
			a.response = m
		}
		select {
		case q.ended <- a:
		case <-ctx.Done():
		}
	})
	return a
}

// await collects the ended attempts until isDone reports true, or for at most limit. It reports whether the query goes on.
func (q *runningQuery) await(ctx context.Context, limit time.Duration, isDone func() bool) bool {
	timeout := time.After(limit)
	for q.answer == nil && !isDone() {
		select {
		case a := <-q.ended:
			if ctx.Err() != nil { // which is not the server's fault
				return false
			}
			q.collect(a)
		case <-timeout:
			return ctx.Err() == nil
		case <-ctx.Done():
			return false
		}
	}
	return q.answer == nil
}

func (q *runningQuery) collect(a *attempt) {
	a.hasEnded = true
	q.numOpen--
	q.resolver.serverSelector.recordResult(a.server, a.response != nil)
	if a.response == nil {
		return
	}
	if code, err := checkResponse(a.response, q.question); err != nil {
		q.responseErr = &Error{Code: code, Cause: fmt.Errorf("name server %s: %w", a.server, err)}
		return
	}
	q.answer = a.response
	q.mu.Lock()
	defer q.mu.Unlock()
	q.lostTime += a.sentAt.Sub(q.beganAt)
}

// latencySince returns how long the name servers have taken to answer. It omits the waits for unanswered attempts, which would make an
// outage look like a slow server.
func (l *lookup) latencySince(start time.Time) time.Duration {
	l.mu.Lock()
	defer l.mu.Unlock()
	return time.Since(start) - l.lostTime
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
