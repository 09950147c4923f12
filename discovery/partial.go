package discovery

import (
	"context"
	"fmt"
	"net/netip"
	"slices"
	"sync"
	"time"

	"github.com/miekg/dns"
)

// Consul drops the records that do not fit into a UDP packet, and by default does not mark the response as truncated. A watch therefore
// repeats a query over TCP if the answer looks like a part. The name server need not support TCP, so the UDP answer stays valid unless
// TCP has shown such answers to be partial.

const (
	// firstTCPWait, plus tcpWaitRoundTrips times the duration of the UDP query, is how long a lookup waits for a name server that has never
	// answered over TCP. After one such wait in vain, no lookup waits for that server until it has answered a query in the background.
	firstTCPWait      = 100 * time.Millisecond
	tcpWaitRoundTrips = 4
	// tcpWait applies instead if the server has answered before, or if servers that are in use would be lost.
	tcpWait = time.Second
	// tcpProbeInterval is the minimum time between two queries in the background.
	tcpProbeInterval = 10 * time.Second
)

// tcpSupport records which name servers answer over TCP. The zero value is ready to use.
type tcpSupport struct {
	mu       sync.Mutex
	byServer map[string]tcpState
}

type tcpState struct {
	hasAnswered bool
	nextProbeAt time.Time // not zero while the server does not answer in time
}

// begin returns the state of a server, and whether to send it a query now.
func (s *tcpSupport) begin(server string) (state tcpState, maySend bool) {
	s.mu.Lock()
	defer s.mu.Unlock()
	state = s.byServer[server]
	if time.Now().Before(state.nextProbeAt) {
		return state, false
	}
	if !state.nextProbeAt.IsZero() {
		s.byServer[server] = tcpState{nextProbeAt: time.Now().Add(tcpProbeInterval)}
	}
	return state, true
}

func (s *tcpSupport) set(server string, state tcpState) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.byServer == nil {
		s.byServer = map[string]tcpState{}
	}
	s.byServer[server] = state
}

// exchangeWhole returns the exchangeFunc for one query of e. It repeats the query over TCP if the answer may be partial. e.partialLen is
// the number of records in the last UDP answer if TCP had more, and otherwise 0.
func (w *watcher) exchangeWhole(e *watchCacheEntry) exchangeFunc {
	before := e.answer
	numStored := 0
	if e.answerSeq == 0 && (e.qtype == dns.TypeSRV || w.key.service == "") {
		numStored = new(w.knownAnswer(e)).len()
	}
	return func(ctx context.Context, server string, q *dns.Msg) (*dns.Msg, error) {
		began := time.Now()
		m, err := w.resolver.exchange(ctx, server, q)
		if err != nil || m.Rcode != dns.RcodeSuccess || m.Truncated { // a truncated response has come over TCP already
			return m, err
		}
		answer := answerTo(q, m)
		n := answer.len()
		partialLen := int(e.partialLen.Load())
		var whole *dns.Msg
		switch {
		case n == 0:
			return m, nil
		case partialLen > 0 && (n >= partialLen || isNearlyFull(m)):
			whole, err = w.resolver.queryOverTCP(ctx, server, q)
			if err != nil {
				return nil, fmt.Errorf("the answer over UDP is incomplete, and TCP fails: %w", err)
			}
		case n < numStored:
			whole = w.tryTCP(ctx, server, q, tcpWait)
		case isNearlyFull(m), answer.isOtherSampleOf(&before):
			whole = w.tryTCP(ctx, server, q, firstTCPWait+tcpWaitRoundTrips*time.Since(began))
		}
		if whole != nil && answerTo(q, whole).len() > n {
			e.partialLen.Store(int32(n))
			return whole, nil
		}
		e.partialLen.Store(0)
		return m, nil
	}
}

func answerTo(q, m *dns.Msg) *dnsAnswer {
	return new(parseAnswer(m, q.Question[0].Name, q.Question[0].Qtype))
}

// isOtherSampleOf reports whether a lacks a record of before without being shorter, as two random subsets of one pool do.
func (a *dnsAnswer) isOtherSampleOf(before *dnsAnswer) bool {
	if a.len() < before.len() {
		return false
	}
	for _, addr := range before.addrs {
		if _, found := slices.BinarySearchFunc(a.addrs, addr, netip.Addr.Compare); !found {
			return true
		}
	}
	for _, r := range before.srvTargets {
		if _, found := slices.BinarySearchFunc(a.srvTargets, r, compareSRVTargets); !found {
			return true
		}
	}
	return false
}

// isNearlyFull reports whether m takes more than three quarters of a UDP packet, with or without name compression. A longer message
// has come over TCP.
func isNearlyFull(m *dns.Msg) bool {
	limits := []int{ednsUDPSize}
	if m.IsEdns0() == nil {
		limits = append(limits, dns.MinMsgSize)
	}
	measured := *m
	for _, compress := range []bool{true, false} {
		measured.Compress = compress
		size := measured.Len()
		if slices.ContainsFunc(limits, func(limit int) bool { return size > limit*3/4 && size <= limit }) {
			return true
		}
	}
	return false
}

// queryOverTCP returns a server's answer over TCP. A response that is no answer is an error.
func (r *Resolver) queryOverTCP(ctx context.Context, server string, q *dns.Msg) (*dns.Msg, error) {
	m, err := r.exchangeTCP(ctx, server, q)
	if err != nil {
		return nil, err
	}
	if _, err := checkResponse(m, question{q.Question[0].Name, q.Question[0].Qtype}); err != nil {
		return nil, err
	}
	r.tcpSupport.set(server, tcpState{hasAnswered: true})
	return m, nil
}

// tryTCP returns a server's answer over TCP, or nil if there is none in time. An answer that comes later causes a refresh.
func (w *watcher) tryTCP(ctx context.Context, server string, q *dns.Msg, wait time.Duration) *dns.Msg {
	r := w.resolver
	state, maySend := r.tcpSupport.begin(server)
	if !maySend {
		return nil
	}
	result := make(chan *dns.Msg)
	gaveUp := make(chan struct{})
	defer close(gaveUp)
	q = q.Copy()
	go r.tasks.Do(lookupTask, func() {
		ctx, cancel := context.WithTimeout(w.lifetime, maxRetryInterval)
		defer cancel()
		m, err := r.queryOverTCP(ctx, server, q)
		select {
		case result <- m:
		case <-gaveUp:
			if err == nil {
				r.tcpSupport.set(server, tcpState{hasAnswered: true}) // the caller may have overwritten it
				w.progress.requestRefresh()
			}
		}
	})
	if !state.nextProbeAt.IsZero() {
		return nil
	}
	if state.hasAnswered {
		wait = tcpWait
	}
	if deadline, ok := ctx.Deadline(); ok {
		wait = min(wait, time.Until(deadline)/2) // the UDP answer must not time out
	}
	select {
	case m := <-result:
		return m
	case <-ctx.Done():
	case <-time.After(wait):
		r.tcpSupport.set(server, tcpState{nextProbeAt: time.Now().Add(tcpProbeInterval)})
	}
	return nil
}
