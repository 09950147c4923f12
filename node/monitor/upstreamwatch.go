package monitor

import (
	"cmp"
	"fmt"
	"maps"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/weir-lb/weir/config"
	"github.com/weir-lb/weir/lb/activity"
	"github.com/weir-lb/weir/lb/outcome"
	"github.com/weir-lb/weir/lb/upstream"
	"github.com/weir-lb/weir/lb/wire"
	"github.com/weir-lb/weir/node/admin"
	"github.com/weir-lb/weir/node/feature/servers"
)

// upstreamWatch finds the problems that the states of servers do not show: a server that is up but fails or is slow, and an upstream
// at its limits. It is safe for concurrent use.
//
// Each node judges by its own attempts. While a server looks worse than its peers, the node also adds those of its neighbors, because
// none may have enough alone.
type upstreamWatch struct {
	take     func() []activity.Upstream
	statesOf func(key string) []upstream.PeerState // nil if the upstream no longer exists

	mu          sync.Mutex
	upstreams   map[string]*upstreamWindow
	expiredSlot int64
	newErrors   map[serverRef]uint64 // since the last takeErrors
	suspects    []serverRef
	ofNeighbors map[serverRef]comparisons
}

// serverRef names a server. It is part of an RPC format.
type serverRef struct {
	Upstream string `json:"upstream"`
	Addr     string `json:"address"`
}

type upstreamWindow struct {
	servers        map[string]*serverWindow
	total          outcome.Counts // of all servers, since the upstream was last without attempts for longPeriod
	lastBadAttempt time.Time      // one that was an error or slow
	lastFull       time.Time
	lastRejection  time.Time
	rejection      activity.Rejection
}

const (
	// limitReportTime is how long a full upstream or a rejection is reported.
	limitReportTime = 10 * time.Second
	// maxSuspects limits the servers about which a node asks its neighbors.
	maxSuspects = 100
	// maxServersJudged limits the reported servers of one upstream.
	maxServersJudged = 10
)

// collect adds what the balancer has counted since the last call. w.mu must be held.
func (w *upstreamWatch) collect(now time.Time) {
	if w.upstreams == nil {
		w.upstreams = map[string]*upstreamWindow{}
		w.newErrors = map[serverRef]uint64{}
	}
	if w.expiredSlot != slotOf(now) {
		w.expiredSlot = slotOf(now)
		maps.DeleteFunc(w.upstreams, func(_ string, u *upstreamWindow) bool { return u.expire(now) })
	}
	for _, a := range w.take() {
		if w.upstreams[a.Key] == nil {
			w.upstreams[a.Key] = &upstreamWindow{servers: map[string]*serverWindow{}}
		}
		w.upstreams[a.Key].add(now, &a)
		for _, s := range a.Servers {
			if s.Errors > 0 {
				w.newErrors[serverRef{Upstream: a.Key, Addr: s.Addr}] += s.Errors
			}
		}
	}
}

func (u *upstreamWindow) add(now time.Time, a *activity.Upstream) {
	if a.IsFull {
		u.lastFull = now
	}
	if a.Rejection != activity.NotRejected {
		u.rejection = a.Rejection
		u.lastRejection = now
	}
	for _, s := range a.Servers {
		if u.servers[s.Addr] == nil {
			u.servers[s.Addr] = new(serverWindow)
		}
		u.servers[s.Addr].add(now, s.Counts)
		u.total = u.total.Plus(s.Counts)
		if s.Errors+s.Failures+s.Slow[1] > 0 {
			u.lastBadAttempt = now
		}
	}
}

// expire drops old counts, and reports whether nothing is left.
func (u *upstreamWindow) expire(now time.Time) bool {
	maps.DeleteFunc(u.servers, func(_ string, s *serverWindow) bool { return s.expire(now) })
	return len(u.servers) == 0 && min(now.Sub(u.lastFull), now.Sub(u.lastRejection)) >= limitReportTime
}

// newComparer returns a function that compares a server with the others.
func (u *upstreamWindow) newComparer(now time.Time) func(addr string) comparisons {
	var totals [len(comparedPeriods)]outcome.Counts
	for _, s := range u.servers {
		for i, period := range comparedPeriods {
			totals[i] = totals[i].Plus(s.sum(now, period.length))
		}
	}
	return func(addr string) (c comparisons) {
		for i, period := range comparedPeriods {
			own := u.servers[addr].sum(now, period.length)
			c[i] = comparison{Own: own, Others: totals[i].Since(own)}
		}
		return c
	}
}

// takeErrors returns the errors of each server since the previous call.
func (w *upstreamWatch) takeErrors(now time.Time) map[serverRef]uint64 {
	w.mu.Lock()
	defer w.mu.Unlock()
	w.collect(now)
	taken := w.newErrors
	w.newErrors = map[serverRef]uint64{}
	return taken
}

// compare returns this node's counts for each of the servers.
func (w *upstreamWatch) compare(now time.Time, list []serverRef) []comparisons {
	w.mu.Lock()
	defer w.mu.Unlock()
	w.collect(now)
	out := make([]comparisons, min(len(list), maxSuspects))
	comparers := map[string]func(string) comparisons{}
	for i, ref := range list[:len(out)] {
		if u := w.upstreams[ref.Upstream]; u != nil {
			if comparers[ref.Upstream] == nil {
				comparers[ref.Upstream] = u.newComparer(now)
			}
			out[i] = comparers[ref.Upstream](ref.Addr)
		}
	}
	return out
}

// askNeighbors updates the other nodes' counts for the suspects of the last check. ask returns the result of compare on each.
func (w *upstreamWatch) askNeighbors(ask func([]serverRef) [][]comparisons) {
	w.mu.Lock()
	suspects := w.suspects
	w.mu.Unlock()
	sums := map[serverRef]comparisons{}
	if len(suspects) > 0 {
		for _, response := range ask(suspects) {
			for i := range min(len(response), len(suspects)) {
				sums[suspects[i]] = sums[suspects[i]].plus(response[i])
			}
		}
	}
	w.mu.Lock()
	defer w.mu.Unlock()
	w.ofNeighbors = sums
}

// check returns the current problems and notices.
func (w *upstreamWatch) check(now time.Time) (list []admin.Problem) {
	w.mu.Lock()
	defer w.mu.Unlock()
	w.collect(now)
	w.suspects = nil
	var keys []string
	for key, u := range w.upstreams {
		list = append(list, u.checkLimits(now, key)...)
		if now.Sub(u.lastBadAttempt) < longPeriod {
			keys = append(keys, key)
		}
	}
	slices.Sort(keys) // so that the same suspects fit each time
	for _, key := range keys {
		list = append(list, w.checkServers(now, key)...)
		list = append(list, w.upstreams[key].checkFailures(now, key)...)
	}
	return list
}

var rejectionCauses = map[activity.Rejection]string{
	activity.MaxConns:     "all working servers are at max_conns",
	activity.QueueFull:    "its queue is full",
	activity.QueueTimeout: "they time out in its queue",
}

func (u *upstreamWindow) checkLimits(now time.Time, key string) []admin.Problem {
	switch {
	case now.Sub(u.lastRejection) < limitReportTime:
		return []admin.Problem{problemKinds.New(kindUpstreamRejecting, key, key+": requests are rejected", rejectionCauses[u.rejection])}
	case now.Sub(u.lastFull) < limitReportTime:
		return []admin.Problem{problemKinds.New(kindUpstreamFull, key, key+": no server is free", rejectionCauses[activity.MaxConns])}
	}
	return nil
}

// checkFailures reports failed attempts even if no server stands out, and they are too few for KindHighErrorRate. That takes
// minBadAttempts and 0.1% of this node's attempts in the last minute, or the failure of all attempts at one of several servers.
func (u *upstreamWindow) checkFailures(now time.Time, key string) []admin.Problem {
	var total outcome.Counts
	for _, s := range u.servers {
		total = total.Plus(s.sum(now, shortPeriod))
	}
	failures := func(c outcome.Counts) uint64 { return c.Failures + c.Short }
	if hasMoreTruncations(total, u.total.Since(total)) {
		failures = func(c outcome.Counts) uint64 { return c.Failures + c.Truncated }
	}
	var worst activity.Server
	for addr, s := range u.servers {
		own := s.sum(now, shortPeriod)
		if cmp.Or(cmp.Compare(failures(own), failures(worst.Counts)), cmp.Compare(worst.Addr, addr)) > 0 {
			worst = activity.Server{Addr: addr, Counts: own}
		}
	}
	share := total.Share(failures(total))
	isFrequent := share.Hits >= minBadAttempts && share.Rate() >= 0.001
	// max_fails leaves a broken server very few attempts, and it seems to be up after each fail_timeout.
	isBroken := len(u.servers) > 1 && worst.Failures > 0 && worst.Failures == worst.Attempts
	if !isFrequent && !isBroken {
		return nil
	}
	cause := fmt.Sprintf("%v on one node in the last minute, %d of them at %s", share, failures(worst.Counts), worst.Addr)
	p := problemKinds.New(kindFailedAttempts, key, key+": attempts have failed", cause)
	p.Action = servers.FailedAttemptsHint(key)
	return []admin.Problem{p}
}

// hasMoreTruncations reports whether far more responses are truncated now than before.
func hasMoreTruncations(now, before outcome.Counts) bool {
	criteria := outcome.Criteria{MinRatio: 3, MinZScore: errorZScore}
	return criteria.Compare(now.Share(now.Truncated), before.Share(before.Truncated)).Verdict == outcome.Worse
}

func (w *upstreamWatch) serversInService(key string) map[string]upstream.State {
	inService := map[string]upstream.State{}
	for _, p := range w.statesOf(key) {
		if p.State == upstream.StateUp || p.State == upstream.StateDraining || p.State == upstream.StateUnavail {
			inService[p.Addr] = p.State
		}
	}
	return inService
}

// lastAnswers implements stallWatch.lastAnswers.
func (w *upstreamWatch) lastAnswers(now time.Time, key string) map[string]time.Time {
	w.mu.Lock()
	defer w.mu.Unlock()
	w.collect(now)
	times := map[string]time.Time{}
	for addr, state := range w.serversInService(key) {
		if state == upstream.StateUnavail { // servers.KindServerFailing names it
			continue
		}
		times[addr] = time.Time{}
		if u := w.upstreams[key]; u != nil && u.servers[addr] != nil {
			times[addr] = u.servers[addr].lastAnswer
		}
	}
	return times
}

// checkServers compares the servers of an upstream. It forgets those that are out of service, so that they return with a clean record.
func (w *upstreamWatch) checkServers(now time.Time, key string) (list []admin.Problem) {
	u := w.upstreams[key]
	inService := w.serversInService(key)
	maps.DeleteFunc(u.servers, func(addr string, _ *serverWindow) bool {
		_, found := inService[addr]
		return !found
	})
	if len(inService) < 2 {
		return nil
	}
	compare := u.newComparer(now)
	var suspects []string
	for addr, s := range u.servers {
		isKnownToFail := inService[addr] == upstream.StateUnavail && !s.isReported // servers.KindServerFailing names it
		if !isKnownToFail && compare(addr).isSuspect() {
			suspects = append(suspects, addr)
		} else {
			s.setReported(now, false)
		}
	}
	slices.Sort(suspects)
	for _, addr := range suspects {
		ref := serverRef{Upstream: key, Addr: addr}
		if len(w.suspects) < maxSuspects {
			w.suspects = append(w.suspects, ref)
		}
		local := compare(addr)
		// The local counts also stand alone, because only this node's path to the server may be faulty.
		list = append(list, u.servers[addr].judge(now, ref, len(inService), local.plus(w.ofNeighbors[ref]), local)...)
	}
	slices.SortStableFunc(list, func(a, b admin.Problem) int { return compareSeverity(a.Severity, b.Severity) })
	return list[:min(len(list), maxServersJudged)]
}

// judge returns the problems of a server, each from the first evidence that proves it.
func (w *serverWindow) judge(now time.Time, ref serverRef, numServers int, evidence ...comparisons) (list []admin.Problem) {
	var failing, failed, slow string
	for _, c := range evidence {
		cause, hasRecovered := c.excessErrors(zScoreAmong(numServers, errorZScore), w.isReported)
		if !hasRecovered && w.keepsFailing(now) && w.hasNewEvidence(now) {
			failing = cmp.Or(failing, cause)
		}
		failed = cmp.Or(failed, cause)
		slow = cmp.Or(slow, c.excessLatency(zScoreAmong(numServers, slowZScore)))
	}
	w.setReported(now, failing != "")
	add := func(kind, text, cause, action string) {
		p := problemKinds.New(kind, ref.Upstream, ref.Upstream+": "+ref.Addr+" "+text, cause, ref.Addr)
		p.Action = action
		list = append(list, p)
	}
	switch {
	case failing != "":
		add(kindServerErrors, "fails far more often than its peers", failing, servers.FailedAttemptsHint(ref.Upstream))
	case failed != "":
		add(kindRecentServerErrors, "recently failed far more often than its peers", failed, servers.FailedAttemptsHint(ref.Upstream))
	}
	if slow != "" {
		add(kindServerSlow, "is far slower than its peers", slow, `run "weir requests --upstream `+ref.Upstream+`" to see the slowest requests`)
	}
	return list
}

// withoutRedundantNotices deletes the notices of an upstreamWatch that another entry, perhaps of another node, states better.
func withoutRedundantNotices(list []admin.Problem) []admin.Problem {
	redundant := map[string]bool{}
	for _, p := range list {
		switch p.Kind {
		case kindServerStalled:
			redundant[kindServerSlow+strings.TrimPrefix(p.ID, p.Kind)] = true
			redundant[kindRequestsWaiting+"/"+p.Object] = true
		case kindServerErrors, servers.KindServerFailing:
			redundant[kindRecentServerErrors+strings.TrimPrefix(p.ID, p.Kind)] = true
			redundant[kindFailedAttempts+"/"+p.Object] = true
		case kindRecentServerErrors, servers.KindUpstreamDown:
			redundant[kindFailedAttempts+"/"+p.Object] = true
		case kindUpstreamRejecting:
			redundant[kindUpstreamFull+"/"+p.Object] = true
		}
	}
	return slices.DeleteFunc(list, func(p admin.Problem) bool { return redundant[p.ID] })
}

func (svc *Service) peerStates(key string) []upstream.PeerState {
	if u := svc.balancer.Upstream(config.UpstreamKey(key)); u != nil {
		return u.Pool().PeerStates(wire.Now())
	}
	return nil
}
